//! The home of applications: it alone numbers their specifications, gives clusters their mandates, and deletes.
//!
//! Contract for the shell: as with the ledger and the lead (journal before anything that follows).

mod adoption;
mod apply;
mod bidding;
mod brake;
mod constraints;
mod contact;
mod copies;
mod foreign;
mod history;
mod inquiry;
mod jobs;
mod mandates;
mod names;
mod pins;
mod plan;
mod record;
mod roll_call;
mod rollout;
mod strays;
mod take_over;
mod tombstones;
mod write_off;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bincode::{Decode, Encode};
use codeco_protocol::checkpoint::Checkpoint;
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::demands::{ClusterTraits, SpreadLimits};
use codeco_protocol::ids::{
    AppName, AppUid, ClusterName, MemberId, Namespace, NodeName, ReplicaId, ServiceName,
};
use codeco_protocol::messages::{AppContext, ControlMessage, Leaving, RunPhase};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::{Epoch, MandateId, Term, Token};
use codeco_protocol::units::{BootTime, Micros, WallTime};
use codeco_protocol::workload::WorkloadSpec;

use super::brake::Missing;
use super::contact::{HomeContact, Patience};
use super::decision::Decision;
use super::mandate::MandateRule;
use codeco_protocol::api::OnReconnect;
use mandates::Answer;
use strays::Holding;

pub use adoption::{Adoptable, Others};
pub use apply::{Applied, ApplyError, DeleteError};
pub use constraints::UplinkShare;
pub use copies::{AppRecords, Copy, Heard, KEEPERS};
pub use inquiry::INQUIRY_MAX;
pub use names::Claim;
pub use pins::{NodeSeen, Pin};
pub use plan::{PLANS_MAX, Plan, PlanAction, Planned};
pub use record::HomeRecord;
pub use rollout::{Pick, Progress};
pub use take_over::TakeOverError;

/// Most applications of one home.
pub const APPS_MAX: usize = 10_000;

/// What does not change while the process lives.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct HomeConfig {
    /// The home.
    pub id: MemberId,
    /// Time between repeats of unanswered offers and recalls.
    pub resend: Micros,
    /// How long bids are waited for.
    pub bid_wait: Micros,
    /// How many clusters are asked at most.
    pub bidders_max: usize,
    /// How long a cluster that declined is not asked again for the same replica.
    pub decline_pause: Micros,
    /// Seed of the sampling of bidders.
    pub seed: u64,
    /// Above every revision of an earlier life of this home, as far as its clock can tell.
    pub first_revision: u64,
    /// What is added to the time a cluster may be silent.
    pub patience: Patience,
    /// Founded clusters are written down: for hubs, which give out the tokens that found one.
    pub remembers_clusters: bool,
}

impl HomeConfig {
    /// Defaults.
    #[must_use]
    pub fn new(id: MemberId, seed: u64) -> Self {
        Self {
            id,
            resend: Micros::from_millis(300),
            bid_wait: Micros::from_millis(250),
            bidders_max: 4,
            decline_pause: Micros::from_secs(5),
            seed,
            first_revision: 0,
            remembers_clusters: false,
            patience: Patience { drift_ppm: 10_000, margin: Micros::from_secs(1) },
        }
    }
}

/// One service of an application, ready to be placed.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct ServiceSpec {
    /// Name.
    pub name: ServiceName,
    /// Copies wanted.
    pub replicas: u32,
    /// What a copy runs. Its generation is set by the home.
    pub spec: WorkloadSpec,
    /// Labels its node must have.
    pub node_selector: Vec<(String, String)>,
    /// Labels its cluster must have.
    pub cluster_selector: Vec<(String, String)>,
    /// How many copies a change may take away at a time; with 0, none is stopped before another one is ready.
    pub max_unavailable: u32,
    /// Which of two copies stays when a cluster is heard again.
    pub on_reconnect: OnReconnect,
    /// Most copies in one place.
    pub spread: SpreadLimits,
    /// Regions its copies may be in; empty is anywhere.
    pub regions: Vec<String>,
}

