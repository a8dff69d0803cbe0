//! An agent's questions to other clusters and homes, while somebody reads its log.
//!
//! An agent hears only its own cluster. A *look* asks the others for their present states, and enters them into the
//! log, so that summaries and streams are made as at a hub. When the readers have left, all that becomes unknown
//! again. For a past time the other clusters are asked too, because they keep their own logs while nobody looks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use codeco_api::fleet::Filter;
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::peers::InspectRequest;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::spawn_bounded;
use codeco_protocol::api::{NodeStatus, NodeView};
use codeco_protocol::ids::{ClusterName, MemberId, Namespace};
use codeco_protocol::units::{BootTime, Micros, WallTime};
use futures::future::{join, join_all};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use super::super::copies::Copies;
use super::super::fleet::MemberFleet;
use super::super::views::AppSnapshot;
use super::recorder::{Heard, Inbox};
use crate::acm::changes::{ChangeLog, Changes, ClusterQuery, ClusterReport, Hearing, Voice};

/// Pause between two looks, and its increase for each application.
pub(super) const LOOK_PAUSE: Duration = Duration::from_millis(700);
const PAUSE_PER_APP: Micros = Micros::from_millis(2);
/// Time limit of a look.
const DEADLINE: Micros = Micros::from_secs(25);
/// Time beyond its pause for which a look answers a reader at once.
const FRESH_FOR: Micros = Micros::from_secs(3);
/// Time without a look after which all that was seen becomes unknown.
const LAPSES_AFTER: Micros = Micros::from_secs(30);
/// Time for which a reader waits for a look, and for the recorder to begin.
const LOOK_WAIT: Duration = Duration::from_secs(8);
const BEGIN_WAIT: Duration = Duration::from_secs(1);
/// Maximum number of sets of namespaces that are looked for at once.
const SCOPES_MAX: usize = 16;
/// Maximum number of nodes of one cluster that are asked.
const TRIES_MAX: usize = 3;
/// Maximum size of an answer, in bytes.
const ANSWER_BYTES_MAX: usize = 1_000 << 10;

/// The looks for the readers of one set of namespaces. A home shows a confined reader only its own.
#[derive(Debug, Default)]
struct Scope {
    next_at: BootTime,
    /// The pause after the last look.
    pause: Micros,
    /// The time up to which the last look that the log has answers a reader at once.
    fresh_until: Option<BootTime>,
}

#[derive(Debug, Default)]
struct Looks {
    scopes: BTreeMap<Vec<Namespace>, Scope>,
    /// The time since which the looks have gone on.
    since: Option<WallTime>,
    has_seen_clusters: bool,
}

/// The state of an agent's looks.
#[derive(Debug, Default)]
pub(super) struct Lookout {
    looks: Mutex<Looks>,
    /// Signals each look that is entered into the log.
    entered: watch::Sender<()>,
}

impl Lookout {
    pub(super) fn of(member: &Member) -> Arc<Self> {
        member.components.get()
    }

    pub(super) fn is_looking(&self) -> bool {
        let now = boot_now();
        let is_recent = |scope: &Scope| scope.fresh_until.is_some() && now < scope.next_at + FRESH_FOR;
        self.looks.lock().scopes.values().any(is_recent)
    }

    /// Forgets the readers that have left. Returns `true` if those were the last.
    pub(super) fn has_lapsed(&self, now: BootTime) -> bool {
        let mut looks = self.looks.lock();
        looks.scopes.retain(|_, scope| now < scope.next_at + LAPSES_AFTER);
        looks.scopes.is_empty() && looks.since.is_some()
    }

    /// Makes all that only looks can tell unknown.
    pub(super) fn end_look(&self, member: &Member, log: &mut ChangeLog) {
        let Some(own) = member.shared_state.own.cluster() else { return };
        let now = wall_now();
        let mut looks = self.looks.lock();
        looks.since = None;
        looks.has_seen_clusters = false;
        let mut copies = log.copies_by_cluster();
        for name in
            log.clusters.iter().map(|row| row.key.clone()).filter(|name| name != own).collect::<Vec<_>>()
        {
            log.lose_sight(now, &name, &copies.remove(&name).unwrap_or_default(), Voice::Quiet);
        }
        let foreign = log.apps.iter().filter(|row| row.state.home.is_some());
        for (key, state) in
            foreign.map(|row| (row.key.clone(), row.state.out_of_reach(row.key, now))).collect::<Vec<_>>()
        {
            log.set_app(now, &key, Some(state), Voice::Quiet, None);
        }
        log.set_warnings(Vec::new());
    }

