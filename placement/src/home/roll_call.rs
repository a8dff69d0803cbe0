//! A home that starts may lack mandates even after its inquiry: a keeper's copy follows the journal by a moment, or by as long
//! as that keeper was cut off. Only the leads know for sure.
//!
//! So the first round of bids for an inherited replica goes to every cluster instead of a sample, and a lead that has the
//! replica says so (`strays`). No mandate is given until all have answered, under any partition policy: a second one would
//! make the first void, and its copy would be stopped. That wait is bounded, because in a large fleet some site is always away.

use codeco_protocol::ids::{AppUid, ClusterName, ServiceName};
use codeco_protocol::messages::{ControlMessage, Demand};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{BootTime, Micros};

use super::{App, ClusterFacts, Home, HomeOutput};
use crate::rules::Rule;

/// Longest wait for silent clusters, from the first moment in which any can be reached. Members dial again within 5 s.
const ROLL_CALL_MAX: Micros = Micros::from_secs(30);
/// Span after which a sample will do: leads have named unasked mandates by themselves (`lead/cold.rs`).
const ASKS_ALL_FOR: Micros = Micros(2 * ROLL_CALL_MAX.0);

type Key = (ServiceName, u32);

impl App {
    fn is_called_within(&self, span: Micros, now: BootTime, key: &Key) -> bool {
        self.inherited
            && self.roll_call_since.is_none_or(|since| now.since(since) < span)
            && self.replicas.get(key).is_some_and(|replica| !replica.called)
            && Rule::HomeCallsTheRoll.holds()
    }

    /// The next round of bids for this replica goes to every cluster.
    pub(super) fn asks_all(&self, now: BootTime, key: &Key) -> bool {
        self.is_called_within(ASKS_ALL_FOR, now, key)
    }
}

impl Home {
    /// The demands of a roll call name every replica to every cluster: selectors and drains may be as old as the journal. Where
    /// a replica may not go they ask for nothing, so that nobody makes room.
    pub(super) fn call(
        &self,
        app: &App,
        uid: AppUid,
        keys: &[Key],
        facts: &ClusterFacts,
        out: &mut Vec<HomeOutput>,
    ) -> Vec<Demand> {
        if app.taken_over {
            // A lead names mandates to their home only.
            let message = ControlMessage::TakeOver { app: uid, epoch: app.epoch };
            out.push(HomeOutput::Send { to: facts.lead, message });
        }
        let is_open = !self.drained.contains(&facts.name);
        let demand = |key: &Key| {
            let real = self.demands_of(app, uid, std::slice::from_ref(key), facts).pop().filter(|_| is_open);
            real.or_else(|| {
                let (demand, _) = app.demand(uid, key)?;
                Some(Demand { resources: Resources::default(), node_selector: Vec::new(), ..demand })
            })
        };
        keys.iter().filter_map(demand).collect()
    }

    /// The reason for which a replica gets no mandate yet: a cluster that may have one is not `heard`.
    pub(super) fn awaits_cluster(
        &self,
        now: BootTime,
        app: &App,
        key: &Key,
        heard: impl Fn(&ClusterName) -> bool,
    ) -> Option<String> {
        if !app.is_called_within(ROLL_CALL_MAX, now, key) {
            return None;
        }
        let lost = &app.replicas.get(key)?.lost;
        let mut known = self.founded.iter().chain(self.clusters.keys());
        let silent = known.find(|name| !heard(name) && lost.iter().all(|held| held.cluster != **name))?;
        Some(format!(
            "its home has just started, and waits up to {ROLL_CALL_MAX} for cluster {silent} to say whether it runs there"
        ))
    }
}
