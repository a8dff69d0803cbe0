//! Tests of failure detection: inputs to a `Ring`, the detector of member 1, and the outputs expected. A vote
//! is an observer's claim that a member is silent; the member refutes it by announcing a higher `Life`.
//! Members are given by their ids, and times in ms.

mod pace;
mod stalls;

use codeco_protocol::gossip::LIST_MAX;
use codeco_protocol::ids::{ClusterName, Role};

use super::*;
use crate::DisconnectReason;

fn member(id: u128) -> Identity {
    Identity { role: Role::Node(ClusterName::new("c").unwrap()), id: MemberId(id) }
}

fn hub() -> Identity {
    Identity { role: Role::Hub, id: MemberId(99) }
}

const fn ms(millis: u64) -> BootTime {
    BootTime(millis * 1_000)
}

fn life(started: u64, refutations: u32) -> Life {
    Life { started, refutations }
}

/// Returns a healthy ring for member 1, connected to `others`, which are all alive in life 1.
fn ring_of(others: &[u128]) -> Ring {
    // The life starts at 1, and the seed is 7.
    let mut ring = Ring::new(RingConfig::lan(), member(1), 1, 7, ms(0));
    ring.health.decay(ms(10_000));
    for other in others {
        feed(&mut ring, 0, MembershipInput::Connected(member(*other)));
        announce_life(&mut ring, 0, *other, life(1, 0));
    }
    ring
}

fn feed(ring: &mut Ring, millis: u64, input: MembershipInput) -> Vec<MembershipOutput> {
    let mut out = Vec::new();
    ring.handle(ms(millis), input, &mut out);
    out
}

fn announce_life(ring: &mut Ring, millis: u64, other: u128, life: Life) -> Vec<MembershipOutput> {
    let rumor = Rumor::Alive { member: member(other), life };
    feed(ring, millis, MembershipInput::Rumor { from: MemberId(other), rumor })
}

/// Ticks every 50 ms in `from..to`; the members in `answering` answer every ping.
fn run(ring: &mut Ring, from: u64, to: u64, answering: &[u128]) -> Vec<MembershipOutput> {
    let mut all = Vec::new();
    for at in (from..to).step_by(50) {
        let out = feed(ring, at, MembershipInput::Tick);
        for output in &out {
            if let MembershipOutput::Send { to, probe: Probe::Ping { sequence, view, .. } } = output
                && answering.contains(&to.0)
            {
                let probe = Probe::Pong { sequence: *sequence, view: *view };
                all.extend(feed(ring, at, MembershipInput::Probe { from: *to, probe }));
            }
        }
        all.extend(out);
    }
    all
}

fn changes(out: &[MembershipOutput]) -> Vec<(u128, Liveness)> {
    out.iter()
        .filter_map(|o| match o {
            MembershipOutput::Changed { member, liveness } => Some((member.id.0, *liveness)),
            _ => None,
        })
        .collect()
}

/// Returns `observer`'s active vote against `life` of `target`. A higher `number` supersedes a lower one.
fn vote(observer: u128, target: u128, life: Life, number: u64) -> Rumor {
    Rumor::Vote { observer: MemberId(observer), target: MemberId(target), life, active: true, number }
}

#[test]
fn membership_death_takes_two_votes_except_in_a_pair() {
    let mut ring = ring_of(&[2, 3, 4]);
    let out = run(&mut ring, 0, 6_000, &[2, 3]);
    assert_eq!(changes(&out), [(4, Liveness::Suspect)], "one vote of three observers");
    let rumor = vote(2, 4, life(1, 0), 1);
    feed(&mut ring, 6_000, MembershipInput::Rumor { from: MemberId(2), rumor });
    let out = run(&mut ring, 6_050, 8_000, &[2, 3]);
    assert_eq!(changes(&out), [(4, Liveness::Dead)]);

    let mut pair = ring_of(&[2]);
    // With the hub answering, this member does not consider itself cut off.
    feed(&mut pair, 0, MembershipInput::Connected(hub()));
    let out = run(&mut pair, 0, 6_000, &[99]);
    assert_eq!(changes(&out), [(2, Liveness::Suspect), (2, Liveness::Dead)]);
}

