//! Tests of adoption: applications whose home is gone.
//!
//! `OLD` is the first home; `KEEPER` and `OTHER` are its keepers. A home *retires* when it learns that
//! another one has adopted its application. `app(1, 100)` is one replica of 100 millicores, and `recalls`
//! lists the indices of the replicas whose mandates the home asks back.

use codeco_protocol::messages::Successor;
use codeco_protocol::wire;
use codeco_protocol::workload::PartitionPolicy;

use super::*;
use crate::home::{AppRecords, PeerOverview};

pub(super) const OLD: MemberId = MemberId(20);
pub(super) const KEEPER: MemberId = MemberId(21);
pub(super) const OTHER: MemberId = MemberId(22);
pub(super) const ADOPT_AFTER: Micros = Micros::from_secs(10);

pub(super) fn adoptable(partition: PartitionPolicy) -> AppSpec {
    let mut spec = app(2, 100);
    spec.services[0].spec.partition = partition;
    spec.context.demands.adopt_after = Some(ADOPT_AFTER);
    spec
}

impl Fixture {
    /// Creates the home `id` from `journal`.
    pub(super) fn for_member(id: MemberId, journal: Vec<HomeRecord>) -> Self {
        let home = Home::recover(HomeConfig::new(id, 1), &journal);
        let terms = BTreeMap::from([(EAST, 1), (WEST, 1)]);
        let mut fixture = Self { home, journal, notes: vec![], now: BootTime(1_000_000), terms };
        fixture.feed_clusters();
        fixture
    }

    fn restart(&self) -> Self {
        Self::for_member(self.home.config.id, self.journal.clone())
    }

    pub(super) fn feed_keepers(&mut self, members: &[MemberId]) -> Vec<(MemberId, M)> {
        self.feed(HomeInput::Keepers(members.to_vec()))
    }

    pub(super) fn receive_backup_message(&mut self, from: MemberId, message: M) -> Vec<(MemberId, M)> {
        self.feed(HomeInput::Backup { from, message })
    }

    /// Feeds a view in which `alive` are the live members, and `holders` have the application or a backup
    /// under these epochs.
    pub(super) fn feed_peers(
        &mut self,
        alive: &[MemberId],
        holders: &[(MemberId, Epoch)],
    ) -> Vec<(MemberId, M)> {
        self.feed(HomeInput::Peers(PeerOverview {
            alive: alive.iter().copied().collect(),
            holders: BTreeMap::from([(AppUid(1), holders.to_vec())]),
            ..PeerOverview::default()
        }))
    }

    /// Returns the epoch under which this member is the application's home, if it is.
    fn epoch(&self) -> Option<Epoch> {
        self.home.apps().find(|(_, app)| !app.retired).map(|(_, app)| app.epoch)
    }

    fn backup_epoch(&self) -> Option<Epoch> {
        self.home.backups().next().map(|(_, backup)| backup.epoch)
    }
}

pub(super) fn backup_sent_to(sent: &[(MemberId, M)], to: MemberId) -> M {
    let found = sent.iter().find(|(member, m)| *member == to && matches!(m, M::StoreBackup { .. }));
    found.unwrap_or_else(|| panic!("nothing to {to:?}: {sent:?}")).1.clone()
}

/// Returns a home with an application placed in the east, and a keeper with its backup.
pub(super) fn home_and_keeper(partition: PartitionPolicy) -> (Fixture, Fixture) {
    let mut old = Fixture::for_member(OLD, vec![]);
    let asked = old.apply(adoptable(partition));
    old.answer_bids(&asked, EAST);
    for index in 0..2 {
        old.report_accepted(old.holder(index), index, 1);
    }
    old.now = old.now + Micros::from_secs(1);
    let backup = backup_sent_to(&old.feed_keepers(&[KEEPER, OTHER]), KEEPER);
    let mut keeper = Fixture::for_member(KEEPER, vec![]);
    let replies = keeper.receive_backup_message(OLD, backup);
    assert!(matches!(replies[..], [(OLD, M::BackupStored { .. })]), "{replies:?}");
    old.receive_backup_message(KEEPER, replies[0].1.clone());
    (old, keeper)
}

/// Returns the old home, the keeper that has just adopted its application, and the messages that the keeper
/// sent.
pub(super) fn adopted() -> (Fixture, Fixture, Vec<(MemberId, M)>) {
    let (old, mut keeper) = home_and_keeper(PartitionPolicy::Autonomous);
    keeper.feed_peers(&[KEEPER], &[]);
    keeper.now = keeper.now + ADOPT_AFTER;
    let sent = keeper.feed_peers(&[KEEPER], &[]);
    (old, keeper, sent)
}

