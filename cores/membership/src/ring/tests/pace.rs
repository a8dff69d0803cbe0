//! The cost of probing at rest, and what ends the rest.

use super::*;

/// Ticks only when the ring asks, from `from` to `to` ms; all but `silent` answer. Returns the number of ticks,
/// and the outputs with their times.
fn follow(
    ring: &mut Ring,
    from: u64,
    to: u64,
    silent: &[u128],
) -> (usize, Vec<(BootTime, MembershipOutput)>) {
    let (mut now, mut ticks, mut all) = (ms(from), 0, Vec::new());
    while now < ms(to) {
        let mut out = Vec::new();
        ring.handle(now, MembershipInput::Tick, &mut out);
        ticks += 1;
        for output in out {
            if let MembershipOutput::Send { to, probe: Probe::Ping { sequence, view, .. } } = output
                && !silent.contains(&to.0)
            {
                let probe = Probe::Pong { sequence, view };
                ring.handle(now, MembershipInput::Probe { from: to, probe }, &mut Vec::new());
            }
            all.push((now, output));
        }
        now = ring.next_tick(now);
    }
    (ticks, all)
}

fn pinged(out: &[(BootTime, MembershipOutput)]) -> Vec<u128> {
    let ping = |(_, output): &(BootTime, MembershipOutput)| match output {
        MembershipOutput::Send { to, probe: Probe::Ping { .. } } => Some(to.0),
        _ => None,
    };
    out.iter().filter_map(ping).collect()
}

fn site(id: u128) -> Identity {
    Identity { role: Role::Node(ClusterName::new(format!("site-{id}")).unwrap()), id: MemberId(id) }
}

/// Returns a hub that has been connected to `sites` sites for a minute.
fn hub_of(sites: u128) -> Ring {
    let mut ring = Ring::new(RingConfig::lan(), hub(), 1, 7, ms(0));
    (100..100 + sites).for_each(|id| drop(feed(&mut ring, 0, MembershipInput::Connected(site(id)))));
    follow(&mut ring, 0, 60_000, &[]);
    ring
}

#[test]
fn resting_member_pings_only_a_predecessor_without_beats_often_and_all_after_a_vote() {
    let (mut ring, [previous, _]) = ring_in_a_wave();
    let (ticks, out) = follow(&mut ring, 20_000, 80_000, &[]);
    let pings = pinged(&out);
    let often: Vec<u128> = (2..=9).filter(|id| pings.iter().filter(|to| *to == id).count() > 4).collect();
    assert_eq!(often, [previous.0]);
    assert!((60_000 / 716..115).contains(&pings.len()) && ticks <= pings.len(), "{ticks}, {}", pings.len());
    assert_eq!(ring.window(), RingConfig::lan().window, "a long wait is no stall");
    feed(&mut ring, 80_000, MembershipInput::Rumor { from: MemberId(2), rumor: vote(2, 4, life(1, 0), 1) });
    let alerted: BTreeSet<u128> = pinged(&follow(&mut ring, 80_000, 81_200, &[]).1).into_iter().collect();
    assert_eq!(alerted.len(), 8);
}

#[test]
fn hub_pings_a_thousand_sites_in_few_wake_ups_and_asks_them_to_be_as_slow() {
    let mut ring = hub_of(1_000);
    let (ticks, out) = follow(&mut ring, 60_000, 120_000, &[]);
    assert!(ticks < 3 * 60 && pinged(&out).len() < 200 * 60, "{ticks} ticks, {} pings", pinged(&out).len());
    let ping = MembershipInput::Probe {
        from: MemberId(100),
        probe: Probe::Ping { sequence: 1, reverse_path_ok: true, view: 0 },
    };
    feed(&mut ring, 120_000, ping.clone());
    let pace = Probe::Pace { period_ms: 6_000 };
    assert!(
        feed(&mut ring, 121_100, ping).contains(&MembershipOutput::Send { to: MemberId(100), probe: pace })
    );

    let mut agent = ring_of(&[]);
    feed(&mut agent, 0, MembershipInput::Connected(hub()));
    feed(&mut agent, 0, MembershipInput::Probe { from: hub().id, probe: pace });
    assert_eq!(pinged(&follow(&mut agent, 0, 60_000, &[]).1).len(), 9, "only when the hub is overdue");
}

