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
    /// Events handled.
    events: "events",
    /// Looks of a failure detector that found its own node leading at rest.
    leads_at_rest: "leads seen at rest",
    delivered: "messages delivered",
    /// Messages the network lost.
    lost: "messages lost",
    /// Messages the network repeated.
    repeated: "messages repeated",
    delayed: "messages delayed by seconds",
    /// Messages dropped at a cut link.
    cut: "messages stopped by a cut link",
    /// Agents killed.
    agent_crashes: "agent crashes",
    /// Processes killed between two outputs of one step.
    crashes_amid_outputs: "crashes amid the outputs of a step",
    /// Machines rebooted.
    reboots: "reboots",
    /// Journals lost.
    disk_losses: "disk losses",
    /// Leads that lost their journals.
    lead_disk_losses: "disk losses of leads",
    /// Electors killed. An elector is a node's election core, whether or not the node votes.
    elector_crashes: "elector crashes",
    /// Electors killed while they led.
    lead_crashes: "lead crashes",
    successions: "leads succeeded by another member",
    voters_added: "voters admitted",
    voters_removed: "voters removed",
    /// Homes killed.
    home_crashes: "home crashes",
    /// Links cut in one direction.
    one_way_cuts: "links cut one way",
    two_way_cuts: "links cut both ways",
    /// Machines cut off from all others.
    isolations: "machines isolated",
    compactions: "journals compacted",
    applied: "applications applied",
    changed: "applications changed",
    scaled: "applications scaled",
    deleted: "applications deleted",
    /// Applications permanently removed.
    removed: "applications removed",
    /// Commits of nodes that reached their lead.
    placements: "placements",
    /// Placements on a different node than before.
    moves: "moves to another node",
    /// Placements in a different cluster than before.
    migrations: "moves to another cluster",
    /// Terms begun by a lead that already knew of nodes.
    takeovers: "takeovers",
    /// Running copies that a lead did not know of and kept.
    unknown_copies_kept: "adoptions",
    nodes_lost: "nodes waited out",
    nodes_back: "nodes that came back",
    /// Brakes engaged by a lead that lost contact with most of its nodes at once.
    brakes_engaged: "brakes engaged",
    /// Steps of a lead whose brake held a replica back.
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
    /// Nodes that operators cordoned or drained.
    drains: "nodes cordoned or drained",
    /// Rebalancing plans that leads began to execute.
    plans: "plans of moves",
    /// Clusters that operators drained.
    cluster_drains: "clusters drained",
    /// Steps of a lead with bandwidth reserved on links.
    links_reserved: "steps with bandwidth reserved on links",
    /// Steps of a lead with bandwidth reserved on its uplink.
    uplinks_reserved: "steps with bandwidth reserved on uplinks",
    /// Steps of a lead with a link that has no room for another channel.
    links_full: "steps with a link that had no room for a channel",
    /// Mandates recalled.
    recalls: "recalls",
    handed_back: "mandates handed back",
    /// Replicas stopped by the guard.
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
    /// Machines that a new one has replaced.
    replaced_nodes: "nodes replaced",
}
