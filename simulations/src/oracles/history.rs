//! The decisions of homes, leaders and operators about each assignment and each copy. It checks nothing.

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::election::elector::Elector;
use codeco_placement::home::{AppSpec, HomeNote, HomeRecord, ServiceSpec};
use codeco_placement::lead::{LeadNote, LeadRecord, SourceMove};
use codeco_placement::ledger::{LedgerConfig, LedgerRecord, Maintenance};
use codeco_placement::rules::attempt::Stage;
use codeco_protocol::ids::{AppUid, ClusterName, ReplicaId, ServiceName};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::{MandateId, Token};
use codeco_protocol::workload::{PartitionPolicy, Workload, WorkloadSpec};

use crate::engine::runtime::Process;
use crate::oracles::Observation;
use crate::places::Scene;

/// The longest time for which the network holds a message.
pub(super) const MESSAGE_DELAY_MAX: u64 = 13_000_000;

/// Something that has happened to an assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fate {
    Recalled,
    /// Its copy is not missed when it stops.
    Unwanted,
    Returned,
    /// Its cluster was given up.
    Lost,
    /// It was lost as `autonomous`, and so not recalled at once.
    Spared,
    /// It stayed when its replica had two copies.
    Kept,
    /// Another assignment stayed instead.
    Dropped,
    /// A deletion did not wait for it. Its cluster acts on it until it has returned it.
    WrittenOff,
    FalselyDeclaredLost,
    /// It was recalled because its source had left the cluster. The source may return before the recall arrives.
    LeftBySource,
}

#[derive(Debug, Default)]
pub(super) struct Assignment {
    home: usize,
    is_given_twice: bool,
    written_off_by: usize,
    pub(super) fates: BTreeSet<Fate>,
    /// The highest generation to which the home has permitted an update.
    permitted_generation: u64,
}

#[derive(Debug, Default)]
pub(super) struct CopyHistory {
    pub(super) placed_at: u64,
    /// The node that has committed it.
    pub(super) host: Option<usize>,
    pub(super) commits: u32,
    starts: u32,
    causes: BTreeSet<StopCause>,
}

/// A reason for a leader to stop a copy without its home's word.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StopCause {
    Preempted,
    SourceLost,
    HomeUnreachable,
    /// The leader has returned the copy's assignment, or a later one.
    Returned,
}

#[derive(Debug, Default)]
pub(crate) struct History {
    assignments: BTreeMap<ReplicaId, BTreeMap<MandateId, Assignment>>,
    copies: BTreeMap<ReplicaId, BTreeMap<Token, CopyHistory>>,
    /// The number of replicas of each service. One with `each` has none.
    counts: BTreeMap<AppUid, BTreeMap<ServiceName, u32>>,
    /// Every generated specification with its generation, oldest first.
    specs: BTreeMap<AppUid, Vec<(u64, AppSpec)>>,
    /// The last time at which a leader gave each node up, and at which an operator declared it gone.
    given_up_at: BTreeMap<usize, u64>,
    gone_at: BTreeMap<usize, u64>,
    /// The last time at which an operator declared each node's cluster lost.
    declared_lost_at: BTreeMap<usize, u64>,
    /// The end of each node's latest drain; `u64::MAX` while that lasts.
    node_drained_until: BTreeMap<usize, u64>,
    /// The same for each cluster, by home.
    cluster_drained_until: BTreeMap<ClusterName, BTreeMap<usize, u64>>,
    /// The last copy that has started, other than a scheduled run, and the time of that.
    last_start: Option<(ReplicaId, u64)>,
}

fn note_drain(until: &mut BTreeMap<usize, u64>, key: usize, is_drained: bool, now: u64) {
    if is_drained {
        until.insert(key, u64::MAX);
    } else if let Some(end) = until.get_mut(&key) {
        *end = now.min(*end);
    }
}

