//! Tests of two homes with one name, of which one did not know the time.

use codeco_protocol::token::ORIGIN;

use super::*;
use crate::home::validation::NUMBER_MAX;
use crate::testing::through_a_file;

const DAY_MS: u64 = 24 * 3_600_000;

/// Returns the home `id`, whose application was created on `day` and serves.
fn home_with_app(id: u128, day: u64, clock: ClockState) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.home = Home::recover(HomeConfig::new(MemberId(id), 1), &[]);
    fixture.feed_clusters();
    fixture.home.set_clock_state(clock);
    let mut spec = app(1, 100);
    spec.context.uid = AppUid(id);
    let mut out = vec![];
    fixture.home.apply(fixture.now, WallTime(ORIGIN.0 + day * DAY_MS), spec, &mut out).unwrap();
    fixture.carry_out(out);
    let held = fixture.home.replica_mut(&ReplicaId { app: AppUid(id), ..replica(0) }).unwrap();
    held.mandate.insert(HomeMandate::new(MandateId(1), cluster(EAST))).phase = Some(RunPhase::Ready);
    fixture
}

fn claim_of(fixture: &Fixture) -> Option<Claim> {
    let (uid, app) = fixture.home.apps().next()?;
    let AppContext { namespace, name, .. } = app.spec.context.clone();
    Some(Claim { namespace, name, uid, epoch: app.epoch, deleting: app.deleting })
}

/// The seconds that news takes between two homes.
#[derive(Debug, Clone, Copy)]
struct Lag {
    gossip: usize,
    messages: usize,
}

const PROMPT: Lag = Lag { gossip: 0, messages: 0 };

/// Lets two homes hear of each other for forty seconds, and restarts the first in the second `restart_at`. Returns
/// which gave way.
fn meet_with(mut homes: [Fixture; 2], lag: Lag, restart_at: Option<usize>) -> [bool; 2] {
    let mut claims = Vec::new();
    // Each message with the second of its arrival, and the position of its receiver.
    let mut in_flight: Vec<(usize, usize, M)> = Vec::new();
    let mut gave_way = [false; 2];
    let ids = homes.each_ref().map(|fixture| fixture.home.config.id);
    for second in 0..40 {
        claims.push(homes.each_ref().map(claim_of));
        if restart_at == Some(second) {
            let journal = through_a_file(&homes[0].home.snapshot());
            homes[0].home = Home::recover(HomeConfig::new(ids[0], 1), &journal);
        }
        for (own, fixture) in homes.iter_mut().enumerate() {
            let other = 1 - own;
            fixture.now = fixture.now + Micros::from_secs(1);
            let claims = Vec::from_iter(claims[second.saturating_sub(lag.gossip)][other].clone());
            let mut sent = fixture.feed(HomeInput::Peers(PeerOverview { claims, ..PeerOverview::default() }));
            for (.., message) in in_flight.iter().filter(|(at, to, _)| (*at, *to) == (second, own)) {
                sent.extend(fixture.feed(HomeInput::Backup { from: ids[other], message: message.clone() }));
            }
            sent.retain(|(to, _)| *to == ids[other]);
            in_flight
                .extend(sent.into_iter().map(|(_, message)| (second + 1 + lag.messages, other, message)));
            gave_way[own] |= claim_of(fixture).is_none_or(|claim| claim.deleting);
        }
    }
    gave_way
}

fn meet(homes: [Fixture; 2]) -> [bool; 2] {
    meet_with(homes, PROMPT, None)
}

#[test]
fn exactly_one_application_gives_way_whatever_is_delayed_or_restarted() {
    for gossip in [0, 2, 5, 9, 20] {
        for messages in [0, 2, 4, 5, 6, 9, 50] {
            for restart_at in [None, Some(1), Some(3), Some(8)] {
                let homes =
                    [home_with_app(10, 10, ClockState::Known), home_with_app(20, 8, ClockState::Behind)];
                let lag = Lag { gossip, messages };
                let [original, undated] = meet_with(homes, lag, restart_at);
                assert_ne!(original, undated, "{lag:?}, restart at {restart_at:?}");
            }
        }
    }
}