    /// Returns the voice for a look. The first one finds states, and not changes.
    pub(super) fn voice_for(&self, namespaces: &[Namespace]) -> Voice {
        let has_looked =
            self.looks.lock().scopes.get(namespaces).is_some_and(|scope| scope.fresh_until.is_some());
        if has_looked { Voice::Told } else { Voice::Quiet }
    }

    pub(super) fn note_entered(&self, namespaces: &[Namespace]) {
        if let Some(scope) = self.looks.lock().scopes.get_mut(namespaces) {
            scope.fresh_until = Some(boot_now() + scope.pause + FRESH_FOR);
        }
        self.entered.send_replace(());
    }

    fn is_fresh(&self, namespaces: &[Namespace]) -> bool {
        let now = boot_now();
        let looks = self.looks.lock();
        // A scope for which there is no room has no look to wait for.
        looks.scopes.get(namespaces).is_none_or(|scope| scope.fresh_until.is_some_and(|end| now < end))
    }

    /// Returns `true` if a look is due, and notes that it begins.
    fn try_begin(&self, namespaces: &[Namespace]) -> bool {
        let now = boot_now();
        let mut looks = self.looks.lock();
        if looks.scopes.len() >= SCOPES_MAX && !looks.scopes.contains_key(namespaces) {
            return false;
        }
        looks.since.get_or_insert_with(wall_now);
        let scope = looks.scopes.entry(namespaces.to_vec()).or_default();
        let is_due = now >= scope.next_at;
        if is_due {
            scope.next_at = now + DEADLINE;
        }
        is_due
    }

    fn note_end(&self, namespaces: &[Namespace], apps: usize) {
        if let Some(scope) = self.looks.lock().scopes.get_mut(namespaces) {
            // Half the pause is enough: a stream asks again after the whole.
            scope.pause = Micros::from(LOOK_PAUSE / 2) + Micros(PAUSE_PER_APP.0 * apps as u64);
            scope.next_at = boot_now() + scope.pause;
        }
    }
}

/// The other clusters, as one look has found them.
pub(super) struct ClustersSeen {
    reports: Vec<ClusterReport>,
    /// All other clusters that this agent has heard of.
    names: BTreeSet<ClusterName>,
    warnings: Vec<String>,
}

impl ClustersSeen {
    pub(super) fn enter(mut self, member: &Member, log: &mut ChangeLog) {
        let Some(own) = member.shared_state.own.cluster() else { return };
        let now = wall_now();
        let has_looked = std::mem::replace(&mut Lookout::of(member).looks.lock().has_seen_clusters, true);
        let voice = if has_looked { Voice::Told } else { Voice::Quiet };
        let mut copies = log.copies_by_cluster();
        let known = log.clusters.iter().map(|row| row.key.clone());
        let unnamed: Vec<_> = known.filter(|name| name != own && !self.names.contains(name)).collect();
        for name in unnamed {
            // Without its lead an agent hears of no other cluster.
            if log.hearing(own) == Hearing::Led {
                log.replace_replicas(
                    now,
                    &copies.remove(&name).unwrap_or_default(),
                    &BTreeMap::new(),
                    Voice::Quiet,
                );
                log.remove_cluster(now, &name);
            } else {
                self.names.insert(name);
            }
        }
        for report in self.reports {
            self.names.remove(&report.cluster);
            let there = copies.remove(&report.cluster).unwrap_or_default();
            // A cluster that was unknown has not changed just now; only this agent has learned of it.
            let was_heard = log.hearing(&report.cluster) != Hearing::Silent;
            log.adopt(now, report, &there, if was_heard { voice } else { Voice::Quiet });
        }
        for name in &self.names {
            log.lose_sight(now, name, &copies.remove(name).unwrap_or_default(), voice);
        }
        log.set_warnings(self.warnings);
    }
}

