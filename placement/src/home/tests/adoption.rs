//! Tests of adoption: applications whose home is gone.

use codeco_protocol::wire;
use codeco_protocol::workload::PartitionPolicy;

use super::*;
use crate::home::{AppRecords, PeerOverview};

const OLD: MemberId = MemberId(20);
const KEEPER: MemberId = MemberId(21);
const OTHER: MemberId = MemberId(22);
const AFTER: Micros = Micros::from_secs(10);

fn adoptable(partition: PartitionPolicy) -> AppSpec {
    let mut spec = app(2, 100);
    spec.services[0].spec.partition = partition;
    spec.context.demands.adopt_after = Some(AFTER);
    spec
}

impl Fixture {
    /// Creates the home `id` from `journal`.
    fn for_member(id: MemberId, journal: Vec<HomeRecord>) -> Self {
        let home = Home::recover(HomeConfig::new(id, 1), &journal);
        let terms = BTreeMap::from([(EAST, 1), (WEST, 1)]);
        let mut play = Self { home, journal, now: BootTime(1_000_000), terms };
        play.feed_clusters();
        play
    }

    fn restart(&self) -> Self {
        Self::for_member(self.home.config.id, self.journal.clone())
    }

    fn feed_keepers(&mut self, members: &[MemberId]) -> Vec<(MemberId, M)> {
        self.feed(HomeInput::Keepers(members.to_vec()))
    }

    fn receive_backup_message(&mut self, from: MemberId, message: M) -> Vec<(MemberId, M)> {
        self.feed(HomeInput::Backup { from, message })
    }

    /// Feeds a view with these live members and their backups of the application.
    fn feed_peers(&mut self, alive: &[MemberId], keep: &[(MemberId, Epoch)]) -> Vec<(MemberId, M)> {
        self.feed(HomeInput::Peers(PeerOverview {
            alive: alive.iter().copied().collect(),
            holders: BTreeMap::from([(AppUid(1), keep.to_vec())]),
            ..PeerOverview::default()
        }))
    }

    fn epoch(&self) -> Option<Epoch> {
        self.home.apps().find(|(_, app)| !app.retired).map(|(_, app)| app.epoch)
    }

    fn backup_epoch(&self) -> Option<Epoch> {
        self.home.backups().next().map(|(_, copy)| copy.epoch)
    }
}

fn keep_message_to(sent: &[(MemberId, M)], to: MemberId) -> M {
    let found = sent.iter().find(|(member, m)| *member == to && matches!(m, M::Keep { .. }));
    found.unwrap_or_else(|| panic!("nothing to {to:?}: {sent:?}")).1.clone()
}

/// Returns a home with an application placed in the east, and a keeper with its backup.
fn home_and_keeper(partition: PartitionPolicy) -> (Fixture, Fixture) {
    let mut old = Fixture::for_member(OLD, vec![]);
    let asked = old.apply(adoptable(partition));
    old.bids(&asked, EAST);
    for index in 0..2 {
        old.accepted(old.holder(index), index, 1);
    }
    old.now = old.now + Micros::from_secs(1);
    let copy = keep_message_to(&old.feed_keepers(&[KEEPER, OTHER]), KEEPER);
    let mut keeper = Fixture::for_member(KEEPER, vec![]);
    let replies = keeper.receive_backup_message(OLD, copy);
    assert!(matches!(replies[..], [(OLD, M::Kept { .. })]), "{replies:?}");
    old.receive_backup_message(KEEPER, replies[0].1.clone());
    (old, keeper)
}

fn adopted() -> (Fixture, Fixture, Vec<(MemberId, M)>) {
    let (old, mut keeper) = home_and_keeper(PartitionPolicy::Autonomous);
    keeper.feed_peers(&[KEEPER], &[]);
    keeper.now = keeper.now + AFTER;
    let sent = keeper.feed_peers(&[KEEPER], &[]);
    (old, keeper, sent)
}

