//! The home core. Only an application's home assigns its generations, gives mandates to clusters, and deletes
//! it.
//!
//! The shell must persist each journal record before carrying out the outputs after it.
//!
//! Terms used here:
//! - *generation*: the version number of a specification.
//! - *recall*: the home's request that a cluster return a mandate.
//! - *pass*: one run of the home's decision steps, over one application or all that are not at rest.
//! - *inquiry*, *roll call*: a restarted home asks its keepers for newer backups, and all leads for mandates
//!   that its journal lacks.

mod adoption;
mod agenda;
mod app_spec;
mod apply;
mod backups;
mod bidding;
mod brake;
mod budget;
mod colocation;
mod constraints;
mod contact;
mod data;
mod data_versions;
mod deselection;
mod dispatch;
mod failed_filters;
mod fleet_rules;
mod following;
mod growth;
mod history;
mod in_place;
mod index;
mod inquiry;
#[cfg(debug_assertions)]
mod invariants;
mod io;
mod jobs;
mod keepers;
mod kept_names;
mod last_good;
mod mandates;
mod marks;
mod moving_out;
mod name_conflicts;
mod node_ports;
mod note;
mod ordered_runs;
mod overrides;
mod ownership;
mod pacing;
mod packed_backups;
mod passes;
mod peers;
mod pins;
mod plan;
mod progress;
mod ranges;
mod record;
mod regions;
mod residency;
mod rest;
mod roll_call;
mod rollback;
mod rollout;
mod sampling;
mod service_names;
mod sharing;
mod shifting;
mod sites;
mod source_bids;
mod source_census;
mod source_limits;
mod source_ties;
mod sources;
mod successors;
mod surplus;
mod take_over;
mod tombstones;
mod tracks;
mod two_homes;
mod undated;
mod unknown_mandates;
mod unplaced;
mod usage;
mod validation;
mod waves;
mod withdrawn;
mod write_off;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use codeco_protocol::checkpoint::Checkpoint;
use codeco_protocol::ids::{AppUid, ClusterName, MemberId, NodeName, ReplicaId, ServiceName};
use codeco_protocol::messages::{DrainOutlook, LastRejection, Rollback, RunPhase, WaitsFor};
use codeco_protocol::run::RunProgress;
use codeco_protocol::scaling::RangeReport;
use codeco_protocol::token::{Epoch, MandateId, Term, Token};
use codeco_protocol::units::{BootTime, Micros, WallTime};

use crate::extensions::JournalledExtensions;
use crate::rules::contact::HomeContact;
use crate::rules::mandate::MandateRule;
use crate::small_map::{SmallMap, SmallSet};

pub use adoption::AdoptionPolicy;
pub use app_spec::{AppSpec, ServiceSpec};
pub use apply::{AppliedSpec, ApplyError, DeleteError};
pub use backups::{AppBackup, AppRecords, KEEPERS, ReportedCopy};
pub use constraints::{UplinkShare, leaders_of};
pub use failed_filters::ClusterLimits;
pub use index::ChangeMark;
pub use inquiry::INQUIRY_MAX;
pub use io::{ClusterFacts, HomeConfig, HomeInput, HomeOutput};
pub use marks::{Mark, SchedulePoint};
pub use name_conflicts::Claim;
pub use note::HomeNote;
pub use ordered_runs::RunOrderError;
pub use peers::{AppsVersion, PeerChanges, PeerOverview};
pub use pins::{Pin, ReportedNode};
pub use plan::{PLANS_MAX, Plan, PlanAction, PlanEntry};
pub use progress::{Progress, RolloutWait};
pub use record::HomeRecord;
pub use regions::{BindError, Hindrance, NO_REGION};
pub use residency::{Binding, Elsewhere, Knowledge, Rebinding};
pub use rollout::Pick;
pub use source_census::SourceLoss;
pub use source_limits::{LeftOut, SourceLimit};
pub use sources::SourcesByCluster;
pub use take_over::TakeOverError;
pub use undated::ClockState;
pub use unplaced::Unplaced;
pub use usage::Profiles;
pub(crate) use waves::KEEP_VERSION;
pub use waves::{RollbackObstacle, WaveNote};

/// Maximum number of applications per home.
pub const APPS_MAX: usize = 20_000;

