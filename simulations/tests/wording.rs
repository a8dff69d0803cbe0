//! No placement decision depends on a sentence that one member sends to another.

use std::cell::RefCell;
use std::collections::BTreeSet;

use codeco_protocol::extension::Extension;
use codeco_protocol::image_pulls::ImagesState;
use codeco_protocol::messages::{ClosedReason, ControlMessage, FilterReason, Refusal, Rejection, WaitsFor};
use codeco_protocol::sources::WithoutSource;
use codeco_simulations::schedules::{Counts, Draw, Outcome};

const SEEDS: std::ops::Range<u64> = 0..24;

thread_local! {
    /// The kinds of sentence that were replaced.
    static REPLACED: RefCell<BTreeSet<&'static str>> = RefCell::default();
}

fn garble(kind: &'static str, text: &mut String) {
    REPLACED.with_borrow_mut(|kinds| kinds.insert(kind));
    *text = "colourless green ideas".to_owned();
}

fn garble_refusal(refusal: &mut Refusal) {
    match refusal {
        Refusal::NameTaken(text) | Refusal::ServiceNameTaken(text) | Refusal::Other(text) => {
            garble("refusal", text);
        }
        Refusal::HeldHere => {}
    }
}

fn with_nonsense(message: ControlMessage) -> ControlMessage {
    let (mut message, mut fields) = message.into_parts();
    match &mut message {
        ControlMessage::Bid { lines, .. } => {
            for line in lines {
                line.answer.as_mut().err().into_iter().for_each(garble_refusal);
                for (_, reason) in &mut line.filter_reasons {
                    if let FilterReason::Other(text) = reason {
                        garble("filter", text);
                    }
                }
            }
        }
        ControlMessage::Declined { reason, .. }
        | ControlMessage::HandedBack { declined: Some(reason), .. } => {
            garble_refusal(reason);
        }
        ControlMessage::Closed { reason: ClosedReason::Rejected(rejection), .. } => match rejection {
            Rejection::NoVolume(text) | Rejection::NoObject(text) | Rejection::Other(text) => {
                garble("rejection", text);
            }
        },
        ControlMessage::Extension(kind) => {
            if let Ok(Some(mut state)) = kind.get::<ImagesState>() {
                state.lack.iter_mut().for_each(|text| garble("images", text));
                *kind = Extension::of(&state);
            }
            return message;
        }
        _ => {}
    }
    if let Some(mut wait) = WaitsFor::find(&fields) {
        garble("wait", &mut wait.reason);
        fields.set(&wait).unwrap();
    }
    if let Some(mut without) = WithoutSource::find(&fields) {
        garble("source", &mut without.reason);
        fields.set(&without).unwrap();
    }
    message.with_fields(fields)
}

/// Any other decision sends other messages, whose delays change all later random numbers and with them the counts.
fn course(outcome: Outcome) -> (Counts, u64) {
    (outcome.counts, outcome.converged_after_us)
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_nonsense_in_every_reason_changes_no_decision() {
    for seed in SEEDS {
        let garbled = course(Draw::Manifests.search_rewriting(seed, with_nonsense).unwrap());
        assert_eq!(garbled, course(Draw::Manifests.search(seed).unwrap()), "seed {seed}");
    }
    assert_eq!(REPLACED.take(), ["filter", "images", "refusal", "rejection", "source", "wait"].into());
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_another_kind_of_rejection_changes_a_decision() {
    let retyped = |mut message| {
        if let ControlMessage::Closed { reason: ClosedReason::Rejected(rejection), .. } = &mut message {
            *rejection = Rejection::Other(rejection.to_string());
        }
        message
    };
    let differs = |seed| {
        Draw::Manifests.search_rewriting(seed, retyped).map(course)
            != Draw::Manifests.search(seed).map(course)
    };
    assert!(SEEDS.into_iter().any(differs));
}