#[test]
fn keeper_adopts_an_application_whose_home_is_silent_for_long_enough_and_offers_the_very_mandates() {
    let (_, mut keeper) = home_and_keeper(PartitionPolicy::Autonomous);
    keeper.feed_peers(&[KEEPER, OLD], &[]);
    keeper.now = keeper.now + AFTER;
    keeper.feed_peers(&[KEEPER, OLD], &[]);
    assert_eq!(keeper.epoch(), None, "it is there");
    keeper.feed_peers(&[KEEPER], &[]);
    keeper.now = keeper.now + Micros::from_secs(9);
    keeper.feed_peers(&[KEEPER], &[]);
    assert_eq!(keeper.epoch(), None, "not long enough");
    keeper.now = keeper.now + Micros::from_secs(1);
    let sent = keeper.feed_peers(&[KEEPER], &[]);
    let epoch = Epoch { number: 2, owner: KEEPER };
    assert_eq!((keeper.epoch(), keeper.backup_epoch()), (Some(epoch), None));
    let offered = sent.iter().filter(
        |(_, m)| matches!(m, M::Offer { epoch: under, mandate: MandateId(1), .. } if *under == epoch),
    );
    assert_eq!(offered.count(), 2, "{sent:?}");
    assert!(recalls(&sent).is_empty());
    // The same holds after a restart, from the journal and from a snapshot.
    assert_eq!(keeper.restart().epoch(), Some(epoch));
    let compacted = Home::recover(HomeConfig::new(KEEPER, 1), &keeper.home.snapshot());
    assert_eq!(compacted, Home::recover(HomeConfig::new(KEEPER, 1), &keeper.journal));
}

#[test]
fn keeper_leaves_an_application_to_whoever_comes_first_and_to_whoever_has_adopted_it() {
    let (_, first) = home_and_keeper(PartitionPolicy::Autonomous);
    let epoch = first.backup_epoch().unwrap();
    let adopts = |own: MemberId, members: &[MemberId], under: Epoch| {
        let mut play = Fixture::for_member(own, first.journal.clone());
        let keep: Vec<_> = members.iter().map(|member| (*member, under)).collect();
        play.feed_peers(&[own], &keep);
        play.now = play.now + AFTER;
        play.feed_peers(&[own], &keep);
        play.epoch().is_some()
    };
    for other in (100..140).map(MemberId) {
        let (here, there) = (adopts(KEEPER, &[other], epoch), adopts(other, &[KEEPER], epoch));
        assert!(here != there, "one of two: {here}, {there}");
    }
    let adopts = |members: &[MemberId], under| adopts(KEEPER, members, under);
    assert!(adopts(&[], epoch));
    assert!(!adopts(&[OTHER], Epoch { number: 2, owner: OTHER }), "it has a home again");
}

#[test]
fn keeper_does_not_adopt_what_is_fenced_nor_what_does_not_ask_for_it() {
    let (_, mut keeper) = home_and_keeper(PartitionPolicy::Fence);
    keeper.feed_peers(&[KEEPER], &[]);
    keeper.now = keeper.now + Micros::from_secs(1_000);
    let mut out = vec![];
    let others = PeerOverview { alive: BTreeSet::from([KEEPER]), ..PeerOverview::default() };
    keeper.home.handle(keeper.now, HomeInput::Peers(others), &mut out);
    assert!(out.iter().any(|o| matches!(o, HomeOutput::Note(HomeNote::NotAdopted(..)))), "{out:?}");
    assert_eq!(keeper.epoch(), None);

    let mut old = Fixture::for_member(OLD, vec![]);
    old.apply(app(1, 100));
    old.now = old.now + Micros::from_secs(1);
    let mut keeper = Fixture::for_member(KEEPER, vec![]);
    keeper.receive_backup_message(OLD, keep_message_to(&old.feed_keepers(&[KEEPER]), KEEPER));
    keeper.feed_peers(&[KEEPER], &[]);
    keeper.now = keeper.now + Micros::from_secs(1_000);
    keeper.feed_peers(&[KEEPER], &[]);
    assert_eq!(keeper.epoch(), None);
}

