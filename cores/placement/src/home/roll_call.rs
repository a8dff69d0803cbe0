//! Roll call: a starting home asks every cluster for mandates that its journal lacks. Asking its keepers is
//! not enough, because a backup lags the journal: briefly, or for as long as its keeper was partitioned. Only
//! the leads know for sure.
//!
//! A replica restored from a journal or backup is *inherited*. Its first round of bids goes to every cluster
//! instead of a random sample, and a lead that holds the replica reports it (`unknown_mandates`).
//!
//! No mandate is given until all have answered, under any partition policy: a second mandate would void the
//! first and stop its copy. The wait is bounded, because in a large fleet some site is always offline.

use codeco_protocol::ids::{AppUid, ClusterName, ServiceName};
use codeco_protocol::messages::{ControlMessage, Demand};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{BootTime, Micros};

use super::{App, ClusterFacts, Home, HomeOutput};
use crate::rules::Rule;

/// Maximum wait for silent clusters, counted from the first time any is reachable. Members reconnect within
/// five seconds.
const ROLL_CALL_MAX: Micros = Micros::from_secs(30);
/// Time after which a sample of clusters is enough again. By then each lead has reported, unasked, the
/// mandates that no home asked about (`lead/cold_start.rs`).
const ASKS_ALL_FOR: Micros = Micros(2 * ROLL_CALL_MAX.0);

type Key = (ServiceName, u32);

impl App {
    /// Returns `true` if the replica's roll call has not finished, and began less than `span` ago.
    fn is_roll_call_pending(&self, span: Micros, now: BootTime, key: &Key) -> bool {
        self.inherited
            && self.roll_call_since.is_none_or(|since| now.since(since) < span)
            && self.replicas.get(key).is_some_and(|replica| !replica.roll_call_done)
            && Rule::HomeCallsTheRoll.is_enabled()
    }

    /// Returns `true` while no replica can have been given a mandate since the application was inherited.
    pub(super) fn awaits_roll_call(&self, now: BootTime) -> bool {
        self.inherited && self.replicas.keys().all(|key| self.is_roll_call_pending(ROLL_CALL_MAX, now, key))
    }

    /// Returns `true` if the next round of bids for this replica goes to every cluster.
    pub(super) fn asks_every_cluster(&self, now: BootTime, key: &Key) -> bool {
        self.is_roll_call_pending(ASKS_ALL_FOR, now, key)
    }
}

impl Home {
    /// Returns the demands, the entries of a bid request, for a roll call. They name every replica to every
    /// cluster, because selectors and drains may be as stale as the journal. If the cluster may not run a
    /// replica, its demand has no resources, so nothing is preempted.
    pub(super) fn roll_call_demands(
        &self,
        app: &App,
        uid: AppUid,
        keys: &[Key],
        facts: &ClusterFacts,
        out: &mut Vec<HomeOutput>,
    ) -> Vec<Demand> {
        if app.taken_over {
            // An operator has moved the application to this home. Announce that first, because a lead reports
            // mandates only to their home.
            let message = ControlMessage::TakeOver { app: uid, epoch: app.epoch };
            out.push(HomeOutput::Send { to: facts.lead, message });
        }
        let accepts_replicas = !self.drained.contains(&facts.name);
        let demand = |key: &Key| {
            let real = self
                .demands_of(app, uid, std::slice::from_ref(key), facts)
                .pop()
                .filter(|_| accepts_replicas);
            real.or_else(|| {
                let (demand, _) = app.demand(uid, key)?;
                Some(Demand { resources: Resources::default(), node_selector: Vec::new(), ..demand })
            })
        };
        keys.iter().filter_map(demand).collect()
    }

    /// Returns the reason why a replica gets no mandate yet: a cluster that may hold one has not answered.
    pub(super) fn roll_call_wait_reason(
        &self,
        now: BootTime,
        app: &App,
        key: &Key,
        has_answered: impl Fn(&ClusterName) -> bool,
    ) -> Option<String> {
        if !app.is_roll_call_pending(ROLL_CALL_MAX, now, key) {
            return None;
        }
        let lost = &app.replicas.get(key)?.lost;
        // Await each cluster that has had a lead (`founded`) or is known now.
        let mut clusters = self.founded.iter().chain(self.clusters.keys());
        // A cluster whose mandate for the replica is already lost is not awaited.
        let silent =
            clusters.find(|name| !has_answered(name) && lost.iter().all(|held| held.cluster != **name))?;
        Some(format!(
            "its hub or agent has just started, and waits up to {ROLL_CALL_MAX} for cluster {silent} to report whether it already runs there"
        ))
    }
}
