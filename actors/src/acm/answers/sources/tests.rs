//! Pages of sources, from facts that the tests write.

use std::cell::Cell;
use std::collections::BTreeMap;

use codeco_api::fleet::{Filter, SOURCES_PAGE_MAX};
use codeco_api::scan::{Visit, first_page};
use codeco_protocol::api::{List, Selector, SourceStatus, SourceUser, SourceView};
use codeco_protocol::extension::Extensions;
use codeco_protocol::ids::{ClusterName, MemberId, Namespace, NodeName};
use codeco_protocol::sources::{
    BoundSource, ClassReport, Connector, NodeSources, PackedSources, Reach, Source, SourceClass,
    SourceClasses, SourceState, WatchState, outline,
};
use codeco_protocol::units::{Micros, WallTime};

use super::page::{Facts, Page, Reporter};

const NOW: WallTime = WallTime(1_000_000);

#[derive(Default)]
struct Fleet {
    clusters: BTreeMap<ClusterName, Vec<Reporter>>,
    facts: BTreeMap<MemberId, NodeSources>,
    users: Vec<(BoundSource, SourceUser)>,
    classes: SourceClasses,
    decoded: Cell<usize>,
}

impl Facts for Fleet {
    fn sources(&self, node: &Reporter) -> Option<(NodeSources, PackedSources)> {
        self.decoded.set(self.decoded.get() + 1);
        outline(&Extensions::of(self.facts.get(&node.id)?))
    }

    fn users(&self, node: &Reporter) -> Vec<(BoundSource, SourceUser)> {
        self.users.iter().filter(|(_, user)| user.node == node.name).cloned().collect()
    }
}

impl Fleet {
    /// Adds a node that is heard, named as `CLUSTER/NODE`.
    fn node(&mut self, name: &str, reports: &[(&str, ClassReport)]) -> &mut Reporter {
        let (cluster, name) = name.split_once('/').unwrap();
        let id = MemberId(self.facts.len() as u128);
        let classes = reports.iter().map(|(class, report)| ((*class).to_owned(), report.clone())).collect();
        self.facts.insert(id, NodeSources { classes });
        let nodes = self.clusters.entry(cluster.parse().unwrap()).or_default();
        nodes.push(Reporter {
            id,
            name: name.parse().unwrap(),
            is_heard: true,
            age_ms: 300_000,
            has_classes: true,
        });
        nodes.last_mut().unwrap()
    }

    fn class(&mut self, name: &str, namespace: &str) {
        let class = SourceClass {
            name: name.to_owned(),
            connector: Connector::Folder,
            nodes: Selector::default(),
            period: Micros::from_secs(10),
            stale_after: Micros::from_secs(30),
            settle: Micros::from_secs(10),
            exclusive: false,
            residency: vec!["eu".to_owned()],
            namespaces: vec![namespace.to_owned()],
            attributes: BTreeMap::new(),
        };
        self.classes.insert(name.to_owned(), class);
    }

    fn bind(&mut self, class: &str, id: &str, namespace: &str, node: &str) {
        let user = SourceUser {
            namespace: namespace.parse().unwrap(),
            app: "reader".parse().unwrap(),
            service: "main".parse().unwrap(),
            index: 0,
            node: node.parse().unwrap(),
        };
        self.users.push((
            BoundSource { class: class.to_owned(), id: id.to_owned(), ..BoundSource::default() },
            user,
        ));
    }

    fn page(&self, filter: &Filter, confined_to: &[Namespace]) -> List<SourceView> {
        let mut page = Page::new(filter, &self.classes, confined_to, NOW).unwrap();
        let covered: Vec<_> = self.clusters.iter().filter(|(cluster, _)| page.covers(cluster)).collect();
        let scan = |visit: Visit<'_, SourceView>| {
            let end = covered
                .iter()
                .try_for_each(|(cluster, nodes)| page.visit_cluster(cluster, (*nodes).clone(), self, visit));
            Ok(page.finish(end.break_value().as_ref()))
        };
        first_page(scan, filter.limit.unwrap_or(SOURCES_PAGE_MAX)).unwrap()
    }

    fn all(&self) -> List<SourceView> {
        self.page(&Filter::default(), &[])
    }
}

fn report(reach: Reach, watch: WatchState, state: SourceState, ids: &[&str]) -> ClassReport {
    let source = |id: &&str| Source {
        id: (*id).to_owned(),
        state: state.into(),
        since_ms: 760_000,
        ..Source::default()
    };
    ClassReport {
        watch: watch.into(),
        reach: reach.into(),
        sources: ids.iter().map(source).collect(),
        stale_after_us: 30_000_000,
        ..ClassReport::default()
    }
}

