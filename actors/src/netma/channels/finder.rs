//! Finds the nodes that run a service. A member knows those of its own cluster from gossip, and a hub knows all.
//! An agent subscribes to the others at its hubs. Without a hub, or while none answers, it asks its lead, and
//! that the leads it is connected to. For other clusters it then takes the hosts that a hub has named last.
//!
//! A list may be out of date: the agent at the other end decides, and a trunk notices a dead node by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use codeco_fabric::clock::boot_now;
use codeco_fabric::cores::shell::ask;
use codeco_fabric::peers::SharedState;
use codeco_fabric::supervision::{ChildSpec, Policy, ScopedTask, TaskGroup, task_child};
use codeco_membership::{Liveness, View};
use codeco_protocol::channels::{Host, NODES_LISTED_MAX, ServiceKey, Serving};
use codeco_protocol::gossip::{Fact, FactKey, ReplicaFact};
use codeco_protocol::ids::{ClusterName, Identity, MemberId};
use codeco_protocol::messages::HeldPhase;
use codeco_protocol::scaling::ScalersFact;
use codeco_transport::PeerConnection;
use futures::FutureExt as _;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};

use super::known_hosts::KnownHosts;
use super::subscription::{self, subscribe};

/// The shortest pause between two rounds. A slow round is followed by a pause of ten times its length.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// Interval between rounds without a change.
const INTERVAL_MAX: Duration = Duration::from_secs(30);
/// Time that a hub has for its first answer about a service, besides three round trips. The connection to a dead hub
/// stays open much longer.
const HUB_PATIENCE: Duration = Duration::from_millis(500);

/// The hosts of a service as they change; `None` until the first round.
pub(super) type Hosts = watch::Receiver<Latest>;
type Latest = Option<Arc<[Host]>>;
type Lists = BTreeMap<ServiceKey, Vec<Host>>;

/// The sources of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    /// This member's own views. Leads answer each other so, or their subscriptions would keep each other alive.
    Views,
    /// Those, and the answers of other members.
    Fleet,
}

#[derive(Default)]
struct State {
    watched: BTreeMap<(ServiceKey, Reach), watch::Sender<Latest>>,
    /// The latest answers of each source. Those of a lost one stay until a hub answers again.
    answers: BTreeMap<Identity, Lists>,
}

/// The services about which no hub has answered, each with the time since which it waits.
#[derive(Default)]
struct Unanswered(BTreeMap<ServiceKey, Instant>);

impl Unanswered {
    /// Notes the services that wait `now`, and returns the start of the longest wait.
    fn update(&mut self, now: Instant, waiting: BTreeSet<ServiceKey>) -> Option<Instant> {
        self.0.retain(|key, _| waiting.contains(key));
        for key in waiting {
            self.0.entry(key).or_insert(now);
        }
        self.0.values().min().copied()
    }

    /// Returns the services that have waited for `patience`.
    fn overdue(&self, now: Instant, patience: Duration) -> impl Iterator<Item = &ServiceKey> {
        self.0.iter().filter(move |(_, since)| **since + patience <= now).map(|(key, _)| key)
    }

    /// Returns the time at which the next one will have.
    fn next_due(&self, now: Instant, patience: Duration) -> Option<Instant> {
        self.0.values().map(|since| *since + patience).filter(|due| *due > now).min()
    }
}

/// The members to ask for the hosts of other clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Asking {
    /// The hubs, or the leads if no hub is connected.
    HubsFirst,
    HubsAndLeads,
}

/// The services whose hosts this member follows. It costs nothing while there are none.
#[derive(Default)]
pub(super) struct Finder {
    state: Mutex<State>,
    /// Notified when the first service is watched.
    needed: Notify,
}

impl Finder {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn on_answer(&self, source: &Identity, key: ServiceKey, hosts: Vec<Host>) {
        let mut state = self.state();
        if state.watched.contains_key(&(key.clone(), Reach::Fleet)) {
            state.answers.entry(source.clone()).or_default().insert(key, hosts);
        }
    }
}

