//! `codeco get changes`: lists changes of state, and follows their stream.

use std::io::{BufRead, BufReader, Read as _};
use std::time::Duration;

use codeco_api::feed::{CHANGES_MAX, ChangeView, ChangesQuery, ChangesView, UpdateView};
use codeco_api::routes;
use codeco_protocol::api::{codes, rfc3339};

use super::now;
use super::watch::RowPrinter;
use crate::client::{ANSWER_BYTES_MAX, Client};
use crate::failure::{ExitClass, Failure};
use crate::render::{self, TableOptions};
use crate::session::{Output, Session};

/// Time without a message after which a stream counts as lost. Members send one at least every five seconds.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// Pause before a stream is opened again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The changes to show, and their form.
pub(super) struct ChangeList {
    pub(super) query: ChangesQuery,
    pub(super) output: Output,
    pub(super) table: TableOptions,
}

/// The progress of `--watch`.
struct Followed {
    cursor: Option<String>,
    /// The changes of the last list, which the stream may repeat, and those of the latest time since.
    shown: Vec<ChangeView>,
    printer: RowPrinter,
}

impl Followed {
    fn new(output: Output, table: TableOptions) -> Self {
        Self { cursor: None, shown: Vec::new(), printer: RowPrinter::new(output, table) }
    }

    /// Prints those of some changes, given newest first, that have not been shown.
    fn print_new(&mut self, session: &mut Session<'_>, mut changes: Vec<ChangeView>) -> Result<(), Failure> {
        changes.retain(|change| !self.shown.contains(change));
        changes.reverse();
        let Some(first) = changes.first() else { return Ok(()) };
        self.shown.retain(|change| change.at >= first.at);
        self.printer.print(session, &changes, &|_| true)?;
        self.shown.append(&mut changes);
        Ok(())
    }

    /// Returns the query for the changes that are not shown yet. The user's limit holds only for the first list.
    fn query_for_missed(&self, query: &ChangesQuery) -> ChangesQuery {
        let since = self.shown.iter().map(|change| change.at.0).max().or(query.since);
        let limit = if self.cursor.is_some() { u32::try_from(CHANGES_MAX).ok() } else { query.limit };
        ChangesQuery { since, limit, ..query.clone() }
    }
}

/// Returns the next update of a stream, or `None` at its end. A line that the end has cut comes again with the next
/// stream.
fn next_update(lines: &mut impl BufRead) -> Result<Option<UpdateView>, Failure> {
    let strange = |problem: String| {
        Failure::new(ExitClass::Error, codes::STRANGE_ANSWER, format!("the stream of changes has {problem}"))
            .next("compare the versions of both sides: `codeco version`")
    };
    loop {
        let mut line = Vec::new();
        let Ok(length) = lines.by_ref().take(ANSWER_BYTES_MAX).read_until(b'\n', &mut line) else {
            return Ok(None);
        };
        if !line.ends_with(b"\n") {
            let is_too_long = length as u64 == ANSWER_BYTES_MAX;
            return if is_too_long {
                Err(strange(format!("a line of over {length} bytes")))
            } else {
                Ok(None)
            };
        }
        if let Some(data) = line.strip_prefix(b"data: ") {
            return serde_json::from_slice(data)
                .map(Some)
                .map_err(|error| strange(format!("a message that cannot be read: {error}")));
        }
    }
}

fn warn(session: &mut Session<'_>, view: &ChangesView) -> Result<(), Failure> {
    session.warn(&view.warnings)?;
    let oldest = view.items.last().map(|change| change.at);
    let gaps = view.gaps.iter().filter(|gap| oldest.is_none_or(|oldest| gap.to >= oldest));
    let gaps = gaps.map(|gap| format!("no log was kept from {} to {}", rfc3339(gap.from), rfc3339(gap.to)));
    session.warn(&gaps.collect::<Vec<_>>())
}

impl ChangeList {
    /// Prints the changes, oldest first.
    pub(super) fn print(&self, session: &mut Session<'_>) -> Result<(), Failure> {
        let mut view = session.client()?.changes(&self.query)?;
        warn(session, &view)?;
        if let Some(as_yaml) = self.output.yaml() {
            return session.write_value(&view, as_yaml);
        }
        if view.items.is_empty() {
            return Ok(writeln!(session.stderr, "No changes found.")?);
        }
        view.items.reverse();
        Ok(session.stdout.write_all(render::table(&view.items, now()).render(self.table).as_bytes())?)
    }

    /// Prints the changes, and then each new one until it is interrupted. An outage is reported once.
    pub(super) fn watch(&self, session: &mut Session<'_>) -> Result<(), Failure> {
        let client = session.client()?;
        let mut followed = Followed::new(self.output, self.table);
        let mut is_unreachable = false;
        loop {
            client.try_hub_again();
            match self.follow_stream(session, &client, &mut followed) {
                Ok(()) => is_unreachable = false,
                Err(failure) if matches!(failure.class, ExitClass::Unreachable | ExitClass::Timeout) => {
                    if !is_unreachable {
                        write!(session.stderr, "{}", failure.to_text())?;
                    }
                    is_unreachable = true;
                }
                Err(failure) => return Err(failure),
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    /// Prints the changes of one stream, until it ends.
    fn follow_stream(
        &self,
        session: &mut Session<'_>,
        client: &Client,
        followed: &mut Followed,
    ) -> Result<(), Failure> {
        let after = followed.cursor.as_ref().map_or_default(|cursor| format!("?after={cursor}"));
        let stream = client.open_stream(&(routes::WATCH.path(&[]) + &after), SILENCE_MAX)?;
        let mut lines = BufReader::new(stream.body);
        while let Some(mut update) = next_update(&mut lines)? {
            if update.summary.is_some() {
                // The stream does not continue the last one, so the list has what was missed.
                let view = client.changes(&followed.query_for_missed(&self.query))?;
                warn(session, &view)?;
                if followed.cursor.is_some() && view.items.len() >= CHANGES_MAX {
                    session
                        .warn(&[format!("of the missed changes, only the last {CHANGES_MAX} are shown")])?;
                }
                update.changes = view.items;
            }
            update
                .changes
                .retain(|change| self.query.selects(&change.subject) && self.query.includes(change));
            followed.print_new(session, update.changes)?;
            followed.cursor = Some(update.cursor);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cut_line_ends_a_stream_and_an_unreadable_or_endless_one_fails_it() {
        let update = UpdateView { cursor: "a-1".into(), ..UpdateView::default() };
        let text = format!(": rest\n\ndata: {}\n\ndata: {{", serde_json::to_string(&update).unwrap());
        let mut lines = text.as_bytes();
        assert_eq!(next_update(&mut lines).unwrap(), Some(update));
        assert_eq!(next_update(&mut lines).unwrap(), None);

        let unreadable = next_update(&mut &b"data: {\n"[..]).unwrap_err();
        assert!(unreadable.to_text().contains("cannot be read"), "{}", unreadable.to_text());
        let endless = next_update(&mut BufReader::new(std::io::repeat(b'x'))).unwrap_err();
        assert!(endless.to_text().contains("a line of over"), "{}", endless.to_text());
    }

    #[test]
    fn limit_holds_for_the_first_list_and_not_for_missed_changes() {
        let query = ChangesQuery { limit: Some(3), ..ChangesQuery::default() };
        let new = || Followed::new(Output::Table, TableOptions::default());
        let resumed = Followed { cursor: Some("a-1".into()), ..new() };
        assert_eq!(new().query_for_missed(&query).limit(), 3);
        assert_eq!(resumed.query_for_missed(&query).limit(), CHANGES_MAX);
    }
}
