//! One page of the list of sources, from the facts of nodes.
//!
//! The order is by cluster, node, class and id, and the streams that a cluster shares come before its nodes. So a page
//! that begins within a cluster's nodes decodes none of those before it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use codeco_api::fleet::{ApiError, Filter};
use codeco_api::scan::{Details, Outline, Visit};
use codeco_placement::sources::{Listing, SourcesByNode, listings, span_in_words};
use codeco_protocol::api::{List, SourceStatus, SourceUser, SourceView};
use codeco_protocol::ids::{ClusterName, MemberId, Namespace, NodeName};
use codeco_protocol::sources::{
    BoundSource, ClassReport, NODE_SOURCES_MAX, NodeSources, PackedSources, Reach, Source, SourceClasses,
    WatchState,
};
use codeco_protocol::units::{Micros, WallTime};

/// Maximum number of warnings of a page, and of the nodes that one of them names.
const WARNINGS_MAX: usize = 20;
const NAMED_MAX: usize = 5;
/// Number of devices that wait in memory for the streams of their cluster. Later ones are decoded a second time.
const DEVICES_KEPT_MAX: usize = 1_000;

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
    /// Returns the outline of the node's sources, and their details.
    fn sources(&self, node: &Reporter) -> Option<(NodeSources, PackedSources)>;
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

/// The decoded facts of a cluster.
#[derive(Default)]
struct Read {
    /// The streams that the cluster shares, as the nodes that are heard and the silent ones list them.
    heard: SourcesByNode,
    silent: SourcesByNode,
    devices: BTreeMap<MemberId, NodeSources>,
    /// The details of all those.
    packed: BTreeMap<MemberId, PackedSources>,
}