/// Follows the hosts of a service for as long as the result lives.
pub(super) fn watch_hosts(shared_state: &Arc<SharedState>, key: ServiceKey, reach: Reach) -> Hosts {
    let finder = shared_state.components.get::<Finder>();
    let mut state = finder.state();
    if state.watched.is_empty() {
        finder.needed.notify_one();
    }
    let hosts = state.watched.entry((key, reach)).or_default().subscribe();
    if hosts.borrow().is_none() {
        shared_state.copy_changes.notify_one();
    }
    hosts
}

/// Returns the actor `finder`, and lets the member serve the subscriptions of its peers.
pub(crate) fn finder_child(shared_state: &Arc<SharedState>) -> ChildSpec {
    shared_state.copies_server.get_or_init(|| {
        |shared_state, peer, send, receive| subscription::serve(shared_state, peer, send, receive).boxed()
    });
    let shared_state = Arc::clone(shared_state);
    task_child("finder", Policy::default(), move || {
        let shared_state = Arc::clone(&shared_state);
        async move {
            let subscriptions = TaskGroup::default();
            loop {
                subscriptions.own(run(Arc::clone(&shared_state), &subscriptions)).await?;
                shared_state.components.get::<Finder>().needed.notified().await;
            }
        }
    })
}

/// Keeps the lists up to date until no service is watched.
async fn run(shared_state: Arc<SharedState>, subscriptions: &TaskGroup) {
    let finder = shared_state.components.get::<Finder>();
    let known_hosts = shared_state.components.get::<KnownHosts>();
    let (mut fleet, mut own) = (shared_state.subscribe_fleet_changes(), shared_state.subscribe_own_facts());
    let wanted = watch::Sender::new(BTreeSet::new());
    // The subscriptions, by the id of their connection.
    let mut tasks: BTreeMap<usize, ScopedTask> = BTreeMap::new();
    let mut unanswered = Unanswered::default();
    loop {
        let keys: Vec<(ServiceKey, Reach)> = {
            let mut state = finder.state();
            state.watched.retain(|_, sender| !sender.is_closed());
            if state.watched.is_empty() {
                *state = State::default();
                return;
            }
            state.watched.keys().cloned().collect()
        };
        let asked: BTreeSet<_> =
            keys.iter().filter(|it| it.1 == Reach::Fleet).map(|it| it.0.clone()).collect();
        let now = Instant::now();
        let waiting = finder.state().unanswered_by_hubs(&asked);
        let patience = hub_patience(&shared_state);
        let due = unanswered.update(now, waiting).map(|since| since + patience);
        let asking = if due.is_some_and(|due| due <= now) { Asking::HubsAndLeads } else { Asking::HubsFirst };
        let sources = if asked.is_empty() { Vec::new() } else { sources(&shared_state, asking) };
        wanted.send_if_modified(|wanted| std::mem::replace(wanted, asked) != *wanted);
        tasks.retain(|id, task| !task.is_finished() && sources.iter().any(|it| it.stable_id() == *id));
        for source in &sources {
            tasks.entry(source.stable_id()).or_insert_with(|| {
                let task = subscribe(Arc::clone(&shared_state), Arc::clone(source), wanted.subscribe());
                subscriptions.spawn_scoped(task)
            });
        }
        let began = Instant::now();
        let mut seen = scan(&shared_state, keys.into_iter().map(|(key, _)| (key, Vec::new())).collect());
        let pause = (began.elapsed() * 10).max(PAUSE_MIN);
        drop_unmandated(&shared_state, &mut seen).await;
        let sources: Vec<Identity> = sources.iter().map(|source| source.identity().clone()).collect();
        let overdue = unanswered.overdue(now, patience);
        let recalled = overdue.map(|key| (key.clone(), known_hosts.of(key))).collect();
        finder.state().publish(&shared_state.own, &seen, &recalled, &sources);
        tokio::time::sleep(pause).await;
        let until_due = |due: Instant| due.saturating_duration_since(Instant::now());
        let interval = unanswered.next_due(now, patience).map_or(INTERVAL_MAX, until_due);
        // The senders live as long as the shared state, so `changed` never fails.
        tokio::select! {
            () = shared_state.copy_changes.notified() => {}
            _ = fleet.changed() => {}
            _ = own.changed() => {}
            () = tokio::time::sleep(interval) => {}
        }
    }
}

