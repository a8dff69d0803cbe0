//! Fuzz target for membership and failure detection.

/// Sends arbitrary inputs to a member of a small cluster.
pub(crate) mod ring {
    use codeco_membership::{
        DisconnectReason, MEMBERS_MAX, MembershipInput, MembershipOutput, Ring, RingConfig,
    };
    use codeco_protocol::gossip::{GossipMessage, Life, Probe};
    use codeco_protocol::ids::MemberId;
    use codeco_protocol::units::BootTime;

    use crate::input::{Input, Seed, read_body};
    use crate::samples;

    /// Maximum steps per input.
    const STEPS_MAX: usize = 256;

    /// Maps a byte to one of eight nodes, with id `byte % 8 + 1`, or, from 224 on, to a hub.
    fn member(byte: u8) -> codeco_protocol::ids::Identity {
        let id = u128::from(byte % 8) + 1;
        if byte >= 224 { samples::hub(id + 90) } else { samples::node(id) }
    }

    pub(crate) fn run(data: &[u8]) {
        let mut input = Input::new(data);
        let mut now = BootTime(1_000_000);
        // The membership core of member 1, whose life started at 5, with random seed 7.
        let mut ring = Ring::new(RingConfig::lan(), samples::node(1), 5, 7, now);
        let mut out = Vec::new();
        for id in 1..6 {
            ring.handle(now, MembershipInput::Connected(member(id)), &mut out);
        }
        for _ in 0..STEPS_MAX {
            for step_input in step(&mut input, &mut now) {
                ring.handle(now, step_input, &mut out);
            }
            check(&ring, now, &mut out);
            if input.is_empty() {
                break;
            }
        }
        // The core must keep working, and must still schedule its next tick.
        for _ in 0..40 {
            now.0 += 100_000;
            ring.handle(now, MembershipInput::Tick, &mut out);
            check(&ring, now, &mut out);
        }
    }

    /// Reads one step: its first byte selects the kind of input, and the following bytes are its arguments.
    fn step(input: &mut Input<'_>, now: &mut BootTime) -> Vec<MembershipInput> {
        match input.byte() % 10 {
            0 => vec![MembershipInput::Discovered(member(input.byte()))],
            1 => vec![MembershipInput::Connected(member(input.byte()))],
            2 => {
                let reason = [DisconnectReason::Lost, DisconnectReason::Unneeded, DisconnectReason::Left]
                    [usize::from(input.byte() % 3)];
                vec![MembershipInput::Disconnected { member: member(input.byte()).id, reason }]
            }
            3 => vec![MembershipInput::DialFailed(member(input.byte()).id)],
            4 => {
                let from = member(input.byte()).id;
                read_body::<Probe>(input.piece())
                    .map(|probe| MembershipInput::Probe { from, probe })
                    .into_iter()
                    .collect()
            }
            5 | 6 => {
                let from = member(input.byte()).id;
                let Some(GossipMessage::Rumors(rumors)) = read_body(input.piece()) else { return vec![] };
                rumors.into_iter().map(|rumor| MembershipInput::Rumor { from, rumor }).collect()
            }
            7 => vec![MembershipInput::Forget(member(input.byte()).id)],
            _ => {
                now.0 = now.0.saturating_add(u64::from(input.read_u16()) * 1_000);
                vec![MembershipInput::Tick]
            }
        }
    }

    /// Checks the invariants that hold after every step, and discards the outputs.
    fn check(ring: &Ring, now: BootTime, out: &mut Vec<MembershipOutput>) {
        let members = ring.members();
        assert!(members.len() <= 2 * MEMBERS_MAX, "members are bounded");
        assert!(
            members.iter().all(|(identity, _)| identity.id != MemberId(1)),
            "a member does not list itself"
        );
        assert!(ring.next_tick(now) >= now, "the next tick is not in the past");
        assert!(ring.living_since().len() <= members.len());
        out.clear();
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let life = Life { started: 5, refutations: 0 };
        let rumors = samples::rumors(life);
        let probe = Probe::Ping { sequence: 3, reverse_path_ok: true, view: 9 };
        // The bytes are read by `step`: 5 delivers rumors, 8 advances the clock, 4 delivers a probe, 2
        // disconnects, 3 fails a dial and 1 connects.
        let one_by_one = rumors.iter().fold(Seed::default(), |seed, rumor| {
            let message = GossipMessage::Rumors(vec![rumor.clone()]);
            // Member 2 sends the rumor, 300 ms pass, and member 3 probes.
            seed.byte(5).byte(1).message(&message).byte(8).push_u16(300).byte(4).byte(2).message(&probe)
        });
        let all_at_once = Seed::default().byte(5).byte(1).message(&GossipMessage::Rumors(rumors));
        let disconnected = (0..8).fold(Seed::default(), |seed, n| {
            // The connection to each member is lost, a dial to it fails, and 900 ms pass.
            seed.byte(2).byte(0).byte(n).byte(3).byte(n).byte(8).push_u16(900)
        });
        // After the rumors, one member connects each minute.
        let reconnected =
            (0..8).fold(all_at_once.clone(), |seed, n| seed.byte(8).push_u16(60_000).byte(1).byte(n));
        [one_by_one, all_at_once, disconnected, reconnected].map(|seed| seed.0).to_vec()
    }

    pub(crate) fn extremes() -> Vec<Vec<u8>> {
        let rumors = samples::rumors(Life { started: 5, refutations: 0 });
        let messages = rumors.into_iter().map(|rumor| GossipMessage::Rumors(vec![rumor]));
        let send = |body: Vec<u8>| {
            // Member 2 sends the rumor, 900 ms pass, and member 3 repeats it.
            Seed::default().byte(5).byte(1).piece(&body).byte(8).push_u16(900).byte(6).byte(2).piece(&body).0
        };
        messages.flat_map(|message| crate::input::extremes(&message)).map(send).collect()
    }
}
