//! The handlers of the routes that rank actors, show one member's, and restart one.

use codeco_protocol::api::List;

use crate::actor_views::{
    ActorGroupView, ActorTreeQuery, ActorTreeView, RestartActorRequest, WorstActorsQuery,
};
use crate::call::{Call, RequestQuery};
use crate::fleet::ApiError;
use crate::reply::{Done, Reply};

/// Maximum length of the name of a member or of an actor, in bytes.
const NAME_LEN_MAX: usize = 200;

impl RequestQuery for WorstActorsQuery {
    const HINT: &str = "cluster is understood";
}

impl RequestQuery for ActorTreeQuery {
    const HINT: &str = "member is understood";
}

pub(crate) async fn worst(call: &Call, query: WorstActorsQuery) -> Reply<List<ActorGroupView>> {
    call.fleet().worst_actors(query.cluster).await
}

pub(crate) async fn tree(call: &Call, query: ActorTreeQuery) -> Reply<ActorTreeView> {
    call.fleet().actor_tree(query.member).await
}

pub(crate) async fn restart(call: &Call, request: RestartActorRequest) -> Reply<Done> {
    for (field, name) in [("member", &request.member), ("actor", &request.actor)] {
        if !(1..=NAME_LEN_MAX).contains(&name.len()) {
            let found = name.len();
            return Err(ApiError::invalid(format!(
                "{field} has {found} bytes, expected 1 to {NAME_LEN_MAX}"
            )));
        }
        call.concerns(&format!("{field}/{name}"));
    }
    call.fleet().restart_actor(request.member, request.actor).await?;
    Ok(Done {})
}
