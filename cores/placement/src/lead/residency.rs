//! The present regions of the classes at a lead. They keep new readers out, and never stop what runs.
//!
//! A specification has the regions of its last apply. A class may have changed since, and a lead that is cut off
//! replaces lost copies without asking the home.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_protocol::demands::REGION_LABEL;
use codeco_protocol::messages::{FilterReason, NodeFacts};
use codeco_protocol::sources::Need;
use codeco_protocol::sources::residency::{Borders, regions_in_words};

use super::Lead;
use super::constraints::{NodeRequest, label, region_filter, region_of};

impl Lead {
    pub(crate) fn set_borders(&mut self, borders: Arc<Borders>) {
        self.borders = borders;
    }

    /// Returns the cluster's region as this agent knows it. That in an assignment is as old as the last contact with its
    /// home.
    fn cluster_region(&self) -> Option<String> {
        let declared = self.config.region.clone().map(|region| (REGION_LABEL.to_owned(), region));
        let mut labels = BTreeMap::from_iter(declared);
        if let Some(rules) = &self.fleet_rules {
            rules.correct_labels(&self.config.cluster, &mut labels);
        }
        labels.remove(REGION_LABEL)
    }

    /// Returns a filter reason if the replica needs a class whose data may no longer be in the node's region.
    pub(super) fn class_region_filter(
        &self,
        request: &NodeRequest<'_>,
        facts: &NodeFacts,
    ) -> Option<FilterReason> {
        let forbids = |need: &Need| {
            let allowed = self.borders.regions_of(&need.class)?;
            let of_cluster = self.cluster_region();
            let region =
                label(facts, REGION_LABEL).or(of_cluster.as_deref()).or(region_of(facts, request.rules));
            let is_inside = region.is_some_and(|region| allowed.contains(region));
            // The specification's own regions give the reason for a node that they exclude too.
            if is_inside || region_filter(facts, request.rules).is_some() {
                return None;
            }
            Some(FilterReason::Other(format!(
                "residency: the data of class {} must stay in {} now; apply app {} again to place it there",
                need.class,
                regions_in_words(allowed),
                request.context.name
            )))
        };
        request.sources.needs.iter().find_map(forbids)
    }
}
