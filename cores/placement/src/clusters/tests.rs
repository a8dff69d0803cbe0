//! Tests of what a home reads from gossip. The reader is node 1 of the cluster `own`.

use codeco_membership::OwnState;
use codeco_protocol::gossip::{AppFact, ClusterFact, Fact, FactKey};
use codeco_protocol::ids::{AppName, AppUid, Namespace, NodeName, Role};
use codeco_protocol::token::{Epoch, Term};

use codeco_protocol::ids::ClusterName;

use super::*;
use crate::home::{HomeConfig, HomeInput};

const NOW: BootTime = BootTime(1_000_000);
const ROUND_TRIP: Micros = Micros::from_millis(7);

pub(crate) fn node(id: u128, cluster: &str) -> Identity {
    Identity { role: Role::Node(ClusterName::new(cluster).unwrap()), id: MemberId(id) }
}

pub(crate) fn hub(id: u128) -> Identity {
    Identity { role: Role::Hub, id: MemberId(id) }
}

pub(crate) fn ids<'a>(members: impl IntoIterator<Item = &'a MemberId>) -> Vec<u128> {
    members.into_iter().map(|member| member.0).collect()
}

/// Returns the views of members that each publish one fact.
pub(crate) fn views_of(published: impl IntoIterator<Item = (Identity, (FactKey, Fact))>) -> Views {
    let mut views = Views::default();
    for (member, (key, fact)) in published {
        let mut state = OwnState::new(1);
        state.set(&key, fact);
        views.apply(NOW, &member, state.delta(0)).unwrap();
    }
    views
}

pub(crate) fn summary(cluster: &str, term: u64, leader: u128) -> (FactKey, Fact) {
    let fact = ClusterFact {
        cluster: ClusterName::new(cluster).unwrap(),
        lead: NodeName::new("n").unwrap(),
        term: Term { number: term, owner: MemberId(leader) },
        ready: true,
        nodes_ready: 1,
        nodes: 1,
        nodes_lost: vec![],
        capacity: Default::default(),
        free: Default::default(),
        mandates: 0,
        labels: vec![],
        traits: Default::default(),
    };
    (FactKey::Cluster, Fact::Cluster(Box::new(fact)))
}

/// Returns the fact of an application that has the same number as its home.
fn app_of(home: u128) -> (FactKey, Fact) {
    let fact = AppFact {
        uid: AppUid(home),
        namespace: Namespace::new("default").unwrap(),
        name: AppName::new(format!("a{home}")).unwrap(),
        epoch: Epoch { number: 1, owner: MemberId(home) },
        generation: 1,
        deleting: false,
    };
    (FactKey::App(fact.uid), Fact::App(Box::new(fact)))
}

/// Every member is alive and connected, unless it is listed.
#[derive(Default)]
struct Links {
    suspect: Vec<u128>,
    dead: Vec<u128>,
    disconnected: Vec<u128>,
}

impl PeerConnectivity for Links {
    fn has_session(&self, other: &Identity) -> bool {
        !self.disconnected.contains(&other.id.0)
    }

    fn liveness(&self, other: MemberId) -> Option<Liveness> {
        Some(if self.dead.contains(&other.0) {
            Liveness::Dead
        } else if self.suspect.contains(&other.0) {
            Liveness::Suspect
        } else {
            Liveness::Alive
        })
    }

    fn round_trip(&self, _: MemberId) -> Option<Micros> {
        Some(ROUND_TRIP)
    }

    fn coordinate(&self, _: MemberId) -> Option<Coordinate> {
        None
    }
}

#[test]
fn cluster_is_described_by_its_own_leader_with_the_highest_term() {
    let views = views_of([
        (node(2, "east"), summary("east", 1, 2)),
        (node(3, "east"), summary("east", 5, 3)),
        (node(4, "east"), summary("east", 2, 4)),
        // One uses another member's term, and one describes another cluster.
        (node(5, "east"), summary("east", 9, 2)),
        (node(6, "west"), summary("east", 9, 6)),
    ]);
    let own = OwnState::new(1).as_view(&node(1, "own"), NOW);
    let clusters = clusters_of(&views, &own, &Links::default(), NOW);
    let [east] = &clusters[..] else { panic!("{clusters:?}") };
    assert_eq!((east.lead, east.term.number), (MemberId(3), 5));
    assert_eq!(east.labels[CLUSTER_LABEL], "east");
}

