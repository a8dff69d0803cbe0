//! Moves a copy to another cluster when its source is lost, and its own cluster has no other for it.
//!
//! Only the lead knows the source of a copy, so its report starts a move, and a move needs a report that is recent.
//! The copy is of no use where it is. So it takes no slot of a rollout, and always ends before its successor starts.
//!
//! Nothing here is journalled: after a restart, the settling time begins anew.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::backoff::Backoff;
use codeco_protocol::ids::{AppUid, ClusterName, ReplicaId, ServiceName};
use codeco_protocol::sources::{Need, SourceHold, WithoutSource};
use codeco_protocol::units::{BootTime, Micros};

use super::bidding::Bidding;
use super::sources::Supply;
use super::{App, ClusterFacts, Home, HomeMandate, HomeNote, HomeOutput, HomeReplica, ServiceSpec};
use crate::rules::Rule;
use crate::sources::Verdict;

/// Maximum age of the lead's report on which a copy moves. The report that its source is back may have been lost.
const REPORT_AGE_MAX: Micros = Micros::from_secs(3);
/// The settling time of a class that no node in sight reports on.
const SETTLE_ASSUMED: Micros = Micros::from_secs(10);
/// The pause after a replica's first move, in settling times, and at the least. It doubles with each further move.
const FIRST_PAUSE_SETTLES: u64 = 3;
const FIRST_PAUSE_MIN: Micros = Micros::from_secs(1);
/// Maximum pause between two moves. A replica that has stayed for twice as long begins with the first pause again.
const PAUSE_MAX: Micros = Micros::from_secs(600);
/// Time for which the brake holds a copy, as in a lead.
const BRAKE_HOLDS_FOR: Micros = Micros::from_secs(300);

type Key = (ServiceName, u32);

/// The reason why a copy stays without its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stay {
    /// The lead has a reason of its own, and may yet move the copy.
    Lead,
    /// The lead's report is old, or the home sees the source otherwise.
    Unconfirmed,
    Pinned,
    Data,
    NoCluster,
    Settling(BootTime),
    BackOff(BootTime),
    Brake(BootTime),
}

/// A copy without its source.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Loss {
    report: WithoutSource,
    since: BootTime,
    reported_at: BootTime,
    /// `None` while the copy is to move.
    stay: Option<Stay>,
    /// For the clusters whose sources the home does not see: the time since which each has bid without a refusal.
    bidding_since: BTreeMap<ClusterName, BootTime>,
}

/// A replica's last move after its source.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct SourceMove {
    at: BootTime,
    pause: Micros,
    /// The state of the source that it has left, until the next cluster has its mandate.
    lack: Option<String>,
}

/// The judgement of one copy.
struct Review {
    key: Key,
    supply: Supply,
    stay: Option<Stay>,
}

impl HomeMandate {
    /// Takes a lead's word on the copy's source.
    pub(super) fn note_source(&mut self, now: BootTime, report: Option<WithoutSource>) {
        let earlier = self.loss.take();
        let Some(report) = report else { return };
        let earlier =
            earlier.filter(|loss| (&loss.report.class, &loss.report.id) == (&report.class, &report.id));
        self.loss = Some(Box::new(match earlier {
            Some(earlier) => Loss { report, reported_at: now, ..*earlier },
            None => Loss {
                report,
                since: now,
                reported_at: now,
                stay: Some(Stay::Unconfirmed),
                bidding_since: BTreeMap::new(),
            },
        }));
    }

    /// Returns `true` if the copy is to move to a cluster that has a source for it.
    pub(super) fn follows_source(&self) -> bool {
        !self.recalling && self.loss.as_ref().is_some_and(|loss| loss.stay.is_none())
    }

    /// Returns the time at which the copy's reason to stay without its source ends by itself.
    #[must_use]
    pub fn stay_ends_at(&self) -> Option<BootTime> {
        match self.loss.as_ref().filter(|_| !self.recalling)?.stay? {
            Stay::Settling(at) | Stay::BackOff(at) | Stay::Brake(at) => Some(at),
            Stay::Lead | Stay::Unconfirmed | Stay::Pinned | Stay::Data | Stay::NoCluster => None,
        }
    }
}

impl HomeReplica {
    /// Returns the state of the source that the replica has left, while it is on its way to another cluster.
    pub(super) fn left_source(&self) -> Option<&str> {
        self.source_move.as_ref()?.lack.as_deref()
    }

    /// Ends the way to another cluster.
    pub(super) fn end_source_move(&mut self) {
        self.source_move.iter_mut().for_each(|last| last.lack = None);
    }