/// The home's state of a mandate that a cluster holds.
#[derive(Debug, Clone, PartialEq)]
pub struct HomeMandate {
    /// The mandate's id.
    pub id: MandateId,
    /// The cluster that holds the mandate.
    pub cluster: ClusterName,
    /// The offers and returns so far, which decide when the replica may be reassigned.
    pub offers: MandateRule,
    /// True if the mandate is being recalled.
    pub recalling: bool,
    /// True if the mandate was set aside while its copy was free to run on. Only its return proves that copy's end.
    may_run_on: bool,
    /// Generation, node and token of the copy, as last reported by the lead.
    pub accepted: Option<(u64, NodeName, Token)>,
    /// Phase of the copy, as last reported by the lead.
    pub phase: Option<RunPhase>,
    /// The state of a drain of the copy's node.
    pub leaving: DrainOutlook,
    /// The lead's reason for neither starting nor replacing the copy, for users.
    pub waits_for: Option<WaitsFor>,
    /// A label that the leader has found missing on the node to which the replica is pinned.
    missing_label: Option<Box<(String, String)>>,
    /// The permission to replace the copy, while it is the copy's turn in a rollout.
    pub rolling: Option<Pick>,
    /// The time at which a permission to stop the copy was withdrawn, while its lead may still have used it.
    withdrawn_at: Option<BootTime>,
    /// Longest time that the cluster may be silent under any specification it was offered; `None` means no
    /// limit.
    pub silence_limit: Option<Micros>,
    /// Longest stop grace period of any specification that the cluster was offered.
    pub stop_grace: Micros,
    /// The copy's last reported token before the mandate was marked lost.
    pub token_before_loss: Option<Box<Token>>,
    /// Term and sequence number of the lead's latest report.
    report_order: Option<(Term, u64)>,
    /// The latest rollback that the lead has confirmed.
    confirmed_rollback: Option<Rollback>,
    in_place: in_place::Delivery,
    /// The time for which the copy has been unready, which tells a job that is stuck from one at work.
    unready: Option<jobs::UnreadySpell>,
    readiness: waves::ReadinessHistory,
    /// The time of the first report, while all reports say that the copy waits to start.
    unstarted_since: Option<BootTime>,
    /// The replica's reserved bandwidth on the cluster's connection to other clusters.
    pub uplink: UplinkShare,
    /// Its part in the range of a scaled service, as last reported by the lead.
    range: Option<RangeReport>,
    /// The progress of its start, if the replica was parked.
    waking: ranges::Waking,
    /// The progress of its move to another cluster, if it is a parked spare.
    spare_move: ranges::SpareMove,
    /// The state of moves to cleaner electricity.
    shift: shifting::Shift,
    /// Set while the lead reports that the copy lacks its source.
    loss: Option<Box<following::Loss>>,
    /// The cluster's sources for the next version, while the copy is outdated.
    supply: sources::Supply,
    // Earliest time of the next offer or recall.
    next_send: BootTime,
    // Time at which an accepted offer is repeated, to poll the copy's state.
    ask_again: BootTime,
}

impl HomeMandate {
    /// Creates a mandate that has not been offered yet.
    fn new(id: MandateId, cluster: ClusterName) -> Self {
        Self {
            id,
            cluster,
            offers: MandateRule::default(),
            recalling: false,
            may_run_on: false,
            withdrawn_at: None,
            accepted: None,
            phase: None,
            leaving: DrainOutlook::NotDraining,
            waits_for: None,
            missing_label: None,
            rolling: None,
            silence_limit: None,
            stop_grace: Micros(0),
            token_before_loss: None,
            range: None,
            waking: ranges::Waking::No,
            spare_move: ranges::SpareMove::No,
            shift: shifting::Shift::default(),
            loss: None,
            supply: sources::Supply::default(),
            report_order: None,
            confirmed_rollback: None,
            in_place: in_place::Delivery::default(),
            unready: None,
            readiness: waves::ReadinessHistory::default(),
            unstarted_since: None,
            uplink: UplinkShare::default(),
            next_send: BootTime(0),
            ask_again: BootTime(0),
        }
    }

