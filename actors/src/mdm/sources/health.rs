//! The state of the node's connectors and files, as metrics and as checks of `codeco doctor`.

use std::collections::BTreeSet;

use codeco_fabric::process::{Member, Metric, catalog};
use codeco_protocol::api::{CheckView, Verdict};
use codeco_protocol::sources::{ClassReport, Connector, NODE_SOURCES_MAX, SourceState, WatchState};
use codeco_protocol::text::one_line;

use super::OwnSources;
use crate::mdm::features::{Features, Listing};

/// Maximum number of problems that the check of the files names.
const NAMED_MAX: usize = 4;

/// Returns the metrics of the node's classes.
#[must_use]
#[allow(clippy::cast_precision_loss)]
pub fn metrics(member: &Member) -> Vec<Metric> {
    let own = OwnSources::of(member);
    let fact = own.get();
    let by_class = |read: fn(&ClassReport) -> u32| {
        let sample = |(name, report): (&String, &ClassReport)| {
            (vec![("class", name.clone())], f64::from(read(report)))
        };
        fact.classes.iter().map(sample).collect()
    };
    let mut sources = Vec::new();
    for (name, report) in &fact.classes {
        for state in [SourceState::Fresh, SourceState::Stale, SourceState::Gone, SourceState::Unknown] {
            let count = report.sources.iter().filter(|source| source.state() == state).count();
            let labels = vec![("class", name.clone()), ("state", format!("{state:?}").to_lowercase())];
            sources.push((labels, count as f64));
        }
    }
    let failures = own
        .book
        .lock()
        .failures()
        .map(|(name, count)| (vec![("class", name.clone())], count as f64))
        .collect();
    vec![
        catalog::SOURCES.with(sources),
        catalog::SOURCES_LEFT_OUT.with(by_class(|report| report.left_out)),
        catalog::SOURCE_CONNECTOR_BLIND
            .with(by_class(|report| u32::from(report.watch() == WatchState::Blind))),
        catalog::SOURCE_CONNECTOR_FAILURES.with(failures),
    ]
}

/// Returns a check for each class that the node looks for, and one if its files have mistakes.
pub(crate) fn checks(member: &Member) -> Vec<CheckView> {
    let fact = OwnSources::of(member).get();
    let classes = fact.classes.iter().map(|(name, report)| check_class(name, report));
    classes.chain(check_files(member)).collect()
}

fn check_class(name: &str, report: &ClassReport) -> CheckView {
    let fresh = report.sources.iter().filter(|source| source.state() == SourceState::Fresh).count();
    let mut found = vec![match report.watch() {
        WatchState::Blind => "its sources are unknown".to_owned(),
        WatchState::Watching => format!("{fresh} of {} fresh", report.sources.len()),
        WatchState::Reaching => "reaches the broker; another node subscribes".to_owned(),
    }];
    found.extend((report.left_out > 0).then(|| format!("{} left out", report.left_out)));
    found.extend((!report.problem.is_empty()).then(|| report.problem.clone()));
    let is_well = report.watch() != WatchState::Blind && found.len() == 1;
    let next = if report.left_out > 0 && report.problem.is_empty() {
        format!("narrow the class: a node lists at most {NODE_SOURCES_MAX} sources")
    } else {
        "fix the cause, or narrow the class's `nodes`; no work follows an unknown source".to_owned()
    };
    let verdict = if is_well { Verdict::Ok } else { Verdict::Warning };
    let did = "looked at the last report of the class's connector";
    CheckView::new(format!("sources {name}"), verdict, did, found.join("; ")).with_fix(next)
}

fn check_files(member: &Member) -> Option<CheckView> {
    let features = Features::of(member);
    let mut problems: BTreeSet<String> = features.label_problems().into_iter().collect();
    let classes = member.classes().get();
    let reads_folder = |class: &str| classes.get(class).is_some_and(|it| it.connector == Connector::Folder);
    match features.listing() {
        Listing::Unread => {}
        Listing::Failed(problem) => problems.extend([problem]),
        Listing::Read(files) => {
            for (name, file) in files.iter() {
                problems.extend(file.problem.clone());
                let mut records = file.content.iter().flat_map(|records| records.iter());
                let unread = records.find(|record| !reads_folder(&record.class));
                problems.extend(unread.map(|it| format!("{name}: no class {} has `folder: {{}}`", it.class)));
            }
        }
    }
    if problems.is_empty() {
        return None;
    }
    let more = (problems.len() > NAMED_MAX).then(|| format!("{} more", problems.len() - NAMED_MAX));
    let named: Vec<String> = problems.into_iter().take(NAMED_MAX).chain(more).collect();
    let found = one_line(format_args!("{}", named.join("; ")));
    let check = CheckView::new("features", Verdict::Warning, "read the files of labels and sources", found);
    Some(check.with_fix("correct the file; until then, what it said before holds"))
}