    /// Returns `true` if a rollout must pass over the replica: its lead could not start a new copy, and the present one
    /// says nothing about its version. `is_outdated` is true if it has an earlier one.
    pub(super) fn is_held_up_by_source(&self, is_outdated: bool) -> bool {
        let Some(held) = &self.mandate else { return false };
        let is_held_up = if is_outdated {
            let has_lost_it = held.loss.is_some() || self.active_tie().is_some() || self.pin.is_some();
            // It keeps asking the clusters that have its source, and needs no slot to move there.
            let is_refused_elsewhere = held.follows_source() && self.waiting.is_some();
            (held.supply.is_lacking() && has_lost_it) || is_refused_elsewhere
        } else {
            held.loss.is_some()
        };
        is_held_up && Rule::LostSourceTakesNoSlot.is_enabled()
    }
}

impl App {
    pub(super) fn follows_source(&self, key: &Key) -> bool {
        let held = self.replicas.get(key).and_then(|entry| entry.mandate.as_ref());
        held.is_some_and(HomeMandate::follows_source)
    }
}

impl Home {
    /// Judges the copies of these applications that are outdated or without their source.
    pub(super) fn follow_sources(&mut self, now: BootTime, apps: &[AppUid], out: &mut Vec<HomeOutput>) {
        self.sources.now = now;
        for uid in apps.iter().copied() {
            // The judgements of an earlier version with needs must end too.
            let is_judged = |held: &HomeMandate| held.loss.is_some() || held.supply != Supply::Unseen;
            let is_concerned = |app: &&App| {
                self.index.needing.contains(&uid)
                    || app.replicas.values().any(|entry| entry.mandate.as_ref().is_some_and(is_judged))
            };
            let Some(app) = self.app(uid).filter(|app| !app.deleting).filter(is_concerned) else { continue };
            let mut brakes = BTreeMap::new();
            let mut reviews = Vec::new();
            for service in &app.spec.services {
                for (key, held) in app.mandates_of(&service.name).filter(|(_, held)| !held.recalling) {
                    let supply = self.supply_for_update(app, service, key, held);
                    let stay = self.reason_to_stay(app, service, key, &mut brakes);
                    reviews.push(Review { key: key.clone(), supply, stay });
                }
            }
            reviews.into_iter().for_each(|review| self.note_review(now, uid, review, out));
        }
    }

    fn note_review(&mut self, now: BootTime, uid: AppUid, review: Review, out: &mut Vec<HomeOutput>) {
        let Review { key, supply, stay } = review;
        let Some(entry) = self.apps.get_mut(&uid).and_then(|app| app.replicas.get_mut(&key)) else { return };
        let Some(held) = &mut entry.mandate else { return };
        held.supply = supply;
        let Some(loss) = &mut held.loss else { return };
        if stay == Some(Stay::Unconfirmed) && now.since(loss.reported_at) > REPORT_AGE_MAX {
            held.ask_again = held.ask_again.min(now);
        }
        let before = std::mem::replace(&mut loss.stay, stay);
        match (before, stay) {
            (Some(Stay::Brake(_)), Some(_)) | (None, None) => {}
            (_, Some(Stay::Brake(_))) => {
                let replica = ReplicaId { app: uid, service: key.0, index: key.1 };
                out.push(HomeOutput::Note(HomeNote::SourceBrake(replica, loss.report.class.clone())));
            }
            (Some(_), None) => entry.retry_at_once(now),
            (_, Some(_)) => {}
        }
    }

    /// Judges a cluster's sources for the copy that would replace an outdated one.
    fn supply_for_update(&self, app: &App, service: &ServiceSpec, key: &Key, held: &HomeMandate) -> Supply {
        let is_outdated =
            app.running_generation(service, held).is_some_and(|it| it < service.spec.generation);
        if !is_outdated || !service.has_needs() {
            Supply::Unseen
        } else {
            let needs = app.required_needs_of(key);
            let has_them = |facts: &ClusterFacts| self.has_node_with_sources(service, &needs, &facts.name);
            let may_move = app.pin(key).is_none() && self.tied_cluster(app, key).is_none();
            match self.supply(&needs, &held.cluster) {
                Supply::Absent if may_move && self.clusters_for(app, service).any(has_them) => {
                    Supply::Elsewhere
                }
                supply => supply,
            }
        }
    }

