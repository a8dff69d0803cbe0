//! Invariant I6: a reconnect by itself stops nothing. A running copy is stopped only by a newer decision of
//! its home, or because its lead has replaced it.
//!
//! A `host` is the index of a machine. A home recalls a mandate to get it back, and the lead hands it back
//! once the copy has stopped.

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::election::elector::{ElectionRecord, Entry};
use codeco_placement::home::HomeRecord;
use codeco_placement::lead::{Lead, LeadRecord};
use codeco_placement::ledger::LedgerRecord;
use codeco_placement::rules::attempt::Stage;
use codeco_protocol::ids::{AppUid, MemberId, NodeName, ReplicaId, ServiceName};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::{MandateId, Token};
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::PartitionPolicy;

use super::super::world::World;
use crate::engine::invariant::{Invariant, Violation, check};

/// The longest time that a lead's order may wait for its records to be stored, in microseconds.
const ORDER_DELAY_MAX: u64 = 3_000_000;

/// The decisions of homes and leads that can justify stopping a copy.
#[derive(Debug, Default)]
pub(crate) struct StopOracle {
    recalled: BTreeSet<(ReplicaId, MandateId)>,
    /// The mandates chosen to stay when a replica had two copies. All other copies must stop.
    kept: BTreeMap<ReplicaId, BTreeSet<MandateId>>,
    // The highest mandate of each replica that a lead has handed back.
    handed_back: BTreeMap<ReplicaId, MandateId>,
    // The newest generation applied for each service.
    generations: BTreeMap<(AppUid, ServiceName), u64>,
    deleting: BTreeSet<AppUid>,
    /// The generation of every commit ever journalled.
    promised: BTreeMap<(ReplicaId, Token), u64>,
    /// Copies that a lead has ordered to stop, with a valid reason.
    ordered: BTreeSet<(ReplicaId, Token)>,
    /// For each cluster, the mandates that its leads have accepted and not handed back.
    accepted: BTreeMap<usize, BTreeSet<(ReplicaId, MandateId)>>,
    last_lead: BTreeMap<usize, MemberId>,
    /// The last time at which each lead (by machine) found each home silent for too long.
    silent: BTreeMap<(usize, MemberId), u64>,
}

impl StopOracle {
    pub(crate) fn on_home_record(&mut self, record: &HomeRecord) {
        match record {
            HomeRecord::Applied { app, spec, .. } => {
                for service in &spec.services {
                    self.generations.insert((*app, service.name.clone()), service.spec.generation);
                }
            }
            HomeRecord::Deleting { app } => {
                self.deleting.insert(*app);
            }
            HomeRecord::Recalling { replica, mandate }
            | HomeRecord::Lost { replica, mandate, recalled: true } => {
                self.recalled.insert((replica.clone(), *mandate));
            }
            HomeRecord::Reconciled { replica, keep } => {
                self.kept.entry(replica.clone()).or_default().insert(*keep);
            }
            _ => {}
        }
    }

    pub(crate) fn on_ledger_record(&mut self, record: &LedgerRecord) {
        if let LedgerRecord::Committed { replica, token, spec } = record {
            self.promised.insert((replica.clone(), *token), spec.generation);
        }
    }

    /// Records the homes that have been silent for longer than `lost_after`, so that the lead must stop their
    /// `fence` copies. `now` is the simulator's time, and `clock` the lead's own.
    ///
    /// Silence counts from when the last answered request was sent. A home that has answered none counts as
    /// silent.
    pub(crate) fn note_silence(&mut self, now: u64, clock: BootTime, host: usize, lead: &Lead) {
        for (_, mandate) in lead.mandates() {
            let Some(limit) =
                mandate.spec.lost_after.filter(|_| mandate.spec.partition == PartitionPolicy::Fence)
            else {
                continue;
            };
            if lead
                .last_home_contact(mandate.home.owner)
                .is_none_or(|last_contact| clock >= last_contact + limit)
            {
                self.silent.insert((host, mandate.home.owner), now);
            }
        }
    }

    /// Returns `true` if the lead recently found this home silent.
    fn was_silent(&self, now: u64, host: usize, home: MemberId) -> bool {
        self.silent.get(&(host, home)).is_some_and(|when| now < when + ORDER_DELAY_MAX)
    }

    pub(crate) fn accepted(&self, cluster: usize) -> impl Iterator<Item = &(ReplicaId, MandateId)> {
        self.accepted.get(&cluster).into_iter().flatten()
    }

