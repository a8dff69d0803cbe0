//! One page of the list of sources, from the facts of nodes.
//!
//! The order is by cluster, node, class and id, and the streams that a cluster shares come before its nodes. So a page
//! that begins within a cluster's nodes decodes none of those before it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_api::fleet::{ApiError, Filter, SOURCES_PAGE_MAX};
use codeco_placement::sources::{SourcesByNode, listings, span_in_words};
use codeco_protocol::api::{List, SourceStatus, SourceUser, SourceView};
use codeco_protocol::ids::{ClusterName, MemberId, Namespace, NodeName};
use codeco_protocol::sources::{
    BoundSource, ClassReport, NODE_SOURCES_MAX, NodeSources, Reach, Source, SourceClasses, WatchState,
};
use codeco_protocol::units::{Micros, WallTime};

/// Maximum number of warnings of a page, and of the nodes that one of them names.
const WARNINGS_MAX: usize = 20;
const NAMED_MAX: usize = 5;

/// A node whose sources are listed.
#[derive(Debug, Clone)]
pub(super) struct Reporter {
    pub(super) id: MemberId,
    pub(super) name: NodeName,
    pub(super) is_heard: bool,
    /// Age of its facts.
    pub(super) age_ms: u64,
    pub(super) has_classes: bool,
}

/// The facts of nodes, decoded on demand.
pub(super) trait Facts {
    fn sources(&self, node: &Reporter) -> Option<NodeSources>;
    /// Returns the node's copies, once for each source that one is bound to.
    fn users(&self, node: &Reporter) -> Vec<(BoundSource, SourceUser)>;
}

/// A place in the list: cluster, node, class, id, and the first node that can use the source. The node of a shared
/// stream is empty, and the last part tells those of different brokers apart.
type Position<'a> = [&'a str; 5];

fn position_of(source: &SourceView) -> Position<'_> {
    let node = source.node.as_ref().map_or("", NodeName::as_str);
    let first_user = source.nodes.first().map_or("", NodeName::as_str);
    [source.cluster.as_str(), node, &source.class, &source.id, first_user]
}

/// Copies, by the class and the id of their source.
type Users = BTreeMap<String, BTreeMap<String, Vec<SourceUser>>>;

/// The nodes of a cluster that have each problem.
type Problems<'a> = BTreeMap<String, Vec<&'a NodeName>>;

/// A source as one node lists it.
struct Found<'a> {
    cluster: &'a ClusterName,
    watcher: &'a Reporter,
    class: &'a str,
    report: &'a ClassReport,
}

/// A page under way.
pub(super) struct Page<'a> {
    filter: &'a Filter,
    classes: &'a SourceClasses,
    confined_to: &'a [Namespace],
    now: WallTime,
    wanted_class: Option<&'a str>,
    wanted_id: Option<&'a str>,
    first: Position<'a>,
    limit: usize,
    /// One more than the limit at most. That one becomes the token.
    items: Vec<SourceView>,
    warnings: Vec<String>,
}

impl<'a> Page<'a> {
    pub(super) fn new(
        filter: &'a Filter,
        classes: &'a SourceClasses,
        confined_to: &'a [Namespace],
        now: WallTime,
    ) -> Result<Self, ApiError> {
        let token = filter.continue_from.as_deref().filter(|token| !token.is_empty()).unwrap_or("////");
        let [cluster, node, class, first_user, id] = token.splitn(5, '/').collect::<Vec<_>>()[..] else {
            return Err(ApiError::invalid(
                "continue is not a token from an earlier page of this list; begin without one",
            ));
        };
        // An id may have slashes, as one from a topic does.
        let mut name = filter.source.iter().flat_map(|name| name.splitn(2, '/'));
        Ok(Self {
            filter,
            classes,
            confined_to,
            now,
            wanted_class: name.next(),
            wanted_id: name.next(),
            first: [cluster, node, class, id, first_user],
            limit: filter.limit.map_or(SOURCES_PAGE_MAX, |limit| limit.min(SOURCES_PAGE_MAX)) as usize,
            items: Vec::new(),
            warnings: Vec::new(),
        })
    }

