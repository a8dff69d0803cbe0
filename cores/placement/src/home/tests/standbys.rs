//! Tests of the choice of standbys, and of the backups that a standby stores and drops.

use codeco_protocol::api::{API_VERSION, FleetRules};

use super::adoption::{KEEPER, OLD, OTHER, backup_sent_to};
use super::inquiry::{EPOCH, NEXT_EPOCH, applied_as, backup_of, stored};
use super::scale::numbered;
use super::*;

const SECOND: Micros = Micros::from_secs(1);

/// Returns the recipient and the application of each backup.
fn backups_in(sent: &[(MemberId, M)]) -> Vec<(MemberId, u128)> {
    let backup = |(to, message): &(MemberId, M)| match message {
        M::StoreBackup { app, .. } => Some((*to, app.0)),
        _ => None,
    };
    sent.iter().filter_map(backup).collect()
}

/// Returns `true` if the standby acknowledges a backup that `from` sends.
fn accepts(standby: &mut Fixture, from: MemberId, uid: u128, epoch: Epoch) -> bool {
    let records = backup_of(applied_as(numbered(uid), epoch, 1));
    let message = M::StoreBackup { app: AppUid(uid), epoch, revision: 1, records };
    !standby.receive_backup_message(from, message).is_empty()
}

fn without_replicas(number: u128) -> AppSpec {
    let mut spec = numbered(number);
    spec.services[0].replicas = 0;
    spec
}

/// Returns the journal of `count` applications that each have two standbys of their own.
fn with_own_standbys(count: u128) -> Vec<HomeRecord> {
    let records = |number| {
        let given_to = |first| HomeRecord::GivenTo { app: AppUid(number), member: MemberId(first + number) };
        [applied_as(without_replicas(number), EPOCH, 1), given_to(100), given_to(200)]
    };
    (1..=count).flat_map(records).collect()
}

#[test]
fn unacknowledged_backup_is_repeated_to_the_two_most_preferred_standbys() {
    let mut fixture = Fixture::new();
    assert!(!fixture.home.has_keepers());
    fixture.feed_keepers(&[OLD, KEEPER]);
    assert!(fixture.home.has_keepers());
    assert_eq!(backups_in(&fixture.apply(app(2, 100))), [(OLD, 1), (KEEPER, 1)]);
    assert_eq!(backups_in(&fixture.feed_keepers(&[OTHER])), [], "the resend interval has not passed");
    assert_eq!(backups_in(&fixture.advance(SECOND)), [(OTHER, 1)]);
    fixture.feed_keepers(&[OTHER, KEEPER, OLD]);
    assert_eq!(backups_in(&fixture.advance(SECOND)), [(KEEPER, 1), (OTHER, 1)]);
}

#[test]
fn restarted_home_replaces_absent_standbys_at_once_unless_it_has_more_than_thirty_two() {
    for (apps, at_once, after_the_wait) in [(16, 16, 16), (17, 0, 17)] {
        let mut fixture = Fixture::from_journal(with_own_standbys(apps));
        fixture.feed_keepers(&[KEEPER]);
        assert_eq!(backups_in(&fixture.advance(INQUIRY_MAX)).len(), at_once);
        assert!(fixture.home.next_tick(fixture.now) <= fixture.now + SECOND);
        assert_eq!(backups_in(&fixture.advance(Micros::from_secs(25))).len(), after_the_wait);
    }
}

#[test]
fn changed_application_or_one_with_a_single_standby_does_not_wait_for_absent_ones() {
    let mut journal = with_own_standbys(18);
    journal.pop();
    let mut fixture = Fixture::from_journal(journal);
    fixture.feed_keepers(&[KEEPER]);
    assert_eq!(backups_in(&fixture.advance(INQUIRY_MAX)), [(KEEPER, 18)]);
    assert_eq!(backups_in(&fixture.apply(numbered(1))), [(KEEPER, 1)]);
}