fn devices(ids: &[&str]) -> ClassReport {
    report(Reach::Node, WatchState::Watching, SourceState::Fresh, ids)
}

fn streams(state: SourceState, ids: &[&str]) -> ClassReport {
    report(Reach::Cluster, WatchState::Watching, state, ids)
}

fn lines(list: &List<SourceView>) -> Vec<String> {
    let line = |source: &SourceView| {
        let nodes: Vec<&str> = source.nodes.iter().map(NodeName::as_str).collect();
        format!("{} {} {} {:?}", source.cluster, source.name(), nodes.join(","), source.state)
    };
    list.items.iter().map(line).collect()
}

fn plant() -> Fleet {
    let mut fleet = Fleet::default();
    let reaching = report(Reach::Cluster, WatchState::Reaching, SourceState::Unknown, &[]);
    fleet.node(
        "a/n2",
        &[("camera", devices(&["c2"])), ("press", streams(SourceState::Stale, &["l/7", "l/8"]))],
    );
    fleet.node("a/n1", &[("camera", devices(&["c0", "c1"])), ("press", reaching)]);
    fleet.node("a-1/n3", &[("camera", devices(&["c3"]))]);
    fleet
}

#[test]
fn stream_is_listed_once_with_the_nodes_that_reach_it_and_a_device_with_its_node() {
    let list = plant().all();
    assert_eq!(
        lines(&list),
        [
            "a press/l/7 n1,n2 Stale",
            "a press/l/8 n1,n2 Stale",
            "a camera/c0 n1 Fresh",
            "a camera/c1 n1 Fresh",
            "a camera/c2 n2 Fresh",
            "a-1 camera/c3 n3 Fresh",
        ]
    );
    assert_eq!((list.items[0].last_data_age_ms, list.items[2].last_data_age_ms), (Some(240_000), None));
    assert!(list.warnings.is_empty() && list.items[0].node.is_none(), "{list:?}");
}

#[test]
fn pages_of_any_size_add_up_to_the_list() {
    let mut fleet = plant();
    let of_another_broker =
        ClassReport { broker: "other:1883".to_owned(), ..streams(SourceState::Fresh, &["l/7"]) };
    fleet.node("a/n0", &[("press", of_another_broker)]);
    assert_eq!(lines(&fleet.all())[..2], ["a press/l/7 n0 Fresh", "a press/l/7 n1,n2 Stale"]);
    for limit in 1..9 {
        let mut filter = Filter { limit: Some(limit), ..Filter::default() };
        let mut listed = Vec::new();
        loop {
            let page = fleet.page(&filter, &[]);
            assert!(page.items.len() <= limit as usize);
            listed.extend(page.items);
            filter.continue_from = page.continue_from;
            if filter.continue_from.is_none() {
                break;
            }
        }
        assert_eq!(listed, fleet.all().items, "{limit}");
    }
    let wrong = Filter { continue_from: Some("a/n1".to_owned()), ..Filter::default() };
    assert!(Page::new(&wrong, &fleet.classes, &[], NOW).is_err());
}

#[test]
fn long_list_has_pages_unasked_and_a_later_one_decodes_only_its_nodes() {
    let mut fleet = Fleet::default();
    let ids: Vec<String> = (100..200).map(|number| number.to_string()).collect();
    let hundred = devices(&ids.iter().map(String::as_str).collect::<Vec<_>>());
    for number in 100..150 {
        fleet.node(&format!("a/n{number}"), &[("meter", hundred.clone())]);
    }
    let first = fleet.all();
    assert_eq!(first.items.len(), SOURCES_PAGE_MAX as usize);
    fleet.decoded.set(0);
    let second = fleet.page(&Filter { continue_from: first.continue_from, ..Filter::default() }, &[]);
    assert_eq!(lines(&second)[0], "a meter/100 n110 Fresh");
    assert_eq!(fleet.decoded.get(), 11, "ten nodes fill the page, and the next gives the token");
}

#[test]
fn filters_name_a_class_a_source_a_node_or_a_user() {
    let mut fleet = plant();
    fleet.bind("press", "l/8", "default", "n1");
    let names =
        |filter: Filter| fleet.page(&filter, &[]).items.iter().map(SourceView::name).collect::<Vec<_>>();
    let of_source = |name: &str| Filter { source: Some(name.to_owned()), ..Filter::default() };
    assert_eq!(names(of_source("press")), ["press/l/7", "press/l/8"]);
    assert_eq!(names(of_source("press/l/7")), ["press/l/7"]);
    let of_node = Filter { node: Some("n1".parse().unwrap()), ..Filter::default() };
    assert_eq!(names(of_node), ["press/l/7", "press/l/8", "camera/c0", "camera/c1"]);
    assert_eq!(names(Filter { app: Some("reader".parse().unwrap()), ..Filter::default() }), ["press/l/8"]);
}

