//! A snapshot recovers to the same state as the journal that it replaces.

use std::fmt::Debug;

use codeco_placement::election::elector::{ElectionRecord, Elector, ElectorConfig, RecoveredJournal};
use codeco_placement::home::{Home, HomeConfig, HomeRecord};
use codeco_placement::lead::Lead;
use codeco_placement::ledger::{Ledger, LedgerConfig, LedgerRecord};
use codeco_protocol::ids::Incarnation;
use codeco_protocol::units::BootTime;

use crate::engine::invariant::{Invariant, Violation, check};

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