#[test]
fn membership_accepts_a_refutation_and_backs_off() {
    let mut ring = ring_of(&[2, 3, 4]);
    run(&mut ring, 0, 3_000, &[2, 3]);
    let rumor = Rumor::Alive { member: member(4), life: life(1, 1) };
    let out = feed(&mut ring, 3_000, MembershipInput::Rumor { from: MemberId(2), rumor });
    assert_eq!(changes(&out), [(4, Liveness::Alive)]);
    // Member 4 stays silent, but a refuted observer does not vote again for 10 s.
    let out = run(&mut ring, 3_050, 12_000, &[2, 3]);
    assert!(changes(&out).is_empty(), "{:?}", changes(&out));
    let out = run(&mut ring, 12_000, 16_000, &[2, 3]);
    assert_eq!(changes(&out), [(4, Liveness::Suspect)]);
}

#[test]
fn membership_refutes_a_vote_against_itself() {
    let mut ring = ring_of(&[2, 3]);
    let rumor = vote(2, 1, life(1, 0), 1);
    let out = feed(&mut ring, 100, MembershipInput::Rumor { from: MemberId(2), rumor: rumor.clone() });
    let has_refutation = |out: &[MembershipOutput]| {
        out.iter().any(|o| {
            matches!(o, MembershipOutput::SendRumor { rumor: Rumor::Alive { member: m, life: l }, .. }
                if *m == member(1) && *l == life(1, 1))
        })
    };
    assert!(has_refutation(&out), "{out:?}");
    let out = feed(&mut ring, 200, MembershipInput::Rumor { from: MemberId(3), rumor });
    assert!(out.is_empty(), "that was about an earlier life: {out:?}");
}

#[test]
fn membership_false_alarms_lengthen_the_probe_timeout() {
    let mut ring = ring_of(&[2, 3, 4]);
    let (mut at, mut waits) = (0, vec![]);
    for _ in 0..4 {
        let silent_from = at;
        loop {
            at += 50;
            let out = run(&mut ring, at, at + 50, &[2, 3]);
            if changes(&out).contains(&(4, Liveness::Suspect)) {
                break;
            }
            assert!(at < silent_from + 20_000, "never");
        }
        // The wait counts from the first unanswered ping, whose place in the period varies.
        let edge = ring.edges.get(ring.members.find(MemberId(4)).unwrap()).unwrap();
        waits.push(ms(at).since(edge.probe_state.awaiting.unwrap()).0 / 1_000);
        // The peer answers again, long enough for this member's health to recover.
        run(&mut ring, at + 50, at + 4_000, &[2, 3, 4]);
        at += 4_000;
    }
    assert!(waits[0] < 2_500, "{waits:?}");
    // Each false alarm doubles the probe timeout, up to two times.
    assert!(waits[1] >= waits[0] + 700 && waits[2] >= waits[1] + 1_500, "{waits:?}");
    assert!(waits[3] < 6_000, "within bounds: {waits:?}");
}

#[test]
fn membership_list_exchanges_back_off_while_views_differ() {
    let mut ring = ring_of(&[2]);
    let mut exchanged = vec![];
    for at in (0..30_000).step_by(50) {
        // The digest 77 differs from the ring's own, so the views never agree.
        let probe = Probe::Pong { sequence: 0, view: 77 };
        feed(&mut ring, at, MembershipInput::Probe { from: MemberId(2), probe });
        let out = feed(&mut ring, at, MembershipInput::Tick);
        let is_list =
            |o: &MembershipOutput| matches!(o, MembershipOutput::SendRumor { rumor: Rumor::Living(_), .. });
        if out.iter().any(is_list) {
            exchanged.push(at);
        }
    }
    assert_eq!(exchanged, [250, 750, 1_750, 3_750, 7_750, 15_750, 23_750]);
}