    /// Returns `true` if this page or a later one lists the cluster.
    pub(super) fn covers(&self, cluster: &ClusterName) -> bool {
        cluster.as_str() >= self.first[0]
            && self.filter.cluster.as_ref().is_none_or(|wanted| wanted == cluster)
    }

    pub(super) fn is_full(&self) -> bool {
        self.items.len() > self.limit
    }

    pub(super) fn is_first(&self) -> bool {
        self.first[0].is_empty()
    }

    /// Warns of silent nodes of which this member has no facts.
    pub(super) fn add_unseen(&mut self, cluster: &ClusterName, nodes: &BTreeSet<NodeName>) {
        let nodes: Vec<&NodeName> = nodes.iter().filter(|name| self.shows_node(name)).collect();
        if !nodes.is_empty()
            && self.covers(cluster)
            && self.classes.keys().any(|class| self.shows_class(class))
        {
            self.warnings.push(format!(
                "{}: not heard since the answering member started, so the sources there are unknown, and not listed",
                named(cluster, &nodes)
            ));
        }
    }

    /// Adds the sources of a cluster. Clusters MUST come in the order of their names.
    pub(super) fn add_cluster(&mut self, cluster: &ClusterName, mut nodes: Vec<Reporter>, facts: &dyn Facts) {
        // Of a reinstalled machine and its predecessor, the one that lives counts.
        nodes.sort_by(|a, b| (&a.name, !a.is_heard, a.age_ms).cmp(&(&b.name, !b.is_heard, b.age_ms)));
        nodes.dedup_by(|later, earlier| later.name == earlier.name);
        let is_continued = cluster.as_str() == self.first[0];
        let first_node = if is_continued { self.first[1] } else { "" };
        let needs_streams = first_node.is_empty();
        let room = self.limit + 1 - self.items.len();
        let mut devices = Vec::new();
        let mut heard = SourcesByNode::new();
        let mut silent = SourcesByNode::new();
        let mut problems = Problems::new();
        for node in nodes.iter().filter(|node| node.name.as_str() >= first_node) {
            if !needs_streams && devices.len() >= room {
                break;
            }
            let mut fact = facts.sources(node);
            if let Some(fact) = &mut fact {
                fact.classes.retain(|class, _| self.shows_class(class));
            }
            if !is_continued && node.is_heard && self.shows_node(&node.name) {
                for problem in self.problems_of(node, fact.as_ref()) {
                    problems.entry(problem).or_default().push(&node.name);
                }
            }
            let Some(mut fact) = fact else { continue };
            let shared = fact.classes.extract_if(.., |_, report| report.reach() == Reach::Cluster);
            let streams = NodeSources { classes: shared.collect() };
            if needs_streams && !streams.classes.is_empty() {
                let of_its_kind = if node.is_heard { &mut heard } else { &mut silent };
                of_its_kind.insert(node.id, Arc::new(streams));
            }
            if devices.len() < room && self.shows_node(&node.name) {
                self.add_devices(cluster, node, fact, facts, &mut devices);
            }
        }
        let streams = self.streams(cluster, &nodes, [&heard, &silent], facts);
        self.items.extend(streams.into_iter().chain(devices).take(room));
        for (problem, nodes) in &problems {
            self.warnings.push(format!("{}: {problem}", named(cluster, nodes)));
        }
    }

    pub(super) fn finish(mut self) -> List<SourceView> {
        let next = if self.is_full() { self.items.pop() } else { None };
        let continue_from = next.map(|next| {
            let [cluster, node, class, id, first_user] = position_of(&next);
            [cluster, node, class, first_user, id].join("/")
        });
        if self.warnings.len() > WARNINGS_MAX {
            let more = self.warnings.split_off(WARNINGS_MAX).len();
            self.warnings.push(format!("{more} more warnings about sources are left out; name a --cluster"));
        }
        List { warnings: self.warnings, continue_from, ..List::new("Source", self.items) }
    }