impl History {
    pub(super) fn observe(&mut self, scene: &impl Scene, seen: Observation<'_>) {
        let now = scene.now();
        match seen {
            Observation::HomeRecord { home, record } => self.note_home_record(scene, home, record),
            Observation::HomeNote(HomeNote::FollowsSource(replica, ..)) => {
                self.note_cause_for_all(replica, StopCause::SourceLost);
                if let Some(held) = scene.assignment(replica) {
                    self.note_fates(replica, held.id, &[Fate::LeftBySource]);
                }
            }
            Observation::LeadStep { host } => {
                let Some(lead) = scene.elector(host).and_then(Elector::elected_lead) else { return };
                for (replica, mandate) in lead.mandates() {
                    // The order may be held back until after the home has answered.
                    if matches!(mandate.stage, Stage::Closing(_)) && self.lacks_home(scene, host, replica) {
                        self.note_cause_for_all(replica, StopCause::HomeUnreachable);
                    }
                }
            }
            Observation::LeadRecord { record: LeadRecord::HandedBack { replica, mandate, .. }, .. } => {
                let copies = self.copies.get_mut(replica).into_iter().flatten();
                for (_, copy) in copies.filter(|(token, _)| token.mandate <= *mandate) {
                    copy.causes.insert(StopCause::Returned);
                }
            }
            Observation::LeadRecord { host, record: LeadRecord::WaitedOut { node, .. } } => {
                self.note_given_up(scene, host, |config| config.id == *node);
            }
            Observation::LeadMessage { message, .. } => {
                if let ControlMessage::Reserve { replica, token, .. } = message.plain() {
                    let copies = self.copies.entry(replica.clone()).or_default();
                    copies.entry(*token).or_insert(CopyHistory { placed_at: now, ..CopyHistory::default() });
                }
            }
            Observation::LeadNote { host, note } => self.note_lead_event(scene, host, note),
            Observation::LedgerRecord { host, record: LedgerRecord::Committed { replica, token, .. } } => {
                let copy = self.copy_mut(replica, *token);
                copy.host = Some(host);
                copy.commits += 1;
            }
            Observation::LedgerRecord { host, record: LedgerRecord::Maintenance(state) } => {
                note_drain(&mut self.node_drained_until, host, *state == Maintenance::Draining, now);
            }
            Observation::Started { copy, .. } => {
                self.copy_mut(&copy.replica, copy.token).starts += 1;
                if copy.spec.schedule().is_none() {
                    self.last_start = Some((copy.replica.clone(), now));
                }
            }
            _ => {}
        }
    }

    fn note_home_record(&mut self, scene: &impl Scene, home: usize, record: &HomeRecord) {
        match record {
            HomeRecord::Applied { app, generation, spec, .. } => {
                self.note_counts(*app, &spec.services);
                if scene.draws_manifests() {
                    self.specs.entry(*app).or_default().push((*generation, spec.clone()));
                }
            }
            HomeRecord::Deleting { app } => self.note_counts(*app, &[]),
            HomeRecord::Mandated { replica, mandate, .. } => {
                let earlier_home =
                    self.assignments(replica).find(|(id, _)| *id == mandate).map(|(_, it)| it.home);
                let assignment = self.assignment_mut(replica, *mandate);
                assignment.is_given_twice |= earlier_home.is_some_and(|earlier| earlier != home);
                // An adopter may use the number of an assignment that has ended without its knowledge.
                if assignment.fates.contains(&Fate::Returned) && assignment.home != home {
                    *assignment = Assignment::default();
                }
                assignment.home = home;
            }
            HomeRecord::Rolling { replica, mandate, pick: Some(pick) } => {
                let permitted = &mut self.assignment_mut(replica, *mandate).permitted_generation;
                *permitted = pick.generation.max(*permitted);
            }
            HomeRecord::Recalling { replica, mandate } => {
                self.note_fates(replica, *mandate, &[Fate::Recalled]);
                let app = scene.home_at(home).and_then(|home| home.app(replica.app));
                if !app.is_some_and(|app| app.wants(&replica.service, replica.index)) {
                    self.note_fates(replica, *mandate, &[Fate::Unwanted]);
                }
            }
            HomeRecord::Reconciled { replica, keep } => {
                for (id, assignment) in self.assignments.get_mut(replica).into_iter().flatten() {
                    if id == keep {
                        assignment.fates.insert(Fate::Kept);
                    } else {
                        assignment.fates.extend([Fate::Dropped, Fate::Recalled, Fate::Unwanted]);
                    }
                }
            }
            HomeRecord::Lost { replica, mandate, recalled } => {
                let fate = if *recalled { Fate::Recalled } else { Fate::Spared };
                self.note_fates(replica, *mandate, &[Fate::Lost, Fate::Unwanted, fate]);
            }
            HomeRecord::WrittenOff { replica, mandate, .. } => {
                self.assignment_mut(replica, *mandate).written_off_by = home;
                self.note_fates(replica, *mandate, &[Fate::WrittenOff, Fate::Recalled]);
            }
            HomeRecord::HandedBack { replica, mandate } => {
                // Two homes may each have given this number, and only one of them got its assignment back.
                let assignment = self.assignment_mut(replica, *mandate);
                if !assignment.is_given_twice || assignment.written_off_by == home {
                    assignment.fates.remove(&Fate::WrittenOff);
                }
                self.note_fates(replica, *mandate, &[Fate::Returned, Fate::Unwanted]);
            }
            HomeRecord::ClusterDrained { cluster, drained } => {
                let by_home = self.cluster_drained_until.entry(cluster.clone()).or_default();
                note_drain(by_home, home, *drained, scene.now());
            }
            _ => {}
        }
    }