#[test]
fn membership_resumes_from_its_later_life_after_a_clock_reset() {
    let mut ring = ring_of(&[2]);
    let rumor = Rumor::Alive { member: member(1), life: life(9, 3) };
    feed(&mut ring, 100, MembershipInput::Rumor { from: MemberId(2), rumor });
    assert_eq!(ring.life, life(9, 4));
    // The peer announces an earlier life than the known one, and is corrected.
    let out = announce_life(&mut ring, 200, 2, life(0, 5));
    let correction = MembershipOutput::SendRumor {
        to: MemberId(2),
        rumor: Rumor::Alive { member: member(2), life: life(1, 0) },
    };
    assert!(out.contains(&correction), "{out:?}");
}

#[test]
fn membership_stale_connection_does_not_count_against_a_restarted_peer() {
    let mut ring = ring_of(&[2, 3, 4]);
    run(&mut ring, 0, 2_000, &[2, 3, 4]);
    let mut out = run(&mut ring, 2_000, 4_000, &[2, 3]);
    let rumor = vote(2, 4, life(1, 0), 1);
    out.extend(feed(&mut ring, 4_000, MembershipInput::Rumor { from: MemberId(2), rumor }));
    out.extend(run(&mut ring, 4_050, 6_000, &[2, 3]));
    assert_eq!(changes(&out), [(4, Liveness::Suspect), (4, Liveness::Dead)]);
    // The peer was killed and restarted; the connection to its old process is still open.
    let rumor = Rumor::Alive { member: member(4), life: life(2, 0) };
    let out = feed(&mut ring, 6_000, MembershipInput::Rumor { from: MemberId(2), rumor });
    assert_eq!(changes(&out), [(4, Liveness::Alive)]);
    let out = run(&mut ring, 6_050, 6_350, &[2, 3]);
    assert!(changes(&out).is_empty(), "{:?}", changes(&out));
    assert_eq!(out.iter().filter(|o| **o == MembershipOutput::CloseStale(MemberId(4))).count(), 1, "{out:?}");
    let reason = DisconnectReason::Unneeded;
    let out = feed(&mut ring, 6_350, MembershipInput::Disconnected { member: MemberId(4), reason });
    assert!(changes(&out).is_empty());
    let out = feed(&mut ring, 6_400, MembershipInput::Tick);
    assert!(out.contains(&MembershipOutput::Dial(member(4))), "{out:?}");
    feed(&mut ring, 6_450, MembershipInput::Connected(member(4)));
    announce_life(&mut ring, 6_450, 4, life(2, 0));
    // Another member falsely reports a restart, but the peer answers.
    let rumor = Rumor::Alive { member: member(4), life: life(3, 0) };
    let mut out = feed(&mut ring, 7_000, MembershipInput::Rumor { from: MemberId(2), rumor });
    out.extend(run(&mut ring, 7_050, 9_000, &[2, 3, 4]));
    // Now the peer itself announces a restart.
    out.extend(announce_life(&mut ring, 9_000, 4, life(4, 0)));
    out.extend(run(&mut ring, 9_050, 12_000, &[2, 3]));
    assert!(!out.iter().any(|o| matches!(o, MembershipOutput::CloseStale(_))), "{out:?}");
}

/// Returns the time in ms from the votes of all observers of `target` until this member declares it dead.
/// `is_overloaded` applies to this member.
fn millis_until_dead(is_overloaded: bool, others: &[u128], target: u128) -> u64 {
    let mut ring = ring_of(others);
    ring.settle_view();
    let answering: Vec<u128> = others.iter().copied().filter(|other| *other != target).collect();
    let voted_at = 8_000;
    if is_overloaded {
        // Several ticks in a row are late.
        for late in (1_000..=voted_at).step_by(700) {
            feed(&mut ring, late, MembershipInput::Tick);
        }
        assert_eq!(ring.counts().2, 0, "a stalled member cannot tell that others are unreachable");
    } else {
        run(&mut ring, 0, voted_at, others);
    }
    let observed = ring.members.find(MemberId(target)).unwrap();
    for observer in ring.graph.neighbours(observed).iter().map(|at| ring.members.id(*at)).collect::<Vec<_>>()
    {
        if observer != MemberId(1) {
            let rumor = vote(observer.0, target, life(1, 0), 1);
            feed(&mut ring, voted_at, MembershipInput::Rumor { from: observer, rumor });
        }
    }
    let mut dead = (voted_at..voted_at + 6_000).step_by(50).filter(|from| {
        changes(&run(&mut ring, *from, from + 50, &answering)).contains(&(target, Liveness::Dead))
    });
    dead.next().unwrap() - voted_at
}