    /// Returns `true` if the class is wanted, and the caller may see it. A class that this member lacks allows no
    /// namespace.
    fn shows_class(&self, name: &str) -> bool {
        let allows =
            |namespace: &Namespace| self.classes.get(name).is_some_and(|class| class.allows(namespace));
        self.wanted_class.is_none_or(|wanted| wanted == name)
            && self.filter.namespace.as_ref().is_none_or(allows)
            && (self.confined_to.is_empty() || self.confined_to.iter().any(allows))
    }

    fn shows_node(&self, name: &NodeName) -> bool {
        self.filter.node.as_ref().is_none_or(|wanted| wanted == name)
    }

    fn shows_source(&self, position: Position<'_>) -> bool {
        position >= self.first && self.wanted_id.is_none_or(|wanted| wanted == position[3])
    }

    /// Returns the reasons why a node's list may lack sources.
    fn problems_of(&self, node: &Reporter, fact: Option<&NodeSources>) -> Vec<String> {
        let mut problems = Vec::new();
        if fact.is_none() && !node.has_classes && self.classes.keys().any(|class| self.shows_class(class)) {
            problems.push(
                "the classes of sources have not arrived; an agent of 0.2.0 needs an upgrade".to_owned(),
            );
        }
        for (class, report) in fact.iter().flat_map(|fact| &fact.classes) {
            if report.watch() == WatchState::Blind {
                problems.push(format!("the sources of the class {class} are unknown: {}", blindness(report)));
            } else if !report.problem.is_empty() {
                problems.push(format!("the class {class} has a problem: {}", report.problem));
            }
            // The count includes what a connector could not read, which it then names as its problem.
            if report.left_out > 0 && !report.problem.is_empty() {
                problems
                    .push(format!("the list of the class {class} may lack sources, which count as unknown"));
            } else if report.left_out > 0 {
                problems.push(format!(
                    "{} sources of the class {class} are left out: a node lists at most {NODE_SOURCES_MAX}",
                    report.left_out
                ));
            }
        }
        problems
    }

