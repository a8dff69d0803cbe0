//! Tests of deltas and signatures, including forwarding and tampering. A delta holds the changes to a
//! member's facts between two versions; a seal is the owner's signature of one change.

use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use codeco_protocol::extension::{Extension, Extensions, numbers};
use codeco_protocol::gossip::GossipMessage;
use codeco_protocol::ids::{ClusterName, NodeName, Role};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Term;
use codeco_protocol::wire;

use super::*;

fn key_of(number: u32) -> FactKey {
    FactKey::App(codeco_protocol::ids::AppUid(number.into()))
}

/// Returns an arbitrary fact. `mandates` only serves to make facts differ.
fn fact(mandates: u32) -> Fact {
    Fact::Cluster(Box::new(codeco_protocol::gossip::ClusterFact {
        cluster: ClusterName::new("c").unwrap(),
        lead: NodeName::new("n").unwrap(),
        term: Term::default(),
        ready: true,
        nodes_ready: 0,
        nodes: 0,
        nodes_lost: vec![],
        capacity: Resources::default(),
        free: Resources::default(),
        mandates,
        labels: vec![],
        traits: Default::default(),
    }))
}

fn owner() -> Identity {
    Identity { role: Role::Hub, id: MemberId(1) }
}

/// Applies deltas from `version` on until the view has caught up. Returns the version reached.
fn catch_up(own: &OwnState, views: &mut Views, mut version: u64) -> u64 {
    loop {
        let delta = own.delta(version);
        version = delta.to;
        views.apply(BootTime(1), &owner(), delta).unwrap();
        if version == own.version() {
            return version;
        }
    }
}

#[test]
fn state_from_deltas_equals_state_from_the_whole_map() {
    let mut rng = fastrand::Rng::with_seed(7);
    let mut own = OwnState::new(1);
    let (mut by_deltas, mut version) = (Views::default(), 0);
    for step in 0..3_000_u32 {
        let key = key_of(rng.u32(..400));
        if rng.bool() {
            own.set(&key, fact(step));
        } else {
            own.remove(&key);
        }
        if rng.u32(..500) == 0 {
            version = catch_up(&own, &mut by_deltas, version);
        }
    }
    catch_up(&own, &mut by_deltas, version);
    let mut whole = Views::default();
    catch_up(&own, &mut whole, 0);
    let facts = |views: &Views| {
        let view = views.get(MemberId(1)).unwrap().clone();
        view.facts().map(|(key, fact)| (key.to_owned(), fact.clone())).collect::<BTreeMap<_, _>>()
    };
    assert_eq!(facts(&by_deltas), facts(&whole));
}

#[test]
fn state_rejects_deltas_with_a_gap_or_from_an_earlier_life() {
    let mut views = Views::default();
    // The owner is in life 2.
    let mut own = OwnState::new(2);
    own.set(&key_of(0), fact(1));
    catch_up(&own, &mut views, 0);
    let before = views.clone();
    let after_gap = Delta { life: 2, from: 9, to: 10, facts: vec![] };
    assert!(matches!(views.apply(BootTime(2), &owner(), after_gap), Err(StateError::Gap { .. })));
    let old = Delta { life: 1, from: 0, to: 1, facts: vec![] };
    assert!(matches!(views.apply(BootTime(2), &owner(), old), Err(StateError::Old { .. })));
    assert_eq!(views, before);
}

fn verify_with(sealed: &SealedDelta, domain: &str, key: &[u8]) -> Result<(), SealError> {
    verify(sealed, domain, &|text, signature| {
        UnparsedPublicKey::new(&ED25519, key).verify(text, signature).is_ok()
    })
}

/// Returns an empty state in life 1 that signs for the trust domain `d`, and its public key.
fn signed_state() -> (OwnState, Vec<u8>) {
    let key = Ed25519KeyPair::generate().unwrap();
    let public = key.public_key().as_ref().to_vec();
    let signer = Signer {
        domain: "d".to_owned(),
        owner: owner(),
        sign: std::sync::Arc::new(move |text| Some(key.sign(text).as_ref().to_vec())),
    };
    (OwnState::signed(1, signer), public)
}