#[test]
fn keeper_adopts_after_the_delay_and_offers_the_same_mandates() {
    let (_, mut keeper) = home_and_keeper(PartitionPolicy::Autonomous);
    keeper.feed_peers(&[KEEPER, OLD], &[]);
    keeper.now = keeper.now + ADOPT_AFTER;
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
        |(_, m)| matches!(m, M::Offer { epoch: offered_epoch, mandate: MandateId(1), .. } if *offered_epoch == epoch),
    );
    assert_eq!(offered.count(), 2, "{sent:?}");
    assert!(recalls(&sent).is_empty());
    // The same holds after a restart, from the journal and from a snapshot.
    assert_eq!(keeper.restart().epoch(), Some(epoch));
    let compacted = Home::recover(HomeConfig::new(KEEPER, 1), &keeper.home.snapshot());
    assert_eq!(compacted, Home::recover(HomeConfig::new(KEEPER, 1), &keeper.journal));
}

#[test]
fn exactly_one_keeper_adopts_and_none_after_an_adoption() {
    let (_, first) = home_and_keeper(PartitionPolicy::Autonomous);
    let epoch = first.backup_epoch().unwrap();
    // Returns `true` if `member_id` adopts while `members` have backups under `their_epoch`.
    let adopts = |member_id: MemberId, members: &[MemberId], their_epoch: Epoch| {
        let mut fixture = Fixture::for_member(member_id, first.journal.clone());
        let holders: Vec<_> = members.iter().map(|member| (*member, their_epoch)).collect();
        fixture.feed_peers(&[member_id], &holders);
        fixture.now = fixture.now + ADOPT_AFTER;
        fixture.feed_peers(&[member_id], &holders);
        fixture.epoch().is_some()
    };
    for other in (100..140).map(MemberId) {
        let (keeper_adopts, other_adopts) =
            (adopts(KEEPER, &[other], epoch), adopts(other, &[KEEPER], epoch));
        assert!(keeper_adopts != other_adopts, "exactly one adopts: {keeper_adopts}, {other_adopts}");
    }
    let adopts = |members: &[MemberId], their_epoch| adopts(KEEPER, members, their_epoch);
    assert!(adopts(&[], epoch));
    assert!(!adopts(&[OTHER], Epoch { number: 2, owner: OTHER }), "it has a home again");
}

#[test]
fn keeper_does_not_adopt_with_fence_or_without_adopt_after() {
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
    keeper.receive_backup_message(OLD, backup_sent_to(&old.feed_keepers(&[KEEPER]), KEEPER));
    keeper.feed_peers(&[KEEPER], &[]);
    keeper.now = keeper.now + Micros::from_secs(1_000);
    keeper.feed_peers(&[KEEPER], &[]);
    assert_eq!(keeper.epoch(), None);
}

#[test]
fn returning_home_retires_stops_nothing_and_becomes_a_keeper() {
    let (old, mut keeper, _) = adopted();
    let mut restarted = old.restart();
    keeper.now = keeper.now + Micros::from_secs(1);
    let backup = backup_sent_to(&keeper.feed_keepers(&[OTHER, WEST]), OLD);
    let sent = restarted.receive_backup_message(KEEPER, backup.clone());
    assert!(recalls(&sent).is_empty() && offers(&sent).is_empty(), "{sent:?}");
    assert_eq!((restarted.epoch(), restarted.backup_epoch()), (None, keeper.epoch()));
    // The old home acknowledges only once no member can adopt from the backups it sent.
    assert!(!has_acknowledgement(&sent), "{sent:?}");
    assert_eq!(drop_recipients(&sent), [KEEPER, OTHER]);
    let drop_confirmation = |from| {
        let mut member = Fixture::for_member(from, old.journal.clone());
        let epoch = Epoch { number: 1, owner: OLD };
        member.receive_backup_message(OLD, M::DropBackup { app: AppUid(1), epoch }).remove(0).1
    };
    restarted.receive_backup_message(KEEPER, drop_confirmation(KEEPER));
    let mut restarted = restarted.restart();
    assert_eq!(
        drop_recipients(&restarted.advance(Micros::from_secs(1))),
        [KEEPER, OTHER],
        "not forgotten by a restart"
    );
    restarted.receive_backup_message(KEEPER, drop_confirmation(KEEPER));
    restarted.receive_backup_message(OTHER, drop_confirmation(OTHER));
    assert_eq!(restarted.home.apps().count(), 0, "there is nothing to take back");
    let sent = restarted.receive_backup_message(KEEPER, backup);
    assert!(has_acknowledgement(&sent), "{sent:?}");
    assert_eq!((restarted.restart().epoch(), restarted.restart().backup_epoch()), (None, keeper.epoch()));
    for (_, message) in sent {
        keeper.receive_backup_message(OLD, message);
    }
    assert_eq!(keeper.home.apps().next().unwrap().1.former_home, None, "the former home has acknowledged");
}