/// An application, ready to be placed. `Debug` leaves out the manifest, which may hold a password.
#[derive(Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct AppSpec {
    /// Names, profile, channels. The uid is the one a new application would get.
    pub context: AppContext,
    /// Services.
    pub services: Vec<ServiceSpec>,
    /// The manifest as the user wrote it, in JSON.
    pub manifest_json: String,
}

impl std::fmt::Debug for AppSpec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { context, services, manifest_json: _ } = self;
        f.debug_struct("AppSpec")
            .field("context", context)
            .field("services", services)
            .finish_non_exhaustive()
    }
}

/// What is known of a cluster, from the summary its lead spreads.
#[derive(Debug, Clone, PartialEq)]
pub struct ClusterFacts {
    /// Name.
    pub name: ClusterName,
    /// Its lead.
    pub lead: MemberId,
    /// The lead's term.
    pub term: Term,
    /// Sum over its nodes.
    pub capacity: Resources,
    /// Sum over its nodes.
    pub free: Resources,
    /// Labels of the cluster.
    pub labels: BTreeMap<String, String>,
    /// Round trip to its lead, where measured.
    pub round_trip: Option<Micros>,
    /// Where its lead is in the network.
    pub coordinate: Option<Coordinate>,
    /// Age of the summary.
    pub age: Micros,
    /// Whether the lead can be reached now.
    pub reachable: bool,
    /// What its lead declares about it.
    pub traits: ClusterTraits,
}

/// What a home is told.
#[derive(Debug, Clone, PartialEq)]
pub enum HomeInput {
    /// The clusters, as known now.
    Clusters(Vec<ClusterFacts>),
    /// The nodes, as known now: needed while [`Home::wants_nodes`].
    Nodes(Vec<NodeSeen>),
    /// A control message of a lead.
    Message {
        /// The sender, as its certificate says.
        from: MemberId,
        /// Its cluster, as its certificate says.
        cluster: ClusterName,
        /// The message.
        message: ControlMessage,
    },
    /// Members that could keep copies now, those to be preferred first.
    Keepers(Vec<MemberId>),
    /// The other members, as known now.
    Others(Others),
    /// A message about a copy of an application, of any member.
    Copy {
        /// The sender, as its certificate says.
        from: MemberId,
        /// The message.
        message: ControlMessage,
    },
    /// Time has passed.
    Tick,
}

/// What a home wants done, in this order.
#[derive(Debug, Clone, PartialEq)]
pub enum HomeOutput {
    /// On disk before anything that follows.
    Journal(HomeRecord),
    /// To a lead.
    Send {
        /// Whom.
        to: MemberId,
        /// What.
        message: ControlMessage,
    },
    /// Evidence to keep.
    Decided(Box<Decision>),
    /// Something people should see.
    Note(HomeNote),
}

/// Something people should see.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HomeNote {
    /// A new application, or a new specification of one.
    Applied(AppUid, AppName, u64),
    /// The copy of that generation has not been ready for so long, and the change waits for it.
    Stalled(ReplicaId, u64, Micros),
    /// A job has done its work.
    Finished(ReplicaId),
    /// All of an application's mandates are back: it is gone.
    Removed(AppUid, Namespace, AppName),
    /// A cluster runs a replica.
    Accepted(ReplicaId, ClusterName, NodeName),
    /// A cluster gave a replica back.
    HandedBack(ReplicaId, ClusterName, String),
    /// No cluster can run a replica for now.
    Unplaceable(ReplicaId, String),
    /// A replica is to leave its cluster, and no other one can run it for now.
    Stays(ReplicaId, String),
    /// A cluster has been silent for too long: the replica may go elsewhere. Whether the copy there has surely stopped.
    ClusterLost(ReplicaId, ClusterName, bool),
    /// Of two copies the one in the first cluster stays, and the one in the second goes.
    Reconciled(ReplicaId, ClusterName, ClusterName),
    /// Most clusters are silent at once: none counts as lost.
    BrakeEngaged(Missing),
    /// Enough are heard again.
    BrakeReleased,
    /// This home speaks for an application whose home, under that epoch, has been silent for too long.
    AdoptedApp(AppUid, AppName, Epoch),
    /// It does not, because a service of the application is fenced.
    NotAdopted(AppUid, AppName),
    /// A deletion waits for these members to hear of it: they could adopt what is deleted.
    EndWaits(AppUid, AppName, Vec<MemberId>),
    /// Another home speaks for an application of this one.
    GaveUp(AppUid, AppName, Epoch),
    /// An application is deleted, because another home has an earlier one of its name.
    GaveWay(AppUid, Claim),
    /// The journal knew less of an application than a keeper or a lead.
    CaughtUp(AppUid, AppName),
    /// By an operator's word this home speaks for an application that was under that epoch.
    TookOver(AppUid, AppName, Epoch),
}