/// Forwarded facts verify as the owner's and converge, regardless of chunking and order.
#[test]
fn state_forwarded_with_signatures_verifies_and_converges() {
    for seed in 0..10 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (mut own, key) = signed_state();
        let mut views = [Views::default(), Views::default()];
        for step in 0..300_u32 {
            let name = key_of(rng.u32(..40));
            if rng.u32(..3) > 0 {
                own.set(&name, fact(step));
            } else {
                own.remove(&name);
            }
            let receiver = rng.usize(..2);
            let version = views[receiver].get(MemberId(1)).map_or_default(|v| v.map_version().version);
            let from = version.saturating_sub(rng.u64(..3));
            // The delta comes from the owner, or is forwarded from one of the two views.
            let sealed = match rng.usize(..3) {
                0 => own.sealed(from, &[]),
                other => views[other - 1].get(MemberId(1)).and_then(|view| view.sealed(from)),
            };
            let Some(sealed) = sealed.filter(|sealed| !sealed.delta.facts.is_empty()) else { continue };
            verify_with(&sealed, "d", &key).unwrap();
            // Deltas that the receiver is already past change nothing.
            match views[receiver].apply_sealed(BootTime(1), sealed, false) {
                Ok(()) | Err(StateError::Gap { .. }) => {}
                Err(error) => panic!("seed {seed}: {error}"),
            }
        }
        for views in &mut views {
            loop {
                let version = views.get(MemberId(1)).map_or_default(|v| v.map_version().version);
                if version == own.version() {
                    break;
                }
                views.apply_sealed(BootTime(1), own.sealed(version, &[]).unwrap(), false).unwrap();
            }
            let view = views.get(MemberId(1)).unwrap();
            assert_eq!(view.map.facts, own.map.facts, "seed {seed}");
            assert_eq!(view.map.sum, own.map.sum);
            assert!(view.map.seals.len() <= view.map.facts.len() + view.map.removals.len());
            assert_eq!(view.fresh_at, BootTime(0), "receipt is not freshness");
        }
    }
}

/// Sends a delta over the wire, and applies it at a member that has checked its signatures.
fn deliver(sealed: SealedDelta, owner_key: &[u8], views: &mut Views) {
    let frame = wire::encode(&GossipMessage::Sealed(sealed)).unwrap();
    let Ok(GossipMessage::Sealed(received)) = wire::decode(&frame) else { panic!("{frame:?}") };
    verify_with(&received, "d", owner_key).unwrap();
    views.apply_sealed(BootTime(1), received, false).unwrap();
}

#[test]
fn unknown_kind_and_field_pass_through_a_member_with_their_signatures() {
    let mut unknown = Extensions::NONE;
    unknown.insert(Extension { number: numbers::UNASSIGNED, bytes: vec![1, 2, 3].into() }).unwrap();
    let (mut own, key) = signed_state();
    own.set(&FactKey::Cluster, fact(1));
    own.set_fields(&FactKey::Cluster, unknown.clone());
    own.set_entry("of-a-later-version", Fact::Extensions(unknown.clone()));
    own.set(&FactKey::Rules, Fact::RulesVersion(3));

    let mut forwarder = Views::default();
    let mut reader = Views::default();
    deliver(own.sealed(0, &[]).unwrap(), &key, &mut forwarder);
    deliver(forwarder.get(owner().id).unwrap().sealed(0).unwrap(), &key, &mut reader);
    let view = reader.get(owner().id).unwrap();
    assert_eq!(view.map.facts, own.map.facts);
    assert_eq!(view.cluster().unwrap().mandates, 1);
    assert_eq!(view.fields(&FactKey::Cluster), Some(&unknown));
    assert_eq!(view.rules_version(), 3);

    let known = own.version();
    own.remove(&FactKey::Cluster);
    deliver(own.sealed(known, &[]).unwrap(), &key, &mut reader);
    assert_eq!(reader.get(owner().id).unwrap().fields(&FactKey::Cluster), None, "fields end with their fact");
}

