//! The cases in which an invariant is not enforced, each with the reason why a user would accept that.
//!
//! A reason that an invariant itself names is no exemption: a copy may stop for a newer decision, and a replica that
//! fits nowhere need not run. `Waves`, `Unchanged`, `Ordered` and `Pulled` are checked only in schedules without
//! faults, because a failover also stops and starts copies.
//!
//! These cases are outside their invariants too, and are not counted:
//! - A maintenance window that opens ends the last soak, because its cluster has yet to be updated.
//! - A plain workload with channels may wait for bandwidth. Its schedules check only that no link is overbooked.
//! - If two homes have each started a replica with data, it follows the data of the copy that stays.
//! - A checkpoint is not owed if it arrives after a later copy has run. No leader had acknowledged it.
//! - A replica that waits for a missing claim keeps its share of a spread, because it starts once the claim exists.
//! - `take-over` may revive a deleted application, because the user asks for it by name. An adoption may not.
//! - After a crash, a fault or a missing claim, a stopped rollout goes on only when the user retries it. Old copies
//!   serve until then.

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exemption {
    /// A home has decided about this replica without the knowledge of the application's other home. `adoptAfter` and
    /// `take-over` trade that for availability. It ends once one home is left and every cluster agrees with it.
    TwoHomes,
    /// Two homes that do not reach each other each have an application of this name.
    Namesake,
    /// The copy's node or cluster was given up after the copy was placed. It runs on until it hears of that.
    GivenUp,
    /// The copy has `coldStart: alone`, and its cluster was declared lost. It starts without asking its home.
    StartsAlone,
    /// The copy needs no lease, and an operator has declared its node or its cluster gone for good. It starts again if
    /// the machine does, because the node cannot tell that from a boot without an uplink.
    DeclaredGoneAndBack,
    /// An operator has declared the copy's cluster lost, or its node gone, although it was running.
    FalseDeclaration,
    /// An operator has restored an older disk, or made a node with an older journal the only voter, and no member that
    /// it reaches knows what happened since.
    RestoredDisk,
    /// The home lost its disk after this request, perhaps before a standby had stored it.
    LostDisk,
    /// An event has reported that another home's change was kept. Partitioned homes cannot order their requests, and
    /// `take-over` declares a home lost with all that only it knew.
    ReportedConflict,
    /// The run had to leave its node amid faults, or was outdated when a reboot began it anew. Neither a drain nor an
    /// update waits for a copy that has long seemed unready.
    SeemedUnready,
    /// The oracle cannot tell whether a node meets the service's `ASSURED` channel, the spread of a job with more
    /// replicas than it allows in one place, or the energy limit of an application whose home is an agent.
    UnjudgedDemand,
    /// The replica waits for its turn in a rollout that has stopped at a replica that fits nowhere, at a failed run or
    /// at an empty group. Going on would exceed the disruption budget, or spread an unproven version.
    StoppedRollout,
    /// Another replica took or freed capacity just as the copy was told to stop first, within the disruption budget.
    CapacityChanged,
}

impl Exemption {
    pub(crate) fn when(self, applies: bool) -> Option<Self> {
        applies.then_some(self)
    }
}