/// Lets the old home give its application up, and applies the manifest there again before any gossip has come.
fn apply_after_giving_up(ended: &[AppUid]) -> [Result<AppliedSpec, ApplyError>; 2] {
    let (mut old, mut keeper, _) = adopted();
    keeper.now = keeper.now + Micros::from_secs(1);
    old.receive_backup_message(KEEPER, backup_sent_to(&keeper.feed_keepers(&[OTHER, WEST]), OLD));
    assert_eq!(old.epoch(), None);
    [old.restart(), old].map(|mut fixture| {
        let mut spec = adoptable(PartitionPolicy::Autonomous);
        spec.context.uid = AppUid(2);
        fixture.home.apply_unless_kept(fixture.now, WallTime(0), spec, ended, &mut Vec::new())
    })
}

#[test]
fn home_that_gave_its_application_up_does_not_create_it_anew_also_after_a_restart() {
    for outcome in apply_after_giving_up(&[]) {
        assert_eq!(outcome, Err(ApplyError::Elsewhere { home: KEEPER }));
    }
}

#[test]
fn backup_that_has_outlived_its_application_holds_no_name() {
    assert!(apply_after_giving_up(&[AppUid(1)]).into_iter().all(|outcome| outcome.unwrap().created));
}

#[test]
#[cfg(debug_assertions)]
fn given_up_application_is_created_anew_unless_its_backup_holds_the_name() {
    let outcomes = crate::rules::Rule::BackupHoldsItsName.with_disabled(|| apply_after_giving_up(&[]));
    assert!(outcomes.into_iter().all(|outcome| outcome.unwrap().created));
}

fn has_acknowledgement(sent: &[(MemberId, M)]) -> bool {
    sent.iter().any(|(_, message)| matches!(message, M::BackupStored { .. }))
}

/// Returns the members that are sent a `DropBackup`.
fn drop_recipients(sent: &[(MemberId, M)]) -> Vec<MemberId> {
    sent.iter().filter(|(_, message)| matches!(message, M::DropBackup { .. })).map(|(to, _)| *to).collect()
}

#[test]
fn keeper_that_missed_a_deletion_is_told_to_drop_its_backup_later() {
    let mut old = Fixture::for_member(OLD, vec![]);
    old.apply(app(1, 100));
    old.now = old.now + Micros::from_secs(1);
    let backup = backup_sent_to(&old.feed_keepers(&[KEEPER]), KEEPER);
    let mut keeper = Fixture::for_member(KEEPER, vec![]);
    let replies = keeper.receive_backup_message(OLD, backup);
    old.receive_backup_message(KEEPER, replies[0].1.clone());
    old.feed_keepers(&[]);
    assert_eq!(drop_recipients(&old.delete()), [KEEPER], "said, and not heard");
    assert!(drop_recipients(&old.advance(Micros::from_secs(60))).is_empty(), "the keeper is unreachable");
    let again = old.feed_keepers(&[KEEPER]);
    assert_eq!(drop_recipients(&again), [KEEPER]);
    let replies = keeper.receive_backup_message(OLD, again[0].1.clone());
    assert_eq!(keeper.backup_epoch(), None);
    old.receive_backup_message(KEEPER, replies[0].1.clone());
    assert!(drop_recipients(&old.advance(Micros::from_secs(60))).is_empty());
}

#[test]
fn restarted_home_sends_drop_for_a_leftover_backup() {
    let mut old = Fixture::for_member(OLD, vec![]);
    old.apply(app(1, 100));
    let epoch = old.epoch().unwrap();
    old.delete();
    let mut restarted = old.restart();
    restarted.feed_keepers(&[KEEPER, OTHER]);
    restarted.feed_peers(&[KEEPER, OTHER], &[(KEEPER, epoch)]);
    let recipients = drop_recipients(&restarted.advance(Micros::from_secs(60)));
    assert!(recipients.contains(&KEEPER) && !recipients.contains(&OTHER), "{recipients:?}");
}