fn hub_patience(shared_state: &SharedState) -> Duration {
    let links = shared_state.links();
    let hubs = links.values().filter(|linked| linked.connection.identity().is_hub());
    let round_trip = hubs.map(|linked| linked.connection.path().smoothed).max();
    HUB_PATIENCE + 3 * round_trip.unwrap_or_default()
}

/// Returns the connections on which to ask for the hosts of other clusters.
fn sources(shared_state: &SharedState, asking: Asking) -> Vec<Arc<PeerConnection>> {
    let Some(Fact::Member(own)) = shared_state.own_fact(&FactKey::Member) else { return Vec::new() };
    let links = shared_state.links();
    let connected = |is_wanted: &dyn Fn(&Identity) -> bool| -> Vec<_> {
        let all = links.values().map(|linked| &linked.connection);
        all.filter(|it| is_wanted(it.identity())).cloned().collect()
    };
    let hubs = connected(&Identity::is_hub);
    if !hubs.is_empty() && asking == Asking::HubsFirst {
        return hubs;
    }
    let leads = if own.lead == Some(shared_state.own.id) {
        connected(&|peer| !peer.is_hub() && peer.cluster() != shared_state.own.cluster())
    } else {
        connected(&|peer| own.lead == Some(peer.id))
    };
    [hubs, leads].concat()
}

/// Fills the lists from the views.
fn scan(shared_state: &SharedState, mut lists: Lists) -> Lists {
    let own = &shared_state.own;
    let own_view = (!own.is_hub()).then(|| shared_state.own_view(boot_now()));
    shared_state.with_views(|views| {
        let known = views.iter().filter(|view| own.is_hub() || view.identity.cluster() == own.cluster());
        for view in known.chain(&own_view) {
            add_copies(shared_state, view, &mut lists);
            add_asleep(shared_state, view, &mut lists);
        }
    });
    lists
}

fn add_copies(shared_state: &SharedState, view: &View, lists: &mut Lists) {
    for fact in view.replicas().filter(|fact| fact.state.held != HeldPhase::Reserved) {
        let ReplicaFact { namespace, app, replica, state, .. } = fact;
        let key =
            ServiceKey { namespace: namespace.clone(), app: app.clone(), service: replica.service.clone() };
        let Some(hosts) = lists.get_mut(&key) else { continue };
        add_host(shared_state, view, Serving::of(state.held, state.run), hosts);
    }
}

fn add_host(shared_state: &SharedState, view: &View, serving: Serving, hosts: &mut Vec<Host>) {
    let id = view.identity.id;
    let is_heard = id == shared_state.own.id || shared_state.liveness(id) == Some(Liveness::Alive);
    let serving = serving.max(if is_heard { Serving::Ready } else { Serving::Unheard });
    if let Some(host) = hosts.last_mut().filter(|host| host.agent.identity.id == id) {
        host.serving = host.serving.min(serving);
    } else if hosts.len() < NODES_LISTED_MAX {
        hosts.extend(shared_state.agent_of(view).map(|agent| Host { agent, serving }));
    }
}

/// Lists a lead as an unready host of the services that it has at zero, so that their senders come to it.
fn add_asleep(shared_state: &SharedState, view: &View, lists: &mut Lists) {
    let Some(fact) = view.scalers().filter(ScalersFact::has_asleep) else { return };
    for (_, hosts) in lists.iter_mut().filter(|(key, _)| fact.is_asleep(key)) {
        add_host(shared_state, view, Serving::Unready, hosts);
    }
}

