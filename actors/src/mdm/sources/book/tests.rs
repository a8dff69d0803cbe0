//! The book under connectors that report, flap, flood and fail.

use codeco_protocol::extension::Extensions;
use codeco_protocol::sources::{ATTRIBUTES_MAX, NODE_SOURCES_MAX, Reach, SOURCE_TEXT_MAX, WatchState};
use codeco_protocol::units::WallTime;

use super::fitting::SOURCES_BYTES_MAX;
use super::*;
use crate::mdm::sources::samples::{at, class, finding, states};

fn choices(names: &[&str]) -> Vec<Choice> {
    names.iter().map(|name| Choice { class: class(name), awaits_cluster: false }).collect()
}

/// Returns a book with a running connector for each class, in the order of their names.
fn started(names: &[&str]) -> (Book, Vec<Run>) {
    let mut book = Book::default();
    book.choose(at(0), choices(names));
    let runs = book.assignments().iter().map(|assignment| book.begin(assignment)).collect();
    (book, runs)
}

fn published(book: &mut Book, seconds: u64) -> BTreeMap<String, ClassReport> {
    book.poll_fact(at(seconds).boot).expect("a new fact").classes
}

fn reasons(book: &mut Book) -> Vec<&'static str> {
    book.take_notes().iter().map(|event| event.reason).collect()
}

#[test]
fn node_without_classes_or_with_steady_sources_publishes_nothing_and_rests() {
    let (mut book, _) = started(&[]);
    assert_eq!((book.poll_fact(at(0).boot), book.next_due(at(0).boot)), (None, None));

    let (mut book, runs) = started(&["a"]);
    assert_eq!(published(&mut book, 0)["a"].watch(), WatchState::Blind);
    book.handle_report(at(1), &runs[0], finding(0..100));
    assert_eq!(published(&mut book, 1)["a"].sources.len(), 100);
    assert_eq!(reasons(&mut book), ["SourcesFound"]);
    book.choose(at(60), choices(&["a"]));
    assert!(!book.handle_report(at(60), &runs[0], finding((0..100).rev())));
    assert_eq!((book.poll_fact(at(60).boot), book.next_due(at(60).boot)), (None, None));
}

#[test]
fn lost_source_is_gone_for_a_while_unless_the_cluster_may_have_it() {
    let (mut book, runs) = started(&["a", "b"]);
    let shared = |ids| ClassReport { reach: Reach::Cluster.into(), ..finding(ids) };
    for (seconds, ids) in [(1, 1..3), (2, 1..2), (300, 1..2)] {
        book.handle_report(at(seconds), &runs[0], finding(ids.clone()));
        book.handle_report(at(seconds), &runs[1], shared(ids));
    }
    let fact = published(&mut book, 300);
    assert_eq!([states(&fact["a"]), states(&fact["b"])], ["1:Fresh 2:Gone", "1:Fresh"]);
    assert_eq!(fact["a"].sources[1].since_ms, at(2).wall.0);
    assert_eq!(book.next_due(at(300).boot), Some(at(2).boot + entry::GONE_LISTED));
    assert_eq!(states(&published(&mut book, 602)["a"]), "1:Fresh");
    assert_eq!(book.next_due(at(602).boot), None);
}

#[test]
fn failed_connector_makes_only_its_own_sources_unknown() {
    let (mut book, runs) = started(&["a", "b"]);
    for run in &runs {
        book.handle_report(at(1), run, finding(1..3));
    }
    book.take_notes();
    book.handle_end(at(2), &runs[0], Some("cannot open http://me:hunter2@host/\nat all".to_owned()));
    assert!(!book.handle_report(at(2), &runs[0], finding(0..0)), "a late report does not count");
    let fact = published(&mut book, 2);
    assert_eq!([states(&fact["a"]), states(&fact["b"])], ["1:Unknown 2:Unknown", "1:Fresh 2:Fresh"]);
    assert_eq!(fact["a"].problem, "cannot open http://***@host/ at all");
    assert_eq!((fact["a"].watch(), fact["a"].settle_us), (WatchState::Blind, 10_000_000));

    let again = book.begin(&book.assignments()[0]);
    book.handle_report(at(3), &again, finding(1..2));
    assert_eq!(states(&published(&mut book, 3)["a"]), "1:Fresh 2:Gone");
    assert_eq!(reasons(&mut book), ["ConnectorFailed", "ConnectorRecovered", "SourceGone"]);
    assert_eq!(book.failures().map(|(_, count)| count).collect::<Vec<_>>(), [1, 0]);
}