    /// Records a cluster's lead. Returns `true` if a different member led before.
    pub(crate) fn record_lead(&mut self, cluster: usize, lead: MemberId) -> bool {
        self.last_lead.insert(cluster, lead).is_some_and(|before| before != lead)
    }

    /// Returns `true` if a decision justifies stopping this copy. In the order of the code:
    /// - The home has recorded its mandate as handed back (`returned`).
    /// - The home has chosen another mandate to stay.
    /// - The application is being deleted.
    /// - The home has recalled the mandate.
    /// - A lead has handed the mandate back.
    /// - The copy's generation is outdated.
    fn has_newer_decision(&self, replica: &ReplicaId, token: Token, returned: bool) -> bool {
        let Some(generation) = self.promised.get(&(replica.clone(), token)) else {
            // The copy was never committed, so there is nothing to stop.
            return true;
        };
        let newest = self.generations.get(&(replica.app, replica.service.clone()));
        returned
            || self.kept.get(replica).into_iter().flatten().any(|keep| *keep != token.mandate)
            || self.deleting.contains(&replica.app)
            || self.recalled.contains(&(replica.clone(), token.mandate))
            || self.handed_back.get(replica).is_some_and(|highest| *highest >= token.mandate)
            || newest.is_none_or(|newest| newest > generation)
    }
}

/// The last placement of each replica: cluster, node and mandate.
#[derive(Debug, Default)]
pub(crate) struct LastPlacements(BTreeMap<ReplicaId, (usize, NodeName, MandateId)>);

impl LastPlacements {
    /// Returns the last placement of a replica.
    pub(crate) fn last(&self, replica: &ReplicaId) -> Option<&(usize, NodeName, MandateId)> {
        self.0.get(replica)
    }

    /// Records a placement. Returns two flags: the node changed, and the cluster changed.
    pub(crate) fn placed(
        &mut self,
        replica: &ReplicaId,
        cluster: usize,
        node: &NodeName,
        mandate: MandateId,
    ) -> (bool, bool) {
        let last = self.0.insert(replica.clone(), (cluster, node.clone(), mandate));
        last.map_or((false, false), |last| (last.1 != *node, last.0 != cluster))
    }
}

impl World {
    /// Observes an elector's record. A mandate that the lead hands back no longer counts as accepted.
    pub(crate) fn on_election_record(&mut self, host: usize, record: &ElectionRecord) {
        let Some(cluster) = self.machines[host].cluster() else { return };
        let elector = self.machines[host].process.as_ref().and_then(|process| process.elector.as_ref());
        let is_lead = elector.is_some_and(|elector| elector.elected_lead().is_some());
        let ElectionRecord::Appended { entry: Entry::Lead(record), .. } = record else { return };
        if let LeadRecord::WaitedOut { node, .. } = record {
            self.note_waited_out(*node);
        }
        if let (LeadRecord::HandedBack { replica, mandate, .. }, true) = (record, is_lead) {
            self.counts.handed_back += 1;
            let stops = &mut self.oracles.stops;
            let highest = stops.handed_back.entry(replica.clone()).or_default();
            *highest = (*highest).max(*mandate);
            stops.accepted.entry(cluster).or_default().remove(&(replica.clone(), *mandate));
        }
    }

    pub(crate) fn on_home_record(&mut self, host: usize, record: &HomeRecord) -> Result<(), Violation> {
        if self.draws_manifests() {
            self.note_home_record(host, record)?;
        }
        let excused = &self.oracles.excused;
        if !matches!(record, HomeRecord::HandedBack { replica, .. } if excused.contains(&replica.app)) {
            self.oracles.single.on_home_record(record)?;
        }
        self.oracles.stops.on_home_record(record);
        self.oracles.deleted.on_home_record(host, record);
        match record {
            HomeRecord::HandedBack { replica, mandate } => {
                self.counts.handed_back += 1;
                self.machines[host].offered.remove(&(replica.clone(), *mandate));
            }
            HomeRecord::WrittenOff { replica, mandate, .. } => {
                self.machines[host].offered.remove(&(replica.clone(), *mandate));
            }
            HomeRecord::Recalling { .. } => self.counts.recalls += 1,
            HomeRecord::Removed { .. } => self.counts.removed += 1,
            _ => {}
        }
        if !matches!(record, HomeRecord::Applied { .. }) {
            let name = &self.machines[host].name;
            self.log.line(self.now, format_args!("{name} home journals {record:?}"));
        }
        Ok(())
    }

