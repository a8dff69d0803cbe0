//! The invariants about promises below the request. Times are in microseconds.

use std::collections::BTreeMap;

use codeco_placement::lead::{LeadNote, LeadRecord};
use codeco_placement::ledger::{Ledger, LedgerRecord};
use codeco_placement::rules::attempt::Stage;
use codeco_protocol::api::AdmitBy;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::{ControlMessage, HeldPhase};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Token;
use codeco_protocol::usage::{Admission, Promises, Use};
use codeco_protocol::workload::{Workload, WorkloadSpec};

use crate::engine::invariant::{Invariant, Violation, check};
use crate::generator::{Drawn, Sight};
use crate::oracles::Observation;
use crate::places::{Room, Scene, beyond_promises};

/// Time within which a lead has heard of a resize. Promises follow use, so they may change in a fleet at rest.
const REPORTED_WITHIN: u64 = 500_000;

/// The last word of a node on whether it may trim.
#[derive(Debug, Clone, Copy)]
enum Word {
    MayTrim,
    WithdrawnAt(u64),
}

/// The history that these invariants need.
#[derive(Debug)]
pub(crate) struct PromiseOracle {
    /// The longest time for which a lead may act on a word that its node has withdrawn.
    word_lasts: u64,
    /// The word of each node that has ever said that it may trim.
    words: BTreeMap<usize, Word>,
    /// The consent and the promise of every copy that was ever committed.
    copies: BTreeMap<(ReplicaId, Token), (Admission, Use)>,
    resized_at: BTreeMap<(ReplicaId, Token), u64>,
    /// The copy that each replica has last begun to replace by overlap.
    outgoing: BTreeMap<ReplicaId, Token>,
}

/// Returns the request as the owner wrote it, which no member changes.
fn written_request(spec: &WorkloadSpec) -> Use {
    Use::of(
        &spec.containers.iter().fold(Resources::default(), |sum, container| sum.plus(&container.requests)),
    )
}

/// Checks that a promise is within the request, and below it only for a resource with consent.
fn check_consent(replica: &ReplicaId, spec: &WorkloadSpec) -> Result<(), Violation> {
    let request = written_request(spec);
    let promise = Use::of(&spec.resources);
    let consent = spec.admission();
    let is_allowed = |by: AdmitBy, promise: u64, request: u64| match by {
        AdmitBy::Request => promise == request,
        AdmitBy::Use => promise <= request,
    };
    let holds = Use::of(&spec.requested()) == request
        && is_allowed(consent.cpu, promise.cpu.0, request.cpu.0)
        && is_allowed(consent.memory, promise.memory.0, request.memory.0);
    check(holds, Invariant::Consent, || {
        format!(
            "{replica} asks for {request:?} with {consent:?}, and has {promise:?} of {}",
            spec.requested()
        )
    })
}

/// Checks that a mandate has the owner's request, also if its lead knows it only from a trimmed copy.
pub(crate) fn check_mandate(record: &LeadRecord) -> Result<(), Violation> {
    let LeadRecord::Mandated { replica, spec, .. } = record else { return Ok(()) };
    check(!spec.is_trimmed() && Use::of(&spec.resources) == written_request(spec), Invariant::Consent, || {
        format!(
            "the mandate of {replica} asks for {}, its owner for {:?}",
            spec.resources,
            written_request(spec)
        )
    })
}

impl PromiseOracle {
    pub(super) fn new(word_lasts: u64) -> Self {
        Self {
            word_lasts,
            words: BTreeMap::new(),
            copies: BTreeMap::new(),
            resized_at: BTreeMap::new(),
            outgoing: BTreeMap::new(),
        }
    }

    /// Notes a message that the ledger on `host` sends.
    fn note_message(&mut self, now: u64, host: usize, message: &ControlMessage) {
        if !matches!(message.plain(), ControlMessage::LeaseRequest { facts: Some(_), .. }) {
            return;
        }
        let (_, fields) = message.clone().into_parts();
        if fields.get().ok().flatten().is_some_and(|promises: Promises| promises.may_trim) {
            self.words.insert(host, Word::MayTrim);
        } else if let Some(word @ Word::MayTrim) = self.words.get_mut(&host) {
            *word = Word::WithdrawnAt(now);
        }
    }