#[test]
fn state_rejects_forged_or_incomplete_deltas() {
    let (mut own, key) = signed_state();
    for n in 0..5 {
        own.set(&key_of(n), fact(n));
    }
    own.remove(&key_of(0));
    let good = own.sealed(0, &[]).unwrap();
    verify_with(&good, "d", &key).unwrap();
    let forge = |change: fn(&mut SealedDelta)| {
        let mut sealed = good.clone();
        change(&mut sealed);
        sealed
    };
    // The forgeries change: a value, a key, the life, the owner, a checksum, a signature, the number of
    // seals, the end version, and the order.
    for forged in [
        forge(|s| s.delta.facts[0].2 = Some(Arc::new(fact(99)))),
        forge(|s| s.delta.facts[0].0.push('x')),
        forge(|s| s.delta.life += 1),
        forge(|s| s.owner.id = MemberId(2)),
        forge(|s| s.seals[1].sum += 1),
        forge(|s| s.seals[1].signature[0] ^= 1),
        forge(|s| s.seals.clear()),
        forge(|s| s.delta.to += 1_000),
        forge(|s| s.delta.facts.swap(0, 1)),
    ] {
        assert!(verify_with(&forged, "d", &key).is_err(), "{forged:?}");
    }
    assert!(verify_with(&good, "other", &key).is_err(), "of another trust domain");

    let mut views = Views::default();
    // Omitting an entry leaves every signature valid; only the checksum reveals it.
    let mut incomplete = good.clone();
    incomplete.delta.facts.remove(1);
    incomplete.seals.remove(1);
    verify_with(&incomplete, "d", &key).unwrap();
    let result = views.apply_sealed(BootTime(2), incomplete, false);
    assert!(matches!(result, Err(StateError::Incomplete { .. })), "{result:?}");
    assert!(views.get(MemberId(1)).is_none());
    views.apply_sealed(BootTime(2), good, false).unwrap();
    let facts = views.get(MemberId(1)).unwrap().facts().count();
    assert_eq!(facts, 4);
}

#[test]
fn state_at_the_maximum_version_does_not_overflow() {
    let mut views = Views::default();
    let to = u64::MAX;
    for (from, key, version) in [(0, "a", 1), (1, "b", to)] {
        let delta = Delta { life: 1, from, to: version, facts: vec![(key.to_owned(), version, None)] };
        views.apply(BootTime(1), &owner(), delta).unwrap();
    }
    let view = views.get(MemberId(1)).unwrap();
    assert_eq!((view.delta(to).from, view.delta(to).to), (to, to), "an up-to-date peer gets no changes");
}

#[test]
fn state_of_an_earlier_life_is_never_fresh() {
    let (mut own, _) = signed_state();
    own.set(&key_of(0), fact(1));
    let mut views = Views::default();
    views.apply_sealed(BootTime(5), own.sealed(0, &[]).unwrap(), false).unwrap();
    // The view is of life 1, so news of life 2 does not refresh it.
    views.refresh_life(BootTime(7), MemberId(1), 2);
    assert_eq!(views.get(MemberId(1)).unwrap().fresh_at, BootTime(0));
    views.refresh_life(BootTime(8), MemberId(1), 1);
    assert_eq!(views.get(MemberId(1)).unwrap().fresh_at, BootTime(8));
}