    /// Returns the reason why a copy does not move after its source now. `brakes` caches the brake of each class.
    fn reason_to_stay(
        &self,
        app: &App,
        service: &ServiceSpec,
        key: &Key,
        brakes: &mut BTreeMap<String, bool>,
    ) -> Option<Stay> {
        let now = self.sources.now;
        let entry = app.replicas.get(key)?;
        let held = entry.mandate.as_ref()?;
        let loss = held.loss.as_ref()?;
        let needs = app.required_needs_of(key);
        let is_needed = needs.iter().any(|need| need.class == loss.report.class);
        if !is_needed || loss.report.hold() != SourceHold::NoPlace {
            return Some(Stay::Lead);
        }
        if entry.pin.is_some() {
            return Some(Stay::Pinned);
        }
        if self.tied_cluster(app, key).is_some() {
            return Some(Stay::Data);
        }
        let others = self.clusters_for(app, service).filter(|facts| facts.name != held.cluster);
        let settled_at = |cluster: &ClusterName| {
            // The bids tell of a cluster that is not in sight.
            if self.sources.books.contains_key(cluster) {
                self.settled_at(&needs, cluster)
            } else {
                Some(now)
            }
        };
        let Some(settled_at) = others.filter_map(|facts| settled_at(&facts.name)).min() else {
            return Some(Stay::NoCluster);
        };
        if now < settled_at {
            return Some(Stay::Settling(settled_at));
        }
        let pause_end = entry.source_move.as_ref().map(|last| last.at + last.pause);
        if let Some(end) = pause_end.filter(|end| now < *end) {
            return Some(Stay::BackOff(end));
        }
        // A source that is needed by its id and is fresh elsewhere has moved, and is not lost.
        let class = &loss.report.class;
        let takes_any = needs.iter().any(|need| need.class == *class && need.id.is_none());
        let brake_end = loss.since + BRAKE_HOLDS_FOR;
        if takes_any
            && now < brake_end
            && *brakes.entry(class.clone()).or_insert_with(|| self.is_mass_loss(class))
        {
            return Some(Stay::Brake(brake_end));
        }
        let is_disputed = self.verdict_on(app, key, now).is_some_and(|verdict| verdict.due_at().is_none());
        let is_confirmed =
            self.is_reachable(&held.cluster) && now.since(loss.reported_at) <= REPORT_AGE_MAX && !is_disputed;
        (!is_confirmed).then_some(Stay::Unconfirmed)
    }

    /// Returns the home's own verdict on the source that a copy is said to lack, if it sees the copy's node.
    fn verdict_on(&self, app: &App, key: &Key, now: BootTime) -> Option<Verdict> {
        let held = app.replicas.get(key)?.mandate.as_ref()?;
        let report = &held.loss.as_ref()?.report;
        let need = app.needs_of(key).into_iter().find(|need| need.class == report.class)?;
        let node = self.node_id(&held.cluster, held.node()?)?;
        Some(self.sources.books.get(&held.cluster)?.judge(self.clocks_at(now), node, &need, &report.id))
    }

    /// Returns the earliest time at which a node of a cluster has had fresh sources for all of `needs` for long enough.
    fn settled_at(&self, needs: &[Need], cluster: &ClusterName) -> Option<BootTime> {
        let book = self.sources.books.get(cluster)?;
        let now = self.clocks();
        let of_node = |node| {
            needs.iter().try_fold(BootTime(0), |latest, need| {
                let times =
                    book.sightings(now, node, need).filter_map(|sighting| sighting.verdict.settled_at());
                Some(latest.max(times.min()?))
            })
        };
        let earliest = book.nodes().keys().copied().filter_map(of_node).min()?;
        Some(if Rule::HomeAwaitsSettling.is_enabled() { earliest } else { BootTime(0) })
    }

    /// Returns `true` if most copies that need a class have lost their sources, in more than one cluster. A lead sees
    /// only the losses in its own.
    fn is_mass_loss(&self, class: &str) -> bool {
        let (mut copies, mut lost) = (0_usize, 0_usize);
        let mut clusters = BTreeSet::new();
        for app in self.index.needing.iter().filter_map(|uid| self.app(*uid)) {
            let needs_class = |service: &&ServiceSpec| {
                service.spec.needs().iter().any(|need| need.class == class && !need.preferred)
            };
            for (_, held) in
                app.spec.services.iter().filter(needs_class).flat_map(|it| app.mandates_of(&it.name))
            {
                copies += 1;
                if held.loss.as_ref().is_some_and(|loss| loss.report.class == class) {
                    lost += 1;
                    clusters.insert(&held.cluster);
                }
            }
        }
        clusters.len() > 1 && 2 * lost > copies
    }

    fn settle_of(&self, class: &str) -> Micros {
        self.any_report(class).map_or(SETTLE_ASSUMED, |report| Micros(report.settle_us).min(PAUSE_MAX))
    }

