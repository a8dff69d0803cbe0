//! The profiles that a home sends with its bid requests, so that a site that has never run a service bids by what
//! the others have learned.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_protocol::extension::Extensions;
use codeco_protocol::host_ports::NeededPorts;
use codeco_protocol::ids::{ClusterName, ServiceName};
use codeco_protocol::usage::{BidUsage, ServiceKey, ServiceUsage, UsageProfile};

use super::{App, Home};

/// The profiles that a member's learner has joined.
pub type Profiles = Arc<BTreeMap<ServiceKey, Arc<UsageProfile>>>;

impl Home {
    /// Sets the profiles. They are not journalled, and change no decision that was made.
    pub fn set_profiles(&mut self, profiles: Profiles) {
        self.profiles = profiles;
    }

    /// Returns the fields of a bid request to `cluster` for these replicas of `app`.
    pub(super) fn bid_fields(
        &self,
        app: &App,
        wanted: &[(ServiceName, u32)],
        cluster: &ClusterName,
    ) -> Extensions {
        let names: BTreeSet<&ServiceName> = wanted.iter().map(|(service, _)| service).collect();
        let mut usage = BidUsage::default();
        let mut ports = NeededPorts::default();
        for service in names.into_iter().filter_map(|name| app.service(name)) {
            let workload = app.workload_in(service, cluster);
            ports.add(service.name.as_str(), &workload);
            let profile = self.profiles.get(&ServiceKey::of(&service.spec, &service.name));
            if profile.is_some() || service.spec.admission().allows_trimming() {
                let of_service = ServiceUsage::new(&workload, profile.map(Arc::as_ref));
                usage.by_service.insert(service.name.to_string(), of_service);
            }
        }
        let mut fields = app.claim_fields();
        // A request has far fewer fields than a list can hold.
        if !ports.by_service.is_empty() {
            let _ = fields.set(&ports);
        }
        if !usage.by_service.is_empty() {
            let _ = fields.set(&usage);
        }
        fields
    }
}
