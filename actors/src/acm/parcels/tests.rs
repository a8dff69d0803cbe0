use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;

use codeco_fabric::peers::InspectError;
use codeco_placement::election::electorate::{Electorate, Voter, VoterRole};
use codeco_placement::home::{Home, HomeConfig};
use codeco_protocol::api::load_manifests;
use codeco_protocol::ids::{AppName, ClusterName, Identity, Incarnation, MemberId, Namespace, Role};
use codeco_protocol::objects::{Carried, Digest, Need, ObjectName, Parcel};
use codeco_protocol::units::{BootTime, Micros};
use serde_json::json;

use super::exchange::{assemble, piece_of};
use super::needs::{Change, Claim, FORMER_VOTER_KEEPS, Needs, Wants, pinned_digests};
use super::ties::{TRIES_IN_CLUSTER, Ties};
use super::tries::{BACKOFF, PAUSE_AFTER_CHANGE, Tries, UNDER_WAY_MAX};

const HUB: Identity = Identity { role: Role::Hub, id: MemberId(100) };
const LEAD: MemberId = MemberId(1);
const START: BootTime = BootTime(1_000_000);

fn node(cluster: &str, id: u128) -> Identity {
    Identity { role: Role::Node(ClusterName::new(cluster).unwrap()), id: MemberId(id) }
}

fn parcel(value: &str) -> Parcel {
    let object =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}, "data": {"a": value}});
    Parcel::pack(&Namespace::new("default").unwrap(), &AppName::new("shop").unwrap(), &object, [0; 32])
        .unwrap()
}

fn claim() -> Claim {
    Claim::of(&parcel("a"))
}

/// The wants of a service of `app` that names the parcel of [`claim`].
fn wants(app: &str, home: MemberId) -> Wants {
    let manifest = json!({
        "apiVersion": codeco_protocol::api::API_VERSION, "kind": "CodecoApp", "metadata": {"name": app},
        "spec": {"codecoapp-msspec": [{"serviceName": "web", "podspec": {"containers": [{"name": "c", "image": "i"}]}}]},
    });
    let app = load_manifests("app.json", &manifest.to_string()).unwrap().remove(0);
    let mut spec = app.resolve(1).unwrap().services.remove(0).workload;
    let carried =
        Carried { object: ObjectName::config_map("c"), digest: claim().digest, need: Need::NamedByPod };
    spec.set_carried(&[carried]).unwrap();
    let mut wants = Wants::default();
    wants.add(&spec, home);
    wants
}

fn electorate(version: u64, members: [u128; 3]) -> Electorate {
    let voter = |id| (Voter { member: MemberId(id), incarnation: Incarnation(1) }, VoterRole::Member);
    Electorate::from_unchecked(version, members.map(voter))
}

/// The needs of the node `own`, whose cores have started. The voters are 1, 2 and 3.
fn needs_of(own: u128, mandates: Wants, copies: Wants) -> Needs {
    let mut needs = Needs::default();
    needs.follow_home(&Home::recover(HomeConfig::new(MemberId(own), 1), &[]));
    needs.set_mandates(mandates, Some(&electorate(1, [1, 2, 3])));
    needs.set_copies(copies);
    needs.judge_seat(START, MemberId(own), None);
    needs
}

#[test]
fn nothing_is_removed_before_every_core_has_started() {
    let mut needs = Needs::default();
    let own = node("here", 1);
    assert_eq!(needs.kept(&HUB), None);
    needs.follow_home(&Home::recover(HomeConfig::new(own.id, 1), &[]));
    assert_eq!(needs.kept(&HUB), Some(BTreeSet::new()));
    needs.set_mandates(Wants::default(), None);
    assert_eq!(needs.kept(&own), None);
    needs.set_copies(wants("shop", HUB.id));
    assert_eq!(needs.kept(&own), Some(BTreeSet::from([claim().digest])));
}

#[test]
fn member_without_parcels_is_not_woken() {
    let mut needs = needs_of(4, Wants::default(), Wants::default());
    assert_eq!(needs.set_mandates(Wants::default(), Some(&electorate(2, [1, 2, 4]))), Change::None);
    assert_eq!(needs.set_copies(Wants::default()), Change::None);
    assert!(!needs.depends_on_seat() && needs.next_judgement().is_none());
}

#[test]
fn voter_that_learns_of_its_replacement_by_gossip_stops_fetching_and_lets_go_later() {
    let own = node("here", 3);
    let mut needs = needs_of(3, wants("shop", HUB.id), Wants::default());
    let nothing = BTreeSet::new();
    needs.judge_seat(START, own.id, Some(&electorate(0, [1, 2, 4])));
    assert_eq!(needs.missing(&nothing).len(), 1, "older gossip unseats nobody");

    let successors = electorate(2, [1, 2, 4]);
    needs.judge_seat(START, own.id, Some(&successors));
    assert!(needs.missing(&nothing).is_empty());
    assert_eq!(needs.kept(&own).unwrap().len(), 1);
    assert!(Ties::of(&needs, &claim(), Some(LEAD)).allow(&own, &node("here", 4)));
    assert_eq!(needs.next_judgement(), Some(START + FORMER_VOTER_KEEPS));

    needs.judge_seat(START + FORMER_VOTER_KEEPS, own.id, Some(&successors));
    assert_eq!(needs.kept(&own), Some(nothing));
    assert!(!needs.depends_on_seat() && needs.next_judgement().is_none());
}

