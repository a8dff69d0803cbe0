//! The connector for the JSON files in the folder of features.

use std::collections::BTreeMap;

use codeco_fabric::clock::GridTimer;
use codeco_protocol::sources::{ClassReport, Source, SourceClass, SourceState, WatchState};
use codeco_protocol::units::{BootTime, Micros, WallTime};

use super::job::{Job, blind};
use super::moment::Moment;
use crate::mdm::features::{Features, Listing, Record, SourceFiles};

/// Longest wait for an expiry, because the wall clock may step meanwhile.
const EXPIRY_WAIT_MAX: Micros = Micros::from_secs(60);

pub(super) async fn watch(job: &Job) -> Result<(), String> {
    let mut listings = Features::of(&job.member).subscribe();
    let mut ages = Ages::default();
    let timer = GridTimer::default();
    loop {
        let listing = listings.borrow_and_update().clone();
        let (report, due) = match listing {
            Listing::Unread => (ClassReport::default(), None),
            Listing::Failed(problem) => (blind(problem), None),
            Listing::Read(files) => ages.report(Moment::now(), &job.class, &files),
        };
        job.reporter.report(report);
        tokio::select! {
            changed = listings.changed() => changed.map_err(|error| error.to_string())?,
            () = timer.until(due) => {}
        }
    }
}

/// A value of `lastData`. Its age counts from the moment at which this node saw it, because the writer may take it
/// from a clock that is wrong.
#[derive(Debug, Clone, Copy)]
struct Data {
    written: WallTime,
    seen_at: BootTime,
    /// The time of the data, for users.
    shown: WallTime,
    /// False for a value that was old when it was first read. Only the next value proves that data arrive.
    is_proof: bool,
}

/// The last data of each source.
#[derive(Debug, Default)]
struct Ages(BTreeMap<String, Data>);

impl Ages {
    /// Returns the class's report, and the time at which it may change although no file does.
    fn report(
        &mut self,
        now: Moment,
        class: &SourceClass,
        files: &SourceFiles,
    ) -> (ClassReport, Option<BootTime>) {
        let mut report = ClassReport { watch: WatchState::Watching.into(), ..ClassReport::default() };
        let mut problems = Vec::new();
        let mut records: BTreeMap<&str, &Record> = BTreeMap::new();
        for (name, file) in files {
            // A file that has never been readable may list any source, so none that is missing is known to be gone.
            report.left_out += u32::from(file.content.is_none());
            let all = file.content.iter().flat_map(|records| records.iter());
            let own: Vec<&Record> = all.filter(|record| record.class == class.name).collect();
            if file.content.is_none() || !own.is_empty() {
                problems.extend(file.problem.clone());
            }
            for record in own.into_iter().filter(|record| record.expires.is_none_or(|at| now.wall < at)) {
                let id = record.source.id.as_str();
                if records.insert(id, record).is_some() {
                    problems.push(format!("{name}: the id {id:?} is listed twice; the last counts"));
                }
            }
        }
        report.problem = match problems.as_slice() {
            [] => String::new(),
            [only] => only.clone(),
            [first, ..] => format!("the first of {} mistakes is {first}", problems.len()),
        };
        self.0.retain(|id, _| records.contains_key(id.as_str()));
        let mut dues = Vec::new();
        for record in records.into_values() {
            let (source, stale_at) = self.judge(now, class.stale_after, record);
            report.sources.push(source);
            dues.extend(stale_at);
            dues.extend(record.expires.map(|at| now.boot + between(now.wall, at).min(EXPIRY_WAIT_MAX)));
        }
        (report, dues.into_iter().min())
    }

