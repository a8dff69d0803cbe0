//! The replicas for which this cluster is to add nodes. A lead cannot tell whether another cluster grows for the
//! same replica, so the home names them in its bid requests. They are not journalled, since it repeats them.

use codeco_protocol::extension::Extensions;
use codeco_protocol::growth::{MayGrow, PLACEHOLDERS_MAX};
use codeco_protocol::ids::{AppName, Namespace};
use codeco_protocol::messages::{AppContext, BidLine, Demand};
use codeco_protocol::units::{BootTime, Micros};

use super::Lead;
use super::bids::BidRequest;
use super::binding::needs_in_bid;

/// Time for which a replica that waits at this lead counts after a failed try.
pub(super) const RETRY_VALID_FOR: Micros = Micros::from_secs(5);
/// Longest time for which one request of a home counts.
const VALID_FOR_MAX: Micros = Micros::from_secs(600);

/// A replica that waits for a new node of this cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct AwaitedRoom {
    /// Its namespace.
    pub namespace: Namespace,
    /// Its application.
    pub app: AppName,
    /// Its needs of a node.
    pub demand: Demand,
    /// True if it cannot run without a source, which a new node may lack.
    pub needs_source: bool,
    until: BootTime,
}

impl Lead {
    /// Returns the replicas that wait for a new node of this cluster.
    pub fn awaited_room(&self, now: BootTime) -> impl Iterator<Item = &AwaitedRoom> {
        self.awaited_room.values().filter(move |room| now < room.until)
    }

    /// Notes that a replica needs a new node. Beyond [`PLACEHOLDERS_MAX`] it gets its turn when another has a place.
    pub(super) fn await_room(
        &mut self,
        now: BootTime,
        context: &AppContext,
        demand: &Demand,
        needs_source: bool,
        valid_for: Micros,
    ) {
        self.awaited_room.retain(|_, room| now < room.until);
        let has_slot =
            self.awaited_room.len() < PLACEHOLDERS_MAX || self.awaited_room.contains_key(&demand.replica);
        if self.config.may_grow && has_slot {
            let room = AwaitedRoom {
                namespace: context.namespace.clone(),
                app: context.name.clone(),
                demand: demand.clone(),
                needs_source,
                until: now + valid_for.min(VALID_FOR_MAX),
            };
            self.awaited_room.insert(demand.replica.clone(), room);
        }
    }

    /// Follows a bid request, whose demands have `lines` as their answers. Returns the fields of the bid.
    pub(super) fn note_growth(&mut self, now: BootTime, asked: &BidRequest, lines: &[BidLine]) -> Extensions {
        if !self.config.may_grow {
            return Extensions::NONE;
        }
        for (demand, line) in asked.demands.iter().zip(lines) {
            if line.answer.is_ok() {
                self.awaited_room.remove(&demand.replica);
            } else if asked.grow_for.names(&demand.replica) {
                let needs = needs_in_bid(&asked.sources, &demand.replica);
                let needs_source = needs.iter().any(|need| !need.preferred);
                let valid_for = Micros(asked.grow_for.valid_for_us);
                self.await_room(now, &asked.context, demand, needs_source, valid_for);
            }
        }
        if lines.iter().any(|line| line.answer.is_err()) {
            Extensions::of(&MayGrow {})
        } else {
            Extensions::NONE
        }
    }
}
