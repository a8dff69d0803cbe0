//! Tests of what a home tells its shell: the applications that have changed, and the sessions that it needs.

use super::adoption::{KEEPER, OLD};
use super::inquiry::{EPOCH, stored};
use super::*;

#[test]
fn apply_changes_an_application_and_a_report_only_touches_it() {
    let (none, first) = (Some(BTreeSet::new()), Some(BTreeSet::from([AppUid(1)])));
    let mut fixture = Fixture::placed(1);
    let mark = fixture.home.change_mark();
    assert_eq!(fixture.home.touched_since(mark), none);
    fixture.report_accepted(EAST, 0, 1);
    assert_eq!(fixture.home.changed_since(mark), none);
    assert_eq!(fixture.home.touched_since(mark), first);
    fixture.apply(app(1, 200));
    assert_eq!(fixture.home.changed_since(mark), first);
}

#[test]
fn changes_are_unknown_after_a_restart_or_once_the_log_has_overflowed() {
    let mut home = Fixture::new().home;
    let mark = home.change_mark();
    let restarted = Home::recover(HomeConfig { first_revision: 7, ..HomeConfig::new(HOME, 1) }, &[]);
    assert_eq!(restarted.changed_since(mark), None);
    (0..4_096).for_each(|uid| home.replay(&HomeRecord::Removed { app: AppUid(uid) }));
    assert_eq!(home.changed_since(mark).map(|apps| apps.len()), Some(4_096));
    home.replay(&HomeRecord::Removed { app: AppUid(0) });
    assert_eq!(home.changed_since(mark), None);
}

#[test]
fn home_is_needed_by_leaders_until_a_lost_cluster_has_returned_its_last_assignment() {
    let mut fixture = Fixture::placed(1);
    assert!(fixture.home.is_needed_by_leads());
    fixture.home.cluster_lost(fixture.now, &cluster(EAST), &mut vec![]);
    fixture.delete();
    assert_eq!(fixture.home.apps().count(), 0);
    assert!(fixture.home.is_needed_by_leads());
    fixture.return_mandate(EAST, 0);
    assert!(!fixture.home.is_needed_by_leads());
}

#[test]
fn cluster_and_standby_are_needed_from_the_first_message_and_while_any_application_uses_them() {
    let mut fixture = Fixture::new();
    fixture.feed_keepers(&[KEEPER]);
    for spec in [app(1, 100), scale::numbered(2)] {
        let asked = fixture.apply(spec);
        assert_eq!(fixture.home.needed_members(), [KEEPER].into());
        fixture.answer_bids(&asked, EAST);
        assert!(fixture.home.needed_clusters().eq([&cluster(EAST)]));
    }
    fixture.delete();
    fixture.return_mandate(EAST, 0);
    assert!(fixture.home.needed_clusters().eq([&cluster(EAST)]));
}

#[test]
fn standby_needs_a_home_until_its_last_backup_is_dropped() {
    let epoch = Epoch { owner: OLD, ..EPOCH };
    let mut standby = Fixture::from_journal((1..=3).map(|uid| stored(uid, epoch)).collect());
    for uid in 1..=3 {
        assert_eq!(standby.home.needed_members(), [OLD].into());
        standby.receive_backup_message(OLD, M::DropBackup { app: AppUid(uid), epoch });
    }
    assert_eq!(standby.home.needed_members(), [].into());
}
