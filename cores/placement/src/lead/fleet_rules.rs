//! The fleet's rules at a lead. They keep new replicas and new versions out, and never stop what runs.

use std::sync::Arc;

use codeco_protocol::api::{ComplianceRule, FleetRules, rules_against};
use codeco_protocol::demands::PlaceRules;
use codeco_protocol::messages::{AppContext, Demand, FilterReason, NodeFacts};
use codeco_protocol::workload::WorkloadSpec;

use super::offers::Offer;
use super::{Lead, Mandate};

impl Lead {
    pub(crate) fn set_fleet_rules(&mut self, rules: Option<Arc<FleetRules>>) {
        self.fleet_rules = rules;
    }

    /// Returns the rule that keeps a demand out of this cluster.
    pub(super) fn rule_against_demand(&self, context: &AppContext, demand: &Demand) -> Option<String> {
        let (rules, cluster) = (self.fleet_rules.as_ref()?, &self.config.cluster);
        rules.check_cluster(&context.namespace, &context.demands, &demand.rules.regions, cluster).err()
    }

    /// Returns a reason for each rule of compliance that leaves a node below the level that an application demands.
    pub(super) fn compliance_filters<'a>(
        &'a self,
        context: &AppContext,
        facts: &'a NodeFacts,
    ) -> impl Iterator<Item = FilterReason> + use<'a> {
        let rules = self.fleet_rules.as_ref().map_or(&[][..], |rules| &rules.compliance);
        let wanted = context.demands.compliance;
        rules_against(rules, wanted, facts).map(move |ComplianceRule { name, require, level }| {
            FilterReason::Other(format!(
                "complianceClass {wanted} is demanded, the node has at most {level}: it fails the rule {name} ({:.200})",
                require.to_string()
            ))
        })
    }

    /// Returns the rule that an offer breaks. Its home is not trusted to have checked it.
    pub(super) fn rule_against_offer(&self, offer: &Offer) -> Option<String> {
        self.rule_against(&offer.spec, &offer.context, &offer.rules)
    }

    /// Returns `true` if the rules would refuse an assignment that was accepted before them.
    pub(super) fn is_forbidden(&self, m: &Mandate) -> bool {
        self.rule_against(&m.spec, &m.context, &m.rules).is_some()
    }

    fn rule_against(&self, spec: &WorkloadSpec, context: &AppContext, place: &PlaceRules) -> Option<String> {
        let rules = self.fleet_rules.as_ref()?;
        if spec.namespace != context.namespace {
            return Some("its workload names another namespace than its application".to_owned());
        }
        let here =
            rules.check_cluster(&context.namespace, &context.demands, &place.regions, &self.config.cluster);
        here.and_then(|()| rules.check_workload(spec)).err()
    }
}
