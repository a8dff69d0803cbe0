//! The routes for the versions of the load model.

use codeco_protocol::api::{List, ModelExport, ModelVersionView};
use codeco_protocol::ids::ClusterName;
use serde::{Deserialize, Serialize};

use crate::call::{Call, RequestQuery};
use crate::fleet::ApiError;
use crate::reply::Reply;

/// The member whose models are meant.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct ModelsQuery {
    /// Use the models of this cluster's leader. Defaults to the hub that answers, or to the cluster of the node that
    /// does.
    pub cluster: Option<ClusterName>,
}

/// One version of a member's models.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct ModelVersionQuery {
    /// Use the models of this cluster's leader. Defaults to the hub that answers, or to the cluster of the node that
    /// does.
    pub cluster: Option<ClusterName>,
    /// The version. An export defaults to the current one.
    pub version: Option<u64>,
}

impl RequestQuery for ModelsQuery {
    const HINT: &str = "cluster is understood";
}

impl RequestQuery for ModelVersionQuery {
    const HINT: &str = "cluster and version are understood";
}

pub(crate) async fn versions(call: &Call, query: ModelsQuery) -> Reply<List<ModelVersionView>> {
    Ok(List::new("ModelVersion", call.fleet().model_versions(query.cluster).await?))
}

pub(crate) async fn export(call: &Call, query: ModelVersionQuery) -> Reply<ModelExport> {
    note_objects(call, query.cluster.as_ref(), query.version);
    call.fleet().export_model(query.cluster, query.version).await
}

pub(crate) async fn promote(call: &Call, query: ModelVersionQuery) -> Reply<ModelVersionView> {
    let version = query.version.ok_or_else(|| ApiError::invalid("version is missing".to_owned()))?;
    note_objects(call, query.cluster.as_ref(), Some(version));
    call.fleet().restore_model(query.cluster, Some(version)).await
}

pub(crate) async fn roll_back(call: &Call, query: ModelsQuery) -> Reply<ModelVersionView> {
    let restored = call.fleet().restore_model(query.cluster.clone(), None).await;
    note_objects(call, query.cluster.as_ref(), restored.as_ref().ok().and_then(|it| it.card.restores));
    restored
}

/// Names the cluster and the version in the audit trail.
fn note_objects(call: &Call, cluster: Option<&ClusterName>, version: Option<u64>) {
    if let Some(cluster) = cluster {
        call.concerns(&format!("cluster/{cluster}"));
    }
    if let Some(version) = version {
        call.concerns(&format!("model/{version}"));
    }
}
