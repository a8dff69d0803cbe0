//! Tests of application backups on other members. A *revision* numbers the backups of an application.

use super::*;

const KEEPER: MemberId = MemberId(7);

/// Returns the revision last sent to the keeper.
fn sent_revision(sent: &[(MemberId, M)]) -> u64 {
    let mut revisions = sent.iter().filter_map(|(to, message)| match message {
        M::StoreBackup { revision, .. } if *to == KEEPER => Some(*revision),
        _ => None,
    });
    revisions.next_back().unwrap()
}

impl Fixture {
    fn acknowledge(&mut self, revision: u64) {
        let message = M::BackupStored { app: AppUid(1), epoch: Epoch { number: 1, owner: HOME }, revision };
        self.feed(HomeInput::Backup { from: KEEPER, message });
    }

    /// Returns the number of keepers that have the current specification on disk.
    fn keepers(&self) -> usize {
        self.home.apps().next().unwrap().1.keepers().count()
    }
}

#[test]
fn specification_is_durable_once_any_backup_contains_it() {
    let mut fixture = Fixture::new();
    fixture.feed(HomeInput::Keepers(vec![KEEPER]));
    // Two replicas of 100 millicores each; the second specification asks for 200.
    let asked = fixture.apply(app(2, 100));
    let first = sent_revision(&asked);
    fixture.answer_bids(&asked, EAST);
    assert_eq!(fixture.keepers(), 0);
    fixture.acknowledge(first);
    assert_eq!(fixture.keepers(), 1, "mandates that were given meanwhile are no part of the specification");
    let second = sent_revision(&[fixture.apply(app(2, 200)), fixture.advance(Micros::from_secs(1))].concat());
    fixture.acknowledge(first);
    assert_eq!(fixture.keepers(), 0, "that backup has the previous specification");
    fixture.acknowledge(second);
    assert_eq!(fixture.keepers(), 1);
}

#[test]
fn home_gives_the_same_result_for_batched_and_single_inputs() {
    // Delivers three reports of ready copies, and returns the home's state and the rollout's progress.
    let run = |at_once: bool| {
        let mut fixture = Fixture::new();
        let asked = fixture.apply(app(3, 100));
        fixture.answer_bids(&asked, EAST);
        let report = |index: u32| HomeInput::Message {
            from: fixture.holder(index),
            cluster: cluster(fixture.holder(index)),
            message: M::Accepted {
                term: term(1, fixture.holder(index)),
                mandate: MandateId(1),
                replica: replica(index),
                generation: 1,
                node: NodeName::new("n").unwrap(),
                token: Token { term: term(1, fixture.holder(index)), ..Token::default() },
                run: RunPhase::Ready,
                leaving: DrainOutlook::NotDraining,
                number: next_report_number(),
                uplink: Default::default(),
            },
        };
        let inputs: Vec<HomeInput> = (0..3).map(report).collect();
        let mut out = Vec::new();
        if at_once {
            fixture.home.handle_all(fixture.now, inputs, &mut out);
        } else {
            inputs.into_iter().for_each(|input| fixture.home.handle(fixture.now, input, &mut out));
        }
        fixture.carry_out(out);
        (fixture.home.snapshot(), fixture.home.progress(AppUid(1), &replica(0).service))
    };
    assert_eq!(run(true), run(false));
    // All three replicas serve the current specification.
    assert_eq!(run(true).1.current, 3);
}

#[test]
fn keeper_without_a_session_is_called_until_it_has_dropped_a_deleted_application() {
    let mut fixture = Fixture::new();
    fixture.feed(HomeInput::Keepers(vec![KEEPER]));
    let revision = sent_revision(&fixture.apply(app(0, 100)));
    fixture.acknowledge(revision);
    let holders = [(AppUid(1), vec![(KEEPER, Epoch { number: 1, owner: HOME })])].into();
    fixture.feed(HomeInput::Peers(PeerOverview {
        alive: [KEEPER].into(),
        holders,
        ..PeerOverview::default()
    }));
    // It leads no longer.
    fixture.feed(HomeInput::Keepers(Vec::new()));
    assert!(fixture.home.awaited_members().is_empty());
    fixture.delete();
    fixture.advance(Micros::from_secs(1));
    assert_eq!(fixture.home.apps().count(), 0);
    assert_eq!(fixture.home.awaited_members(), [KEEPER].into());
    fixture.feed(HomeInput::Keepers(vec![KEEPER]));
    let sent = fixture.advance(Micros::from_secs(10));
    assert!(sent.iter().any(|(to, message)| *to == KEEPER && matches!(message, M::DropBackup { .. })));
    fixture.acknowledge(u64::MAX);
    assert!(fixture.home.awaited_members().is_empty());
}

#[test]
fn standby_that_confirms_a_dropped_backup_does_not_count_as_having_one() {
    let mut fixture = Fixture::new();
    fixture.feed(HomeInput::Keepers(vec![KEEPER]));
    fixture.apply(app(1, 100));
    fixture.acknowledge(u64::MAX);
    assert_eq!(fixture.keepers(), 0);
}

/// A standby takes no backup again after a drop, so a home that crashed in between could never finish the deletion.
#[test]
fn removal_is_journalled_before_a_standby_is_told_to_drop_its_backup() {
    let mut fixture = Fixture::new();
    fixture.feed(HomeInput::Keepers(vec![KEEPER]));
    let revision = sent_revision(&fixture.apply(app(0, 100)));
    fixture.acknowledge(revision);
    let (context, mut out) = (app(0, 100).context, vec![]);
    fixture.home.delete(fixture.now, &context.namespace, &context.name, &mut out).unwrap();
    let removed = out.iter().position(|it| matches!(it, HomeOutput::Journal(HomeRecord::Removed { .. })));
    let dropped =
        out.iter().position(|it| matches!(it, HomeOutput::Send { message: M::DropBackup { .. }, .. }));
    assert!(removed.unwrap() < dropped.unwrap(), "{out:?}");
}