#[test]
fn sources_of_a_silent_node_are_unknown_unless_another_lists_them() {
    let mut fleet = Fleet::default();
    let old = [("camera", devices(&["c"])), ("press", streams(SourceState::Fresh, &["7", "8"]))];
    fleet.node("a/n1", &old).is_heard = false;
    fleet.node("a/n2", &[("press", streams(SourceState::Stale, &["7"]))]);
    // The predecessor of a reinstalled machine.
    fleet.node("a/n2", &[("camera", devices(&["former"]))]).is_heard = false;
    let list = fleet.all();
    assert_eq!(lines(&list), ["a press/7 n2 Stale", "a press/8 n1 Unknown", "a camera/c n1 Unknown"]);
    let camera = &list.items[2];
    assert_eq!((camera.last_state, camera.age_ms), (Some(SourceStatus::Fresh), 300_000));
    assert_eq!(camera.message.as_deref(), Some("node n1 has been unreachable for 5 min"));
}

#[test]
fn node_that_fell_silent_before_the_member_started_is_named_where_it_could_have_sources() {
    let warnings = |fleet: &Fleet, filter: Filter| {
        let mut page = Page::new(&filter, &fleet.classes, &[], NOW).unwrap();
        page.add_unseen(&"a".parse().unwrap(), &["off".parse().unwrap()].into());
        page.finish(None).warnings
    };
    let mut fleet = Fleet::default();
    assert_eq!(warnings(&fleet, Filter::default()), [""; 0], "there is no class");
    fleet.class("press", "*");
    assert_eq!(
        warnings(&fleet, Filter::default()),
        [
            "node a/off: unreachable since the answering member started, so the sources there are unknown, and \
             not listed"
        ]
    );
    assert_eq!(warnings(&fleet, Filter { node: "on".parse().ok(), ..Filter::default() }), [""; 0]);
    assert_eq!(warnings(&fleet, Filter { cluster: "b".parse().ok(), ..Filter::default() }), [""; 0]);
}

#[test]
fn blind_connectors_sources_left_out_and_old_agents_are_said() {
    let mut fleet = Fleet::default();
    fleet.class("press", "*");
    let mut blind = report(Reach::Cluster, WatchState::Blind, SourceState::Fresh, &["7"]);
    blind.problem = "connection refused".to_owned();
    fleet.node("a/n1", &[("press", blind.clone())]);
    fleet.node("a/n2", &[("press", blind), ("meter", ClassReport { left_out: 44, ..devices(&[]) })]);
    let old = fleet.node("b/old", &[]);
    old.has_classes = false;
    let old = old.id;
    fleet.facts.remove(&old);
    let list = fleet.all();
    assert_eq!(lines(&list), ["a press/7  Unknown"]);
    assert_eq!(
        list.warnings,
        [
            "node a/n2: 44 sources of the class meter are left out: a node lists at most 256",
            "nodes n1, n2 of cluster a: the sources of the class press are unknown: connection refused",
            "node b/old: the source classes have not arrived",
        ]
    );
}

#[test]
fn unreadable_file_is_not_blamed_on_the_limit() {
    let mut fleet = Fleet::default();
    let broken = ClassReport { left_out: 2, problem: "c.json:1: broken".to_owned(), ..devices(&[]) };
    fleet.node("a/n1", &[("plc", broken)]);
    let warnings = fleet.all().warnings.concat();
    assert!(warnings.contains("c.json:1") && !warnings.contains("at most"), "{warnings}");
}

#[test]
fn confined_caller_sees_only_its_classes_and_its_copies() {
    let mut fleet = plant();
    fleet.class("press", "plant-*");
    fleet.class("camera", "guards");
    fleet.node("b/n4", &[("camera", ClassReport::default()), ("deleted", devices(&["d"]))]);
    fleet.bind("press", "l/7", "plant-1", "n1");
    fleet.bind("press", "l/7", "plant-2", "n2");
    assert_eq!(fleet.all().items[0].used_by.len(), 2);
    let list = fleet.page(&Filter::default(), &["plant-1".parse().unwrap()]);
    assert_eq!(lines(&list), ["a press/l/7 n1,n2 Stale", "a press/l/8 n1,n2 Stale"]);
    assert_eq!(list.items[0].used_by, [fleet.users[0].1.clone()]);
    assert_eq!(list.items[0].residency, Some(vec!["eu".to_owned()]));
    assert!(list.warnings.is_empty(), "{:?}", list.warnings);
}