#[test]
fn hub_sees_the_extent_of_a_cut_before_it_declares_a_site_dead() {
    let mut ring = hub_of(1_000);
    let silent: Vec<u128> = (100..700).collect();
    let (_, out) = follow(&mut ring, 60_000, 72_000, &silent);
    let is_death = |output: &MembershipOutput| {
        matches!(output, MembershipOutput::Changed { liveness: Liveness::Dead, .. })
    };
    let first_death = out.iter().find(|(_, output)| is_death(output)).unwrap().0;
    let until_then = out.iter().take_while(|(at, _)| *at <= first_death).map(|(_, output)| output.clone());
    let suspects =
        changes(&until_then.collect::<Vec<_>>()).into_iter().map(|(id, _)| id).collect::<BTreeSet<_>>();
    assert!(suspects.len() > 500, "{}", suspects.len());
}

#[test]
fn doubted_member_is_probed_at_once_and_a_silent_connection_is_given_up() {
    let mut ring = hub_of(1_000);
    let out = feed(&mut ring, 60_000, MembershipInput::Doubt(MemberId(100)));
    assert!(out.iter().any(|output| matches!(output, MembershipOutput::Send { to: MemberId(100), .. })));
    let (_, out) = follow(&mut ring, 60_000, 71_000, &[100]);
    let given_up = out.iter().find(|(_, output)| matches!(output, MembershipOutput::TimedOut(_))).unwrap();
    assert!(
        given_up.0 >= ms(70_000) && given_up.1 == MembershipOutput::TimedOut(MemberId(100)),
        "{given_up:?}"
    );
}

#[test]
fn hub_of_many_waits_for_the_last_reply_and_then_rests() {
    let mut ring = hub_of(1_000);
    let (mut now, mut pings) = (ms(60_000), Vec::new());
    while pings.len() < 2 {
        now = ring.next_tick(now);
        pings.clear();
        ring.handle(now, MembershipInput::Tick, &mut pings);
    }
    let retry_at = now + RingConfig::lan().retry;
    for ping in pings {
        assert_eq!(ring.next_tick(now), retry_at);
        let MembershipOutput::Send { to, probe: Probe::Ping { sequence, view, .. } } = ping else { panic!() };
        let probe = Probe::Pong { sequence, view };
        ring.handle(now, MembershipInput::Probe { from: to, probe }, &mut Vec::new());
    }
    assert!(ring.next_tick(now) > retry_at);
}

/// Returns a resting ring of nine that passes on the wave, and the members before and after it.
fn ring_in_a_wave() -> (Ring, [MemberId; 2]) {
    let mut ring = ring_of(&(2..=9).collect::<Vec<_>>());
    follow(&mut ring, 0, 20_000, &[]);
    let wave = ring.wave.filter(|wave| !wave.is_first).expect("member 1 is not the first on the ring");
    (ring, [wave.previous, wave.next])
}

fn beats<'a>(out: impl IntoIterator<Item = &'a MembershipOutput>) -> usize {
    let is_beat = |output: &&_| matches!(output, MembershipOutput::Send { probe: Probe::Beat { .. }, .. });
    out.into_iter().filter(is_beat).count()
}

#[test]
fn member_passes_on_each_wave_once_with_no_reply_and_no_tick() {
    let (mut ring, [previous, next]) = ring_in_a_wave();
    follow(&mut ring, 20_000, 23_000, &[]);
    let probe = Probe::Beat { view: ring.view_digest() };
    let beat = |from| MembershipInput::Probe { from, probe };
    for at in (0..4).map(|round| 23_000 + 650 * round) {
        assert_eq!(feed(&mut ring, at, beat(previous)), [MembershipOutput::Send { to: next, probe }]);
        assert_eq!(feed(&mut ring, at + 10, beat(previous)), []);
        assert!(ring.next_tick(ms(at + 10)) > ms(at + 650), "at {at} ms");
        assert_eq!(feed(&mut ring, at + 400, beat(next)), [], "only the predecessor's is passed on");
    }
}

#[test]
fn beat_with_another_view_is_answered() {
    let (mut ring, [from, _]) = ring_in_a_wave();
    let view = ring.view_digest();
    let out = feed(&mut ring, 20_400, MembershipInput::Probe { from, probe: Probe::Beat { view: !view } });
    assert!(out.contains(&MembershipOutput::Send { to: from, probe: Probe::Pong { sequence: 0, view } }));
}

