//! The judgement of clusters, nodes and hubs from the views of members.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use codeco_api::feed::ClusterHealth;
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::peers::SharedState;
use codeco_fabric::process::Member;
use codeco_membership::{Liveness, View, Views};
use codeco_placement::facts::leaders;
use codeco_protocol::api::{NodeStatus, ReplicaPhase};
use codeco_protocol::gossip::{ClusterFact, MemberFact, ReplicaFact};
use codeco_protocol::ids::{AppUid, ClusterName, MemberId, NodeName};
use codeco_protocol::units::{BootTime, Micros, WallTime};

use super::super::node_views::{aged_for, is_full, is_too_old, liveness, node_status};
use super::super::replica_views::phases_on;
use super::super::views::count;
use crate::acm::changes::{
    AppKey, ChangeLog, ClusterState, ClusterTrouble, Figures, HomeWatch, HubState, NodeKey, NodeState,
    ReplicaKey, ReplicaState, Upkeep, Voice,
};
use crate::acm::directory::own_node_view;
use crate::acm::doctor::CERTIFICATE_LOW_MS;
use crate::acm::managed_clusters::ManagedClusters;

/// Time after an agent's start in which it is no trouble that it is not ready, in milliseconds.
const STARTING_MS: u64 = 30_000;
/// Time that the failure detector has to judge a member whose facts have arrived.
const UNJUDGED_FOR: Micros = Micros::from_secs(5);
/// Shortest pause between two passes over the ages of all views.
const AGES_EVERY: Micros = Micros::from_millis(500);
/// Time after which the log drops a silent object that this process has never heard, in milliseconds.
pub(super) const UNHEARD_FOR_MS: u64 = 7 * 24 * 3_600_000;

/// The last look at a member.
#[derive(Debug, Default)]
struct Known {
    /// Its cluster and name, if it is a node that this member judges.
    node: Option<NodeKey>,
    /// Its name, if it is a hub.
    hub: Option<String>,
    first_seen: BootTime,
    /// A digest of its copies of each application.
    copies: Vec<(AppUid, u64)>,
    is_draining: bool,
    /// Its copies that the log has from it alone, because this member is an agent and not their home.
    foreign_copies: Vec<ReplicaKey>,
}

/// The consequences of an update for applications.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// The applications whose copies have changed.
    pub(super) apps: BTreeSet<AppUid>,
    /// The clusters that have fallen silent, lost their lead, or recovered from either.
    pub(super) hearing: BTreeSet<ClusterName>,
    /// The members that were looked at.
    pub(super) members: BTreeSet<MemberId>,
}

/// The views at one moment.
struct Sight<'a> {
    member: &'a Member,
    views: &'a Views,
    own: &'a View,
    now: BootTime,
    wall: WallTime,
}

impl Sight<'_> {
    fn shared_state(&self) -> &SharedState {
        &self.member.shared_state
    }

    fn view(&self, id: MemberId) -> Option<&View> {
        if id == self.own.identity.id { Some(self.own) } else { self.views.get(id) }
    }

    fn is_heard(&self, view: &View) -> bool {
        matches!(liveness(self.shared_state(), view), Some(Liveness::Alive | Liveness::Suspect))
    }

    /// Returns the time at which a member was last heard. Facts that others have forwarded do not say.
    fn last_heard(&self, view: &View, log: &ChangeLog) -> WallTime {
        if view.fresh_at == BootTime(0) {
            return log.last_gap_from().unwrap_or(self.wall);
        }
        WallTime(self.wall.0.saturating_sub(view.age(self.now).0 / 1_000))
    }

    fn has_just_started(&self, member: &MemberFact) -> bool {
        self.wall.0.abs_diff(member.started.0) < STARTING_MS
    }
}

