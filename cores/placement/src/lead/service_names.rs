//! The names of Kubernetes Services. A namespace has one Service of each name, so of two applications that use a
//! name, the one that came second would lose its traffic to the first.
//!
//! The leader checks this rather than the node: it decides alone, so two applications cannot race, and it can
//! reject a change before the old copy stops.

use codeco_protocol::messages::Refusal;

use super::Lead;
use super::offers::Offer;

impl Lead {
    /// Returns the reason to refuse a specification that needs a name which another application holds here. An
    /// application that needs the name already keeps running, healing and changing.
    pub(super) fn service_name_against(&self, offer: &Offer) -> Option<Refusal> {
        if !self.config.shares_service_names {
            return None;
        }
        let (service, context) = (&offer.replica.service, &offer.context);
        let mut needed = offer.spec.needed_names(service);
        for (replica, m) in self.mandates.of_app(offer.replica.app) {
            if needed.is_empty() {
                break;
            }
            // The first test spares reading the pod spec of each replica.
            if !m.spec.held_names(&replica.service).is_disjoint(&needed) {
                needed = &needed - &m.spec.needed_names(&replica.service);
            }
        }
        if needed.is_empty() {
            return None;
        }
        let mut others = self
            .mandates
            .iter()
            .filter(|(_, m)| m.context.namespace == context.namespace && m.context.name != context.name);
        others.find_map(|(replica, m)| {
            let held = m.spec.held_names(&replica.service);
            let name = needed.intersection(&held).next()?;
            let is_channel =
                offer.spec.settings.channel_ends.outlets.iter().any(|outlet| outlet.to.as_str() == name);
            let way_out = if is_channel {
                format!("a channel calls its receiver by that name, so give {name} another serviceName")
            } else {
                format!("give {service} another service.name, or service.type None")
            };
            let holder = &m.context.name;
            Some(Refusal::ServiceNameTaken(format!(
                "{name} belongs to application {holder} in this cluster; {way_out}"
            )))
        })
    }
}