/// The applications, as one look has found them.
pub(super) struct AppsSeen {
    /// The namespaces of the reader for whom it was taken; empty for all.
    pub(super) namespaces: Vec<Namespace>,
    pub(super) snapshots: Vec<AppSnapshot>,
    pub(super) copies: Copies,
    /// The homes that have surely answered; `None` stands for all.
    answered: Option<BTreeSet<MemberId>>,
}

impl AppsSeen {
    pub(super) fn has_answer_of(&self, home: MemberId) -> bool {
        self.answered.as_ref().is_none_or(|homes| homes.contains(&home))
    }
}

/// Has a member keep its log, and waits until it does.
async fn attend(member: &Member) {
    let changes = Changes::of(member);
    *changes.read_at.lock() = Some(boot_now());
    if !changes.is_kept() {
        member.shared_state.touched.wake();
        let _ = timeout(BEGIN_WAIT, changes.subscribe().wait_for(Option::is_some)).await;
    }
}

/// Answers another member's [`ClusterQuery`] about this agent's cluster.
pub(in crate::acm) async fn answer_changes(member: &Member, query: &str) -> Result<Vec<u8>, String> {
    let cluster = member.shared_state.own.cluster().ok_or("a hub has no cluster")?;
    let query: ClusterQuery = serde_json::from_str(query).map_err(|error| error.to_string())?;
    attend(member).await;
    let mut report = Changes::of(member).log().report(cluster, &query);
    loop {
        let answer = serde_json::to_vec(&report).map_err(|error| error.to_string())?;
        if answer.len() <= ANSWER_BYTES_MAX || !report.shorten() {
            return Ok(answer);
        }
    }
}

impl MemberFleet {
    /// Begins a look for a reader of these namespaces, if this member is an agent and one is due.
    pub(super) async fn begin_look(&self, namespaces: &[Namespace]) {
        attend(&self.member).await;
        if self.member.shared_state.own.is_hub() || !Lookout::of(&self.member).try_begin(namespaces) {
            return;
        }
        let fleet = self.clone();
        let namespaces = namespaces.to_vec();
        // In a fleet with rules, homes show their applications only for a person.
        let credential = codeco_api::with_credential(String::clone).unwrap_or_default();
        let look =
            codeco_api::on_behalf_of(credential, Box::pin(async move { fleet.look(namespaces).await }));
        spawn_bounded(Duration::from_micros(DEADLINE.0), look);
    }

    /// Like `begin_look`, and waits until the log has a recent one.
    pub(super) async fn await_look(&self, namespaces: &[Namespace]) {
        let lookout = Lookout::of(&self.member);
        let mut entered = lookout.entered.subscribe();
        self.begin_look(namespaces).await;
        let _ = timeout(LOOK_WAIT, async {
            while !lookout.is_fresh(namespaces) && entered.changed().await.is_ok() {}
        })
        .await;
    }

    async fn look(&self, namespaces: Vec<Namespace>) {
        let clusters = async {
            let (reports, warnings) = self.ask_clusters(&ClusterQuery::States(None), None).await;
            let survey = self.survey().await;
            let names = survey.sites.keys().chain(survey.unknown.keys()).cloned().collect();
            Inbox::post(&self.member, Heard::Clusters(ClustersSeen { reports, names, warnings }));
        };
        let everything = Filter::default();
        let ((), apps) = join(clusters, self.all_apps(&everything)).await;
        // A home that does not answer leaves every application of another home out of reach.
        let (snapshots, warnings) = apps.unwrap_or_else(|error| (Vec::new(), vec![error.body.message]));
        let copies = self.copies_of(&snapshots).await;
        let answered = if warnings.is_empty() { None } else { Some(self.homes_that_answer().await) };
        Lookout::of(&self.member).note_end(&namespaces, snapshots.len());
        Inbox::post(&self.member, Heard::Apps(AppsSeen { namespaces, snapshots, copies, answered }));
    }