#[test]
fn membership_doubles_the_suspicion_timeout_when_overloaded() {
    let many: Vec<u128> = (2..=40).collect();
    let ring = {
        let mut ring = ring_of(&many);
        ring.settle_view();
        ring
    };
    let non_neighbour = many
        .iter()
        .copied()
        .find(|id| !ring.is_neighbour(ring.members.find(MemberId(*id)).unwrap()))
        .unwrap();
    for (others, target) in [(&[2, 3, 4][..], 4), (&many, non_neighbour)] {
        let (healthy, overloaded) =
            (millis_until_dead(false, others, target), millis_until_dead(true, others, target));
        assert!(overloaded >= healthy + 1_000, "of {}: {healthy} ms and {overloaded} ms", others.len());
    }
}

#[test]
fn membership_rebuilds_an_outgrown_graph_once_arrivals_pause() {
    let mut ring = ring_of(&[2, 3, 4]);
    run(&mut ring, 0, 100, &[2, 3, 4]);
    // The others did not start together with this member.
    for size in [20, 50] {
        let all: Vec<(Identity, Life)> = (5..=size).map(|id| (member(id), life(100_000, 0))).collect();
        feed(&mut ring, 100, MembershipInput::Rumor { from: MemberId(2), rumor: Rumor::Living(all) });
        feed(&mut ring, 100, MembershipInput::Tick);
        assert_eq!(ring.graph.len(), 20, "only a small graph is rebuilt at once");
    }
    run(&mut ring, 150, 1_600, &[2, 3, 4]);
    assert_eq!(ring.graph.len(), 20);
    feed(&mut ring, 1_600, MembershipInput::Tick);
    assert_eq!(ring.graph.len(), 50);
}

#[test]
fn membership_rebuilds_its_graph_under_constant_churn() {
    let mut ring = ring_of(&(2..=20).collect::<Vec<_>>());
    run(&mut ring, 0, 4_000, &(2..=20).collect::<Vec<_>>());
    let mut rebuilt_at = None;
    for (id, at) in (21..).zip((4_000..20_000).step_by(2_000)) {
        let rumor = Rumor::Alive { member: member(id), life: life(1, 0) };
        feed(&mut ring, at, MembershipInput::Rumor { from: MemberId(2), rumor });
        run(&mut ring, at, at + 2_000, &(2..=20).collect::<Vec<_>>());
        if rebuilt_at.is_none() && ring.members.find(MemberId(21)).is_some_and(|at| ring.graph.contains(at)) {
            rebuilt_at = Some(at);
        }
    }
    // The graph is rebuilt at most 9 s, three times `settle`, after the first change.
    assert!(rebuilt_at.is_some_and(|at| at <= 4_000 + 9_000), "{rebuilt_at:?}");
}

#[test]
fn membership_without_any_reply_is_cut_off_and_redials() {
    let mut ring = ring_of(&[2, 3, 4]);
    run(&mut ring, 0, 1_000, &[2, 3, 4]);
    for other in 2..=4 {
        let reason = DisconnectReason::Lost;
        feed(&mut ring, 1_000, MembershipInput::Disconnected { member: MemberId(other), reason });
    }
    let out = run(&mut ring, 1_000, 5_000, &[]);
    assert!(ring.is_cut_off());
    assert!(changes(&out).is_empty(), "{:?}", changes(&out));
    assert!(out.iter().any(|o| matches!(o, MembershipOutput::Dial(_))));
    let out = feed(&mut ring, 5_000, MembershipInput::Connected(member(3)));
    assert!(out.contains(&MembershipOutput::CutOff(false)));
}

