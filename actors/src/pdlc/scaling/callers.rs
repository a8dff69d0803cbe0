//! The callers that no agent counts. On Kubernetes the Service of a receiver leads straight to its pods.

use codeco_placement::lead::{Lead, Range};
use codeco_protocol::api::{ScalingFault, ScalingProblem, ServiceType};
use codeco_protocol::scaling::Signal;

/// Returns `true` if agents count the load of this range.
pub(super) fn counts_channels(range: &Range) -> bool {
    matches!(range.scaling.signal(), Some(Signal::Connections | Signal::Traffic))
}

/// Returns the problem of a range of pods that known callers reach without an agent.
pub(super) fn unseen_callers(lead: &Lead, range: &Range) -> Option<ScalingProblem> {
    let mut mandates = lead.mandates().filter(|(_, mandate)| mandate.context.namespace == range.namespace);
    let way = mandates.find_map(|(replica, mandate)| {
        // A Service has the name of the receiver, whichever application a channel names.
        let has_channel =
            mandate.spec.settings.channel_ends.outlets.iter().any(|outlet| outlet.to == range.service);
        let is_neighbour = replica.app == range.uid && replica.service != range.service;
        if has_channel
            || (is_neighbour && mandate.spec.catalog().backends_of(&replica.service).contains(&range.service))
        {
            return Some(format!(
                "{}/{} calls it from the same cluster",
                mandate.context.name, replica.service
            ));
        }
        let is_own = replica.app == range.uid && replica.service == range.service;
        match is_own.then(|| mandate.spec.service_settings().service_type)?? {
            kind @ (ServiceType::NodePort | ServiceType::LoadBalancer) => {
                Some(format!("its Service is a {kind}"))
            }
            _ => None,
        }
    })?;
    let message = format!("{way}, and no agent sees those calls; use the signal cpu, metric or prometheus");
    Some(ScalingFault::CallersUnseen.because(message))
}
