//! The handlers of the routes for what replicas use.

use codeco_protocol::api::{List, NodeUsageView, RecommendationView, ReplicaUsageView, ServiceUsageView};

use crate::call::Call;
use crate::fleet::Filter;
use crate::reply::Reply;

pub(crate) async fn replicas(call: &Call, filter: Filter) -> Reply<List<ReplicaUsageView>> {
    call.fleet().replica_usage(filter).await
}

pub(crate) async fn services(call: &Call, filter: Filter) -> Reply<List<ServiceUsageView>> {
    call.fleet().service_usage(filter).await
}

pub(crate) async fn nodes(call: &Call, filter: Filter) -> Reply<List<NodeUsageView>> {
    call.fleet().node_usage(filter).await
}

pub(crate) async fn recommendations(call: &Call, filter: Filter) -> Reply<List<RecommendationView>> {
    call.fleet().recommendations(filter).await
}
