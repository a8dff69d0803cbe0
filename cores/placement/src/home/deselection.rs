//! Places of a service with `each` that no longer match its selectors. Such a place is *deselected*, and the
//! cause decides when it loses its replica:
//!
//! | Cause | The replica goes |
//! |---|---|
//! | The place's own labels | At once |
//! | A new specification | In the rollout, within its waves, windows and budget, once the new version serves somewhere |
//! | The fleet's rules | With the next change or drain, because new rules stop nothing |
//!
//! So a slip that matches no place stops nothing. The home keeps no earlier selectors; it blames the
//! specification whenever the copy is outdated.

use codeco_protocol::ids::{ClusterName, ServiceName};
use codeco_protocol::messages::{DrainOutlook, FilterReason};

use super::pins::Absence;
use super::source_census::SourceClaim;
use super::source_ties::tie_change;
use super::{App, Home, HomeReplica, ReportedNode, ServiceSpec};
use crate::lead::has_labels;
use crate::rules::Rule;

/// The owner of the labels that keep a service out of a place.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LabelOwner {
    FleetRules,
    Place,
}

impl HomeReplica {
    /// Notes the label that the replica's own node lacks, if that is the only reason for which a bid was refused.
    pub(super) fn note_missing_label(&mut self, reasons: &[(String, FilterReason)]) {
        let is_pinned_to_node = self.pin.as_ref().is_some_and(|pin| pin.node.is_some());
        if is_pinned_to_node
            && let Some(held) = &mut self.mandate
            && let [(_, FilterReason::Label { key, value })] = reasons
        {
            held.missing_label = Some(Box::new((key.clone(), value.clone())));
        }
    }

    /// Returns `true` if the rollout of the service's newest generation has taken this replica from its
    /// place.
    pub(super) fn was_deselected(&self, service: &ServiceSpec) -> bool {
        let newest = service.spec.generation;
        matches!(self.absence, Some(Absence::Idle { deselected_by, .. }) if deselected_by == Some(newest))
    }

    /// Returns `true` if its place has lost this replica outside a rollout, as in a drain, and may get it back.
    #[must_use]
    pub fn is_displaced(&self) -> bool {
        matches!(self.absence, Some(Absence::Idle { deselected_by: None, .. }))
    }
}

impl Home {
    /// Returns the owner of the labels that deselect a replica's place; `None` if it matches or is not in
    /// sight.
    fn mismatch(&self, service: &ServiceSpec, entry: &HomeReplica) -> Option<LabelOwner> {
        if let Some(source) = entry.source.as_ref().filter(|_| service.is_per_source()) {
            let SourceClaim::Deselected(owner) = source.standing.claim else { return None };
            return Some(owner);
        }
        let pin = entry.pin.as_ref()?;
        let node = self.node_of(pin);
        // An agent sees only its own cluster's nodes, and learns of the others' labels from their leaders.
        let missing_label = entry.mandate.as_ref().and_then(|held| held.missing_label.as_deref());
        if node.is_none() && missing_label.is_some_and(|label| service.node_selector.contains(label)) {
            return Some(LabelOwner::Place);
        }
        self.mismatch_at(service, &pin.cluster, node)
    }

    /// Returns the owner of the labels that keep a service from a cluster, or from one of its nodes.
    pub(super) fn mismatch_at(
        &self,
        service: &ServiceSpec,
        cluster: &ClusterName,
        node: Option<&ReportedNode>,
    ) -> Option<LabelOwner> {
        if node.is_some_and(|node| !has_labels(&service.node_selector, &node.facts)) {
            return Some(LabelOwner::Place);
        }
        let facts = self.clusters.get(cluster).filter(|facts| !facts.suits(service))?;
        let rules = self.fleet_rules.as_ref().filter(|_| Rule::RulesStopNoPinnedCopy.is_enabled());
        let is_ruled =
            rules.is_some_and(|rules| facts.unmet_labels(service).all(|key| rules.sets_label(key)));
        Some(if is_ruled { LabelOwner::FleetRules } else { LabelOwner::Place })
    }

    /// Returns `true` if a replica is pinned to a place that its service no longer selects.
    pub(super) fn is_deselected(&self, service: &ServiceSpec, entry: &HomeReplica) -> bool {
        self.mismatch(service, entry).is_some()
    }

    /// Returns `true` if a deselected place loses its replica now, and not in a rollout.
    pub(super) fn must_unpin_at_once(&self, app: &App, service: &ServiceSpec, entry: &HomeReplica) -> bool {
        let Some(owner) = self.mismatch(service, entry) else { return false };
        let Some(held) = entry.mandate.as_ref().filter(|held| !held.recalling) else { return true };
        // A spare goes with the other replicas of its cluster, so a slip leaves it its range.
        if app.is_left_behind(&service.name, entry) {
            return true;
        }
        // A lead may not move this copy to another node, so keeping it would block the drain of its own.
        let is_pinned_to_cluster = entry.pin.as_ref().is_some_and(|pin| pin.node.is_none());
        if is_pinned_to_cluster && held.leaving != DrainOutlook::NotDraining {
            return true;
        }
        // A copy that is yet to be reported may have any generation, from the first on.
        let may_be_outdated = app.running_generation(service, held).unwrap_or(1) < service.spec.generation;
        owner == LabelOwner::Place && !(may_be_outdated && Rule::LosingPlacesIsAChange.is_enabled())
    }

    /// Returns `true` if it is for the rollout to take a replica from its deselected place.
    pub(super) fn awaits_removal(&self, app: &App, service: &ServiceSpec, entry: &HomeReplica) -> bool {
        let held = entry.mandate.as_ref().filter(|held| entry.has_place_in(service) && !held.recalling);
        let running = held.and_then(|held| app.running_generation(service, held));
        running.is_some_and(|running| running < service.spec.generation) && self.is_deselected(service, entry)
    }

    /// Returns `true` if the service's newest generation serves, or has finished, in some place.
    pub(super) fn serves_somewhere(&self, app: &App, service: &ServiceSpec) -> bool {
        app.wanted(service).any(|index| {
            let held = app.replica(&service.name, index).and_then(|entry| entry.mandate.as_ref());
            let serves = held.is_some_and(|held| {
                self.is_serving(held)
                    && app.running_generation(service, held) >= Some(service.spec.generation)
            });
            serves || app.has_finished(&service.name, index)
        })
    }

    /// Takes from the application of a dry run the pins that its rollout would take. A service keeps them all
    /// if it would have no other place.
    pub(super) fn unpin_deselected(&self, app: &mut App) {
        let mut removed: Vec<(ServiceName, u32)> = Vec::new();
        for service in &app.spec.services {
            let pinned = app.entries(&service.name).filter(|(_, entry)| entry.has_place_in(service));
            let (leaving, staying): (Vec<_>, Vec<_>) =
                pinned.partition(|(_, entry)| self.awaits_removal(app, service, entry));
            if !staying.is_empty() {
                removed.extend(leaving.into_iter().map(|(index, _)| (service.name.clone(), index)));
            }
        }
        for key in removed {
            if app.source_of(&key).is_some() {
                app.replay_extension(&tie_change(&key, None));
            } else {
                app.set_pin(key, None);
            }
        }
    }
}
