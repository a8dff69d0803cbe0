use codeco_protocol::ids::MemberId;
use codeco_protocol::messages::FilterReason;
use codeco_protocol::sources::SourceState::{Fresh, Gone, Stale, Unknown};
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

#[test]
fn stream_has_the_best_state_that_any_watcher_of_its_broker_sees() {
    for [worse, better] in [[Unknown, Gone], [Gone, Stale], [Stale, Fresh]] {
        for states in [[worse, better], [better, worse]] {
            let reports = states.map(|state| report(Reach::Cluster, &[("7", state)]));
            let nodes = facts("press", [ONE, TWO].into_iter().zip(reports));
            assert_eq!(listings(&nodes).iter().map(Listing::state).collect::<Vec<_>>(), [better]);
        }
    }
}

#[test]
fn brokers_with_similar_addresses_are_kept_apart() {
    let on_broker = |id| {
        let broker = format!("10.0.0.{id}:1883");
        (MemberId(id), ClassReport { broker, ..report(Reach::Cluster, &[("7", Fresh)]) })
    };
    assert_eq!(listings(&facts("press", (0..20).map(on_broker))).len(), 20);
}

#[test]
fn obstacle_names_the_source_that_is_nearest_to_usable() {
    let nearest = |listed: &[(&str, SourceState)]| {
        let mut book = SourceBook::default();
        book.update(at(1), facts("press", [(ONE, report(Reach::Cluster, listed))]));
        book.obstacle(now(1), ONE, &need("press")).unwrap().about(&need("press"), "n")
    };
    let listed = [("1", Gone), ("2", Unknown), ("3", Stale)];
    assert_eq!(nearest(&listed), "press/3 on n: last data 30 s ago, 30 s allowed");
    assert_eq!(nearest(&listed[..2]), "press/2 on n: unknown, because its watcher cannot tell yet");
}

#[test]
fn obstacle_tells_a_lost_device_from_an_absent_or_unknown_one() {
    let mut book = SourceBook::default();
    let mut obstacle = |seconds, listed, need: &Need| {
        book.update(at(seconds), facts("camera", [(ONE, listed)]));
        Some(book.obstacle(now(seconds), ONE, need)?.about(need, "n"))
    };
    let named = Need { id: Some("A1".into()), ..need("camera") };
    assert_eq!(obstacle(1, devices(&["A1"]), &named), None);
    assert_eq!(obstacle(2, devices(&["B2"]), &named).unwrap(), "camera/A1 on n: gone");
    assert_eq!(obstacle(700, devices(&[]), &named).unwrap(), "node has no source camera/A1");
    assert_eq!(
        obstacle(701, devices(&[]), &need("camera")).unwrap(),
        "node has no source of the class camera"
    );
    let cut_short = ClassReport { left_out: 1, ..devices(&[]) };
    assert!(obstacle(702, cut_short, &named).unwrap().ends_with("unknown, because no node lists it"));
    let blind =
        ClassReport { problem: "permission denied".into(), ..with_watch(WatchState::Blind, devices(&[])) };
    assert!(obstacle(703, blind, &named).unwrap().ends_with("has no result: permission denied"));
}

#[test]
fn attributes_that_a_report_leaves_out_are_unknown_and_not_missing() {
    let picky = Need { attributes: [("line".into(), "a".into())].into(), ..need("camera") };
    let mut book = SourceBook::default();
    book.update(
        at(1),
        facts("camera", [(ONE, ClassReport { attributes_left_out: true, ..devices(&["A1"]) })]),
    );
    assert_eq!(book.judge(now(1), ONE, &picky, "A1"), Verdict::Unknown(Uncertainty::NoFact));
    assert!(book.judge(now(1), ONE, &need("camera"), "A1").admits_new_copy());
    book.update(at(2), facts("camera", [(ONE, devices(&["A1"]))]));
    assert!(book.obstacle(now(2), ONE, &picky).unwrap().about(&picky, "n").contains("with the attributes"));
}

#[test]
fn source_is_unsuited_from_the_last_change_of_its_own_attributes() {
    let mut book = SourceBook::default();
    let need = Need { attributes: [("line".into(), "a".into())].into(), ..need("camera") };
    for (seconds, line, ids) in [(1, "a", &["A1"][..]), (20, "b", &["A1"]), (25, "b", &["A1", "B2"])] {
        let mut listed = devices(ids);
        listed.sources[0].attributes.insert("line".into(), line.into());
        book.update(at(seconds), facts("camera", [(ONE, listed)]));
    }
    assert_eq!(book.judge(now(25), ONE, &need, "A1"), Verdict::Unsuited { since: at(20), due_at: at(30) });
}

#[test]
fn lost_device_is_not_confused_with_the_one_that_takes_its_position_in_the_list() {
    let mut book = SourceBook::default();
    book.update(at(1), facts("camera", [(ONE, devices(&["A1", "B2"]))]));
    book.update(at(2), facts("camera", [(ONE, devices(&["B2"]))]));
    assert_eq!(book.sightings(now(2), ONE, &need("camera")).count(), 1);
}

#[test]
fn replica_stays_with_a_stale_stream_for_a_third_of_the_stale_time_and_at_most_five_seconds() {
    for (stale_after, due) in [(6, 102), (60, 105)] {
        let stale_after_us = Micros::from_secs(stale_after).0;
        let listed = ClassReport { stale_after_us, ..report(Reach::Cluster, &[("7", Stale)]) };
        let mut book = SourceBook::default();
        book.update(at(100), facts("press", [(ONE, listed)]));
        assert_eq!(book.judge(now(100), ONE, &need("press"), "7").due_at(), Some(at(due)));
    }
}

#[test]
fn circuit_breaker_needs_more_than_half_of_the_sources_and_reports_their_number() {
    let after_loss = |left: &[&str]| {
        let mut book = SourceBook::default();
        book.update(at(1), facts("camera", [(ONE, devices(&["a", "b", "c", "d"]))]));
        book.update(at(20), facts("camera", [(ONE, devices(left))]));
        book.brake_on(at(20), "camera", "d").map(|brake| brake.to_string())
    };
    assert_eq!(after_loss(&["a", "b"]), None);
    assert_eq!(after_loss(&["a"]).unwrap(), "3 of 4 sources were lost at once");
}

#[test]
fn span_below_two_seconds_is_in_milliseconds_unless_it_is_one_second() {
    let words = [500, 1_000, 1_500, 2_000].map(|ms| span_in_words(Micros::from_millis(ms)));
    assert_eq!(words, ["500 ms", "1 s", "1500 ms", "2 s"]);
}