#[test]
fn restarted_home_ignores_an_adopters_tombstone() {
    // The keeper answers that it dropped its backup under an epoch of `owner`. Only the home's own epoch
    // proves a deletion.
    for (owner, deleted) in [(OLD, true), (OTHER, false)] {
        let mut restarted = home_and_keeper(PartitionPolicy::Autonomous).0.restart();
        let answer = codeco_protocol::messages::BackupAnswer::Deleted(Epoch { number: 2, owner });
        restarted.receive_backup_message(KEEPER, M::BackupReply { app: AppUid(1), answer });
        assert_eq!(restarted.home.apps().next().unwrap().1.deleting, deleted);
    }
}

#[test]
fn keeper_ignores_a_backup_that_arrives_after_the_drop() {
    let (mut old, mut keeper) = home_and_keeper(PartitionPolicy::Autonomous);
    old.now = old.now + Micros::from_secs(1);
    let mut restarted = old.restart();
    restarted.now = restarted.now + crate::home::INQUIRY_MAX;
    let late = backup_sent_to(&restarted.feed_keepers(&[KEEPER]), KEEPER);
    let epoch = Epoch { number: 1, owner: OLD };
    // First fill the keeper's list of dropped backups beyond its limit of 10,000.
    for other in 2..10_003 {
        keeper.home.note_dropped(AppUid(other), epoch);
    }
    let replies = keeper.receive_backup_message(OLD, M::DropBackup { app: AppUid(1), epoch });
    assert!(has_acknowledgement(&replies), "{replies:?}");
    keeper.receive_backup_message(OLD, late);
    assert_eq!(keeper.backup_epoch(), None);
}

/// Lets the adopter account for the first home's generations, and answer with its own backup.
fn exchange_backups(old: &mut Fixture, keeper: &mut Fixture) {
    old.now = old.now + Micros::from_secs(1);
    keeper.receive_backup_message(OLD, backup_sent_to(&old.feed_keepers(&[KEEPER, OTHER]), KEEPER));
    keeper.now = keeper.now + Micros::from_secs(1);
    old.receive_backup_message(KEEPER, backup_sent_to(&keeper.feed_keepers(&[OTHER, WEST]), OLD));
}

#[test]
fn home_takes_back_a_mandate_that_its_successor_does_not_know_of() {
    let (mut old, mut keeper, _) = adopted();
    // This mandate is given after the backup was made.
    let mut spec = adoptable(PartitionPolicy::Autonomous);
    spec.services[0].replicas = 3;
    let asked = old.apply(spec);
    assert_eq!(offers(&old.answer_bids(&asked, EAST)).len(), 1);
    // The adopter has the later generation, and so stays the home.
    for more in [1, 2] {
        let mut spec = adoptable(PartitionPolicy::Autonomous);
        spec.services[0].max_unavailable += more;
        keeper.apply(spec);
    }
    exchange_backups(&mut old, &mut keeper);
    let sent = old.advance(Micros::from_secs(1));
    assert_eq!(recalls(&sent), [2], "{sent:?}");
    assert_eq!(old.restart().home.apps().count(), 1, "not forgotten by a restart");
    let (holder, epoch) = (old.holder(2), Epoch { number: 1, owner: OLD });
    let reminder = M::Holds { term: term(1, holder), epoch, mandate: MandateId(1), replica: replica(0) };
    assert_eq!(successors(&old.receive(holder, reminder)), [], "that leader must still obey the recall");
    old.return_mandate(old.holder(2), 2);
    let epoch = Epoch { number: 1, owner: OLD };
    // The revision `u64::MAX` confirms that a backup was dropped.
    for member in [KEEPER, OTHER] {
        old.receive_backup_message(member, M::BackupStored { app: AppUid(1), epoch, revision: u64::MAX });
    }
    assert_eq!((old.home.apps().count(), old.backup_epoch()), (0, keeper.epoch()));
}