#[test]
fn home_that_comes_back_and_hears_of_its_successor_gives_up_touches_nothing_and_keeps_a_copy() {
    let (old, mut keeper, _) = adopted();
    let mut back = old.restart();
    keeper.now = keeper.now + Micros::from_secs(1);
    let copy = keep_message_to(&keeper.feed_keepers(&[OTHER, WEST]), OLD);
    let told = back.receive_backup_message(KEEPER, copy.clone());
    assert!(recalls(&told).is_empty() && offers(&told).is_empty(), "{told:?}");
    assert_eq!((back.epoch(), back.backup_epoch()), (None, keeper.epoch()));
    // The old home acknowledges only once no member can adopt from the backups it sent.
    assert!(!any_kept(&told), "{told:?}");
    assert_eq!(dropped(&told), [KEEPER, OTHER]);
    let gone = |from| {
        let mut member = Fixture::for_member(from, old.journal.clone());
        let epoch = Epoch { number: 1, owner: OLD };
        member.receive_backup_message(OLD, M::Drop { app: AppUid(1), epoch }).remove(0).1
    };
    back.receive_backup_message(KEEPER, gone(KEEPER));
    let mut back = back.restart();
    assert_eq!(dropped(&back.advance(Micros::from_secs(1))), [KEEPER, OTHER], "not forgotten by a restart");
    back.receive_backup_message(KEEPER, gone(KEEPER));
    back.receive_backup_message(OTHER, gone(OTHER));
    assert_eq!(back.home.apps().count(), 0, "there is nothing to take back");
    let told = back.receive_backup_message(KEEPER, copy);
    assert!(any_kept(&told), "{told:?}");
    assert_eq!((back.restart().epoch(), back.restart().backup_epoch()), (None, keeper.epoch()));
    for (_, message) in told {
        keeper.receive_backup_message(OLD, message);
    }
    assert_eq!(keeper.home.apps().next().unwrap().1.former, None, "it has heard");
}

fn any_kept(sent: &[(MemberId, M)]) -> bool {
    sent.iter().any(|(_, message)| matches!(message, M::Kept { .. }))
}

fn dropped(sent: &[(MemberId, M)]) -> Vec<MemberId> {
    sent.iter().filter(|(_, message)| matches!(message, M::Drop { .. })).map(|(to, _)| *to).collect()
}

#[test]
fn home_of_a_deleted_application_has_copies_dropped_also_by_who_was_away() {
    let mut old = Fixture::for_member(OLD, vec![]);
    old.apply(app(1, 100));
    old.now = old.now + Micros::from_secs(1);
    let copy = keep_message_to(&old.feed_keepers(&[KEEPER]), KEEPER);
    let mut keeper = Fixture::for_member(KEEPER, vec![]);
    let told = keeper.receive_backup_message(OLD, copy);
    old.receive_backup_message(KEEPER, told[0].1.clone());
    old.feed_keepers(&[]);
    assert_eq!(dropped(&old.delete()), [KEEPER], "said, and not heard");
    assert!(dropped(&old.advance(Micros::from_secs(60))).is_empty(), "it is away");
    let again = old.feed_keepers(&[KEEPER]);
    assert_eq!(dropped(&again), [KEEPER]);
    let told = keeper.receive_backup_message(OLD, again[0].1.clone());
    assert_eq!(keeper.backup_epoch(), None);
    old.receive_backup_message(KEEPER, told[0].1.clone());
    assert!(dropped(&old.advance(Micros::from_secs(60))).is_empty());
}