#[test]
fn leader_of_replaced_voters_outranks_a_former_voter_with_a_higher_term() {
    let mut views = views_of([(node(2, "east"), summary("east", 9, 2))]);
    let (mut state, (key, fact)) = (OwnState::new(1), summary("east", 5, 3));
    let term = Term { number: 5, owner: MemberId(3) };
    let voters = codeco_protocol::gossip::ElectorateFact { term, version: 1_000_000, voters: vec![] };
    state.set(&key, fact);
    state.set(&FactKey::Electorate, Fact::Electorate(Box::new(voters)));
    views.apply(NOW, &node(3, "east"), state.delta(0)).unwrap();
    let own = OwnState::new(1).as_view(&hub(1), NOW);
    assert_eq!(clusters_of(&views, &own, &Links::default(), NOW)[0].lead, MemberId(3));
}

#[test]
fn cluster_is_reachable_if_this_member_leads_it_or_is_connected_to_a_live_leader() {
    let others = [(2, "alive"), (3, "dead"), (4, "disconnected"), (5, "suspect")];
    let views = views_of(others.map(|(id, name)| (node(id, name), summary(name, 1, id))));
    let (mut own, (key, fact)) = (OwnState::new(1), summary("own", 1, 1));
    own.set(&key, fact);
    let links = Links { suspect: vec![5], dead: vec![1, 3], disconnected: vec![1, 4] };
    let clusters = clusters_of(&views, &own.as_view(&node(1, "own"), NOW), &links, NOW);
    let reachable = clusters.iter().filter(|it| it.reachable).map(|it| (it.name.as_str(), it.round_trip));
    assert_eq!(
        reachable.collect::<Vec<_>>(),
        [("alive", Some(ROUND_TRIP)), ("own", Some(Micros(0))), ("suspect", Some(ROUND_TRIP))]
    );
}

#[test]
fn standbys_must_be_connected_and_those_of_the_own_cluster_come_last() {
    let peers = [node(2, "own"), node(5, "east"), hub(4), node(3, "west"), node(6, "west")];
    let links = Links { disconnected: vec![6], ..Links::default() };
    assert_eq!(ids(&keepers_of(&node(1, "own"), peers.iter(), &links)), [3, 4, 5, 2]);
    assert_eq!(ids(&keepers_of(&hub(1), peers.iter(), &links)), [2, 3, 4, 5]);
}

#[test]
fn many_standbys_are_in_the_order_of_the_ring_of_sites() {
    let peers: Vec<Identity> =
        (2..).take(NEIGHBOURS_DEFAULT + 1).map(|id| node(id, &format!("c{id}"))).collect();
    let standbys = |peers: &[Identity]| keepers_of(&hub(1), peers.iter(), &Links::default());
    assert!(standbys(&peers[1..]).is_sorted());
    let mut on_ring = peers.clone();
    on_ring.sort_by_key(|peer| position(peer.cluster().unwrap()));
    assert_eq!(ids(&standbys(&peers)), ids(on_ring.iter().map(|peer| &peer.id)));
}

#[test]
fn only_live_members_hold_applications() {
    let members = [node(2, "own"), node(3, "east"), hub(4), hub(5)];
    let views = views_of(members.map(|member| (member.clone(), app_of(member.id.0))));
    let links = Links { suspect: vec![3], dead: vec![5], ..Links::default() };
    let others = others_of(&node(1, "own"), &views, [MemberId(9)].into(), &links);
    assert_eq!(ids(&others.alive), [1, 2, 3, 4]);
    assert_eq!(
        (ids(&others.hubs), ids(&others.outside), ids(&others.forgotten)),
        (vec![4], vec![3, 4], vec![9])
    );
    assert_eq!(others.claims.iter().map(|claim| claim.uid.0).collect::<Vec<_>>(), [2, 3, 4]);
    assert_eq!(ids(&members_of(&hub(1), &views, BTreeSet::new(), &links).outside), [2, 3, 4]);
}

#[test]
fn applications_of_a_member_are_read_again_only_after_they_change() {
    let mut views = views_of([2, 3, 4].map(|id| (hub(id), app_of(id))));
    let links = Links { dead: vec![4], ..Links::default() };
    let mut home = Home::recover(HomeConfig::new(MemberId(1), 1), &[]);
    let mut read = |views: &Views| {
        let changes = peer_changes_of(&home, &hub(1), views, BTreeSet::new(), &links);
        let members = ids(changes.apps.iter().map(|(member, ..)| member));
        home.handle(NOW, HomeInput::PeerChanges(changes), &mut vec![]);
        members
    };
    assert_eq!(read(&views), [2, 3]);
    assert_eq!(read(&views), [0; 0]);
    views.apply(NOW, &hub(3), OwnState::new(2).delta(0)).unwrap();
    assert_eq!(read(&views), [3]);
}
