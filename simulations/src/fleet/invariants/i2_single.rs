//! I2: a `fence` replica runs on at most one node, assuming bounded clock drift, bounded guard delay and
//! truthful operators.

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
    /// Mandates that were handed back to their home.
    returned: BTreeMap<ReplicaId, MandateId>,
    /// Replicas that an operator has declared lost with their cluster, although it may still run them.
    pub(crate) excused: BTreeSet<ReplicaId>,
}

impl SingleCopyOracle {
    pub(crate) fn stopped(&mut self, at: usize, replica: &ReplicaId, token: Token) {
        if let Some(copies) = self.running.get_mut(replica) {
            copies.remove(&(at, token));
            if copies.is_empty() {
                self.running.remove(replica);
            }
        }
    }

    /// Checks that no copy runs under a mandate that a home has journalled as handed back.
    pub(crate) fn on_home_record(&mut self, record: &HomeRecord) -> Result<(), Violation> {
        let HomeRecord::HandedBack { replica, mandate } = record else { return Ok(()) };
        let known = self.returned.entry(replica.clone()).or_insert(*mandate);
        *known = (*known).max(*mandate);
        let copies = self.running.get(replica);
        let running = copies.into_iter().flatten().find(|(_, token)| token.mandate <= *mandate);
        check(running.is_none() || self.excused.contains(replica), Invariant::Returned, || {
            format!("{replica} mandate {} is back, and runs: {running:?}", mandate.0)
        })
    }

    pub(crate) fn is_returned(&self, replica: &ReplicaId, mandate: MandateId) -> bool {
        self.returned.get(replica).is_some_and(|back| *back >= mandate)
    }
}

impl World {
    /// Checks a copy that has just started.
    pub(crate) fn check_started(
        &mut self,
        at: usize,
        replica: &ReplicaId,
        token: Token,
        fenced: bool,
    ) -> Result<(), Violation> {
        // A copy that needs no lease may start wherever it was committed, until its node learns that it is no
        // longer wanted.
        if !fenced {
            return Ok(());
        }
        self.oracles.deleted.started(&self.machines[at].name, replica, token)?;
        let single = &mut self.oracles.single;
        let copies = single.running.entry(replica.clone()).or_default();
        copies.insert((at, token));
        let excused = single.excused.contains(replica);
        check(copies.len() == 1 || excused, Invariant::Single, || {
            let copies: Vec<_> = copies.iter().map(|(at, token)| (&self.machines[*at].name, token)).collect();
            format!("{replica} runs at {copies:?}")
        })?;
        let returned = self.oracles.single.is_returned(replica, token.mandate);
        check(!returned || excused, Invariant::Returned, || {
            format!("{replica} {token} starts on {}", self.machines[at].name)
        })
    }

    /// Checks that at most one lead of a cluster acts at a time.
    pub(crate) fn check_one_lead(&self, at: usize) -> Result<(), Violation> {
        let Some(cluster) = self.machines[at].cluster() else { return Ok(()) };
        let acting: Vec<_> = self
            .nodes_of(cluster)
            .filter_map(|at| {
                let elector = self.machines[at].process.as_ref()?.elector.as_ref()?;
                elector
                    .is_leading(self.read_clock(at))
                    .then(|| (&self.machines[at].name, elector.lead().term()))
            })
            .collect();
        check(acting.len() <= 1, Invariant::OneLead, || format!("{acting:?}"))
    }

    /// Checks that a new lead knows every mandate that earlier leads of its cluster accepted.
    pub(crate) fn check_succession(&mut self, at: usize) -> Result<(), Violation> {
        let Some(cluster) = self.machines[at].cluster() else { return Ok(()) };
        let Some(elector) = self.machines[at].process.as_ref().and_then(|p| p.elector.as_ref()) else {
            return Ok(());
        };
        let lead = elector.lead();
        for (replica, mandate) in self.oracles.stops.accepted(cluster) {
            let there = lead.mandates().any(|(id, m)| id == replica && m.mandate >= *mandate);
            check(there, Invariant::Durable, || {
                format!("a lead said Accepted of {replica} mandate {}; the next one: {lead:?}", mandate.0)
            })?;
        }
        let own = self.machines[at].id();
        let changed = self.oracles.stops.record_lead(cluster, own);
        self.counts.successions += u64::from(changed);
        Ok(())
    }
}