    pub(crate) fn note_counts(&mut self, app: AppUid, services: &[ServiceSpec]) {
        let counts: BTreeMap<_, _> = services.iter().map(|it| (it.name.clone(), it.replicas_max())).collect();
        let before = self.counts.remove(&app).unwrap_or_default();
        // A replica with `each` has no count, and goes only with its service.
        let is_removed = |it: &ReplicaId| {
            let was_counted = before.get(&it.service).is_some_and(|count| it.index < *count)
                || services.iter().any(|service| service.name == it.service && service.spec.each().is_none());
            counts.get(&it.service).is_none_or(|count| was_counted && it.index >= *count)
        };
        let removed = self.assignments.iter_mut().filter(|(it, _)| it.app == app && is_removed(it));
        for assignment in removed.flat_map(|(_, it)| it.values_mut()) {
            if assignment.fates.contains(&Fate::Recalled) {
                assignment.fates.insert(Fate::Unwanted);
            }
        }
        self.counts.insert(app, counts);
    }

    fn note_lead_event(&mut self, scene: &impl Scene, host: usize, note: &LeadNote) {
        match note {
            // The record `WaitedOut` is written only for a node's first loss in a term.
            LeadNote::NodeSilent(name) | LeadNote::NodeLost(name) => {
                self.note_given_up(scene, host, |config| config.name == *name);
            }
            LeadNote::AwaitsHome(replica) => self.note_cause_for_all(replica, StopCause::HomeUnreachable),
            LeadNote::StoppedForSource(replica, _, token, _)
            | LeadNote::FollowsSource(replica, SourceMove { token, .. }) => {
                self.note_cause(replica, *token, StopCause::SourceLost);
            }
            _ => {}
        }
    }

    /// Returns `true` if a leader has had no answer from the home of a `fence` replica for its `lostAfter`.
    pub(super) fn lacks_home(&self, scene: &impl Scene, leader: usize, replica: &ReplicaId) -> bool {
        let Some((it, mandate)) = scene.elector(leader).zip(scene.mandate_on(leader, replica)) else {
            return false;
        };
        let answered = it.lead().last_home_contact(mandate);
        let specs = self.processes(scene, replica).map(|(_, it)| &it.workload.spec).chain([&mandate.spec]);
        let mut limits =
            specs.filter(|it| it.partition == PartitionPolicy::Fence).filter_map(|it| it.lost_after);
        limits.any(|limit| answered.is_none_or(|at| at + limit <= scene.clock(leader)))
    }

