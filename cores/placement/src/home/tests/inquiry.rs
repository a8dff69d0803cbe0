//! Tests of a starting home that checks its journal against its standbys and the leaders.

use codeco_protocol::messages::BackupAnswer;
use codeco_protocol::wire::Opaque;

use super::adoption::{KEEPER, OTHER};
use super::*;

/// An epoch high enough to come from a clock, without which no forgotten application is restored.
pub(super) const EPOCH: Epoch = Epoch { number: 2_000_000, owner: HOME };
pub(super) const NEXT_EPOCH: Epoch = Epoch { number: EPOCH.number + 1, ..EPOCH };

pub(super) fn applied_as(spec: AppSpec, epoch: Epoch, generation: u64) -> HomeRecord {
    HomeRecord::Applied { app: spec.context.uid, epoch, generation, spec, created: WallTime(0) }
}

pub(super) fn created() -> HomeRecord {
    applied_as(app(1, 100), EPOCH, 1)
}

pub(super) fn assigned(id: u64, lead: MemberId) -> HomeRecord {
    HomeRecord::Mandated { replica: replica(0), mandate: MandateId(id), cluster: cluster(lead) }
}

pub(super) fn lost(id: u64) -> HomeRecord {
    HomeRecord::Lost { replica: replica(0), mandate: MandateId(id), recalled: false }
}

pub(super) fn returned(id: u64) -> HomeRecord {
    HomeRecord::HandedBack { replica: replica(0), mandate: MandateId(id) }
}

pub(super) fn backup_of(record: HomeRecord) -> Opaque {
    AppRecords(vec![record]).into_backup().unwrap()
}

pub(super) fn stored(uid: u128, epoch: Epoch) -> HomeRecord {
    let records = backup_of(applied_as(scale::numbered(uid), epoch, 1));
    HomeRecord::BackupStored { app: AppUid(uid), epoch, revision: 1, records }
}

pub(super) fn reminder(lead: MemberId, epoch: Epoch, id: u64) -> M {
    M::Holds { term: term(1, lead), epoch, mandate: MandateId(id), replica: replica(0) }
}

fn tombstone(epoch: Epoch) -> HomeRecord {
    HomeRecord::Tombstone { app: AppUid(1), epoch }
}

fn reply(answer: BackupAnswer) -> M {
    M::BackupReply { app: AppUid(1), answer }
}

fn state_after(records: &[HomeRecord]) -> App {
    Home::app_of(AppUid(1), records, &[]).unwrap()
}

#[test]
fn application_is_behind_exactly_the_later_stages_of_its_history() {
    // The records of one stage make no progress that a backup could prove.
    let stages = [
        vec![created()],
        vec![assigned(1, EAST)],
        vec![HomeRecord::Recalling { replica: replica(0), mandate: MandateId(1) }, returned(1)],
        vec![assigned(2, EAST), lost(2)],
        vec![assigned(3, WEST)],
        vec![HomeRecord::Finished { replica: replica(0), generation: 1 }],
        vec![applied_as(app(1, 200), EPOCH, 2)],
        vec![applied_as(app(1, 200), NEXT_EPOCH, 2)],
        vec![HomeRecord::Deleting { app: AppUid(1) }, returned(3)],
    ];
    let (mut journal, mut states) = (vec![], vec![]);
    for (stage, records) in stages.into_iter().enumerate() {
        for record in records {
            journal.push(record);
            states.push((stage, state_after(&journal)));
        }
    }
    for (our_stage, ours) in &states {
        for (their_stage, theirs) in &states {
            assert_eq!(ours.is_behind(theirs), our_stage < their_stage, "{our_stage} and {their_stage}");
        }
    }
}

#[test]
fn standby_gives_a_backup_only_to_its_home_and_reports_a_deletion_only_if_it_has_no_application() {
    let records = backup_of(applied_as(scale::numbered(1), EPOCH, 1));
    let adopted = applied_as(app(0, 100), Epoch { owner: KEEPER, ..NEXT_EPOCH }, 1);
    for (journal, asker, expected) in [
        (vec![stored(1, EPOCH)], HOME, BackupAnswer::Stored(records)),
        (vec![stored(1, EPOCH)], OTHER, BackupAnswer::Unknown),
        (vec![tombstone(EPOCH)], HOME, BackupAnswer::Deleted(EPOCH)),
        (vec![tombstone(EPOCH), adopted], HOME, BackupAnswer::Unknown),
    ] {
        let mut standby = Fixture::for_member(KEEPER, journal);
        let sent = standby.receive_backup_message(asker, M::RequestBackup { app: AppUid(1) });
        assert_eq!(sent, [(asker, reply(expected))]);
    }
}

#[test]
fn home_has_forgotten_only_its_own_application_of_which_it_has_no_trace() {
    assert!(Fixture::new().home.has_forgotten(AppUid(1), EPOCH));
    assert!(!Fixture::new().home.has_forgotten(AppUid(1), Epoch { owner: OTHER, ..EPOCH }));
    for trace in [created(), stored(1, Epoch { owner: OTHER, ..NEXT_EPOCH }), tombstone(EPOCH)] {
        assert!(
            !Fixture::from_journal(vec![trace.clone()]).home.has_forgotten(AppUid(1), EPOCH),
            "{trace:?}"
        );
    }
}

