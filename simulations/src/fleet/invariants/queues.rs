//! Invariant: no queue is unbounded. The event queue and the journals stay below limits that depend on their
//! expected size.

use super::super::machine::COMPACT_AT;
use super::super::world::World;
use crate::engine::invariant::{Invariant, Violation, check};

/// Maximum queued events per machine.
const EVENTS_PER_MACHINE: usize = 4_000;

impl World {
    pub(crate) fn check_queues(&self) -> Result<(), Violation> {
        let limit = EVENTS_PER_MACHINE * self.machines.len();
        check(self.queue.len() <= limit, Invariant::Bounded, || {
            format!("{} events wait for {} machines", self.queue.len(), self.machines.len())
        })?;
        for machine in &self.machines {
            let disk = &machine.disk;
            let longest = disk.ledger.records.len().max(disk.election.records.len());
            // A journal may exceed the length at which it is compacted by 4,096 records.
            let allowed = COMPACT_AT.max(disk.ledger.compact_at).max(disk.election.compact_at) + 4_096;
            check(longest <= allowed, Invariant::Bounded, || {
                format!("a journal of {} has {longest} records", machine.name)
            })?;
        }
        Ok(())
    }
}