/// A page under way. Its visitor decides where it ends.
pub(super) struct Page<'a> {
    filter: &'a Filter,
    classes: &'a SourceClasses,
    confined_to: &'a [Namespace],
    now: WallTime,
    wanted_class: Option<&'a str>,
    wanted_id: Option<&'a str>,
    first: Position<'a>,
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
            warnings: Vec::new(),
        })
    }

    /// Returns `true` if this page or a later one lists the cluster.
    pub(super) fn covers(&self, cluster: &ClusterName) -> bool {
        cluster.as_str() >= self.first[0]
            && self.filter.cluster.as_ref().is_none_or(|wanted| wanted == cluster)
    }

    /// Warns of silent nodes of which this member has no facts.
    pub(super) fn add_unseen(&mut self, cluster: &ClusterName, nodes: &BTreeSet<NodeName>) {
        let nodes: Vec<&NodeName> = nodes.iter().filter(|name| self.shows_node(name)).collect();
        if !nodes.is_empty()
            && self.covers(cluster)
            && self.classes.keys().any(|class| self.shows_class(class))
        {
            self.warnings.push(format!(
                "{}: unreachable since the answering member started, so the sources there are unknown, and not listed",
                named(cluster, &nodes)
            ));
        }
    }

    /// Shows the sources of a cluster to `visit`. Clusters MUST come in the order of their names.
    pub(super) fn visit_cluster(
        &mut self,
        cluster: &ClusterName,
        mut nodes: Vec<Reporter>,
        facts: &dyn Facts,
        visit: Visit<'_, SourceView>,
    ) -> ControlFlow<SourceView> {
        // Of a reinstalled machine and its predecessor, the one that lives counts.
        nodes.sort_by(|a, b| (&a.name, !a.is_heard, a.age_ms).cmp(&(&b.name, !b.is_heard, b.age_ms)));
        nodes.dedup_by(|later, earlier| later.name == earlier.name);
        let first_node = if cluster.as_str() == self.first[0] { self.first[1] } else { "" };
        let mut read =
            if first_node.is_empty() { self.read(cluster, &nodes, facts) } else { Read::default() };
        for (view, watcher, index) in self.streams(cluster, &nodes, &read, facts) {
            visit_outline(view, &read.packed[&watcher], index, visit)?;
        }
        for node in
            nodes.iter().filter(|node| node.name.as_str() >= first_node && self.shows_node(&node.name))
        {
            let kept =
                read.devices.remove(&node.id).and_then(|fact| Some((fact, read.packed.remove(&node.id)?)));
            if let Some(sources) = kept.or_else(|| self.shown_sources(node, facts)) {
                self.visit_devices(cluster, node, sources, facts, visit)?;
            }
        }
        ControlFlow::Continue(())
    }

    fn shown_sources(&self, node: &Reporter, facts: &dyn Facts) -> Option<(NodeSources, PackedSources)> {
        let (mut fact, packed) = facts.sources(node)?;
        fact.classes.retain(|class, _| self.shows_class(class));
        Some((fact, packed))
    }

    /// Decodes the facts of all nodes of a cluster, and warns of their problems unless an earlier page has.
    fn read(&mut self, cluster: &ClusterName, nodes: &[Reporter], facts: &dyn Facts) -> Read {
        let is_continued = cluster.as_str() == self.first[0];
        let mut read = Read::default();
        let mut devices_kept = 0;
        let mut problems = Problems::new();
        for node in nodes {
            let fact = self.shown_sources(node, facts);
            if !is_continued && node.is_heard && self.shows_node(&node.name) {
                for problem in self.problems_of(node, fact.as_ref().map(|(fact, _)| fact)) {
                    problems.entry(problem).or_default().push(&node.name);
                }
            }
            let Some((mut fact, packed)) = fact else { continue };
            let shared = fact.classes.extract_if(.., |_, report| report.reach() == Reach::Cluster);
            let streams = NodeSources { classes: shared.collect() };
            let has_streams = !streams.classes.is_empty();
            if has_streams || devices_kept < DEVICES_KEPT_MAX {
                read.packed.insert(node.id, packed);
            }
            if has_streams {
                let of_its_kind = if node.is_heard { &mut read.heard } else { &mut read.silent };
                of_its_kind.insert(node.id, Arc::new(streams));
            }
            if devices_kept < DEVICES_KEPT_MAX {
                devices_kept += fact.classes.values().map(|report| report.sources.len()).sum::<usize>();
                read.devices.insert(node.id, fact);
            }
        }
        for (problem, nodes) in &problems {
            self.warnings.push(format!("{}: {problem}", named(cluster, nodes)));
        }
        read
    }

    /// Returns the list without its items. `next` is the source with which the next page begins.
    pub(super) fn finish(mut self, next: Option<&SourceView>) -> List<SourceView> {
        let continue_from = next.map(|next| {
            let [cluster, node, class, id, first_user] = position_of(next);
            [cluster, node, class, first_user, id].join("/")
        });
        if self.warnings.len() > WARNINGS_MAX {
            let more = self.warnings.split_off(WARNINGS_MAX).len();
            self.warnings.push(format!("{more} more warnings about sources are left out; name a --cluster"));
        }
        List { warnings: self.warnings, continue_from, ..List::new("Source", Vec::new()) }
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
            problems.push("the source classes have not arrived".to_owned());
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

    fn visit_devices(
        &self,
        cluster: &ClusterName,
        node: &Reporter,
        (mut fact, packed): (NodeSources, PackedSources),
        facts: &dyn Facts,
        visit: Visit<'_, SourceView>,
    ) -> ControlFlow<SourceView> {
        fact.classes.retain(|_, report| report.reach() != Reach::Cluster);
        if fact.classes.is_empty() {
            return ControlFlow::Continue(());
        }
        let users = self.users([node], facts);
        let name = node.name.as_str();
        for (class, mut report) in fact.classes {
            let mut sources: Vec<_> = std::mem::take(&mut report.sources).into_iter().enumerate().collect();
            sources.retain(|(_, it)| self.shows_source([cluster.as_str(), name, &class, &it.id, name]));
            sources.sort_by(|(_, a), (_, b)| a.id.cmp(&b.id));
            let found = Found { cluster, watcher: node, class: &class, report: &report };
            for (index, source) in sources {
                let Some(mut view) = self.view(&found, source, &users) else { continue };
                view.node = Some(node.name.clone());
                view.nodes = vec![node.name.clone()];
                visit_outline(view, &packed, index, visit)?;
            }
        }
        ControlFlow::Continue(())
    }

    /// Returns the streams that a cluster shares, each with its watcher and its position in that node's report. A silent
    /// node's word counts only where no other lists the stream.
    fn streams(
        &self,
        cluster: &ClusterName,
        nodes: &[Reporter],
        read: &Read,
        facts: &dyn Facts,
    ) -> Vec<(SourceView, MemberId, usize)> {
        if read.heard.is_empty() && read.silent.is_empty() {
            return Vec::new();
        }
        let users = self.users(nodes, facts);
        let heard = listings(&read.heard);
        let mut unheard: BTreeMap<_, _> =
            listings(&read.silent).into_iter().map(|it| (stream_of(&it), it)).collect();
        for listing in &heard {
            unheard.remove(&stream_of(listing));
        }
        let mut views = Vec::with_capacity(heard.len());
        for listing in heard.into_iter().chain(unheard.into_values()) {
            let Listing { class, report, source, .. } = listing;
            let Some(watcher) = nodes.iter().find(|node| node.id == listing.watcher) else { continue };
            let found = Found { cluster, watcher, class, report };
            let Some(mut view) = self.view(&found, source.clone(), &users) else { continue };
            let reports = if watcher.is_heard { &read.heard } else { &read.silent };
            let reaches = |node: &&Reporter| {
                let theirs = reports.get(&node.id).and_then(|fact| fact.classes.get(class));
                theirs.is_some_and(|it| it.watch() != WatchState::Blind && it.broker == report.broker)
            };
            view.nodes = nodes.iter().filter(reaches).map(|node| node.name.clone()).collect();
            let is_in_reach = self.filter.node.as_ref().is_none_or(|wanted| view.nodes.contains(wanted));
            if is_in_reach && self.shows_source(position_of(&view)) {
                views.push((view, watcher.id, listing.index));
            }
        }
        views.sort_by(|(a, ..), (b, ..)| position_of(a).cmp(&position_of(b)));
        views
    }

    /// Returns the view of a source without its nodes and details, unless the filter's application does not use it.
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
            address: None,
            device: None,
            attributes: BTreeMap::new(),
            exclusive: report.exclusive,
            residency: self.classes.get(class).map(|class| class.residency.clone()),
            used_by,
            age_ms: watcher.age_ms,
        })
    }
}