#[test]
fn home_takes_back_a_mandate_whose_number_its_successor_gave_to_another_cluster() {
    let (mut old, mut keeper, _) = adopted();
    let mut spec = adoptable(PartitionPolicy::Autonomous);
    spec.services[0].replicas = 3;
    let asked = old.apply(spec.clone());
    old.answer_bids(&asked, EAST);
    let asked = keeper.apply(spec.clone());
    let given = offers(&keeper.answer_bids(&asked, WEST));
    assert!(given.contains(&(WEST, term(1, WEST), MandateId(1))), "{given:?}");
    assert_eq!((old.holder(2), keeper.holder(2)), (EAST, WEST));
    // The adopter has the later generation, and so stays the home.
    spec.services[0].max_unavailable += 1;
    keeper.apply(spec);
    exchange_backups(&mut old, &mut keeper);
    assert_eq!(recalls(&old.advance(Micros::from_secs(1))), [2], "otherwise it would run twice forever");
}

#[test]
fn home_does_not_retire_for_a_member_that_is_no_keeper() {
    let (mut old, _) = home_and_keeper(PartitionPolicy::Autonomous);
    let records = AppRecords(old.home.records_of(AppUid(1)));
    let thief = MemberId(0xbad);
    let message = M::StoreBackup {
        app: AppUid(1),
        epoch: Epoch { number: 99, owner: thief },
        revision: 1,
        records: wire::encode(&records).unwrap().into(),
    };
    old.receive_backup_message(thief, message);
    assert_eq!(old.epoch(), Some(Epoch { number: 1, owner: OLD }));
}

#[test]
fn deletion_waits_for_every_possible_adopter() {
    let (mut old, mut keeper) = home_and_keeper(PartitionPolicy::Autonomous);
    let sync_keeper = |old: &mut Fixture, keeper: &mut Fixture| {
        old.now = old.now + Micros::from_secs(1);
        old.feed_keepers(&[KEEPER]);
        let sent = old.advance(Micros::from_secs(1));
        for (_, message) in
            sent.into_iter().filter(|(to, m)| *to == KEEPER && matches!(m, M::StoreBackup { .. }))
        {
            for (_, answer) in keeper.receive_backup_message(OLD, message) {
                old.receive_backup_message(KEEPER, answer);
            }
        }
    };
    old.delete();
    for index in 0..2 {
        old.return_mandate(old.holder(index), index);
    }
    sync_keeper(&mut old, &mut keeper);
    assert_eq!(old.home.apps().count(), 1, "the other one could adopt what is deleted");
    let mut out = vec![];
    old.home.handle(old.now + Micros::from_secs(10), HomeInput::Tick, &mut out);
    let waits = HomeNote::DeletionWaits(AppUid(1), AppName::new("a").unwrap(), vec![OTHER]);
    assert!(out.contains(&HomeOutput::Note(waits)), "an event reports the wait: {out:?}");
    assert_eq!(old.home.awaited_members(), BTreeSet::from([OTHER]));
    let others = PeerOverview { forgotten: BTreeSet::from([OTHER]), ..PeerOverview::default() };
    old.feed(HomeInput::Peers(others));
    assert_eq!(old.home.apps().count(), 0, "it is gone for good, and the keeper knows");
    assert_eq!(old.home.awaited_members(), BTreeSet::new());
    // The keeper missed the `DropBackup`. Left alone, it completes the deletion and starts nothing.
    keeper.feed_peers(&[KEEPER], &[]);
    keeper.now = keeper.now + ADOPT_AFTER;
    let sent = keeper.feed_peers(&[KEEPER], &[]);
    assert!(
        offers(&sent).is_empty() && !sent.iter().any(|(_, m)| matches!(m, M::BidRequest { .. })),
        "{sent:?}"
    );
}

/// Returns a `StoreBackup` message from `OLD` with arbitrary records.
fn backup_message(records: Vec<HomeRecord>, revision: u64) -> M {
    let records = wire::encode(&AppRecords(records)).unwrap().into();
    M::StoreBackup { app: AppUid(1), epoch: Epoch { number: 1, owner: OLD }, revision, records }
}

fn applied(spec: AppSpec) -> HomeRecord {
    let epoch = Epoch { number: 1, owner: OLD };
    HomeRecord::Applied { app: AppUid(1), epoch, generation: 1, spec, created: WallTime(1) }
}