    /// Returns the copy's node, or `None` for a job that has had no node yet. A lead reports such a job with
    /// the default term in its token.
    #[must_use]
    pub fn node(&self) -> Option<&NodeName> {
        self.accepted.as_ref().filter(|(.., token)| token.term != Term::default()).map(|(_, node, _)| node)
    }
}

/// The home's state of a replica.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct HomeReplica {
    /// The current mandate, if a cluster holds one.
    pub mandate: Option<HomeMandate>,
    /// Mandates of clusters that were silent too long; kept until they are returned.
    pub lost: Vec<HomeMandate>,
    /// The node or cluster that the replica is pinned to, if its service runs one replica on each.
    pub pin: Option<Pin>,
    absence: Option<pins::Absence>,
    part: ranges::Part,
    /// The source that owns the index, if its service runs one replica for each.
    source: Option<Box<source_ties::TiedSource>>,
    /// True if the last round of bids has failed, and no cluster had a source for the replica.
    is_sourceless: bool,
    /// True if the newest version has found no place, so that the next bids and their offer are for the last good one.
    asks_in_last_good: bool,
    source_move: Option<Box<following::SourceMove>>,
    /// The generation for whose sake the replica last left a cluster.
    moves_for_update: Option<u64>,
    /// The generation of the update during which a cluster last gave the replica back.
    declined_update: Option<u64>,
    /// The last generation in which this home has seen the replica serve, or 0.
    served: u64,
    /// The last generation under which the replica finished.
    finished: Option<u64>,
    /// The last generation under which the replica, a job without a schedule, failed for good.
    failed: Option<u64>,
    /// The reason why the replica is not placed.
    pub waiting: Option<Unplaced>,
    /// The last rejection by a node, until the rejected version serves.
    pub rejection: Option<Box<LastRejection>>,
    wait: shifting::Wait,
    /// The cluster that is to add a node for it.
    growth: Option<Box<growth::Growth>>,
    /// The reason last reported in an event, without its figures.
    reported_waiting: Option<String>,
    // The id of the next mandate; 0 before the first.
    next_mandate: u64,
    // The cluster of the latest mandate.
    last_cluster: Option<ClusterName>,
    next_try: BootTime,
    /// Current retry delay: the time from the last failed try to `next_try`.
    retry_delay: Micros,
    data: data::DataCluster,
    /// The clusters that have declined the replica since it last served.
    declined: BTreeMap<ClusterName, sites::Decline>,
    /// The checkpoint that a copy left for the next one, and the mandate it was returned with.
    checkpoint: Option<(MandateId, Checkpoint)>,
    /// The progress of a job's runs, for the next lead that accepts the replica: see `jobs.rs`.
    run_progress: Option<Box<RunProgress>>,
    /// The point that a job's schedule had reached when it was returned, and the latest assignment by then. Unlike
    /// `run_progress`, it outlasts a restart.
    schedule_reached: Option<(MandateId, SchedulePoint)>,
    /// True once the roll call has shown that no cluster holds a mandate missing from the journal.
    roll_call_done: bool,
}

impl HomeReplica {
    /// Sets `last_cluster` to the value that replaying a snapshot would give. That is the cluster of the
    /// current mandate, if there is one. Otherwise it is that of the last lost mandate, provided the latest
    /// mandate has not been returned.
    fn update_last_cluster(&mut self) {
        let last_id = self.next_mandate.checked_sub(1).map(MandateId);
        let lost = self.lost.last().filter(|_| self.newest_held() == last_id);
        if let Some(held) = self.mandate.as_ref().or(lost) {
            self.last_cluster = Some(held.cluster.clone());
        }
    }

    /// Returns `true` if no later mandate was ever given.
    fn is_last(&self, mandate: MandateId) -> bool {
        self.next_mandate.checked_sub(1) == Some(mandate.0)
    }

    /// Returns the highest mandate id that a cluster still holds.
    fn newest_held(&self) -> Option<MandateId> {
        self.mandate.iter().chain(&self.lost).map(|held| held.id).max()
    }
}