#[test]
fn first_member_starts_a_wave_each_period_unless_it_is_cut_off() {
    let (mut ring, _) = ring_in_a_wave();
    ring.wave.as_mut().unwrap().is_first = true;
    let count = |(_, out): (usize, Vec<(BootTime, MembershipOutput)>)| beats(out.iter().map(|it| &it.1));
    let started = count(follow(&mut ring, 20_000, 85_000, &[]));
    assert!((98..=112).contains(&started), "{started}");
    let all: Vec<u128> = (2..=9).collect();
    follow(&mut ring, 85_000, 88_000, &all);
    assert!(ring.is_cut_off());
    assert_eq!(count(follow(&mut ring, 88_000, 90_000, &all)), 0);
}

#[test]
fn member_that_hears_nothing_soon_stops_saying_that_it_does() {
    let (mut ring, _) = ring_in_a_wave();
    follow(&mut ring, 20_000, 25_000, &[]);
    let (_, out) = follow(&mut ring, 25_000, 30_000, &(2..=9).collect::<Vec<_>>());
    let claims = out.iter().filter(|(_, output)| {
        matches!(output, MembershipOutput::Send { probe: Probe::Ping { reverse_path_ok: true, .. }, .. })
    });
    let last = claims.map(|(at, _)| *at).max().unwrap();
    assert!(last < ms(28_000), "{last:?}");
}

#[test]
fn starting_member_that_has_missed_arrivals_compares_views_with_its_few_contacts() {
    let pings = |unmet: &[u128]| {
        let mut ring = ring_of(&[2, 3]);
        ring.set_crowded(ms(0), true);
        unmet.iter().for_each(|id| drop(feed(&mut ring, 0, MembershipInput::Discovered(member(*id)))));
        pinged(&follow(&mut ring, 0, 2_500, &[]).1).into_iter().collect::<BTreeSet<_>>()
    };
    assert_eq!((pings(&[]), pings(&[4])), ([].into(), [2, 3].into()));
}

#[test]
fn one_dead_member_of_many_is_dialled_by_few_and_a_lost_half_by_all() {
    // The share of 100 rounds in which this member dials, if the members above `living` are never reached.
    let dials = |living: u128| {
        let mut ring = ring_of(&(2..=living).collect::<Vec<_>>());
        (living + 1..=100).for_each(|id| drop(feed(&mut ring, 0, MembershipInput::Discovered(member(id)))));
        let mut count = 0;
        for round in 0..100 {
            let at = 20_000 + round * 2_000;
            for (_, output) in follow(&mut ring, at, at + 2_000, &[]).1 {
                if let MembershipOutput::Dial(member) = output {
                    count += 1;
                    // A member that answers and leaves again has no back-off.
                    let reason = DisconnectReason::Unneeded;
                    feed(&mut ring, at + 1_999, MembershipInput::Disconnected { member: member.id, reason });
                }
            }
        }
        count
    };
    let (one, half) = (dials(99), dials(50));
    assert!((2..20).contains(&one) && half > 90, "{one}, {half}");
}

#[test]
fn hub_of_many_nodes_probes_their_leads_as_often_as_without_the_others() {
    let mut ring = hub_of(4_000);
    let leads = MembershipInput::Leads((100..500).map(MemberId).collect());
    let out = feed(&mut ring, 60_000, leads.clone());
    let told = |id| MembershipOutput::Send { to: MemberId(id), probe: Probe::Pace { period_ms: 6_000 } };
    assert_eq!(out, (100..500).map(told).collect::<Vec<_>>());
    assert_eq!(feed(&mut ring, 60_000, leads), []);
    let pings = pinged(&follow(&mut ring, 60_000, 120_000, &[]).1);
    let count = |id| pings.iter().filter(|to| **to == id).count();
    assert!(count(100) >= 9 && count(500) <= 4, "{}, {}", count(100), count(500));
}

#[test]
fn hub_asks_a_site_to_wait_that_pings_just_before_its_turn() {
    let mut ring = hub_of(10);
    feed(&mut ring, 60_000, MembershipInput::Leads([MemberId(100)].into()));
    feed(&mut ring, 60_000, MembershipInput::Tick);
    let ping = MembershipInput::Probe {
        from: MemberId(100),
        probe: Probe::Ping { sequence: 1, reverse_path_ok: true, view: 0 },
    };
    feed(&mut ring, 60_000, ping.clone());
    let request = MembershipOutput::Send { to: MemberId(100), probe: Probe::Pace { period_ms: 1_250 } };
    assert!(feed(&mut ring, 61_100, ping).contains(&request));
}
