//! A snapshot recovers to the same state as the journal that it replaces, and a restart keeps what a member has told
//! others.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use codeco_placement::election::elector::{ElectionRecord, Elector, ElectorConfig, RecoveredJournal};
use codeco_placement::home::{Home, HomeConfig, HomeRecord};
use codeco_placement::lead::Lead;
use codeco_placement::ledger::{Ledger, LedgerConfig, LedgerRecord};
use codeco_protocol::ids::{Incarnation, ReplicaId};
use codeco_protocol::messages::{ControlMessage, HeldPhase};
use codeco_protocol::token::{MandateId, Term, Token};
use codeco_protocol::units::BootTime;

use crate::engine::invariant::{Invariant, Violation, check};
use crate::oracles::Observation;

/// Number of characters shown on each side of the first difference between two states.
const CONTEXT: usize = 160;
/// Recovery uses this only if a journal has no incarnation.
const FRESH: Incarnation = Incarnation(1);

/// A whole state fills pages, so only the first difference is shown.
fn compare<T: Debug + PartialEq>(from_records: &T, from_snapshot: &T) -> Result<(), Violation> {
    check(from_records == from_snapshot, Invariant::Journal, || {
        let texts = [format!("{from_records:?}"), format!("{from_snapshot:?}")];
        let common = texts[0].chars().zip(texts[1].chars()).take_while(|(a, b)| a == b).count();
        let [records, snapshot] = texts.map(|text| {
            text.chars().skip(common.saturating_sub(CONTEXT)).take(2 * CONTEXT).collect::<String>()
        });
        format!("from records …{records}…\n  from the snapshot …{snapshot}…")
    })
}

/// Checks and returns the snapshot of the `live` core, or else of the one that its journal recovers to.
pub(crate) fn check_ledger(
    config: &LedgerConfig,
    journal: &[LedgerRecord],
    live: Option<&Ledger>,
) -> Result<Vec<LedgerRecord>, Violation> {
    let recovered = Ledger::recover(config.clone(), journal, FRESH).0;
    let snapshot = live.unwrap_or(&recovered).snapshot();
    if !journal.is_empty() {
        compare(&recovered, &Ledger::recover(config.clone(), &snapshot, FRESH).0)?;
    }
    Ok(snapshot)
}

/// Like [`check_ledger`].
pub(crate) fn check_elector(
    config: &ElectorConfig,
    journal: &[ElectionRecord],
    live: Option<&Elector>,
) -> Result<Vec<ElectionRecord>, Violation> {
    let damaged = |error| Violation::of(Invariant::Journal, format!("{error}"));
    let (recovered, _) = Elector::recover(config.clone(), journal, FRESH, BootTime(0)).map_err(damaged)?;
    let snapshot = live.unwrap_or(&recovered).snapshot();
    let read = |records: &[ElectionRecord]| {
        let it = RecoveredJournal::read(records).map_err(damaged)?;
        Ok((
            it.incarnation,
            it.promised,
            it.last,
            it.electorate,
            Lead::recover(config.lead.clone(), &it.records),
        ))
    };
    if !journal.is_empty() {
        compare(&read(journal)?, &read(&snapshot)?)?;
    }
    Ok(snapshot)
}

/// Like [`check_ledger`].
pub(crate) fn check_home(
    config: &HomeConfig,
    journal: &[HomeRecord],
    live: Option<&Home>,
) -> Result<Vec<HomeRecord>, Violation> {
    let recovered = Home::recover(config.clone(), journal);
    let snapshot = live.unwrap_or(&recovered).snapshot();
    compare(&recovered, &Home::recover(config.clone(), &snapshot))?;
    Ok(snapshot)
}

/// The statements that each member has sent, and must still know after a restart.
#[derive(Debug, Default)]
pub(crate) struct Durable {
    /// The copies for which a node has sent `Committed`, and not journalled `Closed` since.
    commits: BTreeMap<usize, BTreeSet<(ReplicaId, Token)>>,
    /// The assignments that a home has offered and not got back, each with the highest term that got the offer.
    offers: BTreeMap<usize, BTreeMap<(ReplicaId, MandateId), Term>>,
}

impl Durable {
    pub(super) fn observe(&mut self, seen: Observation<'_>) {
        match seen {
            Observation::LedgerMessage { host, message: ControlMessage::Committed { replica, token } } => {
                self.commits.entry(host).or_default().insert((replica.clone(), *token));
            }
            Observation::LedgerRecord { host, record: LedgerRecord::Closed { replica, token } } => {
                self.commits.entry(host).or_default().remove(&(replica.clone(), *token));
            }
            Observation::HomeMessage { home, message } => {
                if let ControlMessage::Offer { replica, mandate, term, .. } = message.plain() {
                    let offers = self.offers.entry(home).or_default();
                    let highest = offers.entry((replica.clone(), *mandate)).or_insert(*term);
                    *highest = (*highest).max(*term);
                }
            }
            Observation::HomeRecord { home, record } => {
                let offers = self.offers.entry(home).or_default();
                match record {
                    HomeRecord::HandedBack { replica, mandate }
                    | HomeRecord::WrittenOff { replica, mandate, .. } => {
                        offers.remove(&(replica.clone(), *mandate));
                    }
                    HomeRecord::Retired { common, .. } => offers.retain(|offer, _| !common.contains(offer)),
                    _ => {}
                }
            }
            _ => {}
        }
    }

    pub(crate) fn has_reported(&self, host: usize, replica: &ReplicaId, token: Token) -> bool {
        self.commits.get(&host).is_some_and(|commits| commits.contains(&(replica.clone(), token)))
    }

    pub(crate) fn note_lost_ledger(&mut self, host: usize) {
        self.commits.remove(&host);
    }

    pub(crate) fn note_lost_home(&mut self, home: usize) {
        self.offers.remove(&home);
    }

    pub(crate) fn check_commits(&self, host: usize, recovered: &Ledger) -> Result<(), Violation> {
        self.commits.get(&host).into_iter().flatten().try_for_each(|(replica, token)| {
            let mut entries =
                recovered.entries().filter(|(id, _)| *id == replica).filter_map(|(_, it)| it.slot.held);
            let has_survived = entries.any(|(held, phase)| held == *token && phase != HeldPhase::Reserved);
            check(has_survived, Invariant::Durable, || {
                format!("a node sent Committed for {replica} {token}; after a restart: {recovered:?}")
            })
        })
    }

    pub(crate) fn check_offers(&self, home: usize, recovered: &Home) -> Result<(), Violation> {
        self.offers.get(&home).into_iter().flatten().try_for_each(|((replica, mandate), term)| {
            let app = recovered.app(replica.app);
            let entry = app.and_then(|app| app.replicas.get(&(replica.service.clone(), replica.index)));
            let mut held = entry.into_iter().flat_map(|it| it.mandate.iter().chain(&it.lost));
            let has_survived = held.any(|it| it.id == *mandate && it.offers.offered_to >= Some(*term));
            check(has_survived, Invariant::Durable, || {
                format!(
                    "a home offered {replica} mandate {} to {term}; after a restart: {recovered:?}",
                    mandate.0
                )
            })
        })
    }
}