#[test]
fn undated_application_gives_way_although_its_epoch_is_lower() {
    let mut site = home_with_app(20, 8, ClockState::Behind);
    site.home = Home::recover(HomeConfig::new(MemberId(20), 1), &through_a_file(&site.home.snapshot()));
    assert_eq!(meet([home_with_app(10, 10, ClockState::Known), site]), [false, true]);
}

#[test]
fn of_two_applications_that_are_alike_in_their_clocks_only_the_later_gives_way() {
    for clock in [ClockState::Known, ClockState::Behind] {
        assert_eq!(meet([home_with_app(10, 10, clock), home_with_app(20, 8, clock)]), [true, false]);
    }
}

#[test]
#[cfg(debug_assertions)]
fn original_is_deleted_unless_the_undated_application_gives_way() {
    let homes = [home_with_app(10, 10, ClockState::Known), home_with_app(20, 8, ClockState::Behind)];
    assert_eq!(crate::rules::Rule::UndatedAppGivesWay.with_disabled(|| meet(homes)), [true, false]);
}

#[test]
fn rival_claim_blocks_placement_unless_its_epoch_is_too_high_to_exceed() {
    for (number, offered) in [(NUMBER_MAX - 1, 0), (NUMBER_MAX, 1), (u64::MAX, 1)] {
        let mut fixture = Fixture::new();
        let asked = fixture.apply(app(1, 100));
        let epoch = Epoch { number, owner: MemberId(20) };
        let claims = vec![Claim { uid: AppUid(2), epoch, ..claim_of(&fixture).unwrap() }];
        fixture.feed(HomeInput::Peers(PeerOverview { claims, ..PeerOverview::default() }));
        assert_eq!(offers(&fixture.answer_bids(&asked, EAST)).len(), offered, "epoch {number}");
    }
}

/// Returns the claim of the home 2 to the name of the fixture's application, made `later_ms` after it.
fn rival_of(fixture: &Fixture, later_ms: i64) -> Claim {
    let own = claim_of(fixture).unwrap();
    let epoch = Epoch { number: own.epoch.number.checked_add_signed(later_ms).unwrap(), owner: MemberId(2) };
    Claim { uid: AppUid(2), epoch, ..own }
}

fn hear_of(fixture: &mut Fixture, claims: &[Claim]) {
    let (claims, alive) = (claims.to_vec(), [MemberId(2)].into());
    fixture.feed(HomeInput::Peers(PeerOverview { claims, alive, ..PeerOverview::default() }));
}

/// Returns a home whose application is still waiting for bids.
fn home_with_unplaced_app() -> Fixture {
    let mut fixture = Fixture::new();
    let mut out = vec![];
    fixture.home.apply(fixture.now, WallTime(ORIGIN.0 + DAY_MS), app(1, 100), &mut out).unwrap();
    fixture.carry_out(out);
    fixture
}

#[test]
fn earlier_home_is_that_of_an_earlier_rival_that_is_not_being_deleted() {
    for (later_ms, deleting, expected) in [(-1, false, Some(MemberId(2))), (-1, true, None), (1, false, None)]
    {
        let mut fixture = home_with_unplaced_app();
        let rival = Claim { deleting, ..rival_of(&fixture, later_ms) };
        hear_of(&mut fixture, &[rival]);
        assert_eq!(
            fixture.home.earlier_home(AppUid(1)),
            expected,
            "{later_ms} ms later, deleting: {deleting}"
        );
    }
}