#[test]
fn restarted_home_has_a_copy_of_a_deleted_application_dropped_when_it_hears_of_one() {
    let mut old = Fixture::for_member(OLD, vec![]);
    old.apply(app(1, 100));
    let epoch = old.epoch().unwrap();
    old.delete();
    let mut back = old.restart();
    back.feed_keepers(&[KEEPER, OTHER]);
    back.feed_peers(&[KEEPER, OTHER], &[(KEEPER, epoch)]);
    let told = dropped(&back.advance(Micros::from_secs(60)));
    assert!(told.contains(&KEEPER) && !told.contains(&OTHER), "{told:?}");
}

#[test]
fn restarted_home_deletes_nothing_because_an_adopter_had_a_copy_dropped() {
    for (owner, deleted) in [(OLD, true), (OTHER, false)] {
        let mut back = home_and_keeper(PartitionPolicy::Autonomous).0.restart();
        let answer = codeco_protocol::messages::BackupAnswer::Deleted(Epoch { number: 2, owner });
        back.receive_backup_message(KEEPER, M::CopyIs { app: AppUid(1), answer });
        assert_eq!(back.home.apps().next().unwrap().1.deleting, deleted);
    }
}

#[test]
fn keeper_told_to_drop_its_copy_takes_none_that_comes_late() {
    let (mut old, mut keeper) = home_and_keeper(PartitionPolicy::Autonomous);
    old.now = old.now + Micros::from_secs(1);
    let mut restarted = old.restart();
    restarted.now = restarted.now + crate::home::INQUIRY_MAX;
    let late = keep_message_to(&restarted.feed_keepers(&[KEEPER]), KEEPER);
    let epoch = Epoch { number: 1, owner: OLD };
    // This holds however many backups were dropped before.
    for other in 2..10_003 {
        keeper.home.note_dropped(AppUid(other), epoch);
    }
    let told = keeper.receive_backup_message(OLD, M::Drop { app: AppUid(1), epoch });
    assert!(any_kept(&told), "{told:?}");
    keeper.receive_backup_message(OLD, late);
    assert_eq!(keeper.backup_epoch(), None);
}

#[test]
fn home_takes_back_a_mandate_that_its_successor_does_not_know_of() {
    let (mut old, mut keeper, _) = adopted();
    // This mandate is given after the backup was made.
    let mut spec = adoptable(PartitionPolicy::Autonomous);
    spec.services[0].replicas = 3;
    let asked = old.apply(spec);
    assert_eq!(offers(&old.bids(&asked, EAST)).len(), 1);
    keeper.now = keeper.now + Micros::from_secs(1);
    let copy = keep_message_to(&keeper.feed_keepers(&[OTHER, WEST]), OLD);
    old.receive_backup_message(KEEPER, copy);
    let sent = old.advance(Micros::from_secs(1));
    assert_eq!(recalls(&sent), [2], "{sent:?}");
    assert_eq!(old.restart().home.apps().count(), 1, "not forgotten by a restart");
    old.returned(old.holder(2), 2);
    let epoch = Epoch { number: 1, owner: OLD };
    for member in [KEEPER, OTHER] {
        old.receive_backup_message(member, M::Kept { app: AppUid(1), epoch, revision: u64::MAX });
    }
    assert_eq!((old.home.apps().count(), old.backup_epoch()), (0, keeper.epoch()));
}

#[test]
fn home_takes_back_a_mandate_whose_number_its_successor_gave_to_another_cluster() {
    let (mut old, mut keeper, _) = adopted();
    let mut spec = adoptable(PartitionPolicy::Autonomous);
    spec.services[0].replicas = 3;
    let asked = old.apply(spec.clone());
    old.bids(&asked, EAST);
    let asked = keeper.apply(spec);
    let given = offers(&keeper.bids(&asked, WEST));
    assert!(given.contains(&(WEST, term(1, WEST), MandateId(1))), "{given:?}");
    assert_eq!((old.holder(2), keeper.holder(2)), (EAST, WEST));
    keeper.now = keeper.now + Micros::from_secs(1);
    let copy = keep_message_to(&keeper.feed_keepers(&[OTHER, WEST]), OLD);
    old.receive_backup_message(KEEPER, copy);
    assert_eq!(recalls(&old.advance(Micros::from_secs(1))), [2], "it would run twice for ever");
}

