//! `codeco get --watch`: finds the new rows of repeated lists, and prints them.

use std::collections::{HashMap, HashSet};

use codeco_protocol::units::WallTime;

use super::now;
use crate::failure::Failure;
use crate::render::{self, Record, Row, TableOptions};
use crate::session::{Output, Session};

/// Number of records in one generation of [`SeenRows`]. It exceeds the longest list, so listed records are never
/// forgotten.
const RECORDS_MAX: usize = 50_000;

/// The rows that a watch has printed.
#[derive(Debug, Default)]
pub(super) struct SeenRows {
    /// The objects of the last list. One that disappears and returns is printed again.
    objects: HashSet<String>,
    /// The last occurrence of each record. Records are remembered while their member is unreachable, so that its
    /// return does not replay them.
    records: HashMap<u64, (WallTime, u64)>,
    older_records: HashMap<u64, (WallTime, u64)>,
}

impl SeenRows {
    /// Takes the next list, and returns for each row whether it is new or has changed.
    pub(super) fn update<R: Row>(&mut self, rows: &[R]) -> Vec<bool> {
        let previous = std::mem::take(&mut self.objects);
        let fingerprints = render::table(rows, now()).row_fingerprints();
        let is_new = |(row, fingerprint): (&R, String)| {
            if let Some(record) = row.record() {
                return self.remember(record);
            }
            let is_new = !previous.contains(&fingerprint);
            self.objects.insert(fingerprint);
            is_new
        };
        rows.iter().zip(fingerprints).map(is_new).collect()
    }

    /// Returns `true` if the record is new or has occurred again. A restarted member may list an earlier occurrence.
    fn remember(&mut self, record: Record) -> bool {
        let occurrence = (record.at, record.count);
        let seen = self.records.get(&record.id).or_else(|| self.older_records.get(&record.id)).copied();
        if self.records.len() >= RECORDS_MAX {
            self.older_records = std::mem::take(&mut self.records);
        }
        self.records.insert(record.id, seen.map_or(occurrence, |seen| seen.max(occurrence)));
        seen < Some(occurrence)
    }
}

/// Prints rows as they arrive: a table with one header, or one JSON or YAML document per row.
#[derive(Debug)]
pub(super) struct RowPrinter {
    output: Output,
    table: TableOptions,
    has_header: bool,
}

impl RowPrinter {
    pub(super) fn new(output: Output, table: TableOptions) -> Self {
        Self { output, table, has_header: false }
    }

    /// Prints the rows whose index is selected. The others keep the widths of the columns steady.
    pub(super) fn print<R: Row>(
        &mut self,
        session: &mut Session<'_>,
        rows: &[R],
        is_selected: &dyn Fn(usize) -> bool,
    ) -> Result<(), Failure> {
        let selected = (0..rows.len()).filter(|index| is_selected(*index));
        if let Some(as_yaml) = self.output.yaml() {
            for index in selected {
                write!(session.stdout, "{}", if as_yaml { "---\n" } else { "" })?;
                session.write_value(&rows[index], as_yaml)?;
            }
        } else if let [header, lines @ ..] = &render::table(rows, now()).lines(self.table)[..] {
            if !std::mem::replace(&mut self.has_header, true) {
                writeln!(session.stdout, "{header}")?;
            }
            for index in selected {
                writeln!(session.stdout, "{}", lines[index])?;
            }
        }
        Ok(session.stdout.flush()?)
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::EventView;

    use super::*;
    use crate::tests::fleet::{events, node_decision, nodes};

    fn event(first_at: u64, at: u64, count: u64) -> EventView {
        EventView { first_at: WallTime(first_at), at: WallTime(at), count, ..events().remove(0) }
    }

    #[test]
    fn later_event_with_the_same_text_is_new() {
        let mut seen = SeenRows::default();
        assert_eq!(seen.update(&[event(1, 1, 1)]), [true]);
        assert_eq!(seen.update(&[event(1, 1, 1), event(90_000, 90_000, 1)]), [false, true]);
    }

    #[test]
    fn records_of_a_member_that_returns_are_not_new() {
        let mut seen = SeenRows::default();
        assert_eq!((seen.update(&events()), seen.update(&[node_decision()])), (vec![true; 2], vec![true]));
        assert!(seen.update::<EventView>(&[]).is_empty());
        assert_eq!((seen.update(&events()), seen.update(&[node_decision()])), (vec![false; 2], vec![false]));
    }

    #[test]
    fn repeat_is_new_but_the_stored_count_of_a_restarted_member_is_not() {
        let mut seen = SeenRows::default();
        let lists = [event(1, 1, 1), event(1, 5, 3), event(1, 4, 2), event(1, 5, 3), event(1, 9, 3)];
        assert_eq!(lists.map(|event| seen.update(&[event])[0]), [true, true, false, false, true]);
    }

    #[test]
    fn object_is_new_again_after_it_was_missing() {
        let mut seen = SeenRows::default();
        assert_eq!(seen.update(&nodes()), [true, true]);
        assert_eq!(seen.update(&nodes()[..1]), [false]);
        assert_eq!(seen.update(&nodes()), [false, true]);
    }

    #[test]
    fn endless_watch_forgets_only_records_that_are_no_longer_listed() {
        let mut seen = SeenRows::default();
        let record = |id: usize| Record { id: id as u64, at: WallTime(1), count: 1 };
        assert!(seen.remember(record(0)));
        for id in 1..4 * RECORDS_MAX {
            assert!(seen.remember(record(id)));
            assert!(id % 20_000 != 0 || !seen.remember(record(0)));
        }
        assert!(seen.records.len() + seen.older_records.len() <= 2 * RECORDS_MAX);
    }
}
