//! Invariant I2: a `fence` replica runs on at most one node, assuming bounded clock drift, bounded guard
//! delay and truthful operators.
//!
//! A `host` is the index of a machine. An oracle is an observer that keeps the history needed for a check.

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::home::HomeRecord;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::{MandateId, Token};

use super::super::world::World;
use crate::engine::invariant::{Invariant, Violation, check};

/// Tracks running `fence` copies to check I2.
#[derive(Debug, Default)]
pub(crate) struct SingleCopyOracle {
    /// The machine and token of each running `fence` copy.
    running: BTreeMap<ReplicaId, BTreeSet<(usize, Token)>>,
    /// The highest mandate of each replica that a cluster has handed back to its home.
    returned: BTreeMap<ReplicaId, MandateId>,
    /// The mandate that a home has kept when a replica had two copies. It outlives the return of a later one.
    kept: BTreeMap<ReplicaId, MandateId>,
    /// Replicas that an operator has declared lost with their cluster, although it may still run them.
    pub(crate) excused: BTreeSet<ReplicaId>,
}

impl SingleCopyOracle {
    pub(crate) fn stopped(&mut self, host: usize, replica: &ReplicaId, token: Token) {
        if let Some(copies) = self.running.get_mut(replica) {
            copies.remove(&(host, token));
            if copies.is_empty() {
                self.running.remove(replica);
            }
        }
    }

    /// Checks that no copy runs under a mandate that a home has journalled as handed back.
    pub(crate) fn on_home_record(&mut self, record: &HomeRecord) -> Result<(), Violation> {
        if let HomeRecord::Reconciled { replica, keep } = record {
            self.kept.insert(replica.clone(), *keep);
        }
        let HomeRecord::HandedBack { replica, mandate } = record else { return Ok(()) };
        if self.kept.get(replica) == Some(mandate) {
            self.kept.remove(replica);
        }
        let highest = self.returned.entry(replica.clone()).or_insert(*mandate);
        *highest = (*highest).max(*mandate);
        let copies = self.running.get(replica);
        let kept = self.kept.get(replica);
        let is_returned = |token: &Token| token.mandate <= *mandate && Some(&token.mandate) != kept;
        let running = copies.into_iter().flatten().find(|(_, token)| is_returned(token));
        check(running.is_none() || self.excused.contains(replica), Invariant::Returned, || {
            format!("{replica} mandate {} was handed back but still runs: {running:?}", mandate.0)
        })
    }

    pub(crate) fn is_returned(&self, replica: &ReplicaId, mandate: MandateId) -> bool {
        self.returned.get(replica).is_some_and(|highest| *highest >= mandate)
            && self.kept.get(replica) != Some(&mandate)
    }
}

impl World {
    /// Checks a copy that has just started.
    pub(crate) fn check_started(
        &mut self,
        host: usize,
        replica: &ReplicaId,
        token: Token,
        needs_lease: bool,
    ) -> Result<(), Violation> {
        // Only `fence` copies need a lease and are checked. Any other copy may start wherever it was
        // committed, until its node learns that it is no longer wanted.
        if !needs_lease || self.oracles.excused.contains(&replica.app) {
            return Ok(());
        }
        self.oracles.deleted.started(&self.machines[host].name, replica, token)?;
        let single = &mut self.oracles.single;
        let copies = single.running.entry(replica.clone()).or_default();
        copies.insert((host, token));
        let excused = single.excused.contains(replica);
        check(copies.len() == 1 || excused, Invariant::Single, || {
            let copies: Vec<_> =
                copies.iter().map(|(host, token)| (&self.machines[*host].name, token)).collect();
            format!("{replica} runs at {copies:?}")
        })?;
        let returned = self.oracles.single.is_returned(replica, token.mandate);
        check(!returned || excused, Invariant::Returned, || {
            format!("{replica} {token} starts on {}", self.machines[host].name)
        })
    }

    /// Checks that at most one lead of a cluster acts at a time.
    pub(crate) fn check_one_lead(&self, host: usize) -> Result<(), Violation> {
        let Some(cluster) = self.machines[host].cluster() else { return Ok(()) };
        let acting: Vec<_> = self
            .nodes_of(cluster)
            .filter_map(|host| {
                let elector = self.machines[host].process.as_ref()?.elector.as_ref()?;
                elector
                    .is_leading(self.read_clock(host))
                    .then(|| (&self.machines[host].name, elector.lead().term()))
            })
            .collect();
        check(acting.len() <= 1, Invariant::OneLead, || format!("{acting:?}"))
    }

    /// Checks that a new lead knows every mandate that earlier leads of its cluster accepted.
    pub(crate) fn check_succession(&mut self, host: usize) -> Result<(), Violation> {
        let Some(cluster) = self.machines[host].cluster() else { return Ok(()) };
        let Some(elector) = self.machines[host].process.as_ref().and_then(|p| p.elector.as_ref()) else {
            return Ok(());
        };
        let lead = elector.lead();
        for (replica, mandate) in self.oracles.stops.accepted(cluster) {
            let is_known = lead.mandates().any(|(id, m)| id == replica && m.mandate >= *mandate);
            check(is_known, Invariant::Durable, || {
                format!("a lead said Accepted of {replica} mandate {}; the next one: {lead:?}", mandate.0)
            })?;
        }
        let lead_id = self.machines[host].id();
        let changed = self.oracles.stops.record_lead(cluster, lead_id);
        self.counts.successions += u64::from(changed);
        Ok(())
    }
}
