//! Obeys an operator's order to every home, whether it came through this member's API or from another member.

use codeco_fabric::cores::shell::ask;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::peers::{HomeOrder, InspectRequest};
use codeco_fabric::process::Member;
use codeco_protocol::api::EventType;
use codeco_protocol::gossip::DrainOrder;
use codeco_protocol::ids::{ClusterName, MemberId};

use super::drains;
use super::home::HomeRef;

/// Obeys `order`, and returns the number of replicas or brakes that it has released. After an error it is not known
/// whether the order took effect; each may be repeated.
pub(super) async fn obey(member: &Member, home: &HomeRef, order: HomeOrder) -> Result<u64, String> {
    let is_drained = matches!(order, HomeOrder::Drain(_));
    match order {
        HomeOrder::Drain(cluster) | HomeOrder::Uncordon(cluster) => {
            let order = DrainOrder { cluster: cluster.to_string(), is_drained, ..DrainOrder::default() };
            drains::obey(member, home, order).await.map(|()| 0).map_err(|error| error.to_string())
        }
        HomeOrder::Lost(cluster) => declare_lost(member, home, &cluster).await,
        HomeOrder::ReleaseBrake(cluster) => release_brake(member, home, &cluster).await,
        HomeOrder::Forget(nodes) => forget(member, nodes).await.map(|()| 0),
    }
}

async fn declare_lost(member: &Member, home: &HomeRef, cluster: &ClusterName) -> Result<u64, String> {
    let name = cluster.clone();
    let lost = ask(home, move |home, now, out| home.cluster_lost(now, &name, out)).await;
    let lost = lost.map_err(|error| error.to_string())?;
    // Most nodes are the home of nothing, and an event from each would bury the others.
    if lost > 0 || member.shared_state.own.is_hub() {
        member.events.record(NewEvent {
            kind: EventType::Warning,
            reason: "ClusterDeclaredLost",
            object_kind: "Cluster",
            object: cluster.to_string(),
            message: format!(
                "an operator declared that nothing runs there: {lost} replicas may start elsewhere"
            ),
        });
    }
    Ok(u64::try_from(lost).unwrap_or(u64::MAX))
}

async fn release_brake(member: &Member, home: &HomeRef, cluster: &ClusterName) -> Result<u64, String> {
    let name = cluster.clone();
    let released = ask(home, move |home, now, out| home.release_brake(now, &name, out)).await;
    let is_released = released.map_err(|error| error.to_string())?;
    if is_released {
        member.events.record(NewEvent {
            kind: EventType::Normal,
            reason: "BrakeReleased",
            object_kind: "Cluster",
            object: cluster.to_string(),
            message: "by an operator's word it is gone: what it has may go elsewhere by the rules of its applications"
                .into(),
        });
    }
    Ok(u64::from(is_released))
}

/// Makes this member forget `nodes`.
pub(super) async fn forget(member: &Member, nodes: Vec<MemberId>) -> Result<(), String> {
    let shared_state = &member.shared_state;
    let inspector = shared_state.inspector.get().ok_or("this member is still starting")?;
    for node in nodes {
        inspector.answer(&shared_state.own, InspectRequest::Forget(node)).await?;
    }
    Ok(())
}
