//! Fuzz target for spreading and merging fact maps. A fact map holds the facts of one member, its owner; a
//! delta holds the map's changes since some version.

/// Three receivers get the fact maps of honest and hostile owners in any order, in pieces, and repeatedly. An
/// honest owner's facts must converge on all receivers, regardless of the hostile ones.
pub(crate) mod state_merge {
    use std::collections::BTreeMap;

    use codeco_membership::{OwnState, View, Views};
    use codeco_protocol::gossip::{Fact, FactKey, GossipMessage};
    use codeco_protocol::ids::{AppUid, Identity, MemberId};
    use codeco_protocol::units::{BootTime, WallTime};

    use crate::input::{Input, Seed, read_body};
    use crate::samples;

    /// Maximum steps per input.
    const STEPS_MAX: usize = 256;
    /// Limits on the facts and members that a receiver holds.
    const FACTS_MAX: usize = 8_192;
    const VIEWS_MAX: usize = 4_096;

    /// Maps a byte to one of the two honest owners.
    fn honest(n: u8) -> Identity {
        samples::node(10 + u128::from(n % 2))
    }

    /// Maps a byte to an arbitrary fact.
    fn fact(n: u8) -> Fact {
        if n.is_multiple_of(2) {
            Fact::Dialable(n.is_multiple_of(4))
        } else {
            Fact::Api(([127, 0, 0, 1], u16::from(n)).into())
        }
    }

    pub(crate) fn run(data: &[u8]) {
        let mut input = Input::new(data);
        // The numbers 5 and 6 are the incarnations of the two maps.
        let mut owners = [OwnState::new(5), OwnState::new(6)];
        let mut views = [Views::default(), Views::default(), Views::default()];
        for step in 0..STEPS_MAX {
            let now = BootTime(step as u64);
            // Each step starts with a byte: 0 or 1 sets a fact, 2 removes one, 3 and 4 deliver a delta, 5 or
            // 6 delivers a hostile one, 7 refreshes or forgets a view.
            match input.byte() % 8 {
                0 | 1 => {
                    let (owner, key, value) = (input.byte(), input.byte(), input.byte());
                    owners[usize::from(owner % 2)].set(&FactKey::App(AppUid((key % 40).into())), fact(value));
                }
                2 => {
                    let (owner, key) = (input.byte(), input.byte());
                    owners[usize::from(owner % 2)].remove(&FactKey::App(AppUid((key % 40).into())));
                }
                3 => {
                    // Deliver an honest owner's delta, from any version, to any receiver.
                    let (owner, receiver, from_version) =
                        (input.byte(), input.byte(), u64::from(input.byte()));
                    let delta = owners[usize::from(owner % 2)].delta(from_version);
                    let _ = views[usize::from(receiver % 3)].apply(now, &honest(owner), delta);
                }
                4 => {
                    // The same, but relayed from another receiver's view.
                    let (owner, relay, receiver, from_version) =
                        (input.byte(), input.byte(), input.byte(), u64::from(input.byte()));
                    let relay_view = views[usize::from(relay % 3)].get(honest(owner).id);
                    if let Some(delta) = relay_view.map(|view| view.delta(from_version)) {
                        let _ = views[usize::from(receiver % 3)].apply(now, &honest(owner), delta);
                    }
                }
                5 | 6 => apply_hostile(&mut input, now, &mut views),
                _ => {
                    let (receiver, member) = (input.byte(), MemberId(u128::from(input.byte() % 16)));
                    let views = &mut views[usize::from(receiver % 3)];
                    match input.byte() % 3 {
                        0 => views.refresh(now, member),
                        1 => views.refresh_life(now, member, 5),
                        _ => views.forget(member),
                    }
                }
            }
            if input.is_empty() {
                break;
            }
        }
        // All receivers must end with the same facts of each honest owner.
        for (owner, owners) in (0..).zip(&owners) {
            let mut final_facts = views.iter_mut().map(|views| catch_up(owners, &honest(owner), views));
            let first = final_facts.next();
            assert!(final_facts.all(|end| Some(end) == first), "all end up with the same facts");
        }
        views.iter().for_each(check);
    }