#[test]
fn revision_keeps_the_parcels_that_it_pins() {
    let digest = claim().digest;
    let manifest =
        json!({"spec": {"contents": [{"kind": "ConfigMap", "name": "c", "digest": digest.to_string()}]}});
    assert_eq!(pinned_digests(manifest.to_string().as_bytes()), [digest]);
    assert!(pinned_digests(br#"{"spec": {}}"#).is_empty());
}

#[test]
fn home_gives_only_to_clusters_with_a_mandate_and_asks_their_leads() {
    let mut ties = Ties::default();
    ties.clusters.insert(ClusterName::new("here").unwrap(), Some(LEAD));
    assert!(ties.allow(&HUB, &node("here", 7)));
    assert!(!ties.allow(&HUB, &node("there", 8)));
    assert!(!ties.allow(&HUB, &Identity { role: Role::Hub, id: MemberId(101) }));
    assert_eq!(ties.sources(HUB.id, 0), [LEAD]);
}

#[test]
fn lead_gives_to_voters_the_home_and_nodes_with_a_copy_and_collects_from_them() {
    let own = node("here", 1);
    let mut ties = Ties::of(&needs_of(1, wants("shop", HUB.id), Wants::default()), &claim(), Some(LEAD));
    ties.nodes.insert(MemberId(4));
    for allowed in [HUB, node("here", 2), node("here", 4)] {
        assert!(ties.allow(&own, &allowed), "{allowed}");
    }
    for refused in [node("here", 5), node("there", 4), Identity { role: Role::Hub, id: MemberId(101) }] {
        assert!(!ties.allow(&own, &refused), "{refused}");
    }
    assert_eq!(ties.sources(LEAD, 0), [HUB.id, MemberId(2), MemberId(3), MemberId(4)]);

    ties.nodes.extend((5..30).map(MemberId));
    let asked: BTreeSet<MemberId> = (0..4).flat_map(|failures| ties.sources(LEAD, failures)).collect();
    assert!(ties.sources(LEAD, 0).len() < ties.nodes.len() && asked.is_superset(&ties.nodes));
}

#[test]
fn node_gives_only_to_its_lead_and_asks_the_home_last() {
    let own = node("here", 4);
    let ties = Ties::of(&needs_of(4, Wants::default(), wants("shop", HUB.id)), &claim(), Some(LEAD));
    assert!(ties.allow(&own, &node("here", 1)));
    assert!(!ties.allow(&own, &node("here", 2)) && !ties.allow(&own, &HUB));
    assert_eq!(ties.sources(own.id, 0), [LEAD]);
    assert_eq!(ties.sources(own.id, TRIES_IN_CLUSTER), [LEAD, HUB.id]);
}

#[test]
fn digest_in_the_specification_of_another_application_gives_no_right() {
    let other_home = node("there", 9);
    let needs = needs_of(1, wants("other", other_home.id), wants("other", other_home.id));
    assert_eq!(Ties::of(&needs, &claim(), Some(LEAD)), Ties::default());
}

#[test]
fn tries_are_few_at_once_back_off_and_end_with_the_need() {
    let missing = |count: usize| -> BTreeMap<Claim, ObjectName> {
        (0..count)
            .map(|index| (Claim::of(&parcel(&index.to_string())), ObjectName::config_map("c")))
            .collect()
    };
    let mut tries = Tries::default();
    tries.set_missing(START, missing(UNDER_WAY_MAX + 1));
    let begun: Vec<_> = std::iter::from_fn(|| tries.begin(START)).collect();
    assert_eq!((begun.len(), tries.next_due()), (UNDER_WAY_MAX, None));

    let mut tries = Tries::default();
    let mut now = START;
    for failures in 0..12 {
        tries.set_missing(now, missing(1));
        now = tries.next_due().unwrap();
        assert_eq!(tries.begin(BootTime(now.0 - 1)), None);
        let attempt = tries.begin(now).unwrap();
        assert_eq!(attempt.failures, failures);
        tries.on_failed(now, &attempt.claim);
    }
    assert_eq!(tries.next_due(), Some(now + BACKOFF.max));
    tries.hasten();
    assert_eq!(tries.next_due(), Some(now + PAUSE_AFTER_CHANGE));
    tries.set_missing(now + Micros(1), missing(0));
    assert!(tries.is_empty());
}

#[tokio::test]
async fn large_parcel_crosses_a_link_on_which_long_pieces_come_late() {
    let large = parcel(&"x".repeat(400 << 10));
    let fetched = assemble(large.digest(), |request| {
        let is_late = request.len_max > 8 << 10;
        ready(if is_late {
            Err(InspectError::Unreachable("late".into()))
        } else {
            Ok(piece_of(&large, request))
        })
    });
    assert_eq!(fetched.await.unwrap().digest(), large.digest());
}

#[tokio::test]
async fn other_content_and_endless_answers_are_refused() {
    let other = parcel("b");
    let swapped = assemble(claim().digest, |request| ready(Ok(piece_of(&other, request)))).await;
    assert_eq!(swapped.unwrap_err(), "has sent something else");
    for answer in [vec![], vec![9, 0, 0, 0], [vec![255; 4], vec![0; 4 << 10]].concat()] {
        assert!(assemble(Digest::of(b""), |_| ready(Ok(answer.clone()))).await.is_err());
    }
}
