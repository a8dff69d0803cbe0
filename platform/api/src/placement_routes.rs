//! The handlers of the routes for the reasons of a placement.

use codeco_protocol::api::DecisionView;
use codeco_protocol::ids::{DecisionId, Namespace};

use crate::call::{Call, RequestQuery};
use crate::fleet::{ApiError, ReplicaName};
use crate::reasons::{Place, PlacementView, WhatIfQuery, WhatIfView, WhyNotQuery, WhyNotView};
use crate::reply::Reply;

impl RequestQuery for WhyNotQuery {
    const HINT: &str = "cluster, node and elsewhere are understood";
}

impl RequestQuery for WhatIfQuery {
    const HINT: &str = "profile and without are understood";
}

pub(crate) async fn decision(call: &Call, (namespace, id): (Namespace, DecisionId)) -> Reply<DecisionView> {
    call.fleet().decision(namespace, id).await
}

pub(crate) async fn show(call: &Call, replica: ReplicaName) -> Reply<PlacementView> {
    let (choices, mut warnings) = call.fleet().choices(replica.clone()).await?;
    let mut survey = None;
    if choices.is_waiting() {
        // A cluster that holds the mandate is the only one that looks for a node.
        let only = choices.replica.cluster.clone().map(|cluster| Place { cluster, node: None });
        match call.fleet().survey(replica, only).await {
            Ok(found) => survey = Some(found),
            Err(error) => warnings.push(format!("the leaders were not asked: {}", error.body.message)),
        }
    }
    Ok(choices.placement(survey.as_ref(), warnings))
}

pub(crate) async fn why_not(call: &Call, replica: ReplicaName, query: WhyNotQuery) -> Reply<WhyNotView> {
    let (choices, _) = call.fleet().choices(replica.clone()).await?;
    let own_cluster = choices.replica.cluster.clone().filter(|_| query.node.is_some());
    let cluster = query.cluster.or(own_cluster).ok_or_else(|| ApiError::invalid("cluster is missing"))?;
    let place = Place { cluster, node: query.node };
    if query.elsewhere == Some(true) {
        return Ok(call.fleet().survey(replica, None).await?.elsewhere(&place));
    }
    let survey = if choices.needs_survey(&place) {
        Some(call.fleet().survey(replica, Some(place.clone())).await?)
    } else {
        None
    };
    Ok(choices.why_not(&place, survey.as_ref()))
}

pub(crate) async fn what_if(call: &Call, replica: ReplicaName, query: WhatIfQuery) -> Reply<WhatIfView> {
    let without = query.without.filter(|text| !text.is_empty()).map(|text| text.parse::<Place>());
    let without = without.transpose().map_err(ApiError::invalid)?;
    let (choices, _) = call.fleet().choices(replica).await?;
    Ok(choices.what_if(query.profile, without.as_ref()))
}