    /// Applies an arbitrary delta of a hostile owner's own map: any versions, any facts.
    fn apply_hostile(input: &mut Input<'_>, now: BootTime, views: &mut [Views; 3]) {
        let (selector, receiver) = (input.byte(), input.byte());
        let owner = samples::node(u128::from(selector % 4) + 2);
        let views = &mut views[usize::from(receiver % 3)];
        match read_body::<GossipMessage>(input.piece()) {
            Some(GossipMessage::State(delta) | GossipMessage::Relay { delta, .. }) => {
                let _ = views.is_newer(owner.id, &delta);
                let _ = views.apply(now, &owner, delta);
            }
            Some(GossipMessage::Sealed(mut sealed)) => {
                // A hostile member cannot sign for an honest owner.
                sealed.owner = owner;
                let _ = views.apply_sealed(now, sealed, selector % 2 == 0);
            }
            _ => {}
        }
    }

    /// Delivers an owner's deltas until the receiver is up to date. Checks that it has the owner's facts, and
    /// returns them.
    fn catch_up(own: &OwnState, owner: &Identity, views: &mut Views) -> BTreeMap<String, Fact> {
        // Each delta advances the receiver by at least one version, which bounds the loop.
        for _ in 0..=own.version() {
            let held_version = views.get(owner.id).map_or_default(|view| view.map_version().version);
            if held_version == own.version() {
                break;
            }
            views.apply(BootTime(1), owner, own.delta(held_version)).expect("the next delta applies");
        }
        let view = views.get(owner.id);
        let facts = view.into_iter().flat_map(View::facts);
        let facts: BTreeMap<_, _> = facts.map(|(key, fact)| (key.to_owned(), fact.clone())).collect();
        let owners_view = own.as_view(owner, BootTime(0));
        assert_eq!(
            facts,
            owners_view.facts().map(|(key, fact)| (key.to_owned(), fact.clone())).collect(),
            "the view equals the owner's facts"
        );
        facts
    }

    /// Checks the limits, and that reading any view does not panic.
    fn check(views: &Views) {
        assert!(views.iter().count() <= VIEWS_MAX, "members are bounded");
        for view in views.iter() {
            assert!(view.facts().count() <= FACTS_MAX, "facts are bounded");
            let version = view.map_version().version;
            for from in [0, 1, version / 2, version.saturating_sub(1), version, u64::MAX] {
                let _ = (view.delta(from), view.sealed(from));
            }
            let _ = (view.age(BootTime(9)), view.replicas().count(), view.apps().count(), view.host());
            let _ = view.member().map(|member| member.started <= WallTime(0));
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let mut random = fastrand::Rng::with_seed(3);
        let mut honest_steps = Seed::default();
        // The bytes are steps of `run`: set a fact, deliver a delta, remove a fact, relay a delta.
        for _ in 0..60 {
            honest_steps = honest_steps
                .byte(random.u8(0..2))
                .byte(random.u8(..2))
                .byte(random.u8(..40))
                .byte(random.u8(..));
            honest_steps =
                honest_steps.byte(3).byte(random.u8(..2)).byte(random.u8(..3)).byte(random.u8(..8));
            honest_steps = honest_steps.byte(2).byte(random.u8(..2)).byte(random.u8(..40));
            honest_steps = honest_steps
                .byte(4)
                .byte(random.u8(..2))
                .byte(random.u8(..3))
                .byte(random.u8(..3))
                .byte(random.u8(..8));
        }
        let hostile_deltas = samples::gossip().into_iter().fold(Seed::default(), |seed, message| {
            // Step 5 delivers the message: as hostile owner 0 to receiver 0, then as owner 1 to receiver 1.
            seed.byte(5).byte(0).byte(0).message(&message).byte(5).byte(1).byte(1).message(&message)
        });
        vec![honest_steps.clone().0, hostile_deltas.clone().0, [honest_steps.0, hostile_deltas.0].concat()]
    }

    pub(crate) fn extremes() -> Vec<Vec<u8>> {
        let send = |body: Vec<u8>| {
            // Deliver the same hostile message twice.
            Seed::default().byte(5).byte(0).byte(0).piece(&body).byte(6).byte(0).byte(0).piece(&body).0
        };
        samples::gossip().iter().flat_map(crate::input::extremes).map(send).collect()
    }
}
