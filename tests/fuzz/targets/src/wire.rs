//! Fuzz targets for wire messages, one per message family.

use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::gossip::{GossipMessage, Probe};

use crate::input::{extremes_of, read, seeds_of};
use crate::samples;

/// The first messages of a connection.
pub(crate) mod wire_hello {
    use super::{read, seeds_of};
    use codeco_transport::identity::JoinToken;

    pub(crate) fn run(data: &[u8]) {
        let _ = codeco_transport::hostile::hello(data);
        let _ = codeco_protocol::wire::kind_of(data);
        let _ = read::<JoinToken>(data);
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        // Hand-written frames: the kind, two zero bytes, a four-byte length, and the body.
        let mut seeds = vec![
            vec![1, 0, 0, 0, 2, 0, 0, 0, 1, 1],
            vec![2, 0, 0, 0, 1, 0, 0, 0, 1],
            vec![10, 0, 0, 0, 3, 0, 0, 0, 0xfb, 0, 1],
            vec![1, 0, 0, 0, 4, 0, 0, 0, 0xfb, 0, 1, 7],
        ];
        seeds.extend(seeds_of(&crate::samples::join_token()));
        seeds
    }
}

/// Join requests and replies.
pub(crate) mod wire_join {
    use super::{read, samples, seeds_of};
    use codeco_transport::identity::{Ca, JoinReply, JoinRequest};

    pub(crate) fn run(data: &[u8]) {
        if let Some(request) = read::<JoinRequest>(data) {
            let _ = Ca::check_request(&request.signing_request);
        }
        if let Some(JoinReply::Granted(grant) | JoinReply::Founder(grant)) = read::<JoinReply>(data) {
            let _ =
                codeco_transport::identity::Credentials::new(samples::key(), &grant.certificate, &grant.ca);
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let mut seeds = seeds_of(&samples::join_request());
        samples::join_replies().iter().for_each(|reply| seeds.extend(seeds_of(reply)));
        seeds
    }
}

/// Certificate renewal.
pub(crate) mod wire_renew {
    use super::{read, samples, seeds_of};
    use codeco_transport::identity::{Ca, LocalIssuer, MemberKey, RenewReply, RenewRequest};

    pub(crate) fn run(data: &[u8]) {
        if let Some(request) = read::<RenewRequest>(data) {
            let _ = Ca::check_request(&request.signing_request);
        }
        if let Some(RenewReply::Granted(grant)) = read::<RenewReply>(data) {
            let _ = grant.credentials(samples::key());
            if grant.granted_issuer.is_some()
                && let Ok(key) = MemberKey::generate()
            {
                let _ = LocalIssuer::granted(key, &grant);
            }
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let mut seeds = seeds_of(&samples::renew_request());
        samples::renew_replies().iter().for_each(|reply| seeds.extend(seeds_of(reply)));
        seeds
    }
}

/// Trust lists.
pub(crate) mod wire_trust {
    use super::{read, samples, seeds_of};
    use codeco_transport::identity::{SignedTrust, TrustList};

    pub(crate) fn run(data: &[u8]) {
        let _ = read::<TrustList>(data);
        let Some(signed) = read::<SignedTrust>(data) else { return };
        let trust = samples::trust();
        let before = trust.version();
        match trust.adopt(&signed) {
            // An accepted list was signed by the CA, so it must be the sample itself.
            Ok(true) => assert_eq!(
                Some(&signed),
                Some(samples::signed_trust()),
                "only the CA can sign for the CA a list"
            ),
            Ok(false) | Err(_) => assert_eq!(trust.version(), before, "a rejected list changes nothing"),
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let mut seeds = seeds_of(samples::signed_trust());
        seeds.extend(samples::signed_trust().decode_unverified().iter().flat_map(seeds_of));
        seeds
    }
}

/// Gossip messages, and the validation of their contents.
pub(crate) mod wire_gossip {
    use super::{Coordinate, GossipMessage, extremes_of, read, samples, seeds_of};

    pub(crate) fn run(data: &[u8]) {
        match read::<GossipMessage>(data) {
            // A sealed delta carries a signature («seal») for each fact.
            Some(GossipMessage::Sealed(sealed)) => {
                let is_signed = |text: &[u8], signature: &[u8]| {
                    codeco_transport::identity::is_signed_by(samples::key().public_key(), text, signature)
                };
                let is_verified = codeco_membership::verify(&sealed, samples::DOMAIN, &is_signed).is_ok();
                assert!(
                    !is_verified || sealed.delta.facts.len() == sealed.seals.len(),
                    "one seal for each fact"
                );
            }
            // A point is a member's network coordinate, from which delays are estimated.
            Some(GossipMessage::Point(point)) => {
                let other = Coordinate { position: [1, 2, 3], height: 4, error_permille: 5 };
                let estimate = point.estimate(&other);
                assert!(
                    estimate.is_none() || point.checked().is_some(),
                    "no estimate from a point out of bounds"
                );
            }
            // A hint tells at which address a member can be dialled.
            Some(GossipMessage::Hints(hints)) => hints.iter().for_each(|hint| {
                let _ = hint.has_address();
            }),
            _ => {}
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        samples::gossip().iter().flat_map(seeds_of).collect()
    }

    pub(crate) fn extremes() -> Vec<Vec<u8>> {
        samples::gossip().iter().flat_map(extremes_of).collect()
    }
}

/// Probes.
pub(crate) mod wire_probe {
    use super::{Probe, read, seeds_of};