/// A mandate, from the home's side.
#[derive(Debug, Clone, PartialEq)]
pub struct HomeMandate {
    /// Its number.
    pub id: MandateId,
    /// Who has it.
    pub cluster: ClusterName,
    /// The rule.
    pub rule: MandateRule,
    /// Whether it is wanted back.
    pub recalling: bool,
    /// What the lead last said: generation, node, token.
    pub accepted: Option<(u64, NodeName, Token)>,
    /// How that copy fares, as the lead last said.
    pub run: Option<RunPhase>,
    /// Whether its node is being drained.
    pub leaving: Leaving,
    /// What may be done with the copy now, while it is being changed.
    pub rolling: Option<Pick>,
    /// How long its cluster may be silent under any specification it was offered; `None` is for ever.
    pub limit: Option<Micros>,
    /// The longest time a copy may take to end under any of these.
    pub grace: Micros,
    /// Its token when its cluster was last heard before it was given to another one.
    pub before: Option<Token>,
    /// When the lead said that: its term, and the number within it.
    told: Option<(Term, u64)>,
    /// What it has of its cluster's uplink.
    pub uplink: UplinkShare,
    next_send: BootTime,
    ask_again: BootTime,
}

impl HomeMandate {
    /// One that has not been offered yet.
    fn new(id: MandateId, cluster: ClusterName) -> Self {
        Self {
            id,
            cluster,
            rule: MandateRule::default(),
            recalling: false,
            accepted: None,
            run: None,
            leaving: Leaving::No,
            rolling: None,
            limit: None,
            grace: Micros(0),
            before: None,
            told: None,
            uplink: UplinkShare::default(),
            next_send: BootTime(0),
            ask_again: BootTime(0),
        }
    }

    /// The node of its copy. A job that has had none is reported under a token without a term.
    #[must_use]
    pub fn node(&self) -> Option<&NodeName> {
        self.accepted.as_ref().filter(|(.., token)| token.term != Term::default()).map(|(_, node, _)| node)
    }
}

/// A replica, from the home's side.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct HomeReplica {
    /// Its mandate, while a cluster has one.
    pub mandate: Option<HomeMandate>,
    /// Mandates of clusters that were silent for too long, until they are back.
    pub lost: Vec<HomeMandate>,
    /// Its place, if its service has one replica for each.
    pub pin: Option<Pin>,
    /// The last generation under which it has done its work.
    finished: Option<u64>,
    /// Why it is nowhere.
    pub waiting: Option<String>,
    /// The same without figures, as it was last made an event.
    told_waiting: Option<String>,
    next_mandate: u64,
    last_cluster: Option<ClusterName>,
    next_try: BootTime,
    /// Since it was last tried in vain, until then.
    pause: Micros,
    declined: BTreeMap<ClusterName, (BootTime, String)>,
    /// What a copy has left for the next one, and the mandate it came back with.
    left: Option<(MandateId, Checkpoint)>,
    /// Its roll call is over: no cluster has a mandate that the journal lacks.
    called: bool,
}

impl HomeReplica {
    /// The cluster that had a mandate last, as a snapshot tells it: of those that are out, lost ones first and the present
    /// one last; where the last number is not among them, whoever had that.
    fn settle_last_cluster(&mut self) {
        let last = self.next_mandate.checked_sub(1).map(MandateId);
        let lost = self.lost.last().filter(|_| self.newest() == last);
        if let Some(held) = self.mandate.as_ref().or(lost) {
            self.last_cluster = Some(held.cluster.clone());
        }
    }

    /// Whether no later mandate was ever given.
    fn is_last(&self, mandate: MandateId) -> bool {
        self.next_mandate.checked_sub(1) == Some(mandate.0)
    }