/// Returns the class, the id and the broker of a stream.
fn stream_of<'a>(listing: &Listing<'a>) -> [&'a str; 3] {
    [listing.class, &listing.source.id, &listing.report.broker]
}

/// Shows a source to `visit`. `index` is its position in its watcher's report.
fn visit_outline(
    view: SourceView,
    packed: &PackedSources,
    index: usize,
    visit: Visit<'_, SourceView>,
) -> ControlFlow<SourceView> {
    let fill = |view: &mut SourceView| {
        let Source { address, device, attributes, .. } =
            packed.unpack(&view.class, index).unwrap_or_default();
        view.address = Some(address).filter(|address| !address.is_empty());
        view.device = Some(device).filter(|device| !device.is_empty());
        view.attributes = attributes;
    };
    visit(Outline::new(view, Some(Details { fields: &["address", "device", "attributes"], fill: &fill })))
}

fn blindness(report: &ClassReport) -> &str {
    if report.problem.is_empty() { "its connector has no result yet" } else { &report.problem }
}

fn why_unknown(watcher: &Reporter, report: &ClassReport) -> String {
    let name = &watcher.name;
    if !watcher.is_heard {
        let silence = span_in_words(Micros(watcher.age_ms.saturating_mul(1_000)));
        format!("node {name} has been unreachable for {silence}")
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
