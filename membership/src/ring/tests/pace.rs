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
fn resting_member_pings_two_neighbours_often_and_all_after_a_vote() {
    let mut ring = ring_of(&(2..=9).collect::<Vec<_>>());
    follow(&mut ring, 0, 20_000, &[]);
    let (ticks, out) = follow(&mut ring, 20_000, 80_000, &[]);
    let pings = pinged(&out);
    // No peer pings here, so both watchers are pinged by the fallback, every 770 ms at the latest.
    let often = (2..=9).filter(|id| pings.iter().filter(|to| *to == id).count() >= 60_000 / 770).count();
    assert!(often == 2 && pings.len() < 210 && ticks <= pings.len(), "{often}, {ticks}, {}", pings.len());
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
    let wave = ring.wave().expect("member 1 is not the first on the ring");
    (ring, wave)
}

#[test]
fn member_passes_on_the_wave_without_a_tick_and_not_for_each_repeated_ping() {
    let (mut ring, [previous, next]) = ring_in_a_wave();
    let (view, mut passed_on, mut ticks_due) = (ring.view_digest(), 0, 0);
    let ping = MembershipInput::Probe {
        from: previous,
        probe: Probe::Ping { sequence: 1, reverse_path_ok: true, view },
    };
    for at in (0..20).map(|round| 20_400 + 700 * round) {
        ticks_due += usize::from(at > 20_400 && ring.next_tick(ms(at - 600)) < ms(at));
        for at in [at, at + 50] {
            for output in feed(&mut ring, at, ping.clone()) {
                let MembershipOutput::Send { to, probe: Probe::Ping { sequence, .. } } = output else {
                    continue;
                };
                passed_on += usize::from(to == next);
                feed(
                    &mut ring,
                    at,
                    MembershipInput::Probe { from: to, probe: Probe::Pong { sequence, view } },
                );
            }
        }
    }
    assert!((19..=20).contains(&passed_on) && ticks_due == 0, "{passed_on} pings, {ticks_due} ticks");
}

#[test]
fn member_pings_its_successor_although_no_wave_comes() {
    let (mut ring, [previous, next]) = ring_in_a_wave();
    let pings = pinged(&follow(&mut ring, 20_000, 21_600, &[previous.0]).1);
    assert!(pings.iter().filter(|to| **to == next.0).count() >= 2, "{pings:?}");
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