/// The home's state of an application.
#[derive(Debug, Clone, PartialEq)]
pub struct App {
    /// The epoch under which the home owns the application.
    pub epoch: Epoch,
    /// Generation of the specification.
    pub generation: u64,
    /// The current specification.
    pub spec: AppSpec,
    /// Time of the first apply.
    pub created: WallTime,
    /// True if the application is being deleted.
    pub deleting: bool,
    /// The replicas, by service and index. They are boxed because a map reserves room for eleven at a time.
    pub replicas: SmallMap<(ServiceName, u32), Box<HomeReplica>>,
    // The round of bids in progress.
    bidding: Option<Box<bidding::Bidding>>,
    /// The time since which its replicas have been waiting behind higher-priority applications.
    held_back_since: Option<BootTime>,
    backup: backups::BackupProgress,
    /// The former home, until it has acknowledged that it was superseded.
    pub former_home: Option<MemberId>,
    /// Keepers that may adopt the application, each with the epoch under which it was sent a backup. Filled
    /// only for applications with `adoptAfter`.
    pub possible_adopters: BTreeMap<MemberId, Epoch>,
    /// True if another home now owns the application, and this one only recalls the mandates unknown to that
    /// home.
    pub retired: bool,
    /// All members that were sent a backup; the home asks them when it starts.
    backup_recipients: SmallSet<MemberId>,
    inquiry: Option<Box<inquiry::Inquiry>>,
    /// True if the application was restored from a journal or backup, which may lack mandates.
    inherited: bool,
    /// The first time at which any cluster could be asked about the application.
    roll_call_since: Option<BootTime>,
    /// True if this home took over the application at an operator's command.
    taken_over: bool,
    /// A cluster that has last named another home, and that home's epoch.
    referral: Option<Box<(ClusterName, Epoch)>>,
    /// Another application with the same name, and the time it was first seen.
    rival: Option<(Box<Claim>, BootTime)>,
    /// A lead's refusal because the name is taken, and the time until which it blocks all replicas.
    name_refused: Option<(String, BootTime)>,
    /// The application counts as newly created until this time.
    new_until: BootTime,
    /// Rollouts that are waiting for a new copy, by service.
    stalls: BTreeMap<ServiceName, progress::Stall>,
    restored: BTreeMap<ServiceName, rollback::Restored>,
    /// The overrides in `spec`, for the services that have any.
    overrides: BTreeMap<ServiceName, overrides::Overrides>,
    /// The services of `spec` that are scaled.
    ranges: BTreeMap<ServiceName, ranges::Range>,
    /// The generations with volumes, for the services that have had any.
    data_versions: BTreeMap<ServiceName, data_versions::DataVersions>,
    /// True if the application was created while its home did not know the time.
    is_undated: bool,
    /// The epoch numbers of the undated rivals to which the application never gives way.
    outranked: BTreeSet<u64>,
    /// The last generation that was complete; known only while the manifest has waves.
    last_complete: Option<u64>,
    /// By the name of the service.
    last_good: BTreeMap<String, last_good::LastGood>,
    waves: waves::Waves,
    left_out: Option<LeftOut>,
    extensions: JournalledExtensions,
}

/// The range of applications that a pass covers.
type Scope = (Bound<AppUid>, Bound<AppUid>);