#[test]
fn home_gives_its_application_up_to_nobody_who_was_not_given_a_copy() {
    let (mut old, _) = home_and_keeper(PartitionPolicy::Autonomous);
    let records = AppRecords(old.home.records_of(AppUid(1)));
    let thief = MemberId(0xbad);
    let message = M::Keep {
        app: AppUid(1),
        epoch: Epoch { number: 99, owner: thief },
        revision: 1,
        records: wire::encode(&records).unwrap().into(),
    };
    old.receive_backup_message(thief, message);
    assert_eq!(old.epoch(), Some(Epoch { number: 1, owner: OLD }));
}

#[test]
fn home_deletes_what_may_be_adopted_only_once_all_who_could_do_so_know_of_it() {
    let (mut old, mut keeper) = home_and_keeper(PartitionPolicy::Autonomous);
    let told_other = |old: &mut Fixture, keeper: &mut Fixture| {
        old.now = old.now + Micros::from_secs(1);
        old.feed_keepers(&[KEEPER]);
        let sent = old.advance(Micros::from_secs(1));
        for (_, message) in sent.into_iter().filter(|(to, m)| *to == KEEPER && matches!(m, M::Keep { .. })) {
            for (_, answer) in keeper.receive_backup_message(OLD, message) {
                old.receive_backup_message(KEEPER, answer);
            }
        }
    };
    old.delete();
    for index in 0..2 {
        old.returned(old.holder(index), index);
    }
    told_other(&mut old, &mut keeper);
    assert_eq!(old.home.apps().count(), 1, "the other one could adopt what is deleted");
    let mut out = vec![];
    old.home.handle(old.now + Micros::from_secs(10), HomeInput::Tick, &mut out);
    let waits = HomeNote::DeletionWaits(AppUid(1), AppName::new("a").unwrap(), vec![OTHER]);
    assert!(out.contains(&HomeOutput::Note(waits)), "and people hear of that: {out:?}");
    let others = PeerOverview { forgotten: BTreeSet::from([OTHER]), ..PeerOverview::default() };
    old.feed(HomeInput::Peers(others));
    assert_eq!(old.home.apps().count(), 0, "it is gone for good, and the keeper knows");
    // The keeper missed the `Drop`. Left alone, it completes the deletion and starts nothing.
    keeper.feed_peers(&[KEEPER], &[]);
    keeper.now = keeper.now + AFTER;
    let sent = keeper.feed_peers(&[KEEPER], &[]);
    assert!(
        offers(&sent).is_empty() && !sent.iter().any(|(_, m)| matches!(m, M::BidRequest { .. })),
        "{sent:?}"
    );
}

/// Returns a `Keep` message with arbitrary records.
fn keep(records: Vec<HomeRecord>, revision: u64) -> M {
    let records = wire::encode(&AppRecords(records)).unwrap().into();
    M::Keep { app: AppUid(1), epoch: Epoch { number: 1, owner: OLD }, revision, records }
}

fn applied(spec: AppSpec) -> HomeRecord {
    let epoch = Epoch { number: 1, owner: OLD };
    HomeRecord::Applied { app: AppUid(1), epoch, generation: 1, spec, created: WallTime(1) }
}

#[test]
fn copy_that_holds_copies_in_copies_is_refused_and_not_followed() {
    let mut keeper = Fixture::for_member(KEEPER, vec![]);
    let mut records = wire::encode(&AppRecords(vec![applied(app(1, 100))])).unwrap();
    let epoch = Epoch { number: 1, owner: OLD };
    // A few hundred levels are enough: each would be decoded recursively inside the outer one.
    for _ in 0..400 {
        let inner = HomeRecord::BackupStored { app: AppUid(1), epoch, revision: 1, records: records.into() };
        records = wire::encode(&AppRecords(vec![applied(app(1, 100)), inner])).unwrap();
    }
    keeper
        .receive_backup_message(OLD, M::Keep { app: AppUid(1), epoch, revision: 1, records: records.into() });
    assert_eq!(keeper.backup_epoch(), None);
    keeper.receive_backup_message(OLD, keep(vec![applied(app(1, 100))], 2));
    assert_eq!(keeper.backup_epoch(), Some(epoch), "one without is kept");
}

