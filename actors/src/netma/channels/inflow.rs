//! The counts of the flows that end at this node's copies, by service. Scalers read them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use codeco_fabric::clock::boot_now;
use codeco_protocol::channels::ServiceKey;
use codeco_protocol::units::{BootTime, Bytes, Micros};
use parking_lot::Mutex;

use super::Channels;
use super::line::Volume;

/// Number of services from which those without an open flow are forgotten.
const SERVICES_MAX: usize = 4_096;

/// The flows that have ended at one service on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Inflow {
    /// Number of the open ones.
    pub open: u32,
    /// Counter of the time for which they were open. Its rate is their mean number, however short each is.
    pub open_for: Micros,
    /// Counter of their bytes, in both directions.
    pub bytes: Bytes,
}

#[derive(Debug, Default)]
struct Counter {
    volume: Arc<Volume>,
    /// The counts as of a time, but for the bytes.
    flows: Mutex<(Inflow, BootTime)>,
}

impl Counter {
    fn advance(&self, opened: i32) -> Inflow {
        let (inflow, at) = &mut *self.flows.lock();
        let now = boot_now();
        inflow.open_for =
            inflow.open_for.saturating_add(Micros(now.since(*at).0.saturating_mul(inflow.open.into())));
        inflow.open = inflow.open.saturating_add_signed(opened);
        *at = now;
        Inflow {
            bytes: Bytes(self.volume.sent.load(Relaxed) + self.volume.received.load(Relaxed)),
            ..*inflow
        }
    }
}

/// Counts one flow for as long as it lives.
#[derive(Debug)]
pub(super) struct Visit(Arc<Counter>);

impl Visit {
    pub(super) fn volume(&self) -> &Arc<Volume> {
        &self.0.volume
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        self.0.advance(-1);
    }
}

#[derive(Debug, Default)]
pub(super) struct Inflows(Mutex<BTreeMap<ServiceKey, Arc<Counter>>>);

impl Inflows {
    pub(super) fn visit(&self, receiver: &ServiceKey) -> Visit {
        let mut all = self.0.lock();
        if all.len() >= SERVICES_MAX {
            all.retain(|_, counter| Arc::strong_count(counter) > 1);
        }
        let counter = all.entry(receiver.clone()).or_default();
        counter.advance(1);
        Visit(Arc::clone(counter))
    }
}

impl Channels {
    /// Returns the counts of the flows that have ended at a service on this node.
    #[must_use]
    pub fn inflow(&self, receiver: &ServiceKey) -> Inflow {
        self.inflows.0.lock().get(receiver).map_or_default(|counter| counter.advance(0))
    }
}