    pub(crate) fn run(data: &[u8]) {
        let _ = read::<Probe>(data);
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let probes = [
            Probe::Ping { sequence: 300, reverse_path_ok: true, view: 70_000 },
            Probe::Pong { sequence: 300, view: u32::MAX },
            Probe::Echo { nonce: 9 },
            Probe::Echoed { nonce: 9 },
            Probe::Pace { period_ms: 6_000 },
            Probe::Beat { view: 70_000 },
        ];
        probes.iter().flat_map(seeds_of).collect()
    }
}

/// Control messages.
pub(crate) mod wire_control {
    use super::{extremes_of, read, samples, seeds_of};
    use codeco_protocol::messages::{ControlBatch, ControlMessage};

    pub(crate) fn run(data: &[u8]) {
        let Some(batch) = read::<ControlBatch>(data) else { return };
        for message in &batch.messages {
            let _ = message.addressee();
            if let ControlMessage::Bid { lines, .. } = message {
                // Filter reasons are shown to users unchanged, so formatting them must not panic.
                lines.iter().flat_map(|line| &line.filter_reasons).for_each(|(_, reason)| {
                    let _ = reason.to_string();
                });
            }
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        samples::control().into_iter().flat_map(|message| seeds_of(&samples::batch(vec![message]))).collect()
    }

    pub(crate) fn extremes() -> Vec<Vec<u8>> {
        let messages = samples::control().into_iter();
        messages.flat_map(|message| extremes_of(&samples::batch(vec![message]))).collect()
    }
}

/// Inspection requests and replies.
pub(crate) mod wire_inspection {
    use super::{extremes_of, read, samples, seeds_of};
    use codeco_actors::acm::apps::AppPages;
    use codeco_fabric::peers::{InspectReply, InspectRequest};

    pub(crate) fn run(data: &[u8]) {
        let _ = (read::<InspectRequest>(data), read::<InspectReply>(data));
        let pages = read::<AppPages>(data).unwrap_or_default();
        for page in &pages.apps {
            let Some(app) = page.app() else { continue };
            assert!(app.keepers().count() <= page.keepers.len(), "no more keepers than the page lists");
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let mut seeds: Vec<_> = samples::inspect_requests().iter().flat_map(seeds_of).collect();
        seeds.extend(seeds_of(&InspectReply(Ok(vec![7; 9]))));
        seeds.extend(seeds_of(&InspectReply(Err("no".to_owned()))));
        // The last list nests backups 400 levels deep.
        for records in [samples::app_records(), samples::home_records(), samples::nested_backups(400)] {
            seeds.extend(seeds_of(&samples::app_pages(records)));
        }
        seeds
    }

    pub(crate) fn extremes() -> Vec<Vec<u8>> {
        extremes_of(&samples::app_pages(samples::app_records()))
    }
}

/// Load facts, forecast models and gate facts. A gate decides whether a cluster uses the model.
pub(crate) mod wire_learning {
    use super::{GossipMessage, read, samples, seeds_of};
    use codeco_learning::forecaster::Forecaster;
    use codeco_protocol::gossip::{Fact, ModelFact, Weights};

    pub(crate) fn run(data: &[u8]) {
        if let Some(weights) = read::<Weights>(data) {
            let _ = Forecaster::new(weights.values);
        }
        let model = read::<ModelFact>(data);
        model.iter().for_each(check_model);
        let Some(GossipMessage::State(delta)) = read::<GossipMessage>(data) else { return };
        for (.., fact) in delta.facts {
            match fact.as_deref() {
                Some(Fact::Load(load)) => drop(load.check()),
                Some(Fact::Model(model)) => check_model(model),
                Some(Fact::Gate(gate)) => drop(gate.check()),
                _ => {}
            }
        }
    }

    fn check_model(model: &ModelFact) {
        let _ = model.check();
        if let Ok(forecaster) = Forecaster::decode(model) {
            assert!(forecaster.values().iter().all(|value| value.is_finite()), "weights are finite");
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let mut seeds = seeds_of(&samples::weights());
        seeds.extend(seeds_of(&samples::model()));
        seeds.extend(seeds_of(&samples::learning_gossip()));
        seeds
    }
}
