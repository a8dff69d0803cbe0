//! A member on a busy machine: its ticks are late, or it starts together with many others.

use super::*;

/// Returns a ring in which all observers of member 4 have voted against it at 6,000 ms, at the last tick
/// before the verdict.
fn ring_before_a_verdict() -> Ring {
    let mut ring = ring_of(&[2, 3, 4]);
    run(&mut ring, 0, 6_000, &[2, 3, 4]);
    for observer in [2, 3] {
        let rumor = vote(observer, 4, life(1, 0), 1);
        feed(&mut ring, 6_000, MembershipInput::Rumor { from: MemberId(observer), rumor });
    }
    assert!(changes(&run(&mut ring, 6_000, 7_100, &[2, 3])).is_empty());
    ring
}

#[test]
fn late_tick_leaves_time_to_read_a_queued_refutation() {
    let mut ring = ring_before_a_verdict();
    assert_eq!(changes(&feed(&mut ring, 7_550, MembershipInput::Tick)), []);
    assert_eq!(changes(&announce_life(&mut ring, 7_550, 4, life(1, 1))), [(4, Liveness::Alive)]);
}

#[test]
fn member_whose_ticks_are_all_late_still_declares_a_death() {
    let mut ring = ring_before_a_verdict();
    feed(&mut ring, 7_400, MembershipInput::Tick);
    assert_eq!(changes(&feed(&mut ring, 7_700, MembershipInput::Tick)), [(4, Liveness::Dead)]);
}

/// Returns the members that member 1 dials or waits for, while it hears of a hundred others that began their
/// lives at `started`, ten at a time.
fn neighbours_while_others_arrive(started: u64) -> (Ring, BTreeSet<u32>) {
    let mut ring = Ring::new(RingConfig::lan(), member(1), 100_000, 7, ms(0));
    (2..=101).for_each(|id| drop(feed(&mut ring, 0, MembershipInput::Discovered(member(id)))));
    feed(&mut ring, 0, MembershipInput::Connected(member(2)));
    let mut neighbours = BTreeSet::new();
    for (at, first) in (0..).step_by(200).zip((2..=101).step_by(10)) {
        let rumor = Rumor::Living((first..first + 10).map(|id| (member(id), life(started, 0))).collect());
        feed(&mut ring, at, MembershipInput::Rumor { from: MemberId(2), rumor });
        run(&mut ring, at, at + 200, &[2]);
        neighbours.extend(ring.graph.neighbours(ring.me));
    }
    (ring, neighbours)
}

#[test]
fn members_that_start_together_choose_their_neighbours_once() {
    let (mut ring, early) = neighbours_while_others_arrive(101_000);
    assert_eq!(early, BTreeSet::new());
    run(&mut ring, 2_000, 3_500, &[2]);
    assert_eq!(ring.graph.len(), 101);
    assert!(!neighbours_while_others_arrive(1).1.is_empty(), "a running cluster is joined at once");
}

#[test]
fn member_of_a_crowd_waits_longer_and_then_dials_one_neighbour_a_second() {
    let dials_in_ten_seconds = |is_crowd: bool| {
        let (mut ring, _) = neighbours_while_others_arrive(101_000);
        feed(&mut ring, 2_000, MembershipInput::Connected(member(3)));
        let mut dials = 0;
        for at in (2_000..10_500).step_by(500) {
            ring.set_crowded(ms(at), is_crowd);
            let out = run(&mut ring, at, at + 500, &[2, 3]);
            dials += out.iter().filter(|output| matches!(output, MembershipOutput::Dial(_))).count();
        }
        dials
    };
    // The last member arrives at 1.8 s, so a crowd's view has settled at 7.8 s.
    assert_eq!(dials_in_ten_seconds(true), 3);
    assert!(dials_in_ten_seconds(false) > 5);
}

#[test]
fn many_late_answers_at_once_lengthen_the_timeouts_of_a_hub_and_a_few_do_not() {
    let window_after = |late: u128| {
        let site = |id: u128| Identity {
            role: Role::Node(ClusterName::new(format!("site-{id}")).unwrap()),
            id: MemberId(id),
        };
        let mut ring = Ring::new(RingConfig::lan(), hub(), 1, 7, ms(0));
        (1..=40).for_each(|id| drop(feed(&mut ring, 0, MembershipInput::Connected(site(id)))));
        run(&mut ring, 0, 10_000, &Vec::from_iter(1..=40));
        (1..=late).for_each(|id| drop(feed(&mut ring, 10_000, MembershipInput::Doubt(MemberId(id)))));
        let suspected = changes(&run(&mut ring, 10_000, 11_200, &Vec::from_iter(late + 1..=40)));
        assert_eq!(suspected, Vec::from_iter((1..=late).map(|id| (id, Liveness::Suspect))));
        for id in 1..=late {
            let probe = Probe::Pong { sequence: 0, view: 0 };
            feed(&mut ring, 11_200, MembershipInput::Probe { from: MemberId(id), probe });
        }
        ring.window()
    };
    assert_eq!(window_after(3), Micros::from_millis(900));
    assert_eq!(window_after(20), Micros::from_millis(1_800));
}
