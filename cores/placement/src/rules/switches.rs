//! Safety rules that a simulation can disable, to show that each one is needed. This works only in builds
//! with debug assertions; in a release build every rule is always on, at no cost.

/// A rule that prevents duplicate copies and lies outside the model-checked files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// `ledger/clones.rs`: copies that a node does not find at startup may still run on the original of a
    /// cloned disk, so it waits a lease before it closes them.
    EarlierLifeIsWaitedOut,
    /// `lead/clones.rs`: a node that does not know a copy may be an older clone of the one that runs it, so
    /// the lead waits out that one's lease.
    UnseenEndIsWaitedOut,
    /// `lead/cold_start.rs`: a site that was off asks the home before it runs a `fence` replica again.
    ColdStartAsks,
    /// `lead/lease_rules.rs`: a lead waits out the longest lease that a node may still hold.
    LongestLeaseCounts,
    /// `election/elector/mod.rs`: a vote binds for as long as its lead relies on it.
    LongestVoteCounts,
    /// `election/elector/campaign.rs`: voters that an operator has replaced give way whatever their term, and journal that.
    ReplacedVotersStayReplaced,
    /// `lead/lease_rules.rs`: a copy that was started without a lease cannot be waited out; its end must be
    /// proven.
    PolicyOfTheCopyCounts,
    /// `lead/lease_free.rs`: the same holds for a `fence` copy that needs no lease.
    LeaseFreeCopyIsNotWaitedOut,
    /// `lead/names.rs`: a cluster runs only one replica of a given name.
    NameHasOneCopy,
    /// `home/name_conflicts.rs`: of two applications with the same name, the later one is deleted.
    LaterHomeGivesWay,
    /// `home/inquiry.rs`: a home that starts asks its keepers first.
    HomeAsksKeepers,
    /// `home/unknown_mandates.rs`: a home learns from leads of mandates that its journal lacks.
    HomeHearsLeads,
    /// `home/roll_call.rs`: a home that starts waits for every cluster's answer before it gives a mandate.
    HomeCallsTheRoll,
    /// `home/pins.rs`: a place that loses its replica keeps its index, and with it its mandates' count and
    /// its finished job.
    PlaceKeepsItsIndex,
    /// `home/pins.rs`: a place gets no `fence` copy or job while the copy of another index is still leaving it.
    PlaceAwaitsItsCopy,
    /// `home/pins.rs`: a pin ends when its node is alive under another name.
    PinEndsWithItsName,
    /// `home/source_census.rs`: a source that loses its replica keeps its index, so its next copy waits for the last.
    SourceKeepsItsIndex,
    /// `home/source_census.rs`: a source that is gone keeps its replica for some minutes.
    GoneSourceKeepsItsReplica,
    /// `home/source_census.rs`: only the node of a copy can tell that its source is gone.
    UnknownSourceKeepsItsReplica,
    /// `home/following.rs`: a copy moves only to a cluster whose source has been fresh for the settling time.
    HomeAwaitsSettling,
    /// `home/following.rs`: a copy without its source holds up no rollout.
    LostSourceTakesNoSlot,
    /// `home/deselection.rs`: a place that a new specification excludes loses its replica in the rollout.
    LosingPlacesIsAChange,
    /// `home/deselection.rs`: a label that the fleet's rules control stops no pinned copy.
    RulesStopNoPinnedCopy,
    /// `home/rollout.rs`: a copy that is pinned to a cordoned node holds up no other.
    CordonTakesNoSlot,
    /// `home/rollback.rs`: a lead drops the specification that a rollback has withdrawn, and its home waits
    /// for that.
    RollbackReachesLead,
    /// `home/rollback.rs`: the copies that a rollback has left alone stay current whatever the settings
    /// become.
    RollbackIsJournalled,
    /// `home/waves/fallback.rs`: with `autoRollback`, a failed rollout goes back to the last complete version.
    FailedRolloutGoesBack,
    /// `home/withdrawn.rs`: the manifest that was rolled back automatically changes only counts if it is applied again.
    WithdrawnManifestStaysOut,
    /// `lead/contact.rs`: a `fence` copy stops at the silence limit that it was started with.
    CopyKeepsItsSilenceLimit,
    /// `home/undated.rs`: an application that was created while the time was unknown gives way.
    UndatedAppGivesWay,
    /// `home/kept_names.rs`: a home creates no application under the name of a backup that it keeps.
    BackupHoldsItsName,
    /// `home/moving_out.rs`: an `autonomous` copy leaves a drained cluster only once its successor serves.
    SuccessorPrecedesRecall,
    /// `lead/data.rs`: a replica with data waits for the node that has it.
    DataHoldsItsNode,
    /// `home/data.rs`: a replica with data waits for the cluster that has it.
    DataHoldsItsCluster,
    /// `home/sites.rs`: a cluster that gave a replica back ranks behind all that have not.
    DecliningClusterRanksLast,
    /// `home/bidding.rs`: the room that a cluster has bid for a replica that goes elsewhere counts for the next one.
    UnusedBidFreesItsRoom,
    /// `home/adoption.rs`: a home has a session opened to each keeper for which a deletion waits.
    DeletionCallsItsKeepers,
    /// `home/waves/mod.rs`: the halt of a rollout does not keep the first copy from the site that has caused it.
    FailedSiteKeepsTrying,
    /// `lead/ports.rs`: a node on which another copy uses one of the ports is not asked.
    PortsAreResources,
    /// `lead/ports.rs`: a node that still runs a copy that was given up gets no other that needs a port.
    StrayKeepsItsPorts,
    /// `lead/claims.rs`: a node that is known to lack a claim is not asked.
    ClaimsFilterNodes,
    /// `lead/data.rs`: room is made for a replica that its data keeps in a cluster.
    TiedReplicaGetsRoom,
    /// `lead/jobs.rs`: only a copy that carries the name of a scheduled run can complete it.
    OnlyItsCopyEndsARun,
    /// `lead/jobs.rs`: a schedule never counts from an earlier time than it has reached, whatever the clock says.
    ScheduleNeverGoesBack,
    /// `lead/jobs.rs`, `home/jobs.rs`: a change or a drain lets the run of a job end by itself.
    RunEndsByItself,
    /// `lead/jobs.rs`: the copy of a job never overlaps with the next one, and no plan moves it.
    JobsNeverMove,
    /// `ledger/jobs.rs`, `lead/jobs.rs`, `home/jobs.rs`: a failed run is remembered as a finished one is.
    FailedRunIsKept,
    /// `lead/run_progress.rs`: the next cluster of a job goes on from the progress under its last mandate.
    RunTravelsWithMandate,
    /// `home/jobs.rs`: a restart stops the run under way, and runs a job at once even if it has a schedule.
    RestartRunsNow,
    /// `lead/ordered_runs.rs`: a scheduled job runs once for `codeco run`.
    OrderedRunIsOwed,
    /// `lead/ordered_runs.rs`: an ordered run waits even for a copy that does not get ready.
    OrderStopsNoRun,
    /// `residency/passage.rs`: a channel carries bytes only between copies that are bound to the same regions.
    EndsShareTheirBound,
    /// `lead/loads.rs`: only a node that watches its copies gets one that is promised less than it requests.
    OnlyWatchfulNodesTrim,
    /// `lead/binding.rs`: a lead gives an exclusive source to one copy at a time.
    ExclusiveSourceIsGivenOnce,
    /// `ledger/sources.rs`: a node commits no second copy with an exclusive source.
    NodeKeepsSourceExclusive,
    /// `lead/following.rs`: a copy leaves a source that is gone or stale for a fresh one.
    CopiesFollowSources,
    /// `lead/following.rs`: a copy stays while nothing is known of its source.
    UnknownSourceMovesNothing,
    /// `lead/following.rs`: a copy follows only a change that has lasted.
    SourcesSettle,
    /// `lead/move_history.rs`: a replica that has followed a source waits longer before it does so again.
    MovesBackOff,
    /// `lead/following.rs`: copies wait for their own sources if most were lost at once.
    SourceBrakeHolds,
    /// `lead/ranges.rs`: a lead parks no replica while its brake is engaged.
    BrakeParksNothing,
    /// `lead/ranges.rs`: a copy that is being replaced, or whose version has not served, is not parked.
    UnprovenCopyIsNotParked,
    /// `lead/ranges.rs`: a parked replica keeps its version until the new one has served in its cluster.
    SparesAwaitProof,
    /// `home/ownership.rs`: of two homes, the one with the latest change goes on, whatever their epochs are.
    LatestChangePrevails,
    /// `home/last_good.rs`: a replica that is placed outside the admitted waves gets the last good version.
    LastGoodVersionStandsIn,
    /// `home/surplus.rs`: scaling down keeps a serving copy for each replica that a rollout has broken.
    SurplusCoversBrokenReplicas,
    /// `home/rollout.rs`: an update that is stuck takes no slot from a drain.
    StuckUpdateBlocksNoDrain,
    /// `home/waves/stability.rs`: a copy that keeps crashing fails its wave, although it is ready in between.
    CrashLoopFailsItsWave,
    /// `home/waves/run.rs`: a rollout is complete only after its last wave has soaked.
    LastWaveSoaks,
    /// `home/waves/run.rs`: replicas that are added during a soak do not restart it.
    ScalingKeepsTheSoak,
    /// `home/apply.rs`: a change to `each: source` is refused if it would bypass the waves.
    PerSourceChangeKeepsToWaves,
    /// `home/keepers.rs`, `home/adoption.rs`: a former standby gets new backups too, and no backup replaces a newer one.
    NewestBackupPrevails,
    /// A new copy starts beside the old one if no other node can take it.
    UpdateOverlapsOnItsNode,
}

#[cfg(debug_assertions)]
thread_local! {
    static DISABLED: std::cell::RefCell<Vec<Rule>> = const { std::cell::RefCell::new(Vec::new()) };
}

impl Rule {
    #[cfg(debug_assertions)]
    pub(crate) fn is_enabled(self) -> bool {
        !DISABLED.with_borrow(|rules| rules.contains(&self))
    }

    #[cfg(not(debug_assertions))]
    pub(crate) fn is_enabled(self) -> bool {
        true
    }

    /// Runs a closure with this rule disabled on the current thread. Calls nest, for a fault that two rules prevent.
    #[cfg(debug_assertions)]
    pub fn with_disabled<T>(self, run: impl FnOnce() -> T) -> T {
        DISABLED.with_borrow_mut(|rules| rules.push(self));
        let outcome = run();
        DISABLED.with_borrow_mut(Vec::pop);
        outcome
    }
}