/// Three receivers that forward deltas in any order, with duplicates, converge.
#[test]
fn state_forwarded_in_any_order_converges() {
    for seed in 0..50 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut own = OwnState::new(1);
        let mut views = [Views::default(), Views::default(), Views::default()];
        for step in 0..400_u32 {
            let key = key_of(rng.u32(..20));
            if rng.bool() {
                own.set(&key, fact(step));
            } else {
                own.remove(&key);
            }
            let receiver = rng.usize(..3);
            let version = views[receiver].get(MemberId(1)).map_or_default(|v| v.map_version().version);
            let from = version.saturating_sub(rng.u64(..3));
            let source = rng.usize(..4);
            // Sources 0 to 2 are the receivers' views, and 3 is the owner.
            let delta = match source {
                3 => own.delta(from),
                other => match views[other].get(MemberId(1)) {
                    Some(view) => view.delta(from),
                    None => continue,
                },
            };
            // A delta with a gap or from an earlier life is rejected and changes nothing.
            let _ = views[receiver].apply(BootTime(1), &owner(), delta);
        }
        for view in &mut views {
            let version = view.get(MemberId(1)).map_or_default(|v| v.map_version().version);
            catch_up(&own, view, version);
        }
        let facts = |views: &Views| {
            let view = views.get(MemberId(1)).unwrap().clone();
            view.facts().map(|(key, fact)| (key.to_owned(), fact.clone())).collect::<BTreeMap<_, _>>()
        };
        assert_eq!(facts(&views[0]), facts(&views[1]), "seed {seed}");
        assert_eq!(facts(&views[0]), facts(&views[2]), "seed {seed}");
    }
}

#[test]
fn direct_facts_hide_signed_ones_and_end_with_their_life() {
    use codeco_protocol::gossip::{DirectDelta, EnergyFact};
    use codeco_protocol::ids::Role;

    let energy = |problem: &str| {
        let (source, power, range, node, apps) = Default::default();
        Fact::Energy(Box::new(EnergyFact { source, problem: problem.into(), power, range, node, apps }))
    };
    let direct = |life, key: &str, fact| DirectDelta {
        life,
        replaces: false,
        facts: vec![(key.into(), Some(Arc::new(fact)))],
    };
    let (owner, mut state, mut views) =
        (Identity { role: Role::Hub, id: MemberId(1) }, OwnState::new(1), Views::default());
    state.set(&FactKey::Energy, energy("signed"));
    views.apply(BootTime(1), &owner, state.delta(0)).unwrap();
    let facts = |views: &Views| {
        views.get(owner.id).unwrap().facts().map(|(_, fact)| fact.clone()).collect::<Vec<_>>()
    };
    for ignored in [
        direct(2, "energy", energy("later life")),
        direct(1, "cluster", energy("key")),
        direct(1, "energy", Fact::Dialable(true)),
    ] {
        views.apply_direct(owner.id, ignored).unwrap();
        assert_eq!(facts(&views), [energy("signed")]);
    }
    views.apply_direct(owner.id, direct(1, "energy", energy("direct"))).unwrap();
    assert_eq!(facts(&views), [energy("direct")]);
    views.apply(BootTime(2), &owner, OwnState::new(2).delta(0)).unwrap();
    assert_eq!(facts(&views), []);
}

/// Returns a member that has 300 facts from their owner, one of them altered if `forged` names its version.
fn with_facts_from_owner(forged: Option<u64>) -> (Views, Vec<u8>) {
    let (mut own, key) = signed_state();
    for number in 0..300 {
        own.set(&key_of(number), fact(number));
    }
    let mut views = Views::default();
    for from in [0, FACTS_PER_DELTA as u64] {
        let mut sealed = own.sealed(from, &[]).unwrap();
        if let Some(entry) = sealed.delta.facts.iter_mut().find(|entry| Some(entry.1) == forged) {
            entry.2 = Some(Arc::new(fact(999)));
        }
        assert!(verify_last(&sealed, "d", &|_, _| false).is_err());
        views.apply_from_owner(BootTime(1), sealed).unwrap();
    }
    (views, key)
}