#[test]
fn copy_of_an_application_with_billions_of_replicas_is_refused() {
    let mut keeper = Fixture::for_member(KEEPER, vec![]);
    let mut spec = app(1, 100);
    spec.services[0].replicas = 2_000;
    keeper.receive_backup_message(OLD, keep(vec![applied(spec.clone())], 1));
    assert_eq!(keeper.backup_epoch(), None);
    spec.services = vec![spec.services[0].clone(); 2];
    spec.services.iter_mut().for_each(|service| service.replicas = 600);
    keeper.receive_backup_message(OLD, keep(vec![applied(spec)], 2));
    assert_eq!(keeper.backup_epoch(), None, "the sum counts");
}

#[test]
fn adoption_of_an_application_changes_no_other_application() {
    let mut keeper = Fixture::for_member(KEEPER, vec![]);
    let (mut own, mut out) = (app(1, 100), Vec::new());
    own.context.uid = AppUid(9);
    own.context.name = AppName::new("own").unwrap();
    keeper.home.apply(keeper.now, WallTime(1), own, &mut out).unwrap();
    let hostile = [
        HomeRecord::Removed { app: AppUid(9) },
        HomeRecord::Deleting { app: AppUid(9) },
        HomeRecord::ClusterDrained { cluster: ClusterName::new("east").unwrap(), drained: true },
    ];
    for record in hostile {
        let spec = adoptable(PartitionPolicy::Autonomous);
        keeper.receive_backup_message(OLD, keep(vec![applied(spec), record.clone()], 1));
        assert_eq!(keeper.backup_epoch(), None, "{record:?}");
    }
    keeper.receive_backup_message(OLD, keep(vec![applied(adoptable(PartitionPolicy::Autonomous))], 2));
    keeper.feed_peers(&[KEEPER], &[]);
    keeper.now = keeper.now + AFTER;
    keeper.feed_peers(&[KEEPER], &[]);
    let apps: Vec<_> = keeper.home.apps().map(|(uid, app)| (uid, app.deleting)).collect();
    assert_eq!(apps, [(AppUid(1), false), (AppUid(9), false)]);
}

#[test]
fn copy_with_numbers_that_leave_no_room_for_the_next_is_refused_and_so_is_such_an_answer() {
    let mut keeper = Fixture::for_member(KEEPER, vec![]);
    let mandate = MandateId(u64::MAX);
    let replica = ReplicaId { app: AppUid(1), service: app(1, 100).services[0].name.clone(), index: 0 };
    let cluster = ClusterName::new("east").unwrap();
    let mandated = HomeRecord::Mandated { replica, mandate, cluster };
    keeper.receive_backup_message(OLD, keep(vec![applied(app(1, 100)), mandated], 1));
    assert_eq!(keeper.backup_epoch(), None);
    let mut last = applied(app(1, 100));
    if let HomeRecord::Applied { generation, .. } = &mut last {
        *generation = u64::MAX;
    }
    keeper.receive_backup_message(OLD, keep(vec![last], 1));
    assert_eq!(keeper.backup_epoch(), None);

    let mut old = Fixture::for_member(OLD, vec![]);
    old.feed_keepers(&[KEEPER]);
    old.apply(app(1, 100));
    let kept = M::Kept { app: AppUid(1), epoch: Epoch { number: 1, owner: OLD }, revision: u64::MAX - 1 };
    old.receive_backup_message(KEEPER, kept);
    old.apply(app(2, 100));
    assert_eq!(old.home.apps().next().map(|(_, app)| app.generation), Some(2));
}
