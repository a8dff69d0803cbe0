use codeco_protocol::ids::MemberId;
use codeco_protocol::messages::FilterReason;
use codeco_protocol::sources::SourceState::{Fresh, Stale};
use codeco_protocol::sources::{ClassReport, NODE_SOURCES_MAX, Need, Reach, SourceState, WatchState};
use codeco_protocol::units::{BootTime, Micros, WallTime};

use super::testing::{facts, need, report};
use super::*;
use crate::ranking::feasibility::reason_kinds;

const ONE: MemberId = MemberId(1);
const TWO: MemberId = MemberId(2);

fn at(seconds: u64) -> BootTime {
    BootTime(0) + Micros::from_secs(seconds)
}

fn now(seconds: u64) -> Now {
    Now { boot: at(seconds), wall: WallTime(0) }
}

fn devices(ids: &[&str]) -> ClassReport {
    report(Reach::Node, &ids.iter().map(|id| (*id, Fresh)).collect::<Vec<_>>())
}

fn with_watch(watch: WatchState, report: ClassReport) -> ClassReport {
    ClassReport { watch: watch.into(), ..report }
}

#[test]
fn device_is_gone_from_the_time_at_which_a_whole_list_lacks_it() {
    let mut book = SourceBook::default();
    let judge = |book: &SourceBook| book.judge(now(50), ONE, &need("camera"), "A1");
    assert_eq!(judge(&book), Verdict::Unknown(Uncertainty::NoFact));
    assert!(book.update(at(1), facts("camera", [(ONE, devices(&["A1"]))])));
    assert!(!book.update(at(2), facts("camera", [(ONE, devices(&["A1"]))])));
    assert_eq!(judge(&book), Verdict::Fresh { since: at(1), settled_at: at(11) });
    book.update(at(20), facts("camera", [(ONE, with_watch(WatchState::Blind, devices(&[])))]));
    assert_eq!(judge(&book), Verdict::Unknown(Uncertainty::Blind));
    book.update(at(25), facts("camera", [(ONE, ClassReport { left_out: 1, ..devices(&[]) })]));
    assert_eq!(judge(&book), Verdict::Unknown(Uncertainty::Unlisted));
    book.update(at(30), facts("camera", [(ONE, devices(&[]))]));
    book.update(at(35), facts("camera", [(ONE, devices(&["B2"]))]));
    assert_eq!(judge(&book), Verdict::Gone { since: at(30), due_at: at(40) });
}

#[test]
fn change_that_the_reader_has_missed_starts_the_settling_anew() {
    let mut book = SourceBook::default();
    let mut replugged = devices(&["A1"]);
    book.update(at(1), facts("camera", [(ONE, replugged.clone())]));
    replugged.sources[0].since_ms = 7;
    book.update(at(8), facts("camera", [(ONE, replugged)]));
    assert_eq!(book.judge(now(9), ONE, &need("camera"), "A1").settled_at(), Some(at(18)));
}

#[test]
fn stream_counts_for_each_node_that_reaches_its_broker_while_a_watcher_lives() {
    let mut book = SourceBook::default();
    let reaching = with_watch(WatchState::Reaching, report(Reach::Cluster, &[]));
    book.update(
        at(1),
        facts("press", [(ONE, report(Reach::Cluster, &[("7", Fresh)])), (TWO, reaching.clone())]),
    );
    assert!(book.judge(now(1), TWO, &need("press"), "7").admits_new_copy());
    assert_eq!(listings(book.nodes()).len(), 1);
    book.update(at(2), facts("press", [(TWO, reaching)]));
    assert_eq!(book.judge(now(900), TWO, &need("press"), "7"), Verdict::Unknown(Uncertainty::Unlisted));
}

