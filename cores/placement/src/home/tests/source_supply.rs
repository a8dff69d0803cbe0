//! Tests of a home's knowledge of the sources in each cluster.

use codeco_protocol::sources::SourceState::{Fresh, Stale, Unknown};
use codeco_protocol::sources::{ClassReport, NeededSources, Reach, SOURCES_LABEL, WatchState};

use super::bid_rounds::{bid_where, demands_to, next_round, waiting_reason};
use super::source_ties::per_source;
use super::sourced_sites::{CLASS, Sites, reader};
use super::*;
use crate::home::sources::Supply;
use crate::sources::testing::{self, need, report};

/// Returns a home that sees nodes with these reports in the east.
fn seeing(reports: Vec<ClassReport>) -> Home {
    let Fixture { mut home, now, .. } = Fixture::new();
    home.set_sources(now, [(cluster(EAST), testing::facts(CLASS, (1..).map(MemberId).zip(reports)))].into());
    home
}

#[test]
fn cluster_without_a_usable_source_is_described_by_the_nearest_miss() {
    let listing = |state| report(Reach::Node, &[("a", state)]);
    let empty = || report(Reach::Node, &[]);
    let blind = || ClassReport { watch: WatchState::Blind.into(), ..empty() };
    let lack_of = |reports| {
        let (home, needs) = (seeing(reports), [need(CLASS)]);
        (home.supply(&needs, &cluster(EAST)), home.lack_in(&needs, &cluster(EAST)))
    };
    assert_eq!(lack_of(vec![blind(), listing(Fresh)]), (Supply::Present, None));
    for (reports, expected, words) in [
        (vec![empty()], Supply::Absent, "no node has a fitting source of the class press"),
        (vec![empty(), listing(Stale)], Supply::Absent, "last data"),
        (vec![empty(), blind()], Supply::Doubtful, "connector has no result"),
        (vec![blind(), listing(Unknown)], Supply::Doubtful, "its watcher cannot tell yet"),
    ] {
        let (supply, lack) = lack_of(reports);
        assert_eq!(supply, expected, "{words}");
        assert!(lack.as_ref().unwrap().contains(words), "{lack:?}");
    }
}

#[test]
fn source_counts_as_exclusive_unless_a_node_reports_that_it_is_shared() {
    let class = |exclusive| ClassReport { exclusive, ..report(Reach::Node, &[]) };
    for (reports, expected) in [(vec![class(false)], false), (vec![class(true)], true), (vec![], true)] {
        assert_eq!(seeing(reports).may_need_exclusive_source(&reader(1).services[0]), expected);
    }
}

#[test]
fn home_keeps_sources_only_while_a_service_needs_them() {
    let mut sites = Sites::with(&[(EAST, "a")]);
    for (spec, is_needed, supply) in [(reader(1), true, Supply::Present), (app(1, 10), false, Supply::Unseen)]
    {
        sites.apply(spec);
        sites.fixture.advance(Micros::from_secs(1));
        assert_eq!(sites.fixture.home.wants_sources(), is_needed);
        assert_eq!(sites.fixture.home.supply(&[need(CLASS)], &cluster(EAST)), supply);
    }
}

#[test]
fn replica_without_a_source_is_idle_until_a_cluster_goes_out_of_sight() {
    let mut sites = Sites::with(&[]);
    sites.apply(reader(1));
    sites.run(5);
    let Fixture { home, now, .. } = &mut sites.fixture;
    let same = home.sources.books.iter().map(|(name, book)| (name.clone(), book.nodes().clone())).collect();
    home.set_sources(*now, same);
    assert!(!home.agenda.is_awake(AppUid(1)));
    home.set_sources(*now, SourcesByCluster::new());
    assert!(home.agenda.is_awake(AppUid(1)));
}

#[test]
fn only_the_cluster_with_its_own_source_is_asked_about_a_replica() {
    let mut sites = Sites::with(&[(EAST, "a")]);
    sites.mute = vec![EAST];
    sites.apply(per_source());
    let fixture = &mut sites.fixture;
    let asked = next_round(fixture);
    assert_eq!([EAST, WEST].map(|lead| demands_to(lead, &asked).len()), [1, 0]);
    let (_, request) = asked.iter().find(|(lead, _)| *lead == EAST).unwrap();
    let needed: NeededSources = request.clone().into_parts().1.get().unwrap().unwrap();
    assert_eq!(needed.pins, [("s/0".to_owned(), "a".to_owned())].into());
    bid_where(fixture, &asked, |_, _| false);
    assert!(
        waiting_reason(fixture).contains("no node has the source press/a"),
        "{}",
        waiting_reason(fixture)
    );
    assert!(!fixture.home.replica_mut(&replica(0)).unwrap().waits_for_a_source(), "it waits for capacity");
}

#[test]
fn source_on_a_node_that_the_new_version_excludes_is_no_reason_to_move() {
    for (selector, expected) in [(SOURCES_LABEL, Supply::Elsewhere), ("ssd", Supply::Absent)] {
        let mut sites = Sites::with(&[(EAST, "a")]);
        sites.apply(reader(1));
        sites.run(5);
        sites.mute = vec![EAST, WEST];
        sites.set(EAST, "a", Stale);
        sites.set(WEST, "a", Fresh);
        let mut update = reader(1);
        update.services[0].node_selector = vec![(selector.to_owned(), "true".to_owned())];
        sites.apply(update);
        sites.run(20);
        let held = sites.fixture.home.replica_mut(&replica(0)).unwrap().mandate.as_ref().unwrap();
        assert_eq!(held.supply, expected);
    }
}