/// The home core: the state machine that owns applications and stores backups for other homes.
#[derive(Debug, Clone, PartialEq)]
pub struct Home {
    config: HomeConfig,
    /// Boxed, because the nodes of a map are half empty.
    apps: BTreeMap<AppUid, Box<App>>,
    agenda: agenda::Agenda,
    index: index::Index,
    pacer: pacing::Pacer,
    clusters: BTreeMap<ClusterName, ClusterFacts>,
    /// Number of clusters that are reachable.
    reachable_clusters: usize,
    /// Counts the changes of the clusters' labels and reachability.
    labels_revision: u64,
    /// Clusters being drained: they get no new replicas, and their replicas are moved away.
    drained: BTreeSet<ClusterName>,
    next_request: u64,
    /// Dry runs of an apply that are in progress, by request id.
    plans: BTreeMap<u64, plan::PendingPlan>,
    next_plan: u64,
    /// Backups stored for other homes.
    backups: BTreeMap<AppUid, AppBackup>,
    keepers: keepers::Keepers,
    /// Backups of deleted applications that keepers have yet to drop, with the epoch and the time of the next
    /// `DropBackup`.
    pending_backup_deletions: BTreeMap<(AppUid, MemberId), (Epoch, BootTime)>,
    /// Contact state of each cluster whose lead regularly checks that this home is reachable.
    contacts: BTreeMap<ClusterName, HomeContact>,
    brake: brake::HomeBrake,
    peers: peers::PeerTracker,
    /// Time of the next full pass.
    next_full_pass: BootTime,
    // The applications that were deleted, and the backups that were dropped.
    tombstones: tombstones::Tombstones,
    /// Clusters that have had a lead, and were not declared lost since.
    founded: BTreeSet<ClusterName>,
    // Clusters that an operator has declared lost, and their mandates that deletions no longer wait for.
    written_off: write_off::WriteOffs,
    history: history::History,
    extensions: JournalledExtensions,
    nodes: pins::Nodes,
    sources: sources::KnownSources,
    wall: waves::WallClock,
    clock_state: ClockState,
    /// Time of the next search for copies that should move to cleaner electricity.
    next_shift: BootTime,
    fleet_rules: Option<std::sync::Arc<codeco_protocol::api::FleetRules>>,
    /// The regions of the classes of sources, and the released channels.
    borders: std::sync::Arc<codeco_protocol::sources::residency::Borders>,
    profiles: Profiles,
    /// Time of the next inquiry to keepers.
    next_inquiry: BootTime,
    /// Time of the next announcement of take-overs to leads.
    next_announcement: BootTime,
}

impl Home {
    /// Restores a home from its journal.
    #[must_use]
    pub fn recover(config: HomeConfig, records: &[HomeRecord]) -> Self {
        // Start above the request ids of earlier lives, so that a late bid for one of them is not mistaken
        // for an answer.
        let next_request = config.first_revision + 1;
        let mut home = Self {
            config,
            apps: BTreeMap::new(),
            agenda: agenda::Agenda::default(),
            index: index::Index::default(),
            pacer: pacing::Pacer::default(),
            clusters: BTreeMap::new(),
            reachable_clusters: 0,
            labels_revision: 0,
            drained: BTreeSet::new(),
            extensions: JournalledExtensions::default(),
            next_request,
            plans: BTreeMap::new(),
            next_plan: 0,
            backups: BTreeMap::new(),
            keepers: keepers::Keepers::default(),
            pending_backup_deletions: BTreeMap::new(),
            contacts: BTreeMap::new(),
            brake: brake::HomeBrake::default(),
            peers: peers::PeerTracker::default(),
            next_full_pass: BootTime(0),
            tombstones: tombstones::Tombstones::default(),
            founded: BTreeSet::new(),
            written_off: write_off::WriteOffs::default(),
            history: history::History::default(),
            nodes: pins::Nodes::new(),
            sources: sources::KnownSources::default(),
            wall: waves::WallClock::default(),
            clock_state: ClockState::Known,
            next_shift: BootTime(0),
            fleet_rules: None,
            borders: std::sync::Arc::default(),
            profiles: Profiles::default(),
            next_inquiry: BootTime(0),
            next_announcement: BootTime(0),
        };
        for record in records {
            home.replay(record);
        }
        for (uid, app) in &mut home.apps {
            // No backup has been sent in this life, whose first revision exceeds those of all earlier lives.
            app.backup.revision = home.config.first_revision;
            app.backup.spec_revision = home.config.first_revision;
            app.inherited = true;
            app.assume_offers();
            app.begin_inquiry();
            // Records that cancel each other leave an empty entry, which a snapshot does not reproduce.
            app.replicas.retain(|_, entry| **entry != HomeReplica::default());
            app.sync_replica_entries();
            home.index.update(*uid, Some(app));
        }
        home.index.begin_changes();
        home
    }

    /// Returns the applications.
    pub fn apps(&self) -> impl Iterator<Item = (AppUid, &App)> {
        self.apps.iter().map(|(uid, app)| (*uid, &**app))
    }

    /// Returns the known clusters.
    pub fn clusters(&self) -> impl Iterator<Item = &ClusterFacts> {
        self.clusters.values()
    }

    fn replica_mut(&mut self, replica: &ReplicaId) -> Option<&mut HomeReplica> {
        self.apps
            .get_mut(&replica.app)?
            .replicas
            .get_mut(&(replica.service.clone(), replica.index))
            .map(Box::as_mut)
    }
}

#[cfg(test)]
mod tests;
