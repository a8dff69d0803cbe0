//! The home's inputs about clusters, nodes and other members, derived from gossip views.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::cores::shell::{CoreMessage, Job};
use codeco_fabric::peers::SharedState;
use codeco_fabric::process::Member;
use codeco_membership::{Liveness, View};
use codeco_placement::clusters::{clusters_of, keepers_of, members_of, peer_changes_of};
use codeco_placement::home::{ClusterFacts, Home, HomeInput, PeerOverview, ReportedNode};
use codeco_protocol::api::FleetRules;
use codeco_protocol::ids::MemberId;
use codeco_protocol::sources::residency::Borders;
use codeco_protocol::units::{BootTime, Micros};
use parking_lot::Mutex;

use super::directory::own_node_view;
use super::home::HomeRef;
use super::runtimes::note_containers;
use super::source_feed::{forget_sources, sources};
use crate::acm::managed_clusters::ManagedClusters;

/// Pause between two updates of the home, for each member that an update reads.
const PAUSE_PER_MEMBER: Micros = Micros(200);
/// Pauses shorter than this are not kept: the updates of a small fleet are cheap.
const PAUSE_MIN: Micros = Micros::from_millis(50);
/// Maximum pause before a change reaches the home.
const PAUSE_MAX: Micros = Micros::from_secs(1);
/// Time after which a large fleet is read again although nothing has changed but ages and round trips.
const REFRESH: Micros = Micros::from_secs(5);

/// True if this member's home has a service with needs or with one replica per node, and so needs the list of all nodes.
#[derive(Debug, Default)]
pub(super) struct WantsNodes(pub(super) std::sync::atomic::AtomicBool);

/// True if this member's home has a service with needs, and so needs the sources of all nodes.
#[derive(Debug, Default)]
pub(super) struct WantsSources(pub(super) std::sync::atomic::AtomicBool);

/// The last update of the home.
#[derive(Debug, Default)]
struct HomeFeed(Mutex<Option<Update>>);

#[derive(Debug)]
struct Update {
    at: BootTime,
    /// The counts of changes to the fleet and to sessions by then.
    changes: [u64; 2],
    /// Lives while the update is in the home's mailbox.
    ticket: Weak<()>,
}

impl HomeFeed {
    /// Returns a ticket if an update is due, and notes it. A large fleet has one update at a time: each is a copy of
    /// all clusters, and a busy home would work through outdated ones.
    fn try_update(&self, now: BootTime, members: usize, changes: [u64; 2]) -> Option<Arc<()>> {
        let pause = Micros(PAUSE_PER_MEMBER.0 * members as u64).min(PAUSE_MAX);
        let mut last = self.0.lock();
        let is_over = |update: &Update| {
            let wait = if update.changes == changes { REFRESH } else { pause };
            update.ticket.strong_count() == 0 && now.since(update.at) >= wait
        };
        if pause >= PAUSE_MIN && !last.as_ref().is_none_or(is_over) {
            return None;
        }
        let ticket = Arc::new(());
        *last = Some(Update { at: now, changes, ticket: Arc::downgrade(&ticket) });
        Some(ticket)
    }
}

/// Sends the home the current clusters, keepers and other members. A restarting home gets them on the next
/// update. In a large fleet most calls are skipped.
pub fn update_home(member: &Member, home: &HomeRef) {
    let shared_state = &member.shared_state;
    let changes = [shared_state.fleet_change_count(), *shared_state.sessions.subscribe_changes().borrow()];
    let members = shared_state.links().len();
    let Some(ticket) = shared_state.components.get::<HomeFeed>().try_update(boot_now(), members, changes)
    else {
        return;
    };
    if shared_state.own.is_hub() {
        note_containers(member);
    }
    // The home must get the same rules that the labels were corrected by, to tell who has changed a label.
    let rules = shared_state.router.rules.get();
    let inputs = [
        HomeInput::Wall(wall_now()),
        HomeInput::Clusters(cluster_facts_under(shared_state, rules.as_deref(), boot_now())),
        HomeInput::Keepers(keepers(shared_state)),
    ];
    // The list of all nodes is built only if the home has asked for it.
    let nodes = shared_state
        .components
        .get::<WantsNodes>()
        .0
        .load(Ordering::Relaxed)
        .then(|| HomeInput::Nodes(nodes(shared_state)));
    let borders = Arc::new(borders_of(member));
    let wants_sources = shared_state.components.get::<WantsSources>().0.load(Ordering::Relaxed);
    let sources = wants_sources.then(|| HomeInput::Sources(sources(shared_state)));
    if !wants_sources {
        forget_sources(shared_state);
    }
    let shared_state = Arc::clone(shared_state);
    // The changes are read inside the actor, against what the home has, so a lost update loses none.
    let job: Job<Home> = Box::new(move |home, now, out| {
        drop(ticket);
        let (own, forgotten) = (&shared_state.own, shared_state.forgotten());
        let peers =
            shared_state.with_views(|views| peer_changes_of(home, own, views, forgotten, &*shared_state));
        home.set_fleet_rules(rules);
        home.set_borders(borders);
        let inputs = inputs.into_iter().chain([HomeInput::PeerChanges(peers)]).chain(nodes).chain(sources);
        home.handle_all(now, inputs.collect(), out);
        Box::new(|| {})
    });
    let _ = home.try_send(CoreMessage::Job("update_home", job));
}

