//! Tests of the roll call: homes whose journal and keepers lack a mandate.

use codeco_protocol::messages::BackupAnswer;
use codeco_protocol::token::ORIGIN;
use codeco_protocol::wire::{self, Opaque};

use super::*;

const KEEPER: MemberId = MemberId(7);

/// Returns a home restored from a backup with both clusters and no application. Its keeper has `spec`,
/// without any mandate.
fn restored(spec: AppSpec) -> Fixture {
    let mut before = Fixture::new();
    let mut out = vec![];
    before.home.apply(before.now, WallTime(ORIGIN.0 + 100_000_000), spec, &mut out).unwrap();
    before.write(out);
    let records = Opaque(wire::encode(&AppRecords(before.journal)).unwrap());
    let founded = [EAST, WEST].map(|lead| HomeRecord::Founded { cluster: cluster(lead), founded: true });
    let mut play = Fixture::from_journal(founded.into());
    play.terms.remove(&WEST);
    play.feed_clusters();
    let message = M::CopyIs { app: AppUid(1), answer: BackupAnswer::Stored(records) };
    play.feed(HomeInput::Backup { from: KEEPER, message });
    play
}

impl Fixture {
    /// Returns `true` if a mandate is offered within `seconds`, while the leads in `bidding` answer all
    /// requests.
    fn offers_within(&mut self, seconds: u64, bidding: &[MemberId]) -> bool {
        (0..seconds * 10).any(|_| {
            let mut sent = self.advance(Micros::from_millis(100));
            sent.retain(|(lead, _)| bidding.contains(lead));
            !offers(&[self.bids(&sent, EAST), sent].concat()).is_empty()
        })
    }

    fn waiting(&self) -> String {
        self.home.apps[&AppUid(1)].replica(&replica(0).service, 0).unwrap().waiting.clone().unwrap()
    }

    /// Makes the west reachable and returns the next bid requests.
    fn west_is_back(&mut self) -> Vec<(MemberId, M)> {
        self.terms.insert(WEST, 1);
        [self.feed_clusters(), self.advance(Micros::from_secs(1))].concat()
    }
}

#[test]
fn restored_home_learns_a_mandate_that_its_keeper_lacks_from_a_cluster_that_is_late() {
    let mut play = restored(app(1, 100));
    assert!(!play.offers_within(10, &[EAST]));
    assert!(play.waiting().contains("waits up to 30.0 s for cluster west"), "{}", play.waiting());
    let asked = play.west_is_back();
    let epoch = play.home.apps[&AppUid(1)].epoch;
    play.receive(WEST, M::Holds { term: term(1, WEST), epoch, mandate: MandateId(1), replica: replica(0) });
    assert!(offers(&play.bids(&asked, EAST)).iter().all(|(lead, ..)| *lead == WEST));
    assert_eq!(play.holder(0), WEST);
}

#[test]
fn restored_home_places_as_soon_as_every_cluster_has_answered() {
    let mut play = restored(app(1, 100));
    play.west_is_back();
    assert!(!play.offers_within(5, &[EAST]), "the west is reached, and silent");
    assert!(play.offers_within(2, &[EAST, WEST]));
}

#[test]
fn restored_home_waits_half_a_minute_for_a_silent_cluster_under_any_policy() {
    for policy in [PartitionPolicy::Fence, PartitionPolicy::Autonomous] {
        let mut spec = app(1, 100);
        spec.services[0].spec.partition = policy;
        let mut play = restored(spec);
        assert!(!play.offers_within(29, &[EAST]), "{policy:?}");
        assert!(play.offers_within(2, &[EAST]), "{policy:?}");
    }
}

#[test]
fn restored_home_asks_once_beyond_its_sample_and_its_selectors_and_has_nobody_make_room() {
    let mut spec = app(1, 100);
    spec.services[0].cluster_selector = vec![("site".into(), "old".into())];
    let mut play = restored(spec);
    play.home.config.bidders_max = 1;
    let asked = play.west_is_back();
    let named = asked.iter().filter_map(|(lead, message)| match message {
        M::BidRequest { demands, .. } => Some((*lead, demands.first()?.resources.cpu)),
        _ => None,
    });
    assert_eq!(named.collect::<Vec<_>>(), [(EAST, MilliCpu(0)), (WEST, MilliCpu(0))]);
    play.bids(&asked, EAST);
    assert_eq!(play.advance(Micros::from_secs(1)).len(), 1, "a sample will do while it finds no place");
}
