//! Judges the choices of leads by the drawn rule of compliance.

use codeco_placement::ranking::decision::Decision;
use codeco_protocol::demands::ZONE_LABEL;

use crate::engine::invariant::{Invariant, Violation};
use crate::generator::sites::COMPLIANT_ZONE;
use crate::schedules::world::World;

/// Time for which an elector may hold back a decision that its lead has made under earlier rules, in microseconds.
pub(super) const HELD_BACK_US: u64 = 2_000_000;

impl World {
    pub(crate) fn check_compliance(&self, cluster: usize, decision: &Decision) -> Result<(), Violation> {
        let has_rule = self.shared.setup.rules.as_ref().is_some_and(|rules| !rules.compliance.is_empty());
        let is_bound = has_rule
            && self.now > self.setting.rules_set_at + HELD_BACK_US
            && decision.intents.iter().any(|intent| intent.starts_with("complianceClass"));
        let Some(chosen) = decision.chosen.as_ref().filter(|_| is_bound) else { return Ok(()) };
        let zone = (ZONE_LABEL.to_owned(), COMPLIANT_ZONE.to_owned());
        let mut nodes = self.nodes.iter().filter(|node| node.cluster == cluster).map(|node| &node.config);
        if nodes.any(|node| node.name.as_str() == chosen && !node.labels.contains(&zone)) {
            let detail = format!("{:?} is given to {chosen}, which fails the rule", decision.replica);
            return Err(Violation::of(Invariant::Compliance, detail));
        }
        Ok(())
    }
}