    /// Returns the copies on these nodes that the caller may see.
    fn users<'n>(&self, nodes: impl IntoIterator<Item = &'n Reporter>, facts: &dyn Facts) -> Users {
        let mut users = Users::new();
        for (source, user) in nodes.into_iter().flat_map(|node| facts.users(node)) {
            if self.confined_to.is_empty() || self.confined_to.contains(&user.namespace) {
                users.entry(source.class).or_default().entry(source.id).or_default().push(user);
            }
        }
        users
    }

    fn add_devices(
        &self,
        cluster: &ClusterName,
        node: &Reporter,
        fact: NodeSources,
        facts: &dyn Facts,
        views: &mut Vec<SourceView>,
    ) {
        if fact.classes.is_empty() {
            return;
        }
        let users = self.users([node], facts);
        let name = node.name.as_str();
        for (class, mut report) in fact.classes {
            let mut sources = std::mem::take(&mut report.sources);
            sources.retain(|it| self.shows_source([cluster.as_str(), name, &class, &it.id, name]));
            sources.sort_by(|a, b| a.id.cmp(&b.id));
            let found = Found { cluster, watcher: node, class: &class, report: &report };
            for source in sources {
                let Some(mut view) = self.view(&found, source, &users) else { continue };
                view.node = Some(node.name.clone());
                view.nodes = vec![node.name.clone()];
                views.push(view);
            }
        }
    }

    /// Returns the streams that a cluster shares. A silent node's word counts only where no other lists the stream.
    fn streams(
        &self,
        cluster: &ClusterName,
        nodes: &[Reporter],
        [heard, silent]: [&SourcesByNode; 2],
        facts: &dyn Facts,
    ) -> Vec<SourceView> {
        if heard.is_empty() && silent.is_empty() {
            return Vec::new();
        }
        let users = self.users(nodes, facts);
        let mut views = Vec::new();
        let mut listed = BTreeSet::new();
        for reports in [heard, silent] {
            for listing in listings(reports) {
                let class = listing.class;
                let id = listing.source.id.as_str();
                let broker = listing.report.broker.as_str();
                if !listed.insert((class, id, broker)) {
                    continue;
                }
                let Some(watcher) = nodes.iter().find(|node| node.id == listing.watcher) else { continue };
                let found = Found { cluster, watcher, class, report: listing.report };
                let Some(mut view) = self.view(&found, listing.source.clone(), &users) else { continue };
                let reaches = |node: &&Reporter| {
                    let report = reports.get(&node.id).and_then(|fact| fact.classes.get(class));
                    report.is_some_and(|it| it.watch() != WatchState::Blind && it.broker == broker)
                };
                view.nodes = nodes.iter().filter(reaches).map(|node| node.name.clone()).collect();
                let is_in_reach = self.filter.node.as_ref().is_none_or(|wanted| view.nodes.contains(wanted));
                if is_in_reach && self.shows_source(position_of(&view)) {
                    views.push(view);
                }
            }
        }
        views.sort_by(|a, b| position_of(a).cmp(&position_of(b)));
        views
    }

    /// Returns the view of a source without its nodes, unless the filter's application does not use it.
    fn view(&self, found: &Found<'_>, source: Source, users: &Users) -> Option<SourceView> {
        let Found { cluster, watcher, class, report } = *found;
        let mut used_by =
            users.get(class).and_then(|by_id| by_id.get(&source.id)).cloned().unwrap_or_default();
        let is_wanted = |user: &SourceUser| self.filter.includes_app(&user.namespace, &user.app);
        if self.filter.app.is_some() && !used_by.iter().any(is_wanted) {
            return None;
        }
        used_by.sort();
        let is_watching = report.watch() == WatchState::Watching;
        let reported = if is_watching { SourceStatus::from(source.state()) } else { SourceStatus::Unknown };
        let state = if watcher.is_heard { reported } else { SourceStatus::Unknown };
        let stale_after_ms = report.stale_after_us / 1_000;
        // The clocks of watcher and member may differ, but a stale source has been silent for `stale_after`.
        let silence_ms = self.now.0.saturating_sub(source.since_ms).max(stale_after_ms);
        Some(SourceView {
            class: class.to_owned(),
            id: source.id,
            cluster: cluster.clone(),
            node: None,
            nodes: Vec::new(),
            state,
            message: (state == SourceStatus::Unknown).then(|| why_unknown(watcher, report)),
            last_state: (!watcher.is_heard).then_some(reported),
            since: WallTime(source.since_ms),
            last_data_age_ms: (state == SourceStatus::Stale).then_some(silence_ms),
            stale_after_ms,
            address: Some(source.address).filter(|address| !address.is_empty()),
            device: Some(source.device).filter(|device| !device.is_empty()),
            attributes: source.attributes,
            exclusive: report.exclusive,
            residency: self.classes.get(class).map(|class| class.residency.clone()),
            used_by,
            age_ms: watcher.age_ms,
        })
    }
}

fn blindness(report: &ClassReport) -> &str {
    if report.problem.is_empty() { "its connector has no result yet" } else { &report.problem }
}

fn why_unknown(watcher: &Reporter, report: &ClassReport) -> String {
    let name = &watcher.name;
    if !watcher.is_heard {
        let silence = span_in_words(Micros(watcher.age_ms.saturating_mul(1_000)));
        format!("node {name} has not been heard for {silence}")
    } else if report.watch() == WatchState::Blind {
        format!("node {name} cannot tell: {}", blindness(report))
    } else {
        format!("node {name} has no proof of its state yet")
    }
}

/// Returns «node a/b», or «nodes b, c and 3 more of cluster a».
fn named(cluster: &ClusterName, nodes: &[&NodeName]) -> String {
    let names: Vec<&str> = nodes.iter().take(NAMED_MAX).map(|name| name.as_str()).collect();
    match (&names[..], nodes.len() - names.len()) {
        ([only], _) => format!("node {cluster}/{only}"),
        (_, 0) => format!("nodes {} of cluster {cluster}", names.join(", ")),
        (_, more) => format!("nodes {} and {more} more of cluster {cluster}", names.join(", ")),
    }
}