#[test]
fn changed_class_gets_a_new_connector_and_a_deleted_one_leaves_the_fact() {
    let (mut book, runs) = started(&["a"]);
    let first = book.assignments().remove(0);
    book.handle_report(at(1), &runs[0], finding([1]));
    let changed = SourceClass { attributes: [("unit".to_owned(), "bar".to_owned())].into(), ..class("a") };
    book.choose(at(2), vec![Choice { class: changed, awaits_cluster: false }]);
    let outdated = book.begin(&first);
    assert!(!book.handle_report(at(2), &outdated, finding([2])));
    assert_eq!(states(&published(&mut book, 2)["a"]), "1:Unknown");

    let run = book.begin(&book.assignments()[0]);
    book.handle_report(at(3), &run, finding([1]));
    book.handle_end(at(3), &runs[0], None);
    let fact = published(&mut book, 3);
    assert_eq!([&states(&fact["a"]), &fact["a"].sources[0].attributes["unit"]], ["1:Fresh", "bar"]);

    book.choose(at(4), vec![Choice { class: class("b"), awaits_cluster: true }]);
    assert_eq!(book.assignments(), []);
    assert_eq!(published(&mut book, 4).keys().collect::<Vec<_>>(), ["b"]);
}

#[test]
fn flapping_source_costs_few_facts_and_events_and_never_looks_steady() {
    let (mut book, runs) = started(&["a"]);
    let mut times = BTreeSet::new();
    let mut published_at = 0;
    let mut events = Vec::new();
    for tenth in 0..6_000_u64 {
        // The wall clock stands still, but for two steps back.
        let wall = WallTime(at(0).wall.0 - [0, 500, 86_400_000][usize::try_from(tenth / 2_000).unwrap()]);
        let now = Moment { boot: BootTime(tenth * 100_000), wall };
        book.handle_report(now, &runs[0], finding((tenth % 2 == 0).then_some(1)));
        if let Some(fact) = book.poll_fact(now.boot) {
            assert!(times.insert(fact.classes["a"].sources[0].since_ms), "a time repeats at {tenth}");
            published_at = tenth;
        }
        assert!(tenth - published_at <= 33, "a third of the settling time has passed at {tenth}");
        events.extend(book.take_notes());
    }
    assert!(times.len() <= 210 && events.len() <= 21, "{} facts, {} events", times.len(), events.len());
    assert!(events.last().unwrap().message.ends_with("were left out"), "{events:?}");
    assert!(book.next_due(BootTime(599_900_000)) <= Some(at(603).boot), "the last change is not lost");
}

#[test]
fn flood_displaces_neither_other_classes_nor_sources_in_use_or_published() {
    let (mut book, runs) = started(&["flood", "quiet"]);
    book.handle_report(at(1), &runs[0], finding(["old"]));
    published(&mut book, 1);
    book.set_in_use([("flood".to_owned(), ["used".to_owned()].into())].into());
    let flood = (0..5_000).map(|number| number.to_string()).chain(["old".to_owned(), "used".to_owned()]);
    book.handle_report(at(2), &runs[0], finding(flood));
    book.handle_report(at(2), &runs[1], finding(0..100));
    let fact = published(&mut book, 2);
    assert_eq!((fact["quiet"].sources.len(), fact["quiet"].left_out), (100, 0));
    assert_eq!((fact["flood"].sources.len(), fact["flood"].left_out), (NODE_SOURCES_MAX - 100, 4_846));
    assert!(states(&fact["flood"]).ends_with(" old:Fresh used:Fresh"));
}

#[test]
fn large_sources_keep_the_fact_within_its_bytes() {
    let (mut book, runs) = started(&["large", "quiet"]);
    let mut large = finding(0..200);
    for source in &mut large.sources {
        let attribute = |number| (format!("{number:0>200}"), "v".repeat(SOURCE_TEXT_MAX));
        source.attributes = (0..=ATTRIBUTES_MAX).map(attribute).collect();
    }
    book.handle_report(at(1), &runs[0], large);
    book.handle_report(
        at(1),
        &runs[1],
        finding((0..100).map(|id| id.to_string()).chain(["a\nb".to_owned()])),
    );
    let fact = book.poll_fact(at(1).boot).unwrap();
    let bytes = bincode::encode_to_vec(Extensions::of(&fact), bincode::config::standard()).unwrap().len();
    assert!((SOURCES_BYTES_MAX / 2..SOURCES_BYTES_MAX + 500).contains(&bytes), "{bytes}");
    let (large, quiet) = (&fact.classes["large"], &fact.classes["quiet"]);
    assert_eq!(large.sources.len() + usize::try_from(large.left_out).unwrap(), 200);
    assert!(large.sources[0].attributes.len() == ATTRIBUTES_MAX && large.problem.starts_with("attributes"));
    assert!((quiet.sources.len(), quiet.left_out) == (100, 1) && quiet.problem.contains("left out"));
}
