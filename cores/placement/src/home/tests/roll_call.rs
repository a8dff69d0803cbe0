//! Tests of the roll call: a restarted home asks every cluster for mandates that its journal and its keepers
//! lack.
//!
//! `EAST` and `WEST` are the leads of two clusters. `app(1, 100)` is one replica of 100 millicores.

use codeco_protocol::messages::BackupAnswer;
use codeco_protocol::token::ORIGIN;
use codeco_protocol::wire::{self, Opaque};

use super::*;

const KEEPER: MemberId = MemberId(7);

/// Returns a home that has restored `spec`, without any mandate, from its keeper's backup. Its journal knew
/// both clusters but no application. The west is unreachable.
fn restored(spec: AppSpec) -> Fixture {
    let mut before = Fixture::new();
    let mut out = vec![];
    // A home restores a forgotten application only if its epoch was taken from the clock, hence the late wall
    // time.
    before.home.apply(before.now, WallTime(ORIGIN.0 + 100_000_000), spec, &mut out).unwrap();
    before.carry_out(out);
    let records = Opaque(wire::encode(&AppRecords(before.journal)).unwrap());
    let founded = [EAST, WEST].map(|lead| HomeRecord::Founded { cluster: cluster(lead), founded: true });
    let mut fixture = Fixture::from_journal(founded.into());
    fixture.terms.remove(&WEST);
    fixture.feed_clusters();
    let message = M::BackupReply { app: AppUid(1), answer: BackupAnswer::Stored(records) };
    fixture.feed(HomeInput::Backup { from: KEEPER, message });
    fixture
}

impl Fixture {
    /// Returns `true` if a mandate is offered within `seconds`, while the leads in `bidding` answer all
    /// requests.
    fn offers_within(&mut self, seconds: u64, bidding: &[MemberId]) -> bool {
        (0..seconds * 10).any(|_| {
            let mut sent = self.advance(Micros::from_millis(100));
            sent.retain(|(lead, _)| bidding.contains(lead));
            !offers(&[self.answer_bids(&sent, EAST), sent].concat()).is_empty()
        })
    }

    /// Returns the reason why replica 0 is not placed.
    fn waiting(&self) -> String {
        self.home.apps[&AppUid(1)].replica(&replica(0).service, 0).unwrap().waiting.clone().unwrap().message
    }

    /// Makes the west reachable and returns the next bid requests.
    fn west_is_back(&mut self) -> Vec<(MemberId, M)> {
        self.terms.insert(WEST, 1);
        [self.feed_clusters(), self.advance(Micros::from_secs(1))].concat()
    }
}

#[test]
fn restored_home_learns_a_mandate_that_its_keeper_lacks_from_a_cluster_that_is_late() {
    let mut fixture = restored(app(1, 100));
    assert!(!fixture.offers_within(10, &[EAST]));
    assert!(fixture.waiting().contains("waits up to 30.0 s for cluster west"), "{}", fixture.waiting());
    let asked = fixture.west_is_back();
    let epoch = fixture.home.apps[&AppUid(1)].epoch;
    fixture
        .receive(WEST, M::Holds { term: term(1, WEST), epoch, mandate: MandateId(1), replica: replica(0) });
    assert!(offers(&fixture.answer_bids(&asked, EAST)).iter().all(|(lead, ..)| *lead == WEST));
    assert_eq!(fixture.holder(0), WEST);
}

#[test]
fn restored_home_places_as_soon_as_every_cluster_has_answered() {
    let mut fixture = restored(app(1, 100));
    fixture.west_is_back();
    assert!(!fixture.offers_within(5, &[EAST]), "the west is reachable but has not bid");
    assert!(fixture.offers_within(2, &[EAST, WEST]));
}

#[test]
fn restored_home_waits_half_a_minute_for_a_silent_cluster_under_any_policy() {
    for policy in [PartitionPolicy::Fence, PartitionPolicy::Autonomous] {
        let mut spec = app(1, 100);
        spec.services[0].spec.partition = policy;
        let mut fixture = restored(spec);
        assert!(!fixture.offers_within(29, &[EAST]), "{policy:?}");
        assert!(fixture.offers_within(2, &[EAST]), "{policy:?}");
    }
}

#[test]
fn roll_call_asks_every_cluster_once_and_requests_no_resources() {
    let mut spec = app(1, 100);
    // No cluster has this label, so the replica may run in neither.
    spec.services[0].cluster_selector = vec![("site".into(), "old".into())];
    let mut fixture = restored(spec);
    fixture.home.config.bidders_max = 1;
    let asked = fixture.west_is_back();
    let requested_cpu = asked.iter().filter_map(|(lead, message)| match message {
        M::BidRequest { demands, .. } => Some((*lead, demands.first()?.resources.cpu)),
        _ => None,
    });
    assert_eq!(requested_cpu.collect::<Vec<_>>(), [(EAST, MilliCpu(0)), (WEST, MilliCpu(0))]);
    fixture.answer_bids(&asked, EAST);
    assert_eq!(fixture.advance(Micros::from_secs(1)).len(), 1, "later rounds ask only a sample");
}