#[test]
fn stream_does_not_count_for_a_node_with_another_broker() {
    let mut book = SourceBook::default();
    let elsewhere = ClassReport { broker: "other:1883".into(), ..report(Reach::Cluster, &[]) };
    book.update(at(1), facts("press", [(ONE, report(Reach::Cluster, &[("7", Fresh)])), (TWO, elsewhere)]));
    assert_eq!(
        [ONE, TWO].map(|node| book.judge(now(1), node, &need("press"), "7").admits_new_copy()),
        [true, false]
    );
}

#[test]
fn wall_clock_keeps_new_copies_from_a_stale_source_and_moves_none() {
    let mut book = SourceBook::default();
    book.update(at(100), facts("press", [(TWO, report(Reach::Cluster, &[("7", Stale)]))]));
    let need = Need { max_age_us: Some(Micros::from_secs(60).0), ..need("press") };
    assert_eq!(book.obstacle(now(129), TWO, &need), None);
    assert!(book.obstacle(now(130), TWO, &need).is_some());
    let late = Now { wall: WallTime(250_000), ..now(100) };
    let words = book.obstacle(late, TWO, &need).unwrap().about(&need, "node-2");
    assert_eq!(words, "press/7 on node-2: last data 4 min ago, 60 s allowed");
    let kinds = |words: &str| reason_kinds(&[("node-2".into(), FilterReason::Other(words.into()))]);
    assert_eq!(kinds(&words), kinds(&words.replace("4 min", "5 min")), "a new age is no new reason");
    assert_eq!(book.judge(late, TWO, &need, "7").due_at(), Some(at(130)));
}

#[test]
fn source_without_the_needed_attributes_is_not_offered() {
    let mut book = SourceBook::default();
    let mut listed = devices(&["A1", "B2"]);
    listed.sources[1].attributes.insert("line".into(), "a".into());
    book.update(at(1), facts("camera", [(ONE, listed)]));
    let need = Need { attributes: [("line".into(), "a".into())].into(), ..need("camera") };
    let ids: Vec<&str> = book.sightings(now(1), ONE, &need).map(|it| it.source.id.as_str()).collect();
    assert_eq!(ids, ["B2"]);
    assert_eq!(book.judge(now(1), ONE, &need, "A1"), Verdict::Unsuited { since: at(1), due_at: at(11) });
}

#[test]
fn brake_awaits_each_source_of_a_majority_that_was_lost_at_once() {
    let mut book = SourceBook::default();
    let mut list = |seconds, ids: &[&str]| {
        book.update(at(seconds), facts("camera", [(ONE, devices(ids))]));
        ["a", "b", "c"].map(|id| book.brake_on(at(seconds), "camera", id).is_some())
    };
    list(1, &["a", "b", "c"]);
    assert_eq!(list(20, &["b", "c"]), [false; 3]);
    assert_eq!(list(30, &["c"]), [false; 3], "one after the other");
    list(40, &["a", "b", "c"]);
    list(50, &["b", "c"]);
    assert_eq!(list(51, &[]), [true; 3]);
    assert_eq!(list(70, &["a", "b"]), [false, false, true]);
    assert_eq!(list(351, &["a"]), [false; 3], "it ends by itself");
}

#[test]
fn sources_that_were_never_seen_fresh_engage_no_brake() {
    let mut book = SourceBook::default();
    let listed: [(&str, SourceState); 3] = [("1", Stale), ("2", Stale), ("3", Fresh)];
    book.update(at(1), facts("press", [(ONE, report(Reach::Cluster, &listed))]));
    assert_eq!(book.brakes(at(1)).count(), 0);
}

#[test]
fn source_that_is_not_remembered_is_gone_for_no_longer_than_it_is() {
    let mut book = SourceBook::default();
    for round in 0..3 {
        let ids: Vec<String> = (0..NODE_SOURCES_MAX).map(|number| format!("{round}-{number:03}")).collect();
        let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
        book.update(at(round * 10), facts("camera", [(ONE, devices(&ids))]));
    }
    assert_eq!(book.judge(now(20), ONE, &need("camera"), "1-000").since(), Some(at(20)));
}