/// Returns the regions of a member's classes of sources, and the channels that its rules release.
pub(super) fn borders_of(member: &Member) -> Borders {
    Borders::new(&member.classes().get(), member.rules().get().as_deref())
}

/// Returns the nodes that are alive, with the facts that they report.
#[must_use]
pub fn nodes(shared_state: &SharedState) -> Vec<ReportedNode> {
    let own_view = own_node_view(shared_state, boot_now());
    let reported_node = |view: &View| {
        let (cluster, facts) = (view.identity.cluster()?.clone(), view.member()?.node.as_ref()?);
        Some(ReportedNode { cluster, id: view.identity.id, facts: facts.clone() })
    };
    let is_alive = |view: &&View| {
        matches!(shared_state.liveness(view.identity.id), Some(Liveness::Alive | Liveness::Suspect))
    };
    shared_state.with_views(|views| {
        views.iter().filter(is_alive).chain([&own_view]).filter_map(reported_node).collect()
    })
}

/// Returns the clusters known to this process, sorted by name.
#[must_use]
pub fn cluster_facts(shared_state: &SharedState, now: BootTime) -> Vec<ClusterFacts> {
    cluster_facts_under(shared_state, shared_state.router.rules.get().as_deref(), now)
}

pub(super) fn cluster_facts_under(
    shared_state: &SharedState,
    rules: Option<&FleetRules>,
    now: BootTime,
) -> Vec<ClusterFacts> {
    let own_view = own_node_view(shared_state, now);
    let mut clusters = shared_state.with_views(|views| clusters_of(views, &own_view, shared_state, now));
    for facts in &mut clusters {
        facts.taint =
            shared_state.components.get::<ManagedClusters>().add_labels(&facts.name, &mut facts.labels);
    }
    if let Some(rules) = rules {
        clusters.iter_mut().for_each(|facts| rules.correct_labels(&facts.name, &mut facts.labels));
    }
    clusters
}

/// Returns the members that could store backups now. Members outside this member's cluster come first.
#[must_use]
pub fn keepers(shared_state: &SharedState) -> Vec<MemberId> {
    let links = shared_state.links();
    let connected = links.values().map(|linked| linked.connection.identity());
    keepers_of(&shared_state.own, connected, shared_state)
}

/// Returns an overview of the other members, without their applications, and of members that an operator has
/// removed ("forgotten").
#[must_use]
pub fn others(shared_state: &SharedState) -> PeerOverview {
    let forgotten = shared_state.forgotten();
    shared_state.with_views(|views| members_of(&shared_state.own, views, forgotten, shared_state))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_fleet_is_read_after_a_change_and_rarely_otherwise() {
        // Counts the updates in ten seconds with a call every 50 ms.
        let updates = |members, changes: fn(u64) -> u64| {
            let feed = HomeFeed::default();
            (0..200)
                .filter(|call| {
                    feed.try_update(BootTime(call * 50_000), members, [changes(*call), 0]).is_some()
                })
                .count()
        };
        assert_eq!(updates(10, |_| 0), 200);
        assert_eq!(updates(1_000, |_| 0), 2);
        assert_eq!(updates(1_000, |call| call), 50);
    }

    #[test]
    fn large_fleet_is_not_read_while_an_update_waits() {
        let feed = HomeFeed::default();
        let later = BootTime(REFRESH.0);
        let waiting = feed.try_update(BootTime(0), 1_000, [0, 0]).unwrap();
        assert!(feed.try_update(later, 1_000, [1, 0]).is_none());
        drop(waiting);
        assert!(feed.try_update(later, 1_000, [1, 0]).is_some());
    }
}
