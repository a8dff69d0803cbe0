//! Event counters of a run. A step is one call of a core.

use std::fmt;

use crate::engine::counts::counts;

impl Counts {
    /// Returns the labels of counters that are zero. A set of runs proves nothing about an event that never occurred
    /// in it.
    #[must_use]
    pub fn missing(&self) -> Vec<String> {
        self.labelled().filter(|(_, count)| *count == 0).map(|(label, _)| label).collect()
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.labelled().try_for_each(|(label, count)| writeln!(f, "{count:>12}  {label}"))
    }
}

counts! {
    {}
    events: "events",
    /// Looks of a failure detector that found its own node leading at rest.
    leads_at_rest: "leads seen at rest",
    delivered: "messages delivered",
    lost: "messages lost",
    repeated: "messages repeated",
    delayed: "messages delayed by seconds",
    cut: "messages stopped by a cut link",
    agent_crashes: "agent crashes",
    /// Processes killed between two outputs of one step.
    crashes_amid_outputs: "crashes amid the outputs of a step",
    reboots: "reboots",
    disk_losses: "disk losses",
    lead_disk_losses: "disk losses of leads",
    /// Electors killed. An elector is a node's election core, whether or not the node votes.
    elector_crashes: "elector crashes",
    /// Electors killed while they led.
    lead_crashes: "lead crashes",
    successions: "leads succeeded by another member",
    voters_added: "voters admitted",
    voters_removed: "voters removed",
    home_crashes: "home crashes",
    one_way_cuts: "links cut one way",
    two_way_cuts: "links cut both ways",
    /// Machines cut off from all others.
    isolations: "machines isolated",
    compactions: "journals compacted",
    applied: "applications applied",
    changed: "applications changed",
    scaled: "applications scaled",
    deleted: "applications deleted",
    removed: "applications removed",
    /// Commits of nodes that reached their lead.
    placements: "placements",
    moves: "moves to another node",
    migrations: "moves to another cluster",
    /// Terms begun by a lead that already knew of nodes.
    takeovers: "takeovers",
    /// Running copies that a lead did not know of and kept.
    unknown_copies_kept: "adoptions",
    nodes_lost: "nodes waited out",
    nodes_back: "nodes that came back",
    /// Brakes engaged by a lead that lost contact with most of its nodes at once.
    brakes_engaged: "brakes engaged",
    brake_held: "steps with a replica held by a brake",
    /// Brakes that ended because enough nodes were back.
    brakes_ended: "brakes ended by return",
    brakes_released: "brakes released by an operator",
    /// Obsolete copies ordered to stop.
    revocations: "copies revoked",
    /// Serving copies that were stopped before their replacement was ready.
    stopped_before_replacement: "copies stopped before the next was ready",
    /// Copies that served until their replacement was ready.
    overlaps: "copies replaced by overlap",
    /// Copies that received their predecessor's checkpoint.
    handed_over: "checkpoints handed over",
    drains: "nodes cordoned or drained",
    /// Rebalancing plans that leads began to execute.
    plans: "plans of moves",
    cluster_drains: "clusters drained",
    links_reserved: "steps with bandwidth reserved on links",
    uplinks_reserved: "steps with bandwidth reserved on uplinks",
    links_full: "steps with a link that had no room for a channel",
    recalls: "recalls",
    handed_back: "mandates handed back",
    guard_kills: "copies stopped by the guard",
    /// Reservations refused or expired.
    reservations_closed: "reservations closed uncommitted",
    /// Messages delivered a second time to a clone of a core.
    replays: "messages replayed to a copy",
    /// Recoveries from the journal compared with recovery from a snapshot.
    recoveries: "recoveries compared",
    /// Disks started on a second machine.
    copied_disks: "copied disks",
    /// Nodes restarted with another lease.
    lease_changes: "lease changes",
    /// Services changed between `autonomous` and `fence`.
    policy_changes: "policy changes",
    /// Sites declared lost, and switched on again.
    lost_sites: "lost sites",
    /// Sites restored from a snapshot.
    restored_sites: "restored sites",
    /// Homes restored from a backup.
    restored_homes: "restored homes",
    /// Applications given to a second home.
    second_homes: "second homes",
    /// Nodes that were lost before their lease had ended.
    nodes_silent: "nodes lost ahead of their lease",
    /// Leads that handed over because their node was cordoned.
    leads_handed_over: "leads handed over",
    /// Nodes that were forgotten because their Node was deleted.
    nodes_deleted: "deleted nodes forgotten",
    replaced_nodes: "nodes replaced",
}