#[test]
fn membership_restarts_probe_timeouts_after_a_stall() {
    let mut ring = ring_of(&[2, 3, 4]);
    run(&mut ring, 0, 2_000, &[2, 3, 4]);
    // Pings are outstanding, and the process stalls for 30 s.
    let out = run(&mut ring, 32_000, 32_100, &[]);
    assert!(changes(&out).is_empty() && !ring.is_cut_off(), "{out:?}");
    let out = run(&mut ring, 32_100, 36_000, &[2, 3, 4]);
    assert!(changes(&out).is_empty(), "{out:?}");
}

#[test]
fn membership_spreads_a_graceful_departure_as_left() {
    let mut ring = ring_of(&[2, 3]);
    let bye = MembershipInput::Disconnected { member: MemberId(2), reason: DisconnectReason::Left };
    let mut out = feed(&mut ring, 0, bye);
    let rumor = MembershipOutput::SendRumor {
        to: MemberId(3),
        rumor: Rumor::Left { member: MemberId(2), life: life(1, 0) },
    };
    assert!(out.contains(&rumor));
    out.extend(run(&mut ring, 0, 6_000, &[3]));
    assert_eq!(changes(&out), [(2, Liveness::Left)]);
}

#[test]
fn membership_one_way_ping_is_no_sign_of_life() {
    let mut ring = ring_of(&[2, 3]);
    let mut all = Vec::new();
    for at in (0..4_000).step_by(100) {
        let probe = Probe::Ping { sequence: 1, reverse_path_ok: false, view: 0 };
        all.extend(feed(&mut ring, at, MembershipInput::Probe { from: MemberId(2), probe }));
        all.extend(run(&mut ring, at, at + 100, &[3]));
    }
    assert!(changes(&all).contains(&(2, Liveness::Suspect)), "{:?}", changes(&all));
}

#[test]
fn membership_does_not_forward_old_votes_or_rumors_from_strangers() {
    let mut ring = ring_of(&[2, 3, 4]);
    let rumor = vote(2, 4, life(1, 0), 5);
    let from = MemberId(2);
    let out = feed(&mut ring, 100, MembershipInput::Rumor { from, rumor: rumor.clone() });
    assert!(out.iter().any(|o| matches!(o, MembershipOutput::SendRumor { .. })));
    let again = feed(&mut ring, 200, MembershipInput::Rumor { from: MemberId(3), rumor });
    assert!(again.is_empty(), "{again:?}");
    let older = feed(&mut ring, 300, MembershipInput::Rumor { from, rumor: vote(2, 4, life(1, 0), 4) });
    assert!(older.is_empty(), "{older:?}");
    let stranger = MembershipInput::Rumor { from: MemberId(77), rumor: vote(77, 4, life(1, 0), 1) };
    assert!(feed(&mut ring, 400, stranger).is_empty());
}

#[test]
fn membership_forgets_a_member_on_request() {
    let mut ring = ring_of(&[2, 3]);
    feed(&mut ring, 100, MembershipInput::Forget(MemberId(2)));
    assert_eq!(ring.liveness(MemberId(2)), None);
    assert_eq!(ring.members().len(), 1);
}

/// Feeds a ring reproducible random inputs and returns its outputs.
fn run_random(mut ring: Ring, seed: u64, members: u128) -> Vec<Vec<MembershipOutput>> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let mut at = 0;
    let mut all = Vec::new();
    for _ in 0..3_000 {
        at += rng.u64(1..60);
        let (from, subject) = (rng.u128(2..=members), rng.u128(1..=members));
        let life = life(rng.u64(1..3), rng.u32(0..3));
        let input = match rng.u8(0..16) {
            0 => MembershipInput::Connected(member(from)),
            1 => {
                let reason = [DisconnectReason::Lost, DisconnectReason::Unneeded, DisconnectReason::Left]
                    [rng.usize(..3)];
                MembershipInput::Disconnected { member: MemberId(from), reason }
            }
            2 => MembershipInput::DialFailed(MemberId(from)),
            3 => MembershipInput::Rumor {
                from: MemberId(from),
                rumor: vote(from, subject, life, rng.u64(1..9)),
            },
            4 => MembershipInput::Rumor {
                from: MemberId(from),
                rumor: Rumor::Alive { member: member(subject), life },
            },
            5 => MembershipInput::Rumor {
                from: MemberId(from),
                rumor: Rumor::Accused { member: MemberId(subject), life },
            },
            6 => {
                let list = (1..=members).map(|id| (member(id), life)).collect();
                MembershipInput::Rumor { from: MemberId(from), rumor: Rumor::Living(list) }
            }
            7..10 => {
                let probe = Probe::Ping { sequence: 1, reverse_path_ok: rng.bool(), view: rng.u32(0..2) };
                MembershipInput::Probe { from: MemberId(from), probe }
            }
            _ => MembershipInput::Tick,
        };
        all.push(feed(&mut ring, at, input));
    }
    all
}

