//! Event counters of a fleet run.

use std::collections::BTreeMap;
use std::fmt;

use super::scenario::{FaultKind, Scenario};
use super::world::World;
use crate::engine::counts::counts;
use crate::engine::invariant::{Invariant, Violation, check};
use crate::generator::{Drawn, Sight};

/// Faults by kind.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FaultCounts(BTreeMap<FaultKind, u64>);

impl FaultCounts {
    pub(crate) fn count(&mut self, kind: FaultKind) {
        *self.0.entry(kind).or_default() += 1;
    }

    fn add(&mut self, other: &Self) {
        for (kind, count) in other.iter() {
            *self.0.entry(kind).or_default() += count;
        }
    }

    /// Returns the number of faults of each kind.
    pub fn iter(&self) -> impl Iterator<Item = (FaultKind, u64)> {
        self.0.iter().map(|(kind, count)| (*kind, *count))
    }
}

impl Counts {
    /// Returns each counter with its label.
    #[must_use]
    pub fn lines(&self) -> Vec<(String, u64)> {
        let faults = self.faults.iter().map(|(kind, count)| (format!("faults: {kind:?}"), count));
        let mut lines: Vec<(String, u64)> = faults.chain(self.labelled()).collect();
        if self.drawn.has_manifests() {
            lines.extend(self.drawn.choices());
        }
        lines.extend(self.drawn.checks.lines());
        lines
    }

    /// Adds what the shared operations and oracles have counted, at the end of a run.
    pub(crate) fn complete(&mut self, drawn: &Drawn) {
        self.runs_completed = drawn.sightings(Sight::RunCompleted);
        self.runs_failed = drawn.sightings(Sight::RunFailed);
        self.scheduled_runs = drawn.sightings(Sight::ScheduledRunStarted);
        self.copies_with_data = drawn.sightings(Sight::CopyWithDataStarted);
        self.claims_refused = drawn.sightings(Sight::ClaimRefused);
        self.drawn.clone_from(drawn);
    }

    /// Returns the events that the scenario requires but that never occurred.
    #[must_use]
    pub fn missing(&self, scenario: &Scenario) -> Vec<String> {
        let absent = scenario.ends.happens.iter().filter(|name| self.called(name) == Some(0));
        let mut missing: Vec<String> = absent.cloned().collect();
        if scenario.faults.per_minute > 0.0 {
            // Every kind of fault with a weight in the mix must have been injected.
            let enabled = scenario.faults.mix.iter().filter(|(_, weight)| *weight > 0).map(|(kind, _)| *kind);
            let never_injected = enabled.filter(|kind| !self.faults.0.contains_key(kind));
            missing.extend(never_injected.map(|kind| format!("fault {kind:?}")));
        }
        // A scenario that lists its acts has too few of them for every order.
        if scenario.users.manifests && !scenario.acts_only {
            missing.extend(
                self.drawn.choices().into_iter().filter(|(_, count)| *count == 0).map(|(label, _)| label),
            );
        }
        missing
    }
}

impl World {
    /// Checks that no event occurred that the scenario forbids.
    pub(crate) fn check_never(&self) -> Result<(), Violation> {
        let forbidden = self.scenario.ends.never.iter();
        let counts = forbidden.filter_map(|name| Some((name, self.counts.called(name)?)));
        for (name, count) in counts {
            check(count == 0, Invariant::Never, || format!("{name}: {count}"))?;
        }
        Ok(())
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lines().into_iter().try_for_each(|(label, count)| writeln!(f, "{count:>14}  {label}"))
    }
}

counts! {
    {
        /// Faults by kind.
        faults: FaultCounts,
        /// The fields and orders that were drawn, with `users.manifests`.
        drawn: Drawn,
    }
    events: "events",
    connections: "connections made",
    sent: "control messages sent",
    delivered: "control messages delivered",
    /// Control messages dropped for lack of a connection.
    undelivered: "control messages without a way",
    lost: "control messages lost",
    repeated: "control messages repeated",
    /// Control messages whose whole batch was repeated seconds later.
    echoes: "control messages that came once more, much later",
    /// Control messages delayed by half a second or more.
    delayed: "control messages held up",
    /// Control messages refused because the sender was not authorised to send them.
    refused: "control messages refused",
    /// Connections closed because a gossip delta did not continue the known state.
    gossip_refused: "connections closed because of gossip",
    deaths: "members called dead by another",
    cut_offs: "members that noticed to be cut off",
    crashes: "processes killed",
    lead_crashes: "leads killed",
    hub_crashes: "hubs killed",
    crashes_amid_outputs: "processes killed amid the outputs of a step",
    reboots: "machines rebooted",
    disk_losses: "disks lost",
    torn: "batches torn by a crash",
    /// Syncs of a slow disk.
    slow_syncs: "syncs that took their time",
    heard_after_sync: "inputs that waited for a sync",
    /// Records that could not be written.
    writes_refused: "writes refused by a full disk",
    compactions: "journals compacted",
    applied: "applications applied",
    hand_overs: "moves of users",
    changed: "applications changed",
    scaled: "applications scaled",
    deleted: "applications deleted",
    removed: "applications removed",
    drains: "nodes cordoned or drained",
    /// Commits of nodes that reached their lead.
    placements: "placements",
    moves: "moves to another node",
    migrations: "moves to another cluster",
    /// Terms begun by a lead that already knew of nodes.
    takeovers: "takeovers",
    successions: "leads succeeded by another member",
    voters_added: "voters admitted",
    voters_removed: "voters removed",
    /// Running copies that a lead did not know of and kept.
    taken_over: "copies found running and kept",
    nodes_lost: "nodes waited out",
    nodes_back: "nodes that came back",
    /// Brakes engaged by a lead that lost contact with most of its nodes at once.
    brakes_engaged: "brakes of leads engaged",
    /// Brakes of leads that ended because nodes came back.
    brakes_released: "brakes of leads released",
    /// Brakes engaged by a home that lost contact with most clusters.
    home_brakes: "brakes of homes engaged",
    /// Obsolete copies ordered to stop.
    revocations: "copies revoked",
    /// Copies that served until their replacement was ready.
    overlaps: "copies replaced by overlap",
    /// Replicas whose cluster had no contact with their home for too long.
    homes_lost: "replicas whose cluster lost their home",
    /// Replicas whose home had no contact with their cluster for too long.
    clusters_lost: "replicas whose home lost their cluster",
    /// Replicas reduced from two copies to one after a reconnect.
    reconciled: "reconnects that brought two copies back to one",
    adopted: "applications adopted",
    gave_up: "homes that gave an application up",
    recalls: "mandates asked back",
    handed_back: "mandates handed back",
    guard_kills: "copies stopped by the guard",
    /// Runs of jobs that have succeeded.
    runs_completed: "runs completed",
    runs_failed: "runs failed",
    scheduled_runs: "scheduled runs started",
    /// Copies started that may write to a claim or a host path.
    copies_with_data: "copies with data started",
    claims_refused: "copies refused for a missing claim",
    clock_jumps: "jumps of wall clocks",
    /// Orders about a drain that a home on an agent has learnt only from a hub's fact.
    drains_heard: "drains of clusters learnt by gossip",
    /// Drains of clusters that have outlasted the faults, and so had to come to their end.
    drains_kept: "drains of clusters kept to their end",
    /// Messages delivered a second time to a clone of a core.
    replays: "messages replayed to a copy",
    /// Recoveries from the journal compared with recovery from a snapshot.
    recoveries: "recoveries compared",
}
