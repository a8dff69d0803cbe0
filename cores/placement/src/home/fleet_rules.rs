//! The fleet's rules at a home, which gives neither replicas nor backups to a cluster that they exclude. So a
//! cluster cannot draw an application's secrets by what it says of itself.

use std::sync::Arc;

use codeco_protocol::api::{FleetRules, rules_against};
use codeco_protocol::ids::MemberId;
use codeco_protocol::messages::NodeFacts;
use codeco_protocol::ocm::is_placement_label;

use super::failed_filters::LEFT_OUT;
use super::{App, ClusterFacts, Home, ServiceSpec};

impl Home {
    /// Sets the fleet's rules. They apply to later decisions; nothing moves because of them.
    pub fn set_fleet_rules(&mut self, rules: Option<Arc<FleetRules>>) {
        if self.fleet_rules != rules {
            self.fleet_rules = rules;
            self.agenda.wake_all(self.apps.keys().copied());
        }
    }

    /// Returns the rule or taint that keeps a service out of a cluster. A service that names a `Placement` of
    /// Open Cluster Management leaves taints to that.
    pub(super) fn rule_against(
        &self,
        app: &App,
        service: &ServiceSpec,
        facts: &ClusterFacts,
    ) -> Option<String> {
        let cluster = &facts.name;
        if let Some(taint) = &facts.taint
            && !service.cluster_selector.iter().any(|(label, _)| is_placement_label(label))
        {
            return Some(format!("its ManagedCluster has the taint {taint}"));
        }
        if service.is_per_source() && self.is_left_out_by_override(app, &service.name, cluster) {
            return Some(LEFT_OUT.to_owned());
        }
        let (rules, context) = (self.fleet_rules.as_ref()?, &app.spec.context);
        rules.check_cluster(&context.namespace, &context.demands, &service.regions, cluster).err()
    }

    /// Returns `true` unless a rule of compliance leaves a node below the level that an application demands.
    pub(super) fn is_compliant(&self, app: &App, node: &NodeFacts) -> bool {
        let wanted = app.spec.context.demands.compliance;
        self.fleet_rules
            .as_ref()
            .is_none_or(|rules| rules_against(&rules.compliance, wanted, node).next().is_none())
    }

    /// Returns `true` if neither the service's selector nor a rule excludes a cluster.
    pub(super) fn is_selected(&self, app: &App, service: &ServiceSpec, facts: &ClusterFacts) -> bool {
        facts.missing_label(service).is_none() && self.rule_against(app, service, facts).is_none()
    }

    /// Returns those of `candidates` that may store an application's backup: all if it may run everywhere, else
    /// hubs and the leads of the clusters where it may.
    pub(super) fn allowed_keepers(&self, app: &App, candidates: &[MemberId]) -> Vec<MemberId> {
        let mut allowed = candidates.to_vec();
        if self.fleet_rules.is_some() {
            let may_run = |facts: &ClusterFacts| {
                app.spec.services.iter().all(|service| self.rule_against(app, service, facts).is_none())
            };
            let leads: std::collections::BTreeSet<MemberId> =
                self.clusters.values().filter(|facts| may_run(facts)).map(|facts| facts.lead).collect();
            if leads.len() < self.clusters.len() {
                allowed.retain(|member| leads.contains(member) || self.peers.overview.hubs.contains(member));
            }
        }
        allowed
    }
}