    fn note_given_up(&mut self, scene: &impl Scene, leader: usize, is_meant: impl Fn(&LedgerConfig) -> bool) {
        let mut hosts = scene.hosts_of(scene.cluster_of(leader));
        if let Some(host) = hosts.find(|host| scene.node(*host).is_some_and(|node| is_meant(node.config))) {
            self.given_up_at.insert(host, scene.now());
        }
    }

    /// Notes that an operator has declared a node gone, with its data.
    pub(crate) fn note_gone(&mut self, now: u64, host: usize) {
        self.given_up_at.insert(host, now);
        self.gone_at.insert(host, now);
    }

    pub(crate) fn note_declared_lost(&mut self, now: u64, hosts: impl Iterator<Item = usize>) {
        self.declared_lost_at.extend(hosts.map(|host| (host, now)));
    }

    /// Forgets all assignments of a replica, and what has happened to the `current` one, except that it was kept.
    pub(super) fn restart_assignments(&mut self, replica: &ReplicaId, current: Option<MandateId>) {
        let assignments = self.assignments.entry(replica.clone()).or_default();
        assignments.retain(|id, _| Some(*id) == current);
        assignments.values_mut().for_each(|assignment| assignment.fates.retain(|it| *it == Fate::Kept));
    }

    fn assignment_mut(&mut self, replica: &ReplicaId, mandate: MandateId) -> &mut Assignment {
        self.assignments.entry(replica.clone()).or_default().entry(mandate).or_default()
    }

    pub(crate) fn note_fates(&mut self, replica: &ReplicaId, mandate: MandateId, fates: &[Fate]) {
        self.assignment_mut(replica, mandate).fates.extend(fates);
    }

    fn copy_mut(&mut self, replica: &ReplicaId, token: Token) -> &mut CopyHistory {
        self.copies.entry(replica.clone()).or_default().entry(token).or_default()
    }

    pub(crate) fn note_cause(&mut self, replica: &ReplicaId, token: Token, cause: StopCause) {
        self.copy_mut(replica, token).causes.insert(cause);
    }

    fn note_cause_for_all(&mut self, replica: &ReplicaId, cause: StopCause) {
        for (_, copy) in self.copies.get_mut(replica).into_iter().flatten() {
            copy.causes.insert(cause);
        }
    }

    pub(super) fn replicas_of(&self, app: AppUid) -> impl Iterator<Item = &ReplicaId> {
        self.assignments.keys().filter(move |replica| replica.app == app)
    }

    pub(super) fn assignments(&self, replica: &ReplicaId) -> impl Iterator<Item = (&MandateId, &Assignment)> {
        self.assignments.get(replica).into_iter().flatten()
    }

    pub(crate) fn is(&self, fate: Fate, replica: &ReplicaId, mandate: MandateId) -> bool {
        self.assignments(replica).any(|(id, it)| *id == mandate && it.fates.contains(&fate))
    }

    /// Returns `true` if `mandate` or a later assignment of the replica has met this fate.
    pub(crate) fn is_any_since(&self, fate: Fate, replica: &ReplicaId, mandate: MandateId) -> bool {
        self.assignments(replica).any(|(id, it)| *id >= mandate && it.fates.contains(&fate))
    }

    pub(super) fn may_update(&self, copy: &Workload) -> bool {
        let mut since = self.assignments(&copy.replica).filter(|(id, _)| **id >= copy.token.mandate);
        since.any(|(_, it)| it.permitted_generation > copy.spec.generation)
    }

    /// Returns `true` if the replica's index is within its service's count.
    pub(super) fn is_counted(&self, replica: &ReplicaId) -> bool {
        let count = self.counts.get(&replica.app).and_then(|counts| counts.get(&replica.service));
        count.is_some_and(|count| replica.index < *count)
    }

    pub(super) fn copy(&self, replica: &ReplicaId, token: Token) -> Option<&CopyHistory> {
        self.copies.get(replica)?.get(&token)
    }