/// The members and clusters that the recorder follows. A hub follows all clusters, and an agent its own.
#[derive(Debug, Default)]
pub(super) struct Places {
    members: BTreeMap<MemberId, Known>,
    by_cluster: BTreeSet<(ClusterName, MemberId)>,
    drained: BTreeSet<ClusterName>,
    /// The clusters to judge in the next update.
    due: BTreeSet<ClusterName>,
    /// The nodes that an operator has removed since the last update.
    removed: BTreeSet<NodeKey>,
    /// The members whose state changes with time alone. Each update looks at them again.
    restless: BTreeSet<MemberId>,
    /// The members whose views were too old at the last pass over them, and the time of that pass.
    too_old: BTreeSet<MemberId>,
    ages_seen_at: BootTime,
    /// True while a view ages although its member is not declared dead, as when this member hears nobody.
    is_any_ageing: bool,
}

impl Places {
    pub(super) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(super) fn is_restless(&self) -> bool {
        !self.restless.is_empty() || self.is_any_ageing
    }

    /// Has the members looked at whose views have become too old, or fresh again. Nothing announces either.
    fn note_ages(&mut self, shared_state: &SharedState, now: BootTime) {
        if now.since(self.ages_seen_at) < AGES_EVERY {
            return;
        }
        self.ages_seen_at = now;
        self.is_any_ageing = false;
        let mut too_old = BTreeSet::new();
        shared_state.with_views(|views| {
            for view in views.iter().filter(|view| aged_for(view.fresh_at, now) > Micros::ZERO) {
                let id = view.identity.id;
                self.is_any_ageing |=
                    matches!(shared_state.liveness(id), Some(Liveness::Alive | Liveness::Suspect));
                too_old.extend(is_too_old(view.fresh_at, now).then_some(id));
            }
        });
        self.restless.extend(too_old.symmetric_difference(&self.too_old));
        self.too_old = too_old;
    }

    pub(super) fn set_drained(&mut self, drained: BTreeSet<ClusterName>) {
        self.due.extend(self.drained.symmetric_difference(&drained).cloned());
        self.drained = drained;
    }

