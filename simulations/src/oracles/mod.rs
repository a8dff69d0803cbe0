//! The oracles that schedules and fleets share. Each keeps its own state, and reads [`Observation`]s and the
//! [`Scene`]. A `host` is the index of a machine, and times are in microseconds.
//!
//! `engine/exemption.rs` lists the cases in which an invariant is not enforced.

mod acknowledged;
mod bad_version;
mod budget;
mod capacity;
mod data;
mod history;
pub(crate) mod journals;
mod leaders;
mod ownership;
mod runs;
pub(crate) mod settled;
mod single;
mod stops;

use codeco_placement::home::{HomeNote, HomeRecord};
use codeco_placement::lead::{LeadNote, LeadRecord};
use codeco_placement::ledger::LedgerRecord;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::workload::Workload;

use crate::engine::invariant::Violation;
use crate::engine::runtime::{Exit, Process};
use crate::places::Scene;

pub use acknowledged::{Acknowledged, Answer, Request};
pub(crate) use bad_version::BadVersion;
pub(crate) use capacity::{check_links, check_promises, check_reservations};
pub(crate) use history::{Fate, StopCause};
pub(crate) use leaders::check_one_lead;

pub(crate) use single::Restore;

/// Something that a member or a process has done.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Observation<'a> {
    HomeRecord {
        home: usize,
        record: &'a HomeRecord,
    },
    HomeMessage {
        home: usize,
        message: &'a ControlMessage,
    },
    HomeNote(&'a HomeNote),
    /// An elector has handled an input. Its outputs follow, perhaps much later.
    LeadStep {
        host: usize,
    },
    LeadRecord {
        host: usize,
        record: &'a LeadRecord,
    },
    LeadMessage {
        host: usize,
        message: &'a ControlMessage,
    },
    LeadNote {
        host: usize,
        note: &'a LeadNote,
    },
    LedgerRecord {
        host: usize,
        record: &'a LedgerRecord,
    },
    LedgerMessage {
        host: usize,
        message: &'a ControlMessage,
    },
    Started {
        host: usize,
        copy: &'a Workload,
    },
    Ready(&'a ReplicaId),
    /// A job has ended by itself.
    Ended {
        host: usize,
        copy: &'a Workload,
        exit: Exit,
    },
    /// A node is about to stop a process.
    Stopping {
        host: usize,
        process: &'a Process,
    },
    /// Time has passed.
    Poll,
}

#[derive(Debug, Default)]
pub(crate) struct Oracles {
    pub(crate) history: history::History,
    pub(crate) ownership: ownership::Ownership,
    pub(crate) single: single::Single,
    pub(crate) leaders: leaders::Leaders,
    pub(crate) durable: journals::Durable,
    stops: stops::Stops,
    pub(crate) budget: budget::Budget,
    pub(crate) runs: runs::Runs,
    pub(crate) data: data::Data,
    pub(crate) requests: Acknowledged,
    pub(crate) bad_version: Option<BadVersion>,
}

/// The state that an oracle may read beside its own.
struct Evidence<'a, S> {
    scene: &'a S,
    history: &'a history::History,
    ownership: &'a ownership::Ownership,
}

impl Oracles {
    pub(crate) fn observe(&mut self, scene: &impl Scene, seen: Observation<'_>) -> Result<(), Violation> {
        self.ownership.observe(scene, &mut self.history, seen);
        self.history.observe(scene, seen);
        self.durable.observe(seen);
        let evidence = Evidence { scene, history: &self.history, ownership: &self.ownership };
        self.single.observe(&evidence, seen)?;
        self.leaders.observe(&evidence, seen)?;
        self.stops.observe(&evidence, seen)?;
        self.budget.observe(&evidence, seen)?;
        if scene.draws_manifests() {
            self.runs.observe(&evidence, seen)?;
            self.data.observe(&evidence, seen)?;
            self.requests.observe(seen);
            if let Observation::LeadRecord { record, .. } = seen {
                crate::usage::check_mandate(record)?;
            }
        }
        self.bad_version.as_mut().map_or(Ok(()), |oracle| oracle.observe(scene, seen))
    }
}
