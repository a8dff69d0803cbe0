//! The scalers of a lead: one for each scaled service of its cluster. The decisions themselves are made in
//! [`codeco_learning::scaling`]. While no service is scaled, nothing here sets a timer or sends a message.
//!
//! A leader publishes the services that it has scaled to zero, and is listed as their unready host. A
//! caller's agent therefore reaches it like any receiver, with the same authorization. It answers `Waking`,
//! which extends the caller's timeout.
//!
//! | file | concept |
//! |---|---|
//! | `scalers` | the state that actors, channels, API and metrics share; waking from zero |
//! | `steering` | the actor that reads the signals and scales |
//! | `track` | the scaler of one service: its load, its problem, its starts and its reason |
//! | `signals` | asking nodes and Prometheus for the load |
//! | `gauge` | the load that the samples of the nodes give |
//! | `sampling` | a node's samples |
//! | `callers` | the callers that no agent counts |
//! | `memory` | the stored form of a history |
//! | `keeping` | the actor that keeps histories on disk and at the voters |
//! | `views` | scalers as the API and the metrics show them |
//! | `steps` | the clock |

mod callers;
mod gauge;
mod keeping;
mod memory;
mod sampling;
mod scalers;
mod signals;
mod steering;
mod steps;
mod track;
mod views;

use std::sync::{Arc, Weak};

use codeco_fabric::monitoring::Server;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, subtree};
use codeco_protocol::ids::Identity;
use codeco_protocol::scaling::ScalingRequest;

use super::MeasuredNode;
use crate::swm::Swm;

pub use sampling::ScaledNode;
pub use scalers::Scalers;

/// The surroundings of a node's scalers.
#[derive(Debug, Clone)]
pub struct ScalingConfig {
    /// The server of queries, if the agent has one.
    pub prometheus: Option<Server>,
    /// True on Kubernetes, where the pods of one cluster reach each other without an agent.
    pub has_direct_callers: bool,
}

/// Returns the subtree `scaling`, and the node as the other actors must measure it from now on.
pub(super) fn node_subtree(
    config: &ScalingConfig,
    hour_ms: u32,
    member: &Arc<Member>,
    swm: &Swm,
    (measured, scaled): (Arc<dyn MeasuredNode>, Arc<dyn ScaledNode>),
) -> (ChildSpec, Arc<dyn MeasuredNode>) {
    let sampler = Arc::new(sampling::Sampler::new(measured, scaled));
    Scalers::of(member).sampler.get_or_init(|| Arc::downgrade(&sampler));
    let steps = steps::Steps { hour_ms };
    let children = vec![keeping::child(member, steps), steering::child(config, steps, member, swm)];
    (subtree("scaling", children), sampler)
}

/// Answers the request of another member's scaler.
///
/// # Errors
/// The reason for a refusal.
pub async fn answer(
    member: &Arc<Member>,
    from: &Identity,
    request: ScalingRequest,
) -> Result<Vec<u8>, String> {
    let own = &member.shared_state.own;
    let is_neighbour = !own.is_hub() && from.cluster() == own.cluster();
    let is_lead = from == own || member.fact().lead == Some(from.id);
    let scalers = Scalers::of(member);
    match request {
        ScalingRequest::Sample(probes) if is_neighbour && is_lead => {
            let sampler = scalers.sampler.get().and_then(Weak::upgrade).ok_or("it is still starting")?;
            serde_json::to_vec(&sampler.sample(probes).await).map_err(|error| error.to_string())
        }
        ScalingRequest::Keep(name) if is_neighbour && is_lead => {
            keeping::fetch_and_keep(member, from.id, name).await.map(|()| Vec::new())
        }
        ScalingRequest::History(name)
            if is_neighbour && (is_lead || keeping::is_voter(member, from.id).await) =>
        {
            Ok(keeping::stored(member, name).await.unwrap_or_default())
        }
        _ => Err("it does not know the sender as its leader, or as a voter".to_owned()),
    }
}