    fn members_of(&self, cluster: &ClusterName) -> impl Iterator<Item = MemberId> + use<'_> {
        let all = (cluster.clone(), MemberId(0))..=(cluster.clone(), MemberId(u128::MAX));
        self.by_cluster.range(all).map(|(_, id)| *id)
    }

    /// Has all clusters judged again, and drops those and the hubs that have been unheard for very long.
    pub(super) fn review(&mut self, member: &Member, log: &mut ChangeLog) {
        let now = wall_now();
        let is_old = |since: WallTime| now.0.saturating_sub(since.0) > UNHEARD_FOR_MS;
        let clusters: Vec<_> = log.clusters.iter().map(|row| (row.key.clone(), row.state.since)).collect();
        for (name, since) in clusters {
            let is_unheard = member.shared_state.own.is_hub() && self.members_of(&name).next().is_none();
            if is_unheard && since.is_some_and(is_old) {
                log.remove_cluster(now, &name);
            } else {
                self.due.insert(name);
            }
        }
        let silent = log.hubs.iter().filter(|row| !row.state.is_heard && is_old(row.state.since));
        for name in silent.map(|row| row.key.clone()).collect::<Vec<_>>() {
            if self.members.values().all(|known| known.hub.as_ref() != Some(&name)) {
                log.set_hub(now, &name, None);
            }
        }
    }

    /// Marks the hubs as silent that have not been heard since a gap.
    pub(super) fn sweep(&self, log: &mut ChangeLog) {
        let now = wall_now();
        let since = log.last_gap_from().unwrap_or(now);
        let unheard: Vec<_> =
            log.hubs.iter().filter(|row| !row.is_confirmed).map(|row| row.key.clone()).collect();
        for name in unheard {
            log.set_hub(now, &name, Some(HubState { is_heard: false, since }));
        }
    }

    /// Judges the `touched` members and their clusters; `None` stands for all.
    pub(super) fn update(
        &mut self,
        member: &Member,
        log: &mut ChangeLog,
        touched: Option<BTreeSet<MemberId>>,
    ) -> Effects {
        let mut effects = Effects::default();
        self.note_ages(&member.shared_state, boot_now());
        if touched.as_ref().is_some_and(BTreeSet::is_empty) && self.due.is_empty() && self.restless.is_empty()
        {
            return effects;
        }
        let shared_state = &member.shared_state;
        let now = boot_now();
        let own = own_node_view(shared_state, now);
        let forgotten = shared_state.forgotten();
        shared_state.with_views(|views| {
            let sight = Sight { member, views, own: &own, now, wall: wall_now() };
            let mut members = touched.unwrap_or_else(|| {
                self.due.extend(log.clusters.iter().map(|row| row.key.clone()));
                let seen = views.iter().chain([&own]).map(|view| view.identity.id);
                seen.chain(self.members.keys().copied()).collect()
            });
            members.append(&mut self.restless);
            for id in &members {
                match sight.view(*id).and_then(|view| Some((view, view.member()?))) {
                    Some((view, fact)) => self.note_member(&sight, log, view, fact, &mut effects),
                    None => self.note_absence(&sight, log, *id, &forgotten, &mut effects),
                }
            }
            effects.members = members;
            for name in std::mem::take(&mut self.due) {
                if shared_state.own.cluster().is_none_or(|own| *own == name) {
                    let before = log.hearing(&name);
                    self.judge_cluster(&sight, log, &name);
                    effects.hearing.extend((log.hearing(&name) != before).then_some(name));
                }
            }
        });
        self.removed.clear();
        effects
    }

    fn note_absence(
        &mut self,
        sight: &Sight<'_>,
        log: &mut ChangeLog,
        id: MemberId,
        forgotten: &BTreeSet<MemberId>,
        effects: &mut Effects,
    ) {
        let Some(known) = self.members.remove(&id) else { return };
        effects.apps.extend(known.copies.iter().map(|(app, _)| *app));
        log.replace_replicas(sight.wall, &known.foreign_copies, &BTreeMap::new(), Voice::Told);
        let is_forgotten = forgotten.contains(&id);
        if let Some(name) = known.hub {
            let state = HubState { is_heard: false, since: sight.wall };
            log.set_hub(sight.wall, &name, (!is_forgotten).then_some(state));
        }
        if let Some(key) = known.node {
            self.by_cluster.remove(&(key.cluster.clone(), id));
            self.due.insert(key.cluster.clone());
            self.removed.extend(is_forgotten.then_some(key));
        }
    }

    fn note_member(
        &mut self,
        sight: &Sight<'_>,
        log: &mut ChangeLog,
        view: &View,
        fact: &MemberFact,
        effects: &mut Effects,
    ) {
        let id = view.identity.id;
        let known =
            self.members.entry(id).or_insert_with(|| Known { first_seen: sight.now, ..Known::default() });
        let liveness = liveness(sight.shared_state(), view);
        // A member that returns is declared alive a moment before its view is fresh again.
        if is_too_old(view.fresh_at, sight.now) {
            self.too_old.insert(id);
            self.is_any_ageing |= sight.shared_state().liveness(id) == Some(Liveness::Alive);
        }
        if liveness.is_none() && sight.now.since(known.first_seen) < UNJUDGED_FOR {
            self.restless.insert(id);
            return;
        }
        let Some(cluster) = view.identity.cluster() else {
            let is_heard = sight.is_heard(view);
            let since = if is_heard { sight.wall } else { sight.last_heard(view, log) };
            known.hub = Some(fact.name.clone());
            // A hub that was replaced has the name of its successor.
            let has_successor = !is_heard && self.is_hub_heard(sight, &fact.name);
            if !has_successor {
                log.set_hub(sight.wall, &fact.name, Some(HubState { is_heard, since }));
            }
            return;
        };
        let copies = phases_on(sight.shared_state(), view, sight.now);
        let digests = digests(&copies);
        let differing = |some: &[(AppUid, u64)], others: &[(AppUid, u64)]| -> Vec<AppUid> {
            some.iter().filter(|entry| others.binary_search(entry).is_err()).map(|(app, _)| *app).collect()
        };
        effects.apps.extend(differing(&digests, &known.copies));
        effects.apps.extend(differing(&known.copies, &digests));
        known.copies = digests;
        // A drain that is blocked, or cancelled, changes no copy.
        let is_draining = fact.node.as_ref().is_some_and(|node| node.draining);
        if std::mem::replace(&mut known.is_draining, is_draining) != is_draining {
            effects.apps.extend(known.copies.iter().map(|(app, _)| *app));
        }
        // Copies count as lost when their node's view is old, and neither its ageing nor its renewal is announced.
        let is_ageing = liveness == Some(Liveness::Suspect)
            || (liveness == Some(Liveness::Alive)
                && copies.iter().any(|(_, phase)| *phase == ReplicaPhase::Lost));
        if is_ageing {
            self.restless.insert(id);
        }
        let own = &sight.shared_state().own;
        let name =
            NodeName::new(fact.name.clone()).ok().filter(|_| own.cluster().is_none_or(|own| own == cluster));
        let Some(name) = name else { return };
        let key = known.node.take().filter(|key| key.name == name);
        let key = key.unwrap_or_else(|| NodeKey { cluster: cluster.clone(), name });
        if !own.is_hub() {
            let rows = foreign_copies(sight, &key, &copies);
            // An application that has become this member's own is judged with its home.
            known.foreign_copies.retain(|old| log.apps.get(&old.app).is_none_or(|app| app.home.is_some()));
            let is_old_news = known.first_seen == sight.now && fact.started < log.begun() && !log.has_gaps();
            let voice = if is_old_news { Voice::Quiet } else { Voice::Told };
            log.replace_replicas(sight.wall, &known.foreign_copies, &rows, voice);
            known.foreign_copies = rows.into_keys().collect();
        }
        known.node = Some(key);
        self.by_cluster.insert((cluster.clone(), id));
        self.due.insert(cluster.clone());
    }

    fn is_hub_heard(&self, sight: &Sight<'_>, name: &str) -> bool {
        let namesakes = self.members.iter().filter(|(_, known)| known.hub.as_deref() == Some(name));
        namesakes.filter_map(|(id, _)| sight.view(*id)).any(|view| sight.is_heard(view))
    }

    /// Returns the nodes of a cluster: those with views, and those that only the log or the `lead` still names.
    fn nodes_of(
        &self,
        sight: &Sight<'_>,
        log: &ChangeLog,
        cluster: &ClusterName,
        lead: Option<&ClusterFact>,
    ) -> BTreeMap<NodeKey, NodeState> {
        let mut nodes: BTreeMap<NodeKey, NodeState> = BTreeMap::new();
        for id in self.members_of(cluster) {
            let key = self.members.get(&id).and_then(|known| known.node.as_ref());
            let Some((key, state)) = key.zip(sight.view(id).and_then(|view| node_state(sight, log, view)))
            else {
                continue;
            };
            // A reinstalled machine has the name of its predecessor.
            let rank = |state: &NodeState| (state.status != NodeStatus::Unknown, state.since);
            if nodes.get(key).is_none_or(|namesake| rank(namesake) < rank(&state)) {
                nodes.insert(key.clone(), state);
            }
        }
        let since = log.last_gap_from().or(Some(sight.wall));
        let may_have_more = lead.is_none_or(|fact| !fact.ready || count(nodes.keys()) < fact.nodes);
        for row in log.nodes_of(cluster) {
            let is_lost = lead.is_some_and(|fact| fact.nodes_lost.contains(&row.key.name));
            if is_lost || (may_have_more && !self.removed.contains(row.key)) {
                nodes.entry(row.key.clone()).or_insert_with(|| NodeState::unheard(Some(row.state), since));
            }
        }
        for name in lead.iter().flat_map(|fact| &fact.nodes_lost) {
            let key = NodeKey { cluster: cluster.clone(), name: name.clone() };
            nodes.entry(key).or_insert_with(|| NodeState::unheard(None, None));
        }
        nodes
    }

    fn judge_cluster(&mut self, sight: &Sight<'_>, log: &mut ChangeLog, name: &ClusterName) {
        let views: Vec<&View> = self.members_of(name).filter_map(|id| sight.view(id)).collect();
        let last_lead = leaders(views.iter().copied()).remove(name);
        let lead = last_lead.filter(|(view, _)| sight.is_heard(view));
        let nodes = self.nodes_of(sight, log, name, lead.map(|(_, fact)| fact));
        if nodes.is_empty() {
            return log.remove_cluster(sight.wall, name);
        }
        let facts = || views.iter().filter_map(|view| view.member());
        let is_young = facts().any(|fact| sight.has_just_started(fact));
        let mut state = cluster_state(sight, &nodes, lead, is_young);
        state.drained_since = self.drained.contains(name).then_some(sight.wall);
        if state.health == ClusterHealth::Silent {
            let before = log.clusters.get(name).map(|before| (before.nodes, before.nodes_ready));
            let heard =
                last_lead.map(|(_, fact)| (fact.nodes, fact.nodes_ready)).or(before).unwrap_or_default();
            state.nodes = state.nodes.max(heard.0);
            state.nodes_ready = heard.1;
        }
        if is_young && state.health == ClusterHealth::Degraded {
            self.restless.extend(views.first().map(|view| view.identity.id));
        }
        // The first sight of something that is older than the log is no change. Only a silence has a known time.
        let is_old = facts().any(|fact| fact.started < log.begun());
        let gone =
            log.nodes_of(name).into_iter().map(|row| row.key.clone()).filter(|key| !nodes.contains_key(key));
        for key in gone.collect::<Vec<_>>() {
            log.set_node(sight.wall, &key, None, Voice::Told);
        }
        let is_first_sight = is_old && log.clusters.get(name).is_none();
        let voice = if is_first_sight { Voice::Quiet } else { Voice::Told };
        for (key, mut node) in nodes {
            node.since = node.since.filter(|_| !is_first_sight || node.status == NodeStatus::Unknown);
            log.set_node(sight.wall, &key, Some(node), voice);
        }
        state.since = state.since.filter(|_| !is_first_sight || state.health == ClusterHealth::Silent);
        log.set_cluster(sight.wall, name, Some(state), voice);
        if let Some((view, fact)) = lead {
            log.set_figures(name, figures(sight, view, fact));
        }
    }
}

