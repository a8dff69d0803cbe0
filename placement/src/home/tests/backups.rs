//! Tests of application backups on other members.

use super::*;

const KEEPER: MemberId = MemberId(7);

/// Returns the revision last sent to the keeper.
fn sent_revision(sent: &[(MemberId, M)]) -> u64 {
    let mut revisions = sent.iter().filter_map(|(to, message)| match message {
        M::Keep { revision, .. } if *to == KEEPER => Some(*revision),
        _ => None,
    });
    revisions.next_back().unwrap()
}

impl Fixture {
    fn acknowledge(&mut self, revision: u64) {
        let message = M::Kept { app: AppUid(1), epoch: Epoch { number: 1, owner: HOME }, revision };
        self.feed(HomeInput::Backup { from: KEEPER, message });
    }

    fn keepers(&self) -> usize {
        self.home.apps().next().unwrap().1.keepers().count()
    }
}

#[test]
fn specification_is_durable_once_a_copy_has_it_whatever_was_decided_since() {
    let mut play = Fixture::new();
    play.feed(HomeInput::Keepers(vec![KEEPER]));
    let asked = play.apply(app(2, 100));
    let first = sent_revision(&asked);
    play.bids(&asked, EAST);
    assert_eq!(play.keepers(), 0);
    play.acknowledge(first);
    assert_eq!(play.keepers(), 1, "mandates that were given meanwhile are no part of the specification");
    let second = sent_revision(&[play.apply(app(2, 200)), play.advance(Micros::from_secs(1))].concat());
    play.acknowledge(first);
    assert_eq!(play.keepers(), 0, "that copy is of the specification before");
    play.acknowledge(second);
    assert_eq!(play.keepers(), 1);
}

#[test]
fn home_that_hears_of_many_replicas_at_once_does_what_it_does_one_by_one() {
    let play = |at_once: bool| {
        let mut play = Fixture::new();
        let asked = play.apply(app(3, 100));
        play.bids(&asked, EAST);
        let told = |index: u32| HomeInput::Message {
            from: play.holder(index),
            cluster: cluster(play.holder(index)),
            message: M::Accepted {
                term: term(1, play.holder(index)),
                mandate: MandateId(1),
                replica: replica(index),
                generation: 1,
                node: NodeName::new("n").unwrap(),
                token: Token { term: term(1, play.holder(index)), ..Token::default() },
                run: RunPhase::Ready,
                leaving: DrainOutlook::NotDraining,
                number: 0,
                uplink: Default::default(),
            },
        };
        let inputs: Vec<HomeInput> = (0..3).map(told).collect();
        let mut out = Vec::new();
        if at_once {
            play.home.handle_all(play.now, inputs, &mut out);
        } else {
            inputs.into_iter().for_each(|input| play.home.handle(play.now, input, &mut out));
        }
        play.write(out);
        (play.home.snapshot(), play.home.progress(AppUid(1), &replica(0).service))
    };
    assert_eq!(play(true), play(false));
    assert_eq!(play(true).1.current, 3);
}