#[test]
fn signatures_from_the_owner_are_checked_once_and_before_they_are_forwarded() {
    let (mut views, key) = with_facts_from_owner(None);
    let checks = std::cell::Cell::new(0);
    let count = |_: &[u8], _: &[u8]| {
        checks.set(checks.get() + 1);
        true
    };
    assert!(views.get(owner().id).unwrap().sealed(0).is_none());
    for _ in 0..2 {
        let mut at_peer = MapVersion::default();
        while let Some(next) = views.check_next_delta(owner().id, at_peer, "d", &count).unwrap() {
            verify_with(&views.get(owner().id).unwrap().sealed(at_peer.version).unwrap(), "d", &key).unwrap();
            at_peer = next;
        }
        assert_eq!((at_peer.version, checks.get()), (300, 298));
    }
    assert!(!views.has_unchecked(owner().id));
}

#[test]
fn fact_that_its_owner_has_signed_wrongly_is_never_forwarded() {
    let (mut views, key) = with_facts_from_owner(Some(7));
    let is_signed = |text: &[u8], signature: &[u8]| {
        UnparsedPublicKey::new(&ED25519, &key).verify(text, signature).is_ok()
    };
    let checked = views.check_next_delta(owner().id, MapVersion::default(), "d", &is_signed);
    assert!(matches!(checked, Err(SealError::Signature { version: 7, .. })), "{checked:?}");
    assert!(!views.has_unchecked(owner().id));
    assert!(views.get(owner().id).unwrap().sealed(0).is_none());
}

#[test]
fn head_follows_its_view() {
    let (mut views, _) = with_facts_from_owner(None);
    assert_eq!(views.head(owner().id).unwrap().version, MapVersion { life: 1, version: 300 });
    views.forget(owner().id);
    assert_eq!(views.head(owner().id), None);
}

#[test]
fn many_old_facts_reach_new_and_lagging_peers_after_removals_are_forgotten() {
    let follow = |delta_from: &dyn Fn(u64) -> Delta, end: u64, views: &mut Views| {
        let mut version = views.get(owner().id).map_or(0, |view| view.map_version().version);
        while version < end {
            let delta = delta_from(version);
            assert!(delta.to > version, "the delta after version {version} ends at {}", delta.to);
            version = delta.to;
            views.apply(BootTime(1), &owner(), delta).unwrap();
        }
        views.get(owner().id).unwrap().facts().count()
    };
    for kept in [255, 256, 257, 700] {
        let mut own = OwnState::new(1);
        for number in 0..=kept {
            own.set(&key_of(number), fact(0));
        }
        let mut lagging = Views::default();
        catch_up(&own, &mut lagging, 0);
        let mut forwarder = lagging.clone();
        own.remove(&key_of(0));
        for number in 1_000..3_200 {
            own.set(&key_of(number), fact(0));
            own.remove(&key_of(number));
            if number % 100 == 99 {
                follow(&|from| own.delta(from), own.version(), &mut forwarder);
            }
        }
        let forwarded = forwarder.get(owner().id).unwrap();
        for mut views in [Views::default(), lagging] {
            assert_eq!(follow(&|from| own.delta(from), own.version(), &mut views.clone()), kept as usize);
            assert_eq!(follow(&|from| forwarded.delta(from), own.version(), &mut views), kept as usize);
        }
    }
}

#[test]
fn renewed_facts_are_signed_and_match_the_checksum() {
    let (mut own, key) = signed_state();
    for number in 0..300 {
        own.set(&key_of(number), fact(0));
    }
    for number in 1_000..2_100 {
        own.set(&key_of(number), fact(0));
        own.remove(&key_of(number));
    }
    let mut views = Views::default();
    let mut version = 0;
    while version < own.version() {
        let sealed = own.sealed(version, &[]).unwrap();
        assert!(sealed.delta.to > version, "the delta after version {version} ends at {}", sealed.delta.to);
        version = sealed.delta.to;
        deliver(sealed, &key, &mut views);
    }
    assert_eq!(views.get(owner().id).unwrap().map.facts, own.map.facts);
}