    /// Returns the nodes that are ready, and that a question about applications reaches.
    async fn homes_that_answer(&self) -> BTreeSet<MemberId> {
        let (nodes, _) = self.nodes_of_fleet(&Filter::default(), None).await;
        let is_passed_on = self.member.rules().get().is_none();
        let is_reached = |node: &&NodeView| is_passed_on || self.member.shared_state.link(node.id).is_some();
        nodes.iter().filter(|node| node.ready).filter(is_reached).map(|node| node.id).collect()
    }

    /// Returns a warning if this member is an agent, and nobody looked at it at a past time.
    pub(super) fn unlooked_warning(&self, at: WallTime) -> Option<String> {
        let has_looked = Lookout::of(&self.member).looks.lock().since.is_some_and(|since| since <= at);
        (!self.member.shared_state.own.is_hub() && !has_looked).then(|| {
            let name = self.member.full_name();
            format!(
                "{name} is an agent, and records no history of the applications that other members manage"
            )
        })
    }

    /// Asks the other clusters, or only `wanted`, and the own one about a time that this agent's log lacks. A hub
    /// asks nobody.
    pub(super) async fn ask_clusters(
        &self,
        query: &ClusterQuery,
        wanted: Option<&ClusterName>,
    ) -> (Vec<ClusterReport>, Vec<String>) {
        let shared_state = &self.member.shared_state;
        let Some(own) = shared_state.own.cluster() else { return Default::default() };
        let is_own_covered = match query {
            ClusterQuery::States(at) => at.is_none_or(|at| self.change_log().log().covers(at)),
            // An agent that does not lead may have begun its log only for this reader.
            ClusterQuery::Changes(_) => self.member.is_lead(),
        };
        let filter = Filter { cluster: wanted.cloned(), ..Filter::default() };
        let (nodes, mut warnings) = self.nodes_of_fleet(&filter, None).await;
        let mut by_cluster: BTreeMap<ClusterName, Vec<NodeView>> = BTreeMap::new();
        for node in nodes {
            let is_needed = node.cluster != *own || !is_own_covered;
            if is_needed && node.status != NodeStatus::Unknown && node.id != shared_state.own.id {
                by_cluster.entry(node.cluster.clone()).or_default().push(node);
            }
        }
        let request = InspectRequest::Changes(serde_json::to_string(query).unwrap_or_default());
        let asked = by_cluster.iter_mut().map(|(name, nodes)| self.ask_cluster(name, nodes, &request));
        let mut reports = Vec::new();
        for answer in join_all(asked).await {
            match answer {
                Ok(report) => {
                    let cluster = &report.cluster;
                    warnings.extend(
                        report.is_cut.then(|| {
                            format!("cluster {cluster} is too large to be shown whole without a hub")
                        }),
                    );
                    reports.push(report);
                }
                Err(warning) => warnings.push(warning),
            }
        }
        (reports, warnings)
    }

    /// Asks the lead of a cluster, and then other nodes, until one has kept a log at the time in question.
    async fn ask_cluster(
        &self,
        cluster: &ClusterName,
        nodes: &mut [NodeView],
        request: &InspectRequest,
    ) -> Result<ClusterReport, String> {
        nodes.sort_by_key(|node| !node.lead);
        let mut failure = String::new();
        for node in nodes.iter().take(TRIES_MAX) {
            let answer = self.inspect_node(node.id, request.clone()).await.map_err(|error| error.to_string());
            let report = answer.and_then(|bytes| {
                serde_json::from_slice::<ClusterReport>(&bytes)
                    .map_err(|_| "its answer cannot be read".to_owned())
            });
            let why = match report {
                Ok(mut report) if report.cluster == *cluster && report.is_covered => {
                    report.confine();
                    return Ok(report);
                }
                Ok(_) => "it has no log of that time".to_owned(),
                Err(why) => why,
            };
            if failure.is_empty() {
                failure = format!("node {cluster}/{} was asked about its cluster: {why}", node.name);
            }
        }
        Err(failure)
    }
}