    /// The highest number of a mandate that some cluster has.
    fn newest(&self) -> Option<MandateId> {
        self.mandate.iter().chain(&self.lost).map(|held| held.id).max()
    }
}

/// An application, from its home's side.
#[derive(Debug, Clone, PartialEq)]
pub struct App {
    /// The right to speak for it.
    pub epoch: Epoch,
    /// Number of its specification.
    pub generation: u64,
    /// Its specification.
    pub spec: AppSpec,
    /// When it was first applied.
    pub created: WallTime,
    /// Whether it is being deleted.
    pub deleting: bool,
    /// Its replicas.
    pub replicas: BTreeMap<(ServiceName, u32), HomeReplica>,
    bidding: Option<bidding::Bidding>,
    /// Since when its replicas wait for those of a higher class to be served.
    held_back: Option<BootTime>,
    kept: copies::Kept,
    /// The home before this one, until it has heard that it is no more.
    pub former: Option<MemberId>,
    /// Members that were given a copy, where that gives them a right, and under which epoch: they may adopt it.
    pub kept_by: BTreeMap<MemberId, Epoch>,
    /// Whether another home speaks for it now, and this one only takes back what that one does not know of.
    pub retired: bool,
    /// All members that were given a copy: a home that starts asks them.
    given_to: BTreeSet<MemberId>,
    inquiry: Option<inquiry::Inquiry>,
    /// It comes from a journal or a copy, which may lack mandates.
    inherited: bool,
    /// First moment in which a cluster could be asked about it.
    roll_call_since: Option<BootTime>,
    /// An operator has made this its home.
    taken_over: bool,
    /// Another application of its name, and since when that is heard of.
    rival: Option<(Claim, BootTime)>,
    /// A lead has said that the name is taken, in these words; and until when that holds for all replicas.
    name_refused: Option<(String, BootTime)>,
    /// Until then it counts as just created.
    new_until: BootTime,
    /// Changes that wait for a new copy, by service.
    stalls: BTreeMap<ServiceName, rollout::Stall>,
}

/// Which applications are looked at.
type Scope = (Bound<AppUid>, Bound<AppUid>);
const ALL: Scope = (Bound::Unbounded, Bound::Unbounded);

/// See the module.
#[derive(Debug, Clone, PartialEq)]
pub struct Home {
    config: HomeConfig,
    apps: BTreeMap<AppUid, App>,
    clusters: BTreeMap<ClusterName, ClusterFacts>,
    /// Clusters that take nothing new, and whose replicas are to move.
    drained: BTreeSet<ClusterName>,
    next_request: u64,
    /// Plans under way, by request.
    plans: BTreeMap<u64, plan::Planning>,
    next_plan: u64,
    /// Copies kept for other homes.
    copies: BTreeMap<AppUid, Copy>,
    keepers: Vec<MemberId>,
    /// Copies of deleted applications that members are yet to drop: under which epoch, and when they are told again.
    partings: BTreeMap<(AppUid, MemberId), (Epoch, BootTime)>,
    /// Leads that ask whether this home is there, by cluster.
    contacts: BTreeMap<ClusterName, HomeContact>,
    brake: brake::HomeBrake,
    watching: adoption::Watching,
    /// When all applications are looked at again.
    looks_at: BootTime,
    tombstones: tombstones::Tombstones,
    /// Clusters that have had a lead, and were not declared lost since.
    founded: BTreeSet<ClusterName>,
    written_off: write_off::WrittenOff,
    history: history::History,
    nodes: pins::Nodes,
    /// Time of the next questions to keepers.
    asks_at: BootTime,
    /// Time of the next word to leads about applications taken over.
    announces_at: BootTime,
}