/// Lets a member appear that keeps the application, and returns `true` if it is asked for its backup.
fn asks_late_keeper(fixture: &mut Fixture, late: MemberId) -> bool {
    let holders = BTreeMap::from([(AppUid(1), vec![(late, fixture.home.apps[&AppUid(1)].epoch)])]);
    let sent = [
        fixture.feed(HomeInput::Peers(PeerOverview { holders, ..PeerOverview::default() })),
        fixture.feed(HomeInput::Keepers(vec![late])),
        fixture.advance(Micros::from_secs(1)),
    ];
    sent.concat().contains(&(late, M::RequestBackup { app: AppUid(1) }))
}

/// Returns a home that has restored one replica, and has had its answer from the only keeper that it knows.
fn restored_from_a_former_keeper() -> Fixture {
    let mut fixture = restored(app(1, 100));
    fixture.feed(HomeInput::Keepers(vec![KEEPER]));
    let message = M::BackupReply { app: AppUid(1), answer: BackupAnswer::Unknown };
    fixture.feed(HomeInput::Backup { from: KEEPER, message });
    assert!(!fixture.home.apps[&AppUid(1)].is_awaiting_keepers());
    fixture
}

#[test]
fn emptied_home_takes_the_later_backup_of_a_keeper_that_connects_after_a_former_one() {
    let (mut later, late) = (restored_from_a_former_keeper(), MemberId(8));
    later.apply(app(3, 100));
    let records = Opaque(wire::encode(&AppRecords(later.home.records_of(AppUid(1)))).unwrap());
    assert!(!asks_late_keeper(&mut later, late), "a user's change since the start counts");

    let mut fixture = restored_from_a_former_keeper();
    assert!(asks_late_keeper(&mut fixture, late));
    let message = M::BackupReply { app: AppUid(1), answer: BackupAnswer::Stored(records) };
    fixture.feed(HomeInput::Backup { from: late, message });
    assert_eq!(fixture.home.apps[&AppUid(1)].spec.services[0].replicas, 3);
}

#[test]
fn late_standby_is_not_asked_about_a_new_or_deleted_application_or_another_epoch() {
    use super::inquiry::{NEXT_EPOCH, assigned, created};
    let mut new = Fixture::new();
    new.apply(app(1, 100));
    assert!(!asks_late_keeper(&mut new, KEEPER));

    let deleting = HomeRecord::Deleting { app: AppUid(1) };
    assert!(!asks_late_keeper(
        &mut Fixture::from_journal(vec![created(), assigned(1, EAST), deleting]),
        KEEPER
    ));

    let mut restarted = Fixture::from_journal(vec![created()]);
    restarted.feed_peers(&[KEEPER], &[(KEEPER, NEXT_EPOCH)]);
    assert!(!restarted.home.apps[&AppUid(1)].is_awaiting_keepers());
}

#[test]
fn roll_call_requests_neither_resources_nor_nodes_from_a_drained_cluster() {
    let mut spec = app(1, 100);
    spec.services[0].node_selector = vec![("disk".into(), "ssd".into())];
    let drained = HomeRecord::ClusterDrained { cluster: cluster(WEST), drained: true };
    let mut fixture = Fixture::from_journal(vec![inquiry::applied_as(spec, inquiry::EPOCH, 1), drained]);
    let asked = fixture.until_asked(Micros::from_secs(5));
    let demands = asked.iter().filter_map(|(lead, message)| match message {
        M::BidRequest { demands, .. } => {
            Some((*lead, demands[0].resources.cpu.0, demands[0].node_selector.len()))
        }
        _ => None,
    });
    assert_eq!(demands.collect::<Vec<_>>(), [(EAST, 100, 1), (WEST, 0, 0)]);
}

#[test]
fn roll_call_does_not_wait_for_a_cluster_whose_assignment_is_lost() {
    use super::inquiry::{assigned, created};
    let fenced = HomeRecord::Lost { replica: replica(0), mandate: MandateId(1), recalled: true };
    let mut fixture = Fixture::from_journal(vec![created(), assigned(1, WEST), fenced]);
    let clusters = [EAST, WEST].map(|lead| facts(cluster(lead), term(1, lead), lead == EAST));
    fixture.feed(HomeInput::Clusters(clusters.into()));
    assert!(fixture.offers_within(2, &[EAST]));
}
