//! Tests of the facts that a home publishes about its applications and backups.

use super::adoption::{OLD, home_and_keeper};
use super::*;
use crate::facts::{PublishedApps, app_facts};

#[test]
fn application_is_published_when_it_changes_and_withdrawn_when_it_is_gone() {
    let (mut fixture, mut published) = (Fixture::placed(1), PublishedApps::default());
    let mut updates = |fixture: &Fixture| {
        let facts = published.updates(&fixture.home).into_iter();
        facts.map(|(_, fact)| fact.map(|fact| (fact.generation, fact.deleting))).collect::<Vec<_>>()
    };
    assert_eq!(updates(&fixture), [Some((1, false))]);
    assert_eq!(updates(&fixture), []);
    fixture.apply(app(1, 200));
    assert_eq!(updates(&fixture), [Some((2, false))]);
    fixture.delete();
    assert_eq!(updates(&fixture), [Some((2, true))]);
    fixture.return_mandate(EAST, 0);
    assert_eq!(updates(&fixture), [None]);
}

#[test]
fn standby_publishes_its_backup_under_the_epoch_of_the_home() {
    let (old, standby) = home_and_keeper(PartitionPolicy::Fence);
    let facts = app_facts(&standby.home, |_| true);
    assert_eq!(facts, app_facts(&old.home, |_| true));
    assert_eq!(facts[0].epoch.owner, OLD);
    assert_eq!(PublishedApps::default().updates(&standby.home), [(AppUid(1), Some(facts[0].clone()))]);
    assert_eq!(app_facts(&standby.home, |_| false), []);
}