#[test]
fn membership_shared_topology_does_not_change_behaviour() {
    for (seed, members) in [(1, 5), (2, 30), (3, 60)] {
        let mut alone = Ring::new(RingConfig::lan(), member(1), 1, seed, ms(0));
        for id in 2..=members {
            feed(&mut alone, 0, MembershipInput::Discovered(member(id)));
        }
        let shared = Arc::new(SharedTopology::new((1..=members).map(MemberId)));
        let sharing =
            || Ring::with_shared_topology(RingConfig::lan(), member(1), 1, seed, ms(0), &shared).unwrap();
        let expected = run_random(alone, seed, members);
        assert!(expected.iter().flatten().any(|o| matches!(o, MembershipOutput::Changed { .. })));
        assert_eq!(run_random(sharing(), seed, members), expected);
        // The second run finds the graphs in the cache.
        assert_eq!(run_random(sharing(), seed, members), expected);
    }
}

#[test]
fn membership_splits_long_member_lists() {
    let count = LIST_MAX as u128 + 10;
    let shared = Arc::new(SharedTopology::new((1..=count).map(MemberId)));
    let mut sender = Ring::with_shared_topology(RingConfig::lan(), member(1), 1, 7, ms(0), &shared).unwrap();
    sender.assume_all_alive(life(1, 0));
    let mut receiver = ring_of(&[]);
    feed(&mut sender, 0, MembershipInput::Connected(member(count)));
    feed(&mut receiver, 0, MembershipInput::Connected(member(2)));
    // The peer restarts, so it is sent the full lists.
    let rumor = Rumor::Alive { member: member(count), life: life(2, 0) };
    let out = feed(&mut sender, 0, MembershipInput::Rumor { from: MemberId(count), rumor });
    let mut lists = Vec::new();
    for output in out {
        if let MembershipOutput::SendRumor { to, rumor } = output
            && to == MemberId(count)
        {
            match &rumor {
                Rumor::Living(list) => lists.push(list.len()),
                Rumor::Dead(list) => assert!(list.is_empty()),
                other => panic!("{other:?}"),
            }
            feed(&mut receiver, 0, MembershipInput::Rumor { from: MemberId(2), rumor });
        }
    }
    assert_eq!(lists, [LIST_MAX, 10]);
    // The counts are of alive, suspect and dead members.
    assert_eq!(receiver.counts(), (LIST_MAX + 9, 0, 0), "all but itself");
}

#[test]
fn membership_keeps_only_neighbour_edges_active_when_idle() {
    let shared = Arc::new(SharedTopology::new((1..=2_000).map(MemberId)));
    let mut ring = Ring::with_shared_topology(RingConfig::lan(), member(1), 1, 7, ms(0), &shared).unwrap();
    ring.assume_all_alive(life(1, 0));
    let neighbours: Vec<u128> =
        ring.graph.neighbours(ring.me).iter().map(|index| ring.members.id(*index).0).collect();
    // A connection to every member is opened and closed.
    for id in 2..=2_000 {
        feed(&mut ring, 0, MembershipInput::Connected(member(id)));
        let reason = DisconnectReason::Unneeded;
        feed(&mut ring, 0, MembershipInput::Disconnected { member: MemberId(id), reason });
    }
    for id in &neighbours {
        feed(&mut ring, 10, MembershipInput::Connected(member(*id)));
    }
    run(&mut ring, 50, 3_000, &neighbours);
    assert_eq!(ring.edges.iter().count(), neighbours.len());
}