#[test]
fn backup_of_a_namesake_from_just_before_reveals_its_home() {
    let cases = [("a", 4_999, true), ("a", 5_000, false), ("a", -1, false), ("b", 1, false)];
    for (name, earlier_ms, is_revealed) in cases {
        let mut other = Fixture::for_member(MemberId(2), vec![]);
        let mut spec = app(1, 100);
        spec.context.uid = AppUid(2);
        spec.context.name = AppName::new(name).unwrap();
        spec.services[0].spec.app = spec.context.name.clone();
        let created = WallTime((ORIGIN.0 + DAY_MS).checked_add_signed(-earlier_ms).unwrap());
        other.home.apply(other.now, created, spec, &mut vec![]).unwrap();
        other.now = other.now + Micros::from_secs(1);
        let backup = adoption::backup_sent_to(&other.feed_keepers(&[HOME]), HOME);

        let mut fixture = home_with_unplaced_app();
        fixture.receive_backup_message(MemberId(2), backup);
        let expected = is_revealed.then_some(MemberId(2));
        assert_eq!(fixture.home.earlier_home(AppUid(1)), expected, "{name}, {earlier_ms} ms earlier");
    }
}

#[test]
fn new_application_gives_way_sooner_than_an_established_one() {
    for (age_ms, wait_ms) in [(4_999, 500), (5_000, 6_000)] {
        let mut fixture = home_with_unplaced_app();
        let rival = [rival_of(&fixture, -1)];
        let mut survives_after = |ms| {
            fixture.now = fixture.now + Micros::from_millis(ms);
            hear_of(&mut fixture, &rival);
            claim_of(&fixture).is_some_and(|claim| !claim.deleting)
        };
        assert_eq!([age_ms, wait_ms - 1, 1].map(&mut survives_after), [true, true, false], "{age_ms} ms old");
    }
}

#[test]
fn unplaced_application_exceeds_the_epoch_of_a_later_rival_that_is_gone() {
    for (mut fixture, later_ms, raise) in [
        (home_with_unplaced_app(), 7, 8),
        (home_with_unplaced_app(), -7, 0),
        (home_with_app(1, 1, ClockState::Known), 7, 0),
    ] {
        let (before, rival) = (claim_of(&fixture).unwrap().epoch, rival_of(&fixture, later_ms));
        hear_of(&mut fixture, &[rival]);
        hear_of(&mut fixture, &[]);
        assert_eq!(claim_of(&fixture).unwrap().epoch.number, before.number + raise, "{later_ms} ms later");
    }
}

#[test]
fn name_is_kept_or_yielded_only_at_the_word_of_the_rivals_home() {
    use codeco_protocol::extension::Extension;
    use codeco_protocol::messages::{NameKept, NameOffered, Namesakes};
    let offered = Extension::of(&NameOffered { apps: Namesakes::new(AppUid(2), AppUid(1)) });
    let kept = Extension::of(&NameKept { apps: Namesakes::new(AppUid(1), AppUid(2)) });
    for (clock, later_ms, message) in [(ClockState::Known, -1, offered), (ClockState::Behind, 1, kept)] {
        for (from, counts) in [(MemberId(2), true), (MemberId(3), false)] {
            let mut fixture = home_with_app(1, 1, clock);
            let rival = rival_of(&fixture, later_ms);
            hear_of(&mut fixture, &[rival]);
            let written = fixture.journal.len();
            fixture.receive_backup_message(from, M::Extension(message.clone()));
            assert_eq!(fixture.journal.len() > written, counts, "{clock:?}, from {from:?}");
        }
    }
}

#[test]
fn claim_that_was_gossiped_before_the_apply_makes_a_rival() {
    let members = PeerOverview { alive: [MemberId(2)].into(), ..PeerOverview::default() };
    let rival = rival_of(&home_with_unplaced_app(), -1);
    let mut fixture = Fixture::new();
    fixture.apply(scale::numbered(3));
    hear_of(&mut fixture, std::slice::from_ref(&rival));
    fixture.apply(app(1, 100));
    fixture.feed(HomeInput::PeerChanges(PeerChanges { members, apps: vec![] }));
    assert_eq!(fixture.home.app(AppUid(1)).unwrap().rival(), Some(&rival));
}