impl Home {
    /// Restores a home from its journal.
    #[must_use]
    pub fn recover(config: HomeConfig, records: &[HomeRecord]) -> Self {
        // A late bid for an earlier process must not pass for an answer to this one.
        let next_request = config.first_revision + 1;
        let mut home = Self {
            config,
            apps: BTreeMap::new(),
            clusters: BTreeMap::new(),
            drained: BTreeSet::new(),
            next_request,
            plans: BTreeMap::new(),
            next_plan: 0,
            copies: BTreeMap::new(),
            keepers: Vec::new(),
            partings: BTreeMap::new(),
            contacts: BTreeMap::new(),
            brake: brake::HomeBrake::default(),
            watching: adoption::Watching::default(),
            looks_at: BootTime(0),
            tombstones: tombstones::Tombstones::default(),
            founded: BTreeSet::new(),
            written_off: write_off::WrittenOff::default(),
            history: history::History::default(),
            nodes: pins::Nodes::new(),
            asks_at: BootTime(0),
            announces_at: BootTime(0),
        };
        for record in records {
            home.replay(record);
        }
        for app in home.apps.values_mut() {
            // Nothing has been sent in this life, and its first revision is above those of all earlier ones.
            app.kept.revision = home.config.first_revision;
            app.kept.specified = home.config.first_revision;
            app.inherited = true;
            app.assume_offers();
            app.begin_inquiry();
        }
        home.match_replicas();
        home
    }

    /// Feeds one input. Outputs are appended to `out`.
    pub fn handle(&mut self, now: BootTime, input: HomeInput, out: &mut Vec<HomeOutput>) {
        self.handle_all(now, vec![input], out);
    }

    /// Feeds inputs that have come together.
    ///
    /// Most say how a replica fares: then only its application is looked at. What time alone brings about is looked at by the next
    /// tick, or the cost of a home would grow with the square of what runs.
    pub fn handle_all(&mut self, now: BootTime, inputs: Vec<HomeInput>, out: &mut Vec<HomeOutput>) {
        let mut concerned = Some(BTreeSet::new());
        for input in inputs {
            match (&mut concerned, self.concerns(&input)) {
                (Some(apps), Some(app)) => drop(apps.insert(app)),
                _ => concerned = None,
            }
            self.take(now, input, out);
        }
        match concerned.filter(|_| now < self.looks_at) {
            Some(apps) => {
                for app in apps {
                    self.look_at(now, (Bound::Included(app), Bound::Included(app)), out);
                }
                self.send_copies(now, out);
                self.remove_what_is_back(now, out);
            }
            None => self.work(now, out),
        }
    }

    /// The only application that anything may have to be done with because of an input.
    fn concerns(&self, input: &HomeInput) -> Option<AppUid> {
        use ControlMessage as M;
        let HomeInput::Message { message, .. } = input else { return None };
        match message {
            M::Accepted { replica, .. }
            | M::Declined { replica, .. }
            | M::Returned { replica, .. }
            | M::Holds { replica, .. }
            | M::HandedBack { replica, .. } => Some(replica.app),
            M::Bid { request, .. } => {
                let is_asked =
                    |app: &App| app.bidding.as_ref().is_some_and(|asked| asked.request == *request);
                self.apps.iter().find(|(_, app)| is_asked(app)).map(|(uid, _)| *uid)
            }
            _ => None,
        }
    }

    fn take(&mut self, now: BootTime, input: HomeInput, out: &mut Vec<HomeOutput>) {
        match input {
            HomeInput::Clusters(list) => {
                self.see_clusters(now, list);
                self.note_founded(out);
            }
            HomeInput::Message { from, cluster, message } => {
                self.handle_message(now, from, &cluster, message, out);
            }
            HomeInput::Nodes(nodes) => self.see_nodes(nodes),
            HomeInput::Keepers(members) => self.keepers = members,
            HomeInput::Others(others) => {
                self.see_others(now, others);
                self.settle_names(now, out);
            }
            HomeInput::Copy { from, message } => self.handle_copy(now, from, message, out),
            HomeInput::Tick => {}
        }
    }