/// Returns a digest of a node's copies of each application, in the order of the applications.
fn digests(copies: &[(&ReplicaFact, ReplicaPhase)]) -> Vec<(AppUid, u64)> {
    let mut hashers: BTreeMap<AppUid, DefaultHasher> = BTreeMap::new();
    for (fact, phase) in copies {
        let state = &fact.state;
        let hasher = hashers.entry(fact.replica.app).or_default();
        (&fact.replica, fact.token, fact.generation, phase, state.restarts, &state.message).hash(hasher);
    }
    hashers.into_iter().map(|(app, hasher)| (app, hasher.finish())).collect()
}

/// Returns the rows of a node's copies whose home is another member.
fn foreign_copies(
    sight: &Sight<'_>,
    node: &NodeKey,
    copies: &[(&ReplicaFact, ReplicaPhase)],
) -> BTreeMap<ReplicaKey, ReplicaState> {
    let watch = sight.member.components.get::<HomeWatch>();
    let row = |(fact, phase): &(&ReplicaFact, ReplicaPhase)| {
        let key = ReplicaKey {
            app: AppKey { namespace: fact.namespace.clone(), name: fact.app.clone() },
            service: fact.replica.service.clone(),
            index: fact.replica.index,
            cluster: Some(node.cluster.clone()),
            node: Some(node.name.clone()),
        };
        (key, ReplicaState::new(*phase, fact.state.restarts, fact.since, sight.wall))
    };
    copies.iter().filter(|(fact, _)| !watch.owns(fact.replica.app)).map(row).collect()
}