/// Drops the copies that nodes claim in clusters without a mandate, if this hub is the home.
async fn drop_unmandated(shared_state: &SharedState, lists: &mut Lists) {
    let Some(home) = shared_state.router.home().filter(|_| shared_state.own.is_hub()) else { return };
    let keys: Vec<ServiceKey> = lists.keys().cloned().collect();
    let mandated = ask(&home, move |home, _, _| {
        let clusters = |key: &ServiceKey| -> Option<BTreeSet<ClusterName>> {
            let (_, app) = home.find(&key.namespace, &key.app)?;
            let replicas = app.replicas.range((key.service.clone(), 0)..=(key.service.clone(), u32::MAX));
            let mandates = replicas.flat_map(|(_, replica)| replica.mandate.iter().chain(&replica.lost));
            Some(mandates.map(|mandate| mandate.cluster.clone()).collect())
        };
        keys.iter().map(clusters).collect::<Vec<_>>()
    });
    for (hosts, clusters) in lists.values_mut().zip(mandated.await.unwrap_or_default()) {
        let Some(clusters) = clusters else { continue };
        hosts.retain(|host| host.agent.identity.cluster().is_some_and(|cluster| clusters.contains(cluster)));
    }
}

impl State {
    fn unanswered_by_hubs(&self, asked: &BTreeSet<ServiceKey>) -> BTreeSet<ServiceKey> {
        let of_hubs = || self.answers.iter().filter(|(source, _)| source.is_hub());
        asked.iter().filter(|key| !of_hubs().any(|(_, lists)| lists.contains_key(*key))).cloned().collect()
    }

    fn publish(&mut self, own: &Identity, seen: &Lists, recalled: &Lists, sources: &[Identity]) {
        if self.answers.keys().any(|source| source.is_hub() && sources.contains(source)) {
            self.answers.retain(|source, _| sources.contains(source));
        }
        for lists in self.answers.values_mut() {
            lists.retain(|key, _| self.watched.contains_key(&(key.clone(), Reach::Fleet)));
        }
        self.answers.retain(|_, lists| !lists.is_empty());
        for ((key, reach), sender) in &self.watched {
            let Some(seen) = seen.get(key) else { continue };
            let hosts = match reach {
                Reach::Views => seen.clone(),
                Reach::Fleet => {
                    let answers =
                        self.answers.iter().filter_map(|(source, lists)| Some((source, lists.get(key)?)));
                    let informants: Vec<_> = answers.clone().map(|(source, _)| source).collect();
                    let hosts = merge(own, seen, answers, sender.borrow().as_deref().unwrap_or_default());
                    with_recalled(hosts, recalled.get(key).map_or(&[], Vec::as_slice), &informants)
                }
            };
            if sender.borrow().as_deref() != Some(&hosts) {
                sender.send_replace(Some(hosts.into()));
            }
        }
    }
}

/// Adds the hosts of other clusters to those `seen` in the own one.
fn merge<'a>(
    own: &Identity,
    seen: &[Host],
    answers: impl Iterator<Item = (&'a Identity, &'a Vec<Host>)>,
    before: &[Host],
) -> Vec<Host> {
    let is_foreign = |host: &&Host| host.agent.identity.cluster() != own.cluster();
    let mut foreign: BTreeMap<MemberId, Host> = BTreeMap::new();
    for (source, hosts) in answers {
        // A member of another cluster speaks for that cluster only.
        let is_trusted = source.is_hub() || source.cluster() == own.cluster();
        let may_name = |host: &&Host| is_trusted || host.agent.identity.cluster() == source.cluster();
        for host in hosts.iter().filter(is_foreign).filter(may_name) {
            let known = foreign.entry(host.agent.identity.id).or_insert_with(|| host.clone());
            if host.serving < known.serving {
                known.clone_from(host);
            }
        }
    }
    if seen.is_empty() && foreign.is_empty() {
        // A hub that has just restarted knows no node yet.
        let unheard = |host: &Host| Host { serving: host.serving.max(Serving::Unheard), ..host.clone() };
        return before.iter().filter(is_foreign).map(unheard).collect();
    }
    seen.iter().cloned().chain(foreign.into_values()).take(NODES_LISTED_MAX).collect()
}