#[test]
fn emptied_home_restores_a_gossiped_backup_and_then_asks_the_other_standby() {
    let request = M::RequestBackup { app: AppUid(1) };
    let mut fixture = Fixture::new();
    fixture.feed_keepers(&[KEEPER, OTHER]);
    assert_eq!(fixture.feed_peers(&[KEEPER], &[(KEEPER, EPOCH)]), [(KEEPER, request.clone())]);
    assert_eq!(fixture.advance(Micros::from_millis(100)), [], "the answer may be on its way");
    fixture.receive_backup_message(KEEPER, reply(BackupAnswer::Stored(backup_of(created()))));
    assert!(fixture.advance(Micros::from_secs(1)).contains(&(OTHER, request)));
    fixture.receive_backup_message(OTHER, reply(BackupAnswer::Deleted(EPOCH)));
    assert!(fixture.journal.contains(&HomeRecord::Deleting { app: AppUid(1) }));
}

#[test]
fn answer_of_a_standby_that_was_not_asked_deletes_nothing() {
    let mut fixture = Fixture::placed(1);
    fixture.receive_backup_message(KEEPER, reply(BackupAnswer::Deleted(EPOCH)));
    assert!(!fixture.home.app(AppUid(1)).unwrap().deleting);
}

#[test]
fn emptied_home_deletes_the_earlier_of_two_restored_namesakes() {
    for order in [[(1, EPOCH), (2, NEXT_EPOCH)], [(2, NEXT_EPOCH), (1, EPOCH)]] {
        let mut fixture = Fixture::new();
        for (uid, epoch) in order {
            let mut spec = app(1, 100);
            spec.context.uid = AppUid(uid);
            let answer = BackupAnswer::Stored(backup_of(applied_as(spec, epoch, 1)));
            fixture.receive_backup_message(KEEPER, M::BackupReply { app: AppUid(uid), answer });
        }
        let live = fixture.home.apps().filter(|(_, app)| !app.deleting).map(|(uid, _)| uid);
        assert_eq!(live.collect::<Vec<_>>(), [AppUid(2)]);
    }
}

#[test]
fn unknown_assignment_is_learnt_only_by_a_restarted_home_under_its_epoch_after_its_standbys_answer() {
    let learns = |fixture: &mut Fixture, epoch| {
        fixture.receive(WEST, reminder(WEST, epoch, 2));
        fixture.journal.contains(&assigned(2, WEST))
    };
    assert!(!learns(&mut Fixture::placed(1), Epoch { number: 1, owner: HOME }), "its journal is complete");

    let backed_up = HomeRecord::GivenTo { app: AppUid(1), member: KEEPER };
    let mut fixture = Fixture::from_journal(vec![created(), backed_up]);
    assert!(!learns(&mut fixture, EPOCH));
    fixture.receive_backup_message(KEEPER, reply(BackupAnswer::Unknown));
    assert!(!learns(&mut fixture, NEXT_EPOCH));
    assert!(learns(&mut fixture, EPOCH));
}

#[test]
fn reminder_is_answered_with_a_recall_only_if_the_journal_shows_the_assignment_to_be_void() {
    let reassigned = vec![created(), assigned(1, EAST), returned(1), assigned(2, EAST)];
    for (journal, lead, id, is_void) in [
        (reassigned.clone(), EAST, 2, false),
        (reassigned.clone(), EAST, 1, true),
        (reassigned, WEST, 2, true),
        (vec![tombstone(EPOCH)], EAST, 1, true),
        (vec![tombstone(Epoch { number: 1, ..EPOCH })], EAST, 1, false),
        (vec![tombstone(Epoch { owner: OTHER, ..NEXT_EPOCH })], EAST, 1, false),
    ] {
        let sent = Fixture::from_journal(journal.clone()).receive(lead, reminder(lead, EPOCH, id));
        assert_eq!(!recalls(&sent).is_empty(), is_void, "{id} at {lead:?} after {journal:?}");
    }
}

#[test]
fn cluster_that_holds_a_replica_blocks_its_placement_only_if_the_journal_may_lack_the_assignment() {
    let mut never_restarted = Fixture::new();
    never_restarted.apply(app(1, 100));
    let fenced = HomeRecord::Lost { replica: replica(0), mandate: MandateId(1), recalled: true };
    for (mut fixture, is_placed) in [
        (Fixture::from_journal(vec![created()]), false),
        (Fixture::from_journal(vec![created(), assigned(1, EAST), fenced]), true),
        (never_restarted, true),
    ] {
        let mut asked = fixture.until_asked(Micros::from_secs(5));
        for (lead, message) in asked.extract_if(.., |(lead, _)| *lead == EAST) {
            let M::BidRequest { request, demands, .. } = message else { continue };
            let lines = vec![BidLine { answer: Err(Refusal::HeldHere), ..no_room(&demands[0]) }];
            fixture.receive(lead, M::Bid { request, term: term(1, lead), cluster: cluster(lead), lines });
        }
        assert_eq!(!offers(&fixture.answer_bids(&asked, WEST)).is_empty(), is_placed);
    }
}

#[test]
fn deletion_under_another_epoch_counts_only_if_the_home_of_that_epoch_reports_it() {
    for (owner, is_deleted) in [(KEEPER, true), (OTHER, false)] {
        let mut spec = app(1, 100);
        spec.context.demands.adopt_after = Some(Micros::from_secs(10));
        let backed_up = HomeRecord::GivenTo { app: AppUid(1), member: KEEPER };
        let mut fixture = Fixture::from_journal(vec![applied_as(spec, EPOCH, 1), backed_up]);
        fixture.receive_backup_message(KEEPER, reply(BackupAnswer::Deleted(Epoch { owner, ..NEXT_EPOCH })));
        assert_eq!(fixture.journal.contains(&HomeRecord::Deleting { app: AppUid(1) }), is_deleted);
    }
}