    fn handle_message(
        &mut self,
        now: BootTime,
        from: MemberId,
        cluster: &ClusterName,
        message: ControlMessage,
        out: &mut Vec<HomeOutput>,
    ) {
        use ControlMessage as M;
        if let Some(contact) = self.contacts.get_mut(cluster) {
            contact.heard(now);
        }
        match message {
            M::Bid { request, term, lines, .. } if term.owner == from => {
                self.handle_bid(request, cluster, lines);
            }
            M::Accepted { term, mandate, replica, generation, node, token, run, leaving, number, uplink }
                if term.owner == from =>
            {
                self.learn_mandate(
                    &Holding { cluster, term, epoch: token.epoch, mandate, replica: &replica },
                    out,
                );
                let accepted = (generation, node, token);
                let answer = Answer { accepted, run, leaving, told: (term, number), uplink };
                self.handle_accepted(now, cluster, mandate, &replica, answer, out);
            }
            M::Declined { term, mandate, replica, reason, .. } if term.owner == from => {
                self.handle_handed_back(now, cluster, term, mandate, &replica, (Some(reason), None), out);
            }
            M::Returned { term, mandate, replica, .. } if term.owner == from => {
                self.handle_handed_back(now, cluster, term, mandate, &replica, (None, None), out);
            }
            M::HandedBack { term, mandate, replica, declined, checkpoint, .. } if term.owner == from => {
                let with = (declined, Some(checkpoint));
                self.handle_handed_back(now, cluster, term, mandate, &replica, with, out);
            }
            M::Holds { term, epoch, mandate, replica } if term.owner == from => {
                let holding = Holding { cluster, term, epoch, mandate, replica: &replica };
                self.learn_mandate(&holding, out);
                self.recall_if_void(&holding, out);
            }
            M::Watch { nonce, term, allowance } if term.owner == from => {
                self.handle_watch(now, from, cluster, (nonce, term, allowance), out);
            }
            M::LeadIs { term, .. } if term.owner == from => {
                if let Some(facts) = self.clusters.get_mut(cluster)
                    && facts.term < term
                {
                    facts.term = term;
                    facts.lead = from;
                }
            }
            _ => {}
        }
    }

    fn work(&mut self, now: BootTime, out: &mut Vec<HomeOutput>) {
        self.looks_at = now + self.config.resend;
        self.inquire(now, out);
        self.announce_take_overs(now, out);
        self.adopt_orphans(now, out);
        self.assume_contact(now);
        self.pin_replicas(out);
        self.write_off(out);
        self.look_at(now, ALL, out);
        self.send_copies(now, out);
        self.remove_what_is_back(now, out);
        self.tell_waiting_ends(now, out);
    }

    fn look_at(&mut self, now: BootTime, scope: Scope, out: &mut Vec<HomeOutput>) {
        // Here, not only where a specification changes: a crash may have come between the change and its recalls.
        self.recall_what_is_unwanted(now, scope, out);
        if scope == ALL {
            self.declare_lost(now, out);
        }
        self.reconcile(now, scope, out);
        self.decide_bids(now, scope, out);
        self.ask_for_bids(now, scope, out);
        self.pace_changes(now, scope, out);
        self.repeat_offers(now, scope, out);
    }

    /// The applications.
    pub fn apps(&self) -> impl Iterator<Item = (AppUid, &App)> {
        self.apps.iter().map(|(uid, app)| (*uid, app))
    }

    /// The clusters as known.
    pub fn clusters(&self) -> impl Iterator<Item = &ClusterFacts> {
        self.clusters.values()
    }

    /// Finds an application by name.
    #[must_use]
    pub fn find(&self, namespace: &Namespace, name: &AppName) -> Option<(AppUid, &App)> {
        self.apps()
            .filter(|(_, app)| !app.retired)
            .filter(|(_, app)| app.spec.context.namespace == *namespace && app.spec.context.name == *name)
            .min_by_key(|(_, app)| app.deleting)
    }

    /// When [`HomeInput::Tick`] is due next.
    #[must_use]
    pub fn next_tick(&self, now: BootTime) -> BootTime {
        let mut next = if self.apps.is_empty() { now + Micros::from_secs(1) } else { self.looks_at };
        for app in self.apps.values() {
            if let Some(bidding) = &app.bidding {
                next = next.min(bidding.until);
            }
        }
        next.max(now + Micros::from_millis(5))
    }

    fn replica_mut(&mut self, replica: &ReplicaId) -> Option<&mut HomeReplica> {
        self.apps.get_mut(&replica.app)?.replicas.get_mut(&(replica.service.clone(), replica.index))
    }
}

#[cfg(test)]
mod tests;