#[test]
fn nested_backups_are_refused() {
    let mut keeper = Fixture::for_member(KEEPER, vec![]);
    let mut records = wire::encode(&AppRecords(vec![applied(app(1, 100))])).unwrap();
    let epoch = Epoch { number: 1, owner: OLD };
    // A few hundred levels are enough: each would be decoded recursively inside the outer one.
    for _ in 0..400 {
        let inner = HomeRecord::BackupStored { app: AppUid(1), epoch, revision: 1, records: records.into() };
        records = wire::encode(&AppRecords(vec![applied(app(1, 100)), inner])).unwrap();
    }
    keeper.receive_backup_message(
        OLD,
        M::StoreBackup { app: AppUid(1), epoch, revision: 1, records: records.into() },
    );
    assert_eq!(keeper.backup_epoch(), None);
    keeper.receive_backup_message(OLD, backup_message(vec![applied(app(1, 100))], 2));
    assert_eq!(keeper.backup_epoch(), Some(epoch), "a backup without nesting is stored");
}

#[test]
fn backup_with_too_many_replicas_is_refused() {
    let mut keeper = Fixture::for_member(KEEPER, vec![]);
    let mut spec = app(1, 100);
    spec.services[0].replicas = 2_000;
    keeper.receive_backup_message(OLD, backup_message(vec![applied(spec.clone())], 1));
    assert_eq!(keeper.backup_epoch(), None);
    spec.services = vec![spec.services[0].clone(); 2];
    spec.services.iter_mut().for_each(|service| service.replicas = 600);
    keeper.receive_backup_message(OLD, backup_message(vec![applied(spec)], 2));
    assert_eq!(keeper.backup_epoch(), None, "the limit is on all services together");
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
        keeper.receive_backup_message(OLD, backup_message(vec![applied(spec), record.clone()], 1));
        assert_eq!(keeper.backup_epoch(), None, "{record:?}");
    }
    keeper.receive_backup_message(
        OLD,
        backup_message(vec![applied(adoptable(PartitionPolicy::Autonomous))], 2),
    );
    keeper.feed_peers(&[KEEPER], &[]);
    keeper.now = keeper.now + ADOPT_AFTER;
    keeper.feed_peers(&[KEEPER], &[]);
    let apps: Vec<_> = keeper.home.apps().map(|(uid, app)| (uid, app.deleting)).collect();
    assert_eq!(apps, [(AppUid(1), false), (AppUid(9), false)]);
}

#[test]
fn backups_and_acknowledgements_with_huge_numbers_are_refused() {
    let mut keeper = Fixture::for_member(KEEPER, vec![]);
    let mandate = MandateId(u64::MAX);
    let replica = ReplicaId { app: AppUid(1), service: app(1, 100).services[0].name.clone(), index: 0 };
    let cluster = ClusterName::new("east").unwrap();
    let mandated = HomeRecord::Mandated { replica, mandate, cluster };
    keeper.receive_backup_message(OLD, backup_message(vec![applied(app(1, 100)), mandated], 1));
    assert_eq!(keeper.backup_epoch(), None);
    let mut at_max_generation = applied(app(1, 100));
    if let HomeRecord::Applied { generation, .. } = &mut at_max_generation {
        *generation = u64::MAX;
    }
    keeper.receive_backup_message(OLD, backup_message(vec![at_max_generation], 1));
    assert_eq!(keeper.backup_epoch(), None);

    let mut old = Fixture::for_member(OLD, vec![]);
    old.feed_keepers(&[KEEPER]);
    old.apply(app(1, 100));
    let kept =
        M::BackupStored { app: AppUid(1), epoch: Epoch { number: 1, owner: OLD }, revision: u64::MAX - 1 };
    old.receive_backup_message(KEEPER, kept);
    old.apply(app(2, 100));
    assert_eq!(old.home.apps().next().map(|(_, app)| app.generation), Some(2));
}

/// Returns the recipient and the epoch of each `Successor`.
fn successors(sent: &[(MemberId, M)]) -> Vec<(MemberId, Epoch)> {
    let successor = |(to, message): &(MemberId, M)| match message {
        M::Extension(kind) => Some((*to, kind.get::<Successor>().unwrap()?.read()?.1)),
        _ => None,
    };
    sent.iter().filter_map(successor).collect()
}

#[test]
fn former_home_answers_a_reminder_with_its_successor() {
    let (mut old, mut keeper, _) = adopted();
    let epoch = old.epoch().unwrap();
    let reminder = M::Holds { term: term(1, EAST), epoch, mandate: MandateId(1), replica: replica(0) };
    assert_eq!(successors(&old.receive(EAST, reminder.clone())), [], "it knows of no adoption yet");
    keeper.now = keeper.now + Micros::from_secs(1);
    old.receive_backup_message(KEEPER, backup_sent_to(&keeper.feed_keepers(&[OTHER, WEST]), OLD));
    for mut former in [old.restart(), old] {
        assert_eq!(successors(&former.receive(EAST, reminder.clone())), [(EAST, keeper.epoch().unwrap())]);
    }
}