#[test]
fn idle_application_gets_a_standby_once_that_leads_a_cluster_that_the_rules_allow() {
    let rules = format!(
        "apiVersion: {API_VERSION}\nkind: FleetRules\nnamespaces: [{{names: [default], clusters: [east]}}]"
    );
    let west = facts(cluster(WEST), term(1, WEST), true);
    // The east is new, or has had another leader.
    for east in [None, Some(facts(cluster(EAST), term(1, EAST), true))] {
        let mut fixture = Fixture::new();
        fixture.home.set_fleet_rules(Some(FleetRules::parse(&rules).unwrap().into()));
        fixture.feed(HomeInput::Clusters(east.into_iter().chain([west.clone()]).collect()));
        fixture.feed_keepers(&[KEEPER]);
        assert_eq!(backups_in(&[fixture.apply(app(0, 100)), fixture.advance(SECOND)].concat()), []);
        let clusters = vec![facts(cluster(EAST), term(2, KEEPER), true), west.clone()];
        assert_eq!(backups_in(&fixture.feed(HomeInput::Clusters(clusters))), [(KEEPER, 1)]);
    }
}

#[test]
fn home_exceeds_a_plausible_revision_that_a_standby_has_from_an_earlier_life() {
    let max = crate::home::validation::NUMBER_MAX;
    for (revision, next) in [(50, 51), (max, max + 1), (max + 1, 0)] {
        let mut fixture = Fixture::new();
        fixture.feed_keepers(&[KEEPER]);
        fixture.apply(app(0, 100));
        let epoch = Epoch { number: 1, owner: HOME };
        fixture.receive_backup_message(KEEPER, M::BackupStored { app: AppUid(1), epoch, revision });
        let backup = backup_sent_to(&fixture.advance(SECOND), KEEPER);
        assert!(matches!(backup, M::StoreBackup { revision, .. } if revision == next), "{backup:?}");
    }
}

#[test]
fn member_that_claims_an_application_under_a_lower_epoch_is_sent_its_backup() {
    let mut fixture = Fixture::placed(1);
    accepts(&mut fixture, OLD, 1, Epoch { number: 0, owner: OLD });
    assert_eq!(backups_in(&fixture.advance(SECOND)), [(OLD, 1)]);
}

#[test]
fn backup_is_stored_only_from_its_home_and_a_drop_bars_only_that_application_and_epoch() {
    let mut standby = Fixture::for_member(KEEPER, vec![]);
    assert!(!accepts(&mut standby, OTHER, 1, EPOCH));
    standby.receive_backup_message(HOME, M::DropBackup { app: AppUid(1), epoch: EPOCH });
    assert!(!accepts(&mut standby, HOME, 1, EPOCH));
    assert!(accepts(&mut standby, HOME, 2, EPOCH));
    assert!(accepts(&mut standby, HOME, 1, NEXT_EPOCH));
}

#[test]
fn backup_is_dropped_only_for_its_home_or_a_hub_and_under_no_earlier_epoch() {
    let hub = OLD;
    for (from, epoch, is_dropped) in [
        (HOME, EPOCH, true),
        (HOME, Epoch { number: 1, ..EPOCH }, false),
        (hub, Epoch { owner: hub, ..NEXT_EPOCH }, true),
        (hub, EPOCH, false),
        (OTHER, Epoch { owner: OTHER, ..NEXT_EPOCH }, false),
    ] {
        let mut standby = Fixture::for_member(KEEPER, vec![stored(1, EPOCH)]);
        standby.feed(HomeInput::Peers(PeerOverview { hubs: [hub].into(), ..PeerOverview::default() }));
        standby.receive_backup_message(from, M::DropBackup { app: AppUid(1), epoch });
        assert_eq!(standby.home.backup(AppUid(1)).is_none(), is_dropped, "{epoch:?} from {from:?}");
    }
}

#[test]
fn full_standby_replaces_a_backup_but_stores_no_further_one() {
    let mut standby = Fixture::for_member(KEEPER, vec![stored(1, EPOCH)]);
    // Real backups of 64 MiB would take too long to encode.
    standby.home.index.backup_bytes = 64 << 20;
    assert!(!accepts(&mut standby, HOME, 2, EPOCH));
    assert!(accepts(&mut standby, HOME, 1, NEXT_EPOCH));
}