/// Returns a random input, if any, for one 50 ms step in a mostly idle cluster.
fn random_input(rng: &mut fastrand::Rng, ring: &Ring, others: u128) -> Option<MembershipInput> {
    let (from, subject) = (MemberId(rng.u128(2..=others)), MemberId(rng.u128(2..=others)));
    let life_of = |id| ring.members.find(id).map_or_default(|index| ring.members.life(index));
    Some(match rng.u32(..6_000) {
        0 => MembershipInput::Disconnected { member: from, reason: DisconnectReason::Lost },
        1 => MembershipInput::Disconnected { member: from, reason: DisconnectReason::Unneeded },
        2 => MembershipInput::Disconnected { member: from, reason: DisconnectReason::Left },
        3..6 => MembershipInput::Rumor { from, rumor: vote(from.0, subject.0, life_of(subject), 1_000) },
        6..12 => {
            let Life { started, refutations } = life_of(subject);
            let later = life(started, refutations + 1);
            MembershipInput::Rumor { from, rumor: Rumor::Alive { member: member(subject.0), life: later } }
        }
        12 => {
            MembershipInput::Rumor { from, rumor: Rumor::Accused { member: subject, life: life_of(subject) } }
        }
        13 => MembershipInput::Discovered(member(rng.u128(others..others + 3))),
        14 => MembershipInput::Connected(hub()),
        15 => MembershipInput::Disconnected { member: MemberId(99), reason: DisconnectReason::Lost },
        16..19 => MembershipInput::Connected(member(from.0)),
        19 => MembershipInput::Probe { from, probe: Probe::Pong { sequence: 0, view: 5 } },
        _ => return None,
    })
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_membership_fast_path_matches_the_full_path() {
    let (mut fast_ticks, mut ticks) = (0, 0);
    for (seed, others) in (0..40).zip([3, 9, 40].into_iter().cycle()) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut ring = ring_of(&(2..=others).collect::<Vec<_>>());
        let mut full_path = ring.clone();
        let mut inputs = Vec::new();
        for at in (0..120_000).step_by(50) {
            inputs.push(MembershipInput::Tick);
            inputs.extend(random_input(&mut rng, &ring, others));
            for input in std::mem::take(&mut inputs) {
                if input == MembershipInput::Tick {
                    ticks += 1;
                    fast_ticks += u32::from(ring.clone().fast_path.tick(ms(at), &mut Vec::new()));
                }
                full_path.exit_fast_path();
                let out = feed(&mut ring, at, input.clone());
                assert_eq!(feed(&mut full_path, at, input), out, "seed {seed}, {at} ms");
                for output in out {
                    match output {
                        // 99 of 100 pings are answered.
                        MembershipOutput::Send { to, probe: Probe::Ping { sequence, .. } }
                            if rng.u8(..100) > 0 =>
                        {
                            let probe = Probe::Pong { sequence, view: ring.view_digest() };
                            inputs.push(MembershipInput::Probe { from: to, probe });
                        }
                        MembershipOutput::Dial(member) if rng.bool() => {
                            inputs.push(MembershipInput::Connected(member));
                        }
                        MembershipOutput::Dial(member) => {
                            inputs.push(MembershipInput::DialFailed(member.id));
                        }
                        _ => {}
                    }
                }
            }
        }
    }
    // Both paths must have run often, or the comparison proves nothing.
    assert!((ticks / 4..ticks * 9 / 10).contains(&fast_ticks), "{fast_ticks} of {ticks}");
}

#[test]
fn membership_probes_the_target_of_a_received_vote_at_once() {
    let mut ring = ring_of(&[2, 3, 4]);
    run(&mut ring, 0, 3_000, &[2, 3, 4]);
    let rumor = vote(2, 4, life(1, 0), 1);
    let out = feed(&mut ring, 3_010, MembershipInput::Rumor { from: MemberId(2), rumor });
    let probes_target = |o: &MembershipOutput| matches!(o, MembershipOutput::Send { to: MemberId(4), .. });
    assert!(out.iter().any(probes_target), "{out:?}");
}