    /// Checks the promise of each commit, after its ledger has applied it, and the moves of leaders.
    pub(crate) fn observe(
        &mut self,
        scene: &impl Scene,
        seen: Observation<'_>,
        drawn: &mut Drawn,
    ) -> Result<(), Violation> {
        if let Observation::LedgerMessage { host, message } = seen {
            self.note_message(scene.now(), host, message);
        }
        let Observation::LedgerRecord { host, record: LedgerRecord::Committed { replica, token, spec } } =
            seen
        else {
            return self.check_move(seen, drawn);
        };
        let now = scene.now();
        check_consent(replica, spec)?;
        let promise = Use::of(&spec.resources);
        if let Some((_, before)) = self.copies.insert((replica.clone(), *token), (spec.admission(), promise))
        {
            if promise != before {
                self.resized_at.insert((replica.clone(), *token), now);
                let has_grown = promise.max_each(before) == promise;
                drawn.count_sight(if has_grown { Sight::PromiseRaised } else { Sight::PromiseLowered });
            }
            return Ok(());
        }
        if promise == written_request(spec) {
            return Ok(());
        }
        drawn.count_sight(Sight::PlacedTrimmed);
        let is_overbooked = |ledger: &Ledger| {
            let beyond = beyond_promises(ledger.entries().map(|(_, entry)| entry));
            beyond.beyond(Use::of(&ledger.free())) != Use::default()
        };
        if scene.node(host).and_then(|node| node.ledger).is_some_and(is_overbooked) {
            drawn.count_sight(Sight::PlacedBeyondRequests);
        }
        let word = self.words.get(&host);
        let may_trim = word.is_some_and(|word| match word {
            Word::MayTrim => true,
            Word::WithdrawnAt(at) => now - at < self.word_lasts,
        });
        check(may_trim, Invariant::Watchful, || {
            format!("{replica} {token} is trimmed on node {host}, whose last word is {word:?}")
        })
    }

    /// Checks that each copy's runtime and lead know the promise that its ledger has.
    pub(crate) fn check_known_promises(&self, now: u64, scene: &impl Scene) -> Result<(), Violation> {
        for node in scene.hosts().filter_map(|host| scene.node(host)) {
            for (replica, entry) in node.ledger.into_iter().flat_map(Ledger::entries) {
                let Some((token, HeldPhase::Committed)) = entry.slot.held else { continue };
                if self.resized_at.get(&(replica.clone(), token)).is_some_and(|at| now < at + REPORTED_WITHIN)
                {
                    continue;
                }
                let copies = node.runtime.processes().map(|process| &process.workload);
                let at_runtime = copies.filter(|copy| copy.replica == *replica && copy.token == token);
                let mandates =
                    scene.lead(node.cluster).into_iter().flat_map(codeco_placement::lead::Lead::mandates);
                let at_lead = mandates.filter(|(id, m)| {
                    *id == replica && matches!(m.stage, Stage::Held(held) if held.token == token)
                });
                let views = at_runtime
                    .map(|copy| ("runtime", &copy.spec.resources))
                    .chain(at_lead.map(|(_, m)| ("lead", &m.placed.resources)));
                for (holder, known) in views {
                    check(*known == entry.resources, Invariant::KnownPromises, || {
                        format!(
                            "{replica} {token} is promised {}, and its {holder} has {known}",
                            entry.resources
                        )
                    })?;
                }
            }
        }
        Ok(())
    }

    /// Checks that a lead moves a copy for its use only with consent.
    fn check_move(&mut self, seen: Observation<'_>, drawn: &mut Drawn) -> Result<(), Violation> {
        let Observation::LeadNote { note, .. } = seen else { return Ok(()) };
        if let LeadNote::Overlaps(replica, _, token) = note {
            self.outgoing.insert(replica.clone(), *token);
        }
        let LeadNote::Outgrown(replica, ..) = note else { return Ok(()) };
        drawn.count_sight(Sight::OutgrownCopyMoved);
        let moved = self.outgoing.get(replica).and_then(|token| self.copies.get(&(replica.clone(), *token)));
        check(moved.is_some_and(|(consent, _)| consent.allows_trimming()), Invariant::Consent, || {
            format!("{replica} is moved for its use: {moved:?}")
        })
    }
}

/// Checks that a node evicts only a copy whose memory is admitted by use.
pub(super) fn check_eviction(copy: &Workload) -> Result<(), Violation> {
    check(copy.spec.admission().memory == AdmitBy::Use, Invariant::Consent, || {
        format!("{} {} is evicted for its use", copy.replica, copy.token)
    })
}