#[test]
fn home_whose_specification_forbids_adoption_takes_its_application_back() {
    let mut without_delay = adoptable(PartitionPolicy::Autonomous);
    without_delay.context.demands.adopt_after = None;
    for forbidding in [without_delay, adoptable(PartitionPolicy::Fence)] {
        let (mut old, mut keeper, _) = adopted();
        old.apply(forbidding);
        keeper.now = keeper.now + Micros::from_secs(1);
        let backup = backup_sent_to(&keeper.feed_keepers(&[OTHER, WEST]), OLD);
        let mut sent = old.receive_backup_message(KEEPER, backup);
        let epoch = Epoch { number: 3, owner: OLD };
        assert_eq!(successors(&sent), [(EAST, epoch), (WEST, epoch)]);
        assert_eq!(old.restart().epoch(), Some(epoch));
        sent.extend(old.advance(Micros::from_secs(2)));
        keeper.receive_backup_message(OLD, backup_sent_to(&sent, KEEPER));
        assert_eq!(keeper.epoch(), None, "the adopter retires");
    }
}

#[test]
fn home_takes_nothing_back_from_a_member_that_could_never_adopt() {
    let (mut old, _) = home_and_keeper(PartitionPolicy::Fence);
    let stranger = MemberId(23);
    let records = wire::encode(&AppRecords(old.home.records_of(AppUid(1)))).unwrap().into();
    let epoch = Epoch { number: 2, owner: stranger };
    let sent =
        old.receive_backup_message(stranger, M::StoreBackup { app: AppUid(1), epoch, revision: 1, records });
    assert_eq!(successors(&sent), []);
    assert_eq!(old.epoch(), Some(Epoch { number: 1, owner: OLD }));
}

#[test]
fn former_home_names_a_successor_that_has_deleted_the_application() {
    let successor = Epoch { number: 2, owner: KEEPER };
    let mut old = Fixture::for_member(OLD, vec![HomeRecord::Tombstone { app: AppUid(1), epoch: successor }]);
    let epoch = Epoch { number: 1, owner: OLD };
    let reminder = M::Holds { term: term(1, EAST), epoch, mandate: MandateId(1), replica: replica(0) };
    assert_eq!(successors(&old.receive(EAST, reminder)), [(EAST, successor)]);
}

#[test]
fn application_at_rest_gets_a_keeper_once_the_rules_allow_one() {
    use codeco_protocol::api::{API_VERSION, FleetRules};
    let text = format!(
        "apiVersion: {API_VERSION}\nkind: FleetRules\nnamespaces: [{{names: [default], clusters: [east]}}]"
    );
    let mut fixture = Fixture::placed(1);
    fixture.home.set_fleet_rules(Some(FleetRules::parse(&text).unwrap().into()));
    fixture.feed_keepers(&[KEEPER]);
    fixture.advance(Micros::from_secs(1));
    fixture.advance(Micros::from_secs(1));
    let hubs = PeerOverview { hubs: BTreeSet::from([KEEPER]), ..PeerOverview::default() };
    backup_sent_to(&fixture.feed(HomeInput::Peers(hubs)), KEEPER);
}

#[test]
fn standby_adopts_whatever_its_rank_if_the_other_backup_is_outdated() {
    let (_, original) = home_and_keeper(PartitionPolicy::Autonomous);
    let outdated = Epoch { number: 0, owner: OLD };
    for (own, other) in [(KEEPER, OTHER), (OTHER, KEEPER)] {
        let mut standby = Fixture::for_member(own, original.journal.clone());
        standby.feed_peers(&[own, other], &[(other, outdated)]);
        standby.now = standby.now + ADOPT_AFTER;
        standby.feed_peers(&[own, other], &[(other, outdated)]);
        assert_eq!(standby.epoch(), Some(Epoch { number: 2, owner: own }));
    }
}