/// Adds the `recalled` hosts of clusters about which neither `hosts` nor one of the `informants` says anything.
fn with_recalled(mut hosts: Vec<Host>, recalled: &[Host], informants: &[&Identity]) -> Vec<Host> {
    let named = hosts.iter().map(|host| &host.agent.identity).chain(informants.iter().copied());
    let covered: BTreeSet<&ClusterName> = named.filter_map(Identity::cluster).collect();
    let is_uncovered = |host: &&Host| host.agent.identity.cluster().is_some_and(|it| !covered.contains(it));
    let room = NODES_LISTED_MAX.saturating_sub(hosts.len());
    let added: Vec<Host> = recalled.iter().filter(is_uncovered).take(room).cloned().collect();
    hosts.extend(added);
    hosts
}

#[cfg(test)]
pub(super) mod tests {
    use codeco_protocol::channels::Agent;
    use codeco_protocol::ids::Role;

    use super::*;

    pub(crate) fn node(cluster: &str, id: u128) -> Identity {
        Identity { role: Role::Node(cluster.parse().unwrap()), id: MemberId(id) }
    }

    pub(crate) fn key(service: &str) -> ServiceKey {
        let (namespace, app) = ("shop".parse().unwrap(), "web".parse().unwrap());
        ServiceKey { namespace, app, service: service.parse().unwrap() }
    }

    pub(crate) fn host(cluster: &str, id: u128, serving: Serving) -> Host {
        let agent =
            Agent { identity: node(cluster, id), name: String::new(), address: None, is_public: true };
        Host { agent, serving }
    }

    #[test]
    fn lead_of_another_cluster_names_only_its_own_nodes() {
        let claims =
            vec![host("a", 2, Serving::Ready), host("b", 3, Serving::Ready), host("c", 4, Serving::Ready)];
        let from = |source: Identity| merge(&node("a", 1), &[], [(&source, &claims)].into_iter(), &[]);
        assert_eq!(from(node("b", 9)), claims[1..2]);
        assert_eq!(from(Identity { role: Role::Hub, id: MemberId(9) }), claims[1..]);
    }

    #[test]
    fn service_waits_from_its_first_round_until_a_hub_answers() {
        let key = key("db");
        let asked = BTreeSet::from([key.clone()]);
        let (mut state, mut unanswered) = (State::default(), Unanswered::default());
        let first = Instant::now();
        let later = first + HUB_PATIENCE;
        assert_eq!(unanswered.update(first, state.unanswered_by_hubs(&asked)), Some(first));
        let lists = Lists::from([(key, Vec::new())]);
        state.answers.insert(node("a", 2), lists.clone());
        assert_eq!(
            unanswered.update(later, state.unanswered_by_hubs(&asked)),
            Some(first),
            "a leader is no hub"
        );
        state.answers.insert(Identity { role: Role::Hub, id: MemberId(9) }, lists);
        assert_eq!(unanswered.update(later, state.unanswered_by_hubs(&asked)), None);
    }

    #[test]
    fn recalled_hosts_count_only_for_clusters_without_newer_word() {
        let recalled =
            [("b", 3), ("c", 4), ("d", 5)].map(|(cluster, id)| host(cluster, id, Serving::Unheard));
        let moved = host("b", 6, Serving::Ready);
        let hosts = with_recalled(vec![moved.clone()], &recalled, &[&node("c", 9)]);
        assert_eq!(hosts, [moved, recalled[2].clone()]);
    }

    #[test]
    fn last_known_hosts_stay_until_there_is_another() {
        let (before, next) = ([host("b", 3, Serving::Ready)], [host("a", 2, Serving::Unready)]);
        assert_eq!(merge(&node("a", 1), &[], [].into_iter(), &before), [host("b", 3, Serving::Unheard)]);
        assert_eq!(merge(&node("a", 1), &next, [].into_iter(), &before), next);
    }
}