    /// Returns the source in its present state, and the time at which it turns stale.
    fn judge(&mut self, now: Moment, stale_after: Micros, record: &Record) -> (Source, Option<BootTime>) {
        let mut source = record.source.clone();
        let Some(written) = record.last_data else { return (source, None) };
        let is_old = between(written, now.wall) >= stale_after;
        let data = match self.0.get(&source.id) {
            Some(data) if data.written == written => *data,
            None if is_old => Data { written, seen_at: now.boot, shown: written, is_proof: false },
            _ => Data { written, seen_at: now.boot, shown: now.wall, is_proof: true },
        };
        self.0.insert(source.id.clone(), data);
        let stale_at = data.seen_at + stale_after;
        match source.state() {
            SourceState::Fresh if now.boot < stale_at => {
                source.set_state(if data.is_proof { SourceState::Fresh } else { SourceState::Unknown });
                return (source, Some(stale_at));
            }
            SourceState::Fresh | SourceState::Stale => {
                source.set_state(SourceState::Stale);
                source.since_ms = data.shown.0;
            }
            SourceState::Gone | SourceState::Unknown => {}
        }
        (source, None)
    }
}

fn between(earlier: WallTime, later: WallTime) -> Micros {
    Micros(later.0.saturating_sub(earlier.0).saturating_mul(1_000))
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use codeco_protocol::api::rfc3339;

    use super::*;
    use crate::mdm::features::{FileState, read_records};
    use crate::mdm::sources::samples::{at, class, states};

    fn file(text: &str) -> FileState<Vec<Record>> {
        let records = read_records(text, Path::new("/dev"), |_| false).unwrap();
        FileState { content: Some(Arc::new(records)), problem: None }
    }

    fn with_time(field: &str, time: WallTime) -> SourceFiles {
        let text = format!(r#"{{"class": "plc", "id": "1", "{field}": "{}"}}"#, rfc3339(time));
        [("a.json".to_owned(), file(&text))].into()
    }

    #[test]
    fn age_counts_on_the_boot_clock_whatever_the_writer_s_clock_says() {
        for (first, at_first) in
            [(at(0).wall, "1:Fresh"), (at(9_999).wall, "1:Fresh"), (WallTime(5), "1:Unknown")]
        {
            let mut ages = Ages::default();
            let mut report =
                |seconds, time| ages.report(at(seconds), &class("plc"), &with_time("lastData", time));
            let second = WallTime(first.0 + 1);
            assert_eq!(states(&report(0, first).0), at_first);
            let (fresh, due) = report(10, second);
            assert_eq!(
                (states(&fresh), fresh.sources[0].since_ms, due),
                ("1:Fresh".into(), 0, Some(at(40).boot))
            );
            let (stale, due) = report(40, second);
            assert_eq!(
                (states(&stale), stale.sources[0].since_ms, due),
                ("1:Stale".into(), at(10).wall.0, None)
            );
        }
    }

    #[test]
    fn expired_record_is_no_longer_listed() {
        let files = with_time("expires", at(20).wall);
        let report = |seconds| Ages::default().report(at(seconds), &class("plc"), &files);
        assert_eq!((states(&report(0).0), report(0).1), ("1:Fresh".into(), Some(at(20).boot)));
        assert_eq!((states(&report(20).0), report(20).1), (String::new(), None));
    }

    #[test]
    fn broken_file_concerns_its_classes_or_all_if_they_are_unknown() {
        let problem = Some("b.json:1: broken".to_owned());
        let report = |name: &str, broken: FileState<Vec<Record>>| {
            let good = file(r#"[{"class": "plc", "id": "1"}, {"class": "scale", "id": "2"}]"#);
            let files = [("a.json".to_owned(), good), ("b.json".to_owned(), broken)].into();
            let (report, _) = Ages::default().report(at(0), &class(name), &files);
            format!("{} {} {}", states(&report), report.left_out, report.problem)
        };
        let once_good = FileState { problem: problem.clone(), ..file(r#"{"class": "plc", "id": "3"}"#) };
        assert_eq!(report("plc", once_good.clone()), "1:Fresh 3:Fresh 0 b.json:1: broken");
        assert_eq!(report("scale", once_good), "2:Fresh 0 ");
        assert_eq!(report("scale", FileState { content: None, problem }), "2:Fresh 1 b.json:1: broken");
    }
}