fn node_state(sight: &Sight<'_>, log: &ChangeLog, view: &View) -> Option<NodeState> {
    let member = view.member()?;
    let status =
        node_status(member, view.cluster().map(|fact| fact.nodes), liveness(sight.shared_state(), view));
    let is_heard = status != NodeStatus::Unknown;
    let upkeep = match &member.node {
        Some(facts) if facts.cordoned && facts.draining => Upkeep::Draining,
        Some(facts) if facts.cordoned || facts.is_cordoned_in_kubernetes() => Upkeep::Cordoned,
        _ => Upkeep::Open,
    };
    let mut state = NodeState {
        status,
        since: Some(if is_heard { sight.wall } else { sight.last_heard(view, log) }),
        reason: member.not_ready.as_deref().filter(|_| is_heard).map(Into::into),
        is_lead: is_heard && member.lead == Some(view.identity.id),
        is_starting: is_heard && status != NodeStatus::Ready && sight.has_just_started(member),
        is_certificate_due: is_heard && member.certificate_expires.0 < sight.wall.0 + CERTIFICATE_LOW_MS,
        condition: view.details().into_conditions().next().filter(|_| is_heard).map(|it| it.message.into()),
        upkeep,
        upkeep_since: sight.wall,
        full_since: member.node.as_ref().is_some_and(is_full).then_some(sight.wall),
    };
    // An agent that has just started has not read its ledger yet, which is no end of a cordon.
    if member.node.is_none() {
        let key = NodeKey {
            cluster: view.identity.cluster()?.clone(),
            name: NodeName::new(member.name.clone()).ok()?,
        };
        state.upkeep = log.nodes.get(&key).map_or(Upkeep::Open, |before| before.upkeep);
    }
    Some(state)
}