#[test]
fn restarted_home_repeats_only_unanswered_backup_requests_at_the_resend_interval() {
    let asked = |sent: Vec<(MemberId, M)>| -> Vec<MemberId> {
        let requests = sent.iter().filter(|(_, message)| matches!(message, M::RequestBackup { .. }));
        requests.map(|(to, _)| *to).collect()
    };
    let mut restarted = home_and_keeper(PartitionPolicy::Autonomous).0.restart();
    let half_interval = Micros(restarted.home.config.resend.0 / 2);
    assert_eq!(asked(restarted.feed_keepers(&[KEEPER, OTHER])), [KEEPER, OTHER]);
    let answer = codeco_protocol::messages::BackupAnswer::Unknown;
    restarted.receive_backup_message(OTHER, M::BackupReply { app: AppUid(1), answer });
    assert_eq!(asked(restarted.advance(half_interval)), []);
    assert_eq!(asked(restarted.advance(half_interval)), [KEEPER], "the interval has passed");
    assert_eq!(asked(restarted.advance(INQUIRY_MAX)), [], "the inquiry has timed out");
}

#[test]
fn deletion_reports_its_wait_for_standbys_once_and_ten_seconds_after_the_last_return() {
    let (mut old, _) = home_and_keeper(PartitionPolicy::Autonomous);
    let notes_after = |old: &mut Fixture, seconds| {
        old.notes.clear();
        old.advance(Micros::from_secs(seconds));
        old.notes.clone()
    };
    old.delete();
    assert!([1, 20].map(|seconds| notes_after(&mut old, seconds)).iter().all(Vec::is_empty));
    for index in 0..2 {
        old.return_mandate(old.holder(index), index);
    }
    // The backup that `KEEPER` has acknowledged lacks the deletion.
    let waits = HomeNote::DeletionWaits(AppUid(1), AppName::new("a").unwrap(), vec![KEEPER, OTHER]);
    let notes = [1, 9, 1, 1, 20].map(|seconds| notes_after(&mut old, seconds));
    assert_eq!(notes, [vec![], vec![], vec![waits], vec![], vec![]]);
}

#[test]
fn deletion_waits_for_the_former_home_unless_it_was_taken_over_or_forgotten() {
    for (taken_over, forgotten, waits) in [(false, OTHER, true), (true, OTHER, false), (false, OLD, false)] {
        let mut journal =
            vec![inquiry::created(), HomeRecord::FormerHome { app: AppUid(1), former: Some(OLD) }];
        journal.extend(taken_over.then_some(HomeRecord::TakenOver { app: AppUid(1) }));
        let mut fixture = Fixture::from_journal(journal);
        fixture.feed(HomeInput::Peers(PeerOverview {
            forgotten: [forgotten].into(),
            ..PeerOverview::default()
        }));
        fixture.advance(INQUIRY_MAX);
        fixture.delete();
        assert_eq!(fixture.home.app(AppUid(1)).is_some(), waits, "{taken_over}, {forgotten:?}");
    }
}

#[test]
fn retired_home_leaves_a_lost_assignment_to_the_successor_that_knows_it() {
    use super::inquiry::{assigned, created, lost};
    let retired = HomeRecord::Retired { app: AppUid(1), common: vec![(replica(0), MandateId(1))] };
    let mut fixture =
        Fixture::from_journal(vec![created(), assigned(1, EAST), lost(1), assigned(2, WEST), retired]);
    assert_eq!(fixture.recalls_after(Micros::from_secs(1)), [(WEST, MandateId(2))]);
}

#[test]
fn reminder_gets_the_gossiped_successor_only_if_the_home_has_nothing_to_recall() {
    use super::inquiry::{EPOCH, NEXT_EPOCH, applied_as, assigned, created, reminder};
    let claimed = Epoch { owner: KEEPER, ..NEXT_EPOCH };
    let retired = HomeRecord::Retired { app: AppUid(1), common: vec![] };
    for (journal, expected) in [
        (vec![], Some(claimed)),
        (vec![applied_as(app(1, 100), NEXT_EPOCH, 1)], Some(NEXT_EPOCH)),
        (vec![created(), assigned(1, EAST), retired], None),
        (vec![HomeRecord::Tombstone { app: AppUid(1), epoch: EPOCH }], None),
    ] {
        let mut fixture = Fixture::from_journal(journal);
        let AppContext { namespace, name, uid, .. } = app(1, 100).context;
        let claims = vec![Claim { namespace, name, uid, epoch: claimed, deleting: false }];
        fixture.feed(HomeInput::Peers(PeerOverview { claims, ..PeerOverview::default() }));
        let sent = fixture.receive(EAST, reminder(EAST, EPOCH, 1));
        assert_eq!(successors(&sent), Vec::from_iter(expected.map(|epoch| (EAST, epoch))));
    }
}