    /// Checks that a lead stops a running copy only because of a newer decision of the home, or its own newer
    /// placement.
    pub(crate) fn check_lead_orders(
        &mut self,
        host: usize,
        message: &ControlMessage,
    ) -> Result<(), Violation> {
        self.check_known(host, message)?;
        let cluster = self.machines[host].cluster().unwrap_or(0);
        // Collect the copies that the message orders to stop. An `Accepted` stops none and is only recorded.
        let orders: Vec<(ReplicaId, Token)> = match message.plain() {
            ControlMessage::Close { replica, token, .. } => vec![(replica.clone(), *token)],
            ControlMessage::LeaseGrant { revoke, .. } if revoke.is_empty() => return Ok(()),
            ControlMessage::LeaseGrant { revoke, .. } => revoke.clone(),
            ControlMessage::Accepted { replica, mandate, .. } => {
                let elector =
                    self.machines[host].process.as_ref().and_then(|process| process.elector.as_ref());
                // The answer may be about a mandate that has been handed back since. It was true when the
                // lead produced it.
                if elector.is_some_and(|e| e.lead().mandates().any(|(id, _)| id == replica)) {
                    let accepted = self.oracles.stops.accepted.entry(cluster).or_default();
                    accepted.insert((replica.clone(), *mandate));
                }
                return Ok(());
            }
            _ => return Ok(()),
        };
        for (replica, token) in orders {
            let elector = self.machines[host].process.as_ref().and_then(|process| process.elector.as_ref());
            let mandate = elector.and_then(|e| e.lead().mandates().find(|(id, _)| **id == replica));
            let placed = mandate.and_then(|(_, m)| m.stage.placement());
            let closing =
                mandate.is_some_and(|(_, m)| matches!(m.stage, Stage::Closing(p) if p.token == token));
            // A copy is replaced by one with a higher token. For `fence`, any other token counts: a newer
            // copy is dead once its lease has been waited out, so an older one may be the only one left.
            let is_fence = mandate.is_some_and(|(_, m)| m.spec.partition == PartitionPolicy::Fence);
            let replaced = placed.is_some_and(|p| p.token > token || (is_fence && p.token != token));
            // Tests whether a machine runs this copy, optionally only if its node was drained.
            let runs_copy = |host: usize, drained_only: bool| {
                self.machines[host].node.as_ref().is_some_and(|node| {
                    (!drained_only || node.drained)
                        && node
                            .runtime
                            .processes()
                            .any(|p| p.runs() && p.workload.replica == replica && p.workload.token == token)
                })
            };
            let runs = self.nodes_of(cluster).any(|host| runs_copy(host, false));
            let drained = self.nodes_of(cluster).any(|host| runs_copy(host, true));
            let limit = mandate
                .and_then(|(_, m)| m.spec.lost_after.filter(|_| m.spec.partition == PartitionPolicy::Fence));
            // A `fence` copy must stop when its home is silent. The lead sends that order only after its
            // records are stored.
            let home = mandate.map(|(_, m)| m.home.owner);
            let silent = home.is_some_and(|home| self.oracles.stops.was_silent(self.now, host, home));
            let stops_for_silence = silent && limit.is_some();
            let stops = &self.oracles.stops;
            let already_ordered = stops.ordered.contains(&(replica.clone(), token));
            let is_excused =
                self.may_stop_unasked(&replica, token) || mandate.is_some_and(|(_, m)| m.is_parked());
            let returned = self.oracles.single.is_returned(&replica, token.mandate);
            let newer = stops.has_newer_decision(&replica, token, returned);
            // The order is fine if the copy does not run, was ordered to stop before, was replaced, is on a
            // drained node, is overruled by a newer decision, or must stop because its home is silent.
            check(
                !runs || already_ordered || replaced || drained || newer || stops_for_silence || is_excused,
                Invariant::Stops,
                || {
                    format!(
                        "{} stops {replica} {token}; its own placement is {placed:?}, closing: {closing}",
                        self.machines[host].name
                    )
                },
            )?;
            self.oracles.stops.ordered.insert((replica, token));
        }
        Ok(())
    }

    /// Checks that a node stops a running copy only on a lead's order.
    pub(crate) fn check_stop(&self, host: usize, replica: &ReplicaId, token: Token) -> Result<(), Violation> {
        let Some(node) = &self.machines[host].node else { return Ok(()) };
        let mut unended = node.runtime.processes().filter(|p| p.exit.is_none());
        let runs = unended.any(|p| p.workload.replica == *replica && p.workload.token == token);
        let ordered = self.oracles.stops.ordered.contains(&(replica.clone(), token));
        check(!runs || ordered, Invariant::Stops, || {
            format!("{} stops {replica} {token}, which no lead ordered", self.machines[host].name)
        })
    }
}