    /// Notes which clusters have bid for a copy that is to move, and which have refused it.
    pub(super) fn note_bids_for_move(&mut self, now: BootTime, uid: AppUid, key: &Key, bidding: &Bidding) {
        let entry = self.apps.get_mut(&uid).and_then(|app| app.replicas.get_mut(key));
        let Some(loss) = entry.and_then(|entry| entry.mandate.as_mut()?.loss.as_mut()) else { return };
        for (cluster, lines) in &bidding.answers {
            let mut own =
                lines.iter().filter(|line| line.replica.index == key.1 && line.replica.service == key.0);
            if own.any(|line| line.answer.is_ok()) {
                loss.bidding_since.entry(cluster.clone()).or_insert(now);
            } else {
                loss.bidding_since.remove(cluster);
            }
        }
    }

    /// Returns `true` if a copy moves only for its source, and that of `cluster` has not been fresh for long enough.
    pub(super) fn is_unsettled_in(&self, now: BootTime, app: &App, key: &Key, cluster: &ClusterName) -> bool {
        let held = app.replicas.get(key).and_then(|entry| entry.mandate.as_ref());
        let Some(loss) = held.filter(|held| held.follows_source()).and_then(|held| held.loss.as_ref()) else {
            return false;
        };
        let settled_at = if self.sources.books.contains_key(cluster) {
            self.settled_at(&app.required_needs_of(key), cluster)
        } else {
            loss.bidding_since.get(cluster).map(|since| *since + self.settle_of(&loss.report.class))
        };
        settled_at.is_none_or(|at| now < at)
    }

    /// Notes that a copy is recalled to follow its source to the cluster `to`, if that is the reason.
    pub(super) fn begin_source_move(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        to: &ClusterName,
        out: &mut Vec<HomeOutput>,
    ) {
        let key = (replica.service.clone(), replica.index);
        let Some(app) = self.app(replica.app).filter(|app| app.follows_source(&key)) else { return };
        let Some(held) = app.replicas.get(&key).and_then(|entry| entry.mandate.as_ref()) else { return };
        let Some((loss, lack)) = held.loss.as_ref().zip(self.describe_lost_source(app, &key, now)) else {
            return;
        };
        let first = Micros(self.settle_of(&loss.report.class).0 * FIRST_PAUSE_SETTLES).max(FIRST_PAUSE_MIN);
        let note = HomeNote::FollowsSource(replica.clone(), held.cluster.clone(), to.clone(), lack.clone());
        let Some(entry) = self.replica_mut(replica) else { return };
        let recent = entry.source_move.as_ref().filter(|last| now.since(last.at) < Micros(2 * PAUSE_MAX.0));
        let pause = Backoff { first, max: PAUSE_MAX }.after(recent.map_or(Micros(0), |last| last.pause));
        entry.source_move = Some(Box::new(SourceMove { at: now, pause, lack: Some(lack) }));
        out.push(HomeOutput::Note(note));
    }

    /// Describes the source that a copy lacks, with its present age if the home sees it.
    fn describe_lost_source(&self, app: &App, key: &Key, now: BootTime) -> Option<String> {
        let held = app.replicas.get(key)?.mandate.as_ref()?;
        let WithoutSource { class, id, .. } = &held.loss.as_ref()?.report;
        let verdict = self.verdict_on(app, key, now).filter(|verdict| verdict.due_at().is_some());
        Some(match verdict.zip(held.node()) {
            Some((verdict, node)) => verdict.about(class, id, node),
            None => format!("{class}/{id} is gone or too old"),
        })
    }

    /// Returns the reason why a replica's copy runs without its source, if it does.
    #[must_use]
    pub fn without_source(&self, now: BootTime, app: &App, key: &(ServiceName, u32)) -> Option<String> {
        let entry = app.replicas.get(key)?;
        let loss = entry.mandate.as_ref().filter(|held| !held.recalling)?.loss.as_ref()?;
        let why = match loss.stay {
            Some(Stay::Lead) => return Some(loss.report.reason.clone()),
            Some(Stay::Unconfirmed) => "the replica stays until its cluster confirms that",
            Some(Stay::Pinned) => "the replica stays, because it belongs to its place",
            Some(Stay::Data) => {
                "the replica stays with its data; `dataPolicy: leaveBehind` lets it go without them"
            }
            Some(Stay::NoCluster) => "the replica stays, because no other node has a working one",
            Some(Stay::Settling(_)) => {
                "the replica stays until the source in another cluster has been fresh for long enough"
            }
            Some(Stay::BackOff(_)) => "the replica stays for now, because it recently moved between clusters",
            Some(Stay::Brake(_)) => {
                "the replica stays for now, because most copies have lost their sources at once"
            }
            None => "it moves as soon as another cluster can take it",
        };
        let refusals = entry.waiting.as_ref().filter(|_| loss.stay.is_none());
        let refusals = refusals.map_or_default(|unplaced| format!(": {}", unplaced.message));
        Some(format!("{}; {why}{refusals}", self.describe_lost_source(app, key, now)?))
    }
}
