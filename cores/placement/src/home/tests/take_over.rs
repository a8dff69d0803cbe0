//! Tests of `codeco take-over`, by which a hub becomes the home of an application whose home is gone.

use super::adoption::{KEEPER, OLD, adoptable, home_and_keeper};
use super::*;
use crate::home::PeerOverview;

/// Lets `hub` take over the application of `old`.
fn take_over(hub: &mut Fixture, old: &Fixture) -> Result<Vec<(MemberId, M)>, TakeOverError> {
    let (uid, backup) = old.home.apps().next().unwrap();
    let mut out = vec![];
    hub.home.take_over(hub.now, uid, backup, &mut out)?;
    Ok(hub.carry_out(out))
}

fn announced_to(sent: &[(MemberId, M)]) -> Vec<MemberId> {
    sent.iter().filter(|(_, message)| matches!(message, M::TakeOver { .. })).map(|(to, _)| *to).collect()
}

#[test]
fn take_over_is_refused_while_the_home_is_alive_or_the_name_is_taken() {
    let (old, _) = home_and_keeper(PartitionPolicy::Fence);
    let mut hub = Fixture::new();
    hub.feed_peers(&[OLD], &[]);
    assert_eq!(take_over(&mut hub, &old), Err(TakeOverError::HomeAlive));

    hub.feed_peers(&[], &[]);
    let mut namesake = app(1, 100);
    namesake.context.uid = AppUid(2);
    hub.apply(namesake);
    assert_eq!(take_over(&mut hub, &old), Err(TakeOverError::NameTaken));
}

#[test]
fn take_over_is_announced_to_every_leader_before_any_offer_and_until_the_holders_answer() {
    let (old, _) = home_and_keeper(PartitionPolicy::Fence);
    let mut hub = Fixture::new();
    let sent = take_over(&mut hub, &old).unwrap();
    assert_eq!((announced_to(&sent), offers(&sent)), (vec![EAST, WEST], vec![]));
    let epoch_of = |fixture: &Fixture| fixture.home.apps().next().unwrap().1.epoch;
    assert_eq!(epoch_of(&hub), Epoch { number: epoch_of(&old).number + 1, owner: HOME });
    assert_eq!(hub.advance(Micros(1)), []);

    let sent = hub.advance(Micros::from_secs(1));
    let holders: BTreeSet<MemberId> = (0..2).map(|index| hub.holder(index)).collect();
    assert_eq!(announced_to(&sent), Vec::from_iter(holders));
    assert_eq!(offers(&sent).len(), 2, "{sent:?}");

    for index in 0..2 {
        hub.report_accepted(hub.holder(index), index, 1);
    }
    assert_eq!(announced_to(&hub.advance(Micros::from_secs(30))), []);
}

/// Delivers the messages between homes until none is left.
fn exchange(homes: &mut [(MemberId, &mut Fixture)], from: MemberId, sent: Vec<(MemberId, M)>) {
    for (to, message) in sent.into_iter().filter(|(_, message)| message.is_between_homes()) {
        if let Some((_, home)) = homes.iter_mut().find(|(id, _)| *id == to) {
            let answers = home.receive_backup_message(from, message);
            // Hubs have no connection to each other.
            exchange(
                homes,
                to,
                answers.into_iter().filter(|(next, _)| [to, *next].contains(&KEEPER)).collect(),
            );
        }
    }
}

#[test]
fn former_hub_steps_down_by_way_of_a_standby_and_its_change_is_reported() {
    for has_changed in [false, true] {
        let (mut old, mut standby) = home_and_keeper(PartitionPolicy::Fence);
        standby.feed(HomeInput::Peers(PeerOverview { hubs: [OLD, HOME].into(), ..PeerOverview::default() }));
        let mut hub = Fixture::new();
        hub.feed_keepers(&[KEEPER]);
        take_over(&mut hub, &old).unwrap();
        if has_changed {
            let mut spec = adoptable(PartitionPolicy::Fence);
            spec.manifest_json = "changed".into();
            spec.services[0].replicas = 3;
            old.apply(spec);
        }
        let mut old = Fixture::for_member(OLD, old.journal);
        old.feed_keepers(&[KEEPER]);
        for _ in 0..20 {
            let sent = [(HOME, hub.advance(Micros::from_secs(1))), (OLD, old.advance(Micros::from_secs(1)))];
            for (from, sent) in sent {
                let to_standby = sent.into_iter().filter(|(to, _)| *to == KEEPER).collect();
                exchange(&mut [(OLD, &mut old), (HOME, &mut hub), (KEEPER, &mut standby)], from, to_standby);
            }
        }
        assert!(old.home.apps().all(|(_, app)| app.retired));
        assert!(!hub.home.app(AppUid(1)).unwrap().deleting);
        let mut notes = old.notes.iter().chain(&hub.notes);
        assert_eq!(notes.any(|note| matches!(note, HomeNote::ChangeConflict { .. })), has_changed);
    }
}

#[test]
fn former_hub_that_has_completed_a_deletion_hears_of_the_take_over_from_a_standby() {
    let (mut old, mut standby) = home_and_keeper(PartitionPolicy::Fence);
    standby.feed(HomeInput::Peers(PeerOverview { hubs: [OLD, HOME].into(), ..PeerOverview::default() }));
    let mut hub = Fixture::new();
    hub.feed_keepers(&[KEEPER]);
    take_over(&mut hub, &old).unwrap();
    for _ in 0..20 {
        let sent = hub.advance(Micros::from_secs(1));
        exchange(&mut [(HOME, &mut hub), (KEEPER, &mut standby)], HOME, sent);
    }

    let app = AppUid(1);
    let drop = M::DropBackup { app, epoch: old.home.app(app).unwrap().epoch };
    old.home.replay(&HomeRecord::Removed { app });
    exchange(&mut [(OLD, &mut old), (KEEPER, &mut standby)], OLD, vec![(KEEPER, drop)]);
    let is_conflict =
        |note: &HomeNote| matches!(note, HomeNote::ChangeConflict { kept: HOME, discarded: OLD, .. });
    assert!(old.notes.iter().any(is_conflict), "{:?}", old.notes);
}

#[test]
fn former_home_tells_a_leader_that_it_no_longer_manages_a_replica() {
    let mut spec = adoptable(PartitionPolicy::Fence);
    spec.services[0].spec.lost_after = Some(Micros::from_secs(20));
    let mut old = Fixture::for_member(OLD, vec![]);
    let asked = old.apply(spec);
    old.answer_bids(&asked, EAST);
    let common = vec![(replica(0), MandateId(1))];
    old.home.replay(&HomeRecord::Retired { app: AppUid(1), common });
    old.home.replay(&HomeRecord::Removed { app: AppUid(1) });

    let mut restarted = Fixture::for_member(OLD, old.home.snapshot());
    let sent = restarted.receive(EAST, M::Watch { nonce: 7, term: term(1, EAST), allowance: Micros(0) });
    let lost = vec![(replica(0), MandateId::DISOWNED)];
    assert!(sent.contains(&(EAST, M::Watched { nonce: 7, term: term(1, EAST), lost })), "{sent:?}");
}
