//! Residency outside the home, whose part is `home/residency.rs`.
//!
//! | file | concept |
//! |---|---|
//! | `passage` | the rule by which the agents at both ends admit a flow |
//! | `consequences` | what a change of classes or rules does to running applications |

mod consequences;
mod passage;

use std::collections::BTreeSet;

use codeco_protocol::channels::ServiceKey;
use codeco_protocol::ids::ServiceName;
use codeco_protocol::sources::residency::Wiring;
use codeco_protocol::workload::ChannelSpec;

use crate::home::{AppSpec, ServiceSpec};
pub use consequences::{Regime, consequences};
pub use passage::{End, Forbidden, check_passage};

/// Returns the services and channels of these applications.
pub fn wiring_of<'a>(apps: impl IntoIterator<Item = &'a AppSpec>) -> Wiring {
    let mut wiring = Wiring::default();
    for AppSpec { context, services, .. } in apps {
        let services = services.iter().map(|service| (&service.name, &service.spec));
        wiring.add_app(&context.namespace, &context.name, services, &context.channels);
    }
    wiring
}

impl AppSpec {
    /// Returns the fleet-wide name of one of its services.
    #[must_use]
    pub fn key_of(&self, service: &ServiceName) -> ServiceKey {
        ServiceKey {
            namespace: self.context.namespace.clone(),
            app: self.context.name.clone(),
            service: service.clone(),
        }
    }

    /// Returns the sender and the receiver of one of its channels.
    #[must_use]
    pub fn ends_of(&self, channel: &ChannelSpec) -> (ServiceKey, ServiceKey) {
        let app = channel.to_app.as_ref().unwrap_or(&self.context.name).clone();
        (self.key_of(&channel.from), ServiceKey { app, ..self.key_of(&channel.to) })
    }

    /// Returns `true` if no channel could pass on a class that only one of two versions needs.
    #[must_use]
    pub fn has_needs_of(&self, other: &Self) -> bool {
        let needs = |spec: &Self| -> BTreeSet<(ServiceName, String)> {
            let of_service = |service: &ServiceSpec| {
                let name = service.name.clone();
                service.spec.needs().into_iter().map(move |need| (name.clone(), need.class))
            };
            spec.services.iter().flat_map(of_service).collect()
        };
        self.context.channels.is_empty() || needs(self) == needs(other)
    }

    /// Returns `true` if a class binds any of its services.
    #[must_use]
    pub fn is_bound(&self) -> bool {
        self.services.iter().any(|service| service.spec.bound().is_some())
    }
}
