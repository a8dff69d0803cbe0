//! The handlers of the routes for clusters and their nodes.

use codeco_placement::ledger::Maintenance;
use codeco_protocol::api::{ClusterView, List, NodeView};
use codeco_protocol::ids::{ClusterName, NodeName};

use crate::call::Call;
use crate::fleet::{ApiError, Filter};
use crate::query::{self, Selection};
use crate::reply::{Done, Reply};
use crate::requests::{
    BrakeView, ElectorateRequest, ForgetRequest, ForgetResponse, LostView, MOVES_DEFAULT, MOVES_MAX,
    MaintenanceMode, MaintenanceRequest, MaintenanceView, RebalanceQuery, RebalanceView,
};
use crate::sifting;

pub(crate) async fn nodes(call: &Call, selection: Selection) -> Reply<List<NodeView>> {
    query::page(call, selection, &|filter| Box::pin(visible_nodes(call, filter))).await
}

/// Lists nodes without the claims of other namespaces, which an expression must not see either.
async fn visible_nodes(call: &Call, filter: Filter) -> Reply<List<NodeView>> {
    let mut nodes = call.fleet().nodes(filter).await?;
    let namespaces = &call.caller()?.bearer.scope.namespaces;
    let is_own = |claim: &String| {
        let namespace = claim.split('/').next();
        namespaces.is_empty() || namespaces.iter().any(|own| Some(own.as_str()) == namespace)
    };
    for claims in nodes.items.iter_mut().filter_map(|node| node.claims.as_mut()) {
        claims.retain(is_own);
    }
    Ok(nodes)
}

pub(crate) async fn maintain_node(
    call: &Call,
    (cluster, node): (ClusterName, NodeName),
    request: MaintenanceRequest,
) -> Reply<Done> {
    call.concerns(&format!("{:?}", request.upkeep).to_lowercase());
    // `upkeep` is the API's word for the maintenance mode.
    let maintenance = match request.upkeep {
        MaintenanceMode::Open => Maintenance::Open,
        MaintenanceMode::Cordoned => Maintenance::Cordoned,
        MaintenanceMode::Draining => Maintenance::Draining,
    };
    call.fleet().node_maintenance(cluster, node, maintenance).await?;
    Ok(Done {})
}

pub(crate) async fn leave_node(call: &Call, (cluster, node): (ClusterName, NodeName)) -> Reply<Done> {
    call.fleet().leave_node(cluster, node).await?;
    Ok(Done {})
}

pub(crate) async fn forget_node(
    call: &Call,
    (cluster, node): (ClusterName, NodeName),
    request: ForgetRequest,
) -> Reply<ForgetResponse> {
    Ok(ForgetResponse { warnings: call.fleet().forget_node(cluster, node, request.force).await? })
}

pub(crate) async fn list(call: &Call, filter: Filter) -> Reply<List<ClusterView>> {
    sifting::page(filter, &|filter| call.fleet().clusters(filter)).await
}

pub(crate) async fn maintain(
    call: &Call,
    cluster: ClusterName,
    request: MaintenanceRequest,
) -> Reply<MaintenanceView> {
    call.concerns(&format!("{:?}", request.upkeep).to_lowercase());
    let drained = match request.upkeep {
        MaintenanceMode::Open => false,
        MaintenanceMode::Draining => true,
        MaintenanceMode::Cordoned => {
            let message =
                "upkeep: found cordoned, expected open or draining: a cluster as a whole is only drained";
            return Err(ApiError::invalid(message).next("cordon its nodes instead"));
        }
    };
    call.fleet().cluster_drain(cluster, drained).await
}

pub(crate) async fn lost(call: &Call, cluster: ClusterName) -> Reply<LostView> {
    call.fleet().cluster_lost(cluster).await
}

pub(crate) async fn forget(call: &Call, cluster: ClusterName) -> Reply<ForgetResponse> {
    Ok(ForgetResponse { warnings: call.fleet().forget_cluster(cluster).await? })
}

pub(crate) async fn release_brake(call: &Call, cluster: ClusterName) -> Reply<BrakeView> {
    call.fleet().release_brake(cluster).await
}

pub(crate) async fn replace_electorate(
    call: &Call,
    cluster: ClusterName,
    request: ElectorateRequest,
) -> Reply<Done> {
    call.fleet().replace_electorate(cluster, request.with).await?;
    Ok(Done {})
}

pub(crate) async fn plan_rebalance(
    call: &Call,
    cluster: ClusterName,
    query: RebalanceQuery,
) -> Reply<RebalanceView> {
    call.fleet().rebalance(cluster, moves(&query)?, false).await
}

pub(crate) async fn rebalance(
    call: &Call,
    cluster: ClusterName,
    query: RebalanceQuery,
) -> Reply<RebalanceView> {
    call.fleet().rebalance(cluster, moves(&query)?, true).await
}

fn moves(query: &RebalanceQuery) -> Reply<u32> {
    let moves = query.moves.unwrap_or(MOVES_DEFAULT);
    if !(1..=MOVES_MAX).contains(&moves) {
        return Err(ApiError::invalid(format!("moves is {moves}, expected 1 to {MOVES_MAX}")));
    }
    Ok(moves)
}