    /// Returns the processes of a replica with their nodes, without searching every node.
    pub(super) fn processes<'a>(
        &'a self,
        scene: &'a impl Scene,
        replica: &'a ReplicaId,
    ) -> impl Iterator<Item = (usize, &'a Process)> {
        self.copies.get(replica).into_iter().flatten().filter_map(move |(token, copy)| {
            let host = copy.host?;
            Some((host, scene.node(host)?.runtime.process(replica, *token)?))
        })
    }

    pub(crate) fn has_cause(&self, replica: &ReplicaId, token: Token, cause: StopCause) -> bool {
        self.copy(replica, token).is_some_and(|copy| copy.causes.contains(&cause))
    }

    pub(crate) fn has_started_again(&self, replica: &ReplicaId, token: Token) -> bool {
        self.copy(replica, token).is_some_and(|copy| copy.starts > 1)
    }

    pub(super) fn last_start(&self) -> Option<&(ReplicaId, u64)> {
        self.last_start.as_ref()
    }

    pub(super) fn was_placed_by(&self, copy: &Workload, time: Option<u64>) -> bool {
        time.is_some() && self.copy(&copy.replica, copy.token).map(|it| it.placed_at) <= time
    }

    /// Returns `true` if the fleet has given a copy up, with its node or with its cluster.
    pub(crate) fn is_given_up(&self, host: usize, copy: &Workload) -> bool {
        self.was_placed_by(copy, self.given_up_at.get(&host).copied())
            || [Fate::Lost, Fate::Dropped]
                .iter()
                .any(|fate| self.is(*fate, &copy.replica, copy.token.mandate))
    }

    pub(super) fn is_declared_gone(&self, host: usize, copy: &Workload) -> bool {
        self.was_placed_by(copy, self.gone_at.get(&host).copied())
    }

    /// Returns `true` if a copy needs no lease, and an operator has since declared its node or its cluster gone.
    pub(crate) fn is_disowned_without_lease(&self, copy: &Workload) -> bool {
        let host = self.copy(&copy.replica, copy.token).and_then(|it| it.host);
        let declared_at = host.and_then(|host| self.gone_at.get(&host).max(self.declared_lost_at.get(&host)));
        copy.spec.is_lease_free(copy.token) && self.was_placed_by(copy, declared_at.copied())
    }

    /// Returns `true` if a copy's leader may have heard of a drain of its node since it placed it.
    pub(super) fn was_node_drained(&self, host: usize, copy: &Workload) -> bool {
        let end = self.node_drained_until.get(&host);
        self.was_placed_by(copy, end.map(|end| end.saturating_add(MESSAGE_DELAY_MAX)))
    }

    pub(crate) fn was_placed(&self, replica: &ReplicaId, mandate: MandateId) -> bool {
        self.copies.get(replica).is_some_and(|copies| copies.keys().any(|token| token.mandate == mandate))
    }

    pub(crate) fn was_committed_on(&self, replica: &ReplicaId, host: usize) -> bool {
        self.copies.get(replica).is_some_and(|copies| copies.values().any(|copy| copy.host == Some(host)))
    }

    pub(super) fn was_drained(&self, scene: &impl Scene, host: usize, copy: &Workload) -> bool {
        let by_home = self.cluster_drained_until.get(scene.cluster_name(scene.cluster_of(host)));
        let end = by_home.and_then(|ends| ends.values().max());
        self.was_node_drained(host, copy)
            || self.was_placed_by(copy, end.map(|end| end.saturating_add(MESSAGE_DELAY_MAX)))
    }

    /// Returns the specifications that an application has had, oldest first, each with its generation.
    pub(crate) fn specs(&self, app: AppUid) -> &[(u64, AppSpec)] {
        self.specs.get(&app).map_or(&[], Vec::as_slice)
    }

    /// Returns the workloads that a replica's service has had, oldest first.
    pub(crate) fn versions<'a>(&'a self, replica: &'a ReplicaId) -> impl Iterator<Item = &'a WorkloadSpec> {
        let services = self.specs(replica.app).iter().flat_map(|(_, spec)| &spec.services);
        services.filter(|service| service.name == replica.service).map(|service| &service.spec)
    }
}