/// Judges a cluster by its nodes and by the summary of its lead, if that is heard.
fn cluster_state(
    sight: &Sight<'_>,
    nodes: &BTreeMap<NodeKey, NodeState>,
    lead: Option<(&View, &ClusterFact)>,
    is_young: bool,
) -> ClusterState {
    let unready = || nodes.values().filter(|node| node.status != NodeStatus::Ready);
    let total = count(nodes.keys()).max(lead.map_or(0, |(_, fact)| fact.nodes));
    // The failure detector notices a death before the lead has waited the node out.
    let missing =
        count(unready()).max(lead.map_or(0, |(_, fact)| fact.nodes.saturating_sub(fact.nodes_ready)));
    let is_silent = nodes.values().all(|node| node.status == NodeStatus::Unknown);
    let trouble = match lead {
        _ if is_silent => None,
        Some((view, _)) if view.brake().is_some() => Some(ClusterTrouble::Braked),
        Some((_, fact)) if fact.ready && missing == 0 => None,
        _ if is_young && unready().all(|node| node.is_starting) => Some(ClusterTrouble::Starting),
        Some(_) => Some(ClusterTrouble::Nodes),
        None => Some(ClusterTrouble::NoLead),
    };
    let health = match trouble {
        _ if is_silent => ClusterHealth::Silent,
        Some(_) => ClusterHealth::Degraded,
        None => ClusterHealth::Well,
    };
    ClusterState {
        health,
        trouble,
        since: if is_silent { nodes.values().filter_map(|node| node.since).max() } else { Some(sight.wall) },
        nodes: total,
        nodes_ready: total.saturating_sub(missing),
        nodes_cordoned: count(nodes.values().filter(|node| node.upkeep != Upkeep::Open)),
        replicas: lead.map_or(0, |(_, fact)| fact.mandates),
        lead: lead.map(|(_, fact)| fact.lead.clone()),
        version: lead.and_then(|(view, _)| Some(view.member()?.version.as_str().into())),
        drained_since: None,
    }
}

fn figures(sight: &Sight<'_>, lead: &View, fact: &ClusterFact) -> Figures {
    let percent = |capacity: u64, free: u64| {
        let reserved = (u128::from(capacity.saturating_sub(free)) * 100).checked_div(capacity.into())?;
        u8::try_from(reserved).ok()
    };
    let cpu = percent(fact.capacity.cpu.0, fact.free.cpu.0);
    let memory = percent(fact.capacity.memory.0, fact.free.memory.0);
    let mut labels = fact.labels.iter().cloned().collect();
    sight.shared_state().components.get::<ManagedClusters>().add_labels(&fact.cluster, &mut labels);
    Figures {
        load_percent: cpu.max(memory),
        carbon: lead.carbon().and_then(|forecast| forecast.at(sight.wall)),
        labels: labels.into_iter().collect(),
    }
}
