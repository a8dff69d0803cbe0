//! A home's knowledge of sources: a book for each cluster whose nodes it sees.
//!
//! A hub sees all clusters, and an agent only its own. The books choose the clusters to ask and the time to ask them.
//! Only a lead's bid says that a replica can have a source, because only the lead knows who else has it.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::{AppUid, ClusterName, NodeId, NodeName, ServiceName};
use codeco_protocol::sources::{ClassReport, Need};
use codeco_protocol::units::{BootTime, WallTime};

use super::{App, ClusterFacts, Home, ServiceSpec};
use crate::lead::has_labels;
use crate::sources::{Now, Obstacle, SourceBook, SourcesByNode, Uncertainty, Verdict};

/// The facts of the live nodes of each cluster that a home sees. A cluster that it sees only in part is left out.
pub type SourcesByCluster = BTreeMap<ClusterName, SourcesByNode>;

/// The books of a home. They are empty while no application has needs.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct KnownSources {
    pub(super) books: BTreeMap<ClusterName, SourceBook>,
    /// The time of the latest pass or update, as of which the books are read.
    pub(super) now: BootTime,
    /// The names of the live nodes, for lookups by the ids in the books.
    pub(super) node_names: BTreeMap<NodeId, NodeName>,
}

/// The sources of a cluster for the needs of one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Supply {
    /// The home does not see the cluster, or has had no reason to look.
    #[default]
    Unseen,
    /// A node has all that a new copy needs.
    Present,
    /// No node has, but the sources of some are unknown.
    Doubtful,
    /// No node has: its sources are missing or too old.
    Absent,
    /// As `Absent`, and another cluster has them. Only an outdated copy is judged so.
    Elsewhere,
}

impl Supply {
    /// Returns `true` if the cluster starts no copy now, and no other is known to.
    pub(super) fn is_lacking(self) -> bool {
        matches!(self, Self::Doubtful | Self::Absent)
    }
}

/// Returns `true` if an obstacle leaves no doubt that the node is without the source.
fn is_absence(obstacle: Obstacle<'_>) -> bool {
    matches!(
        obstacle,
        Obstacle::Absent
            | Obstacle::Source { verdict: Verdict::Gone { .. } | Verdict::Unsuited { .. }, .. }
            | Obstacle::Unknown { uncertainty: Uncertainty::NotLookedFor, .. }
    )
}

/// Adds the classes on which the two sets of facts differ.
fn add_changed_classes(before: &SourcesByNode, after: &SourcesByNode, changed: &mut BTreeSet<String>) {
    for (one, other) in [(before, after), (after, before)] {
        for (node, fact) in one.iter().filter(|(node, fact)| other.get(*node) != Some(*fact)) {
            let other_report = |class: &String| other.get(node)?.classes.get(class);
            let differing =
                fact.classes.iter().filter(|(class, report)| other_report(class) != Some(*report));
            changed.extend(differing.map(|(class, _)| class.clone()));
        }
    }
}

impl ServiceSpec {
    /// Returns `true` if the service needs or prefers a source.
    #[must_use]
    pub fn has_needs(&self) -> bool {
        !self.spec.needs().is_empty()
    }
}

impl App {
    pub(super) fn has_needs(&self) -> bool {
        self.spec.services.iter().any(ServiceSpec::has_needs)
    }

    /// Returns the needs of a replica, the first narrowed to its own source if it has one.
    pub(super) fn needs_of(&self, key: &(ServiceName, u32)) -> Vec<Need> {
        let mut needs = self.service(&key.0).map_or_default(|service| service.spec.needs());
        if let Some((first, tie)) = needs.first_mut().zip(self.source_of(key)) {
            first.id = Some(tie.id.clone());
        }
        needs
    }

    /// Returns those of a replica's needs without which it cannot run.
    pub(super) fn required_needs_of(&self, key: &(ServiceName, u32)) -> Vec<Need> {
        let mut needs = self.needs_of(key);
        needs.retain(|need| !need.preferred);
        needs
    }
}

impl Home {
    /// Returns `true` if any service has needs, so that the home must be given the sources and the nodes.
    #[must_use]
    pub fn wants_sources(&self) -> bool {
        !self.index.needing.is_empty()
    }

    /// Updates the known sources like [`HomeInput::Sources`](super::HomeInput::Sources), but without acting on them.
    pub fn set_sources(&mut self, now: BootTime, sources: SourcesByCluster) {
        self.sources.now = now;
        let books = &mut self.sources.books;
        let has_other_clusters = !books.keys().eq(sources.keys());
        books.retain(|cluster, _| sources.contains_key(cluster));
        let mut changed = BTreeSet::new();
        for (cluster, nodes) in sources {
            let book = books.entry(cluster).or_default();
            add_changed_classes(book.nodes(), &nodes, &mut changed);
            book.update(now, nodes);
        }
        if changed.is_empty() && !has_other_clusters {
            return;
        }
        let is_concerned = |uid: &AppUid| {
            let services = self.apps.get(uid).into_iter().flat_map(|app| &app.spec.services);
            let mut needs = services.flat_map(|service| service.spec.needs());
            has_other_clusters || needs.any(|need| changed.contains(&need.class))
        };
        self.agenda.wake_all(self.index.needing.iter().copied().filter(is_concerned));
    }

    /// Drops the books once nothing needs them. They get no more updates, and must not decide later.
    pub(super) fn forget_unneeded_sources(&mut self) {
        if !self.wants_sources() && self.plans.is_empty() {
            self.sources.books.clear();
        }
    }

    /// Returns the clocks by which the books are read at the time `now`.
    pub(super) fn clocks_at(&self, now: BootTime) -> Now {
        // Without a wall time, only the boot clock ages a source.
        Now { boot: now, wall: self.wall.at(now).unwrap_or(WallTime(0)) }
    }

    pub(super) fn clocks(&self) -> Now {
        self.clocks_at(self.sources.now)
    }

    /// Returns a report on a class from any node. Each has the settings of the class.
    pub(super) fn any_report(&self, class: &str) -> Option<&ClassReport> {
        let mut facts = self.sources.books.values().flat_map(|book| book.nodes().values());
        facts.find_map(|fact| fact.classes.get(class))
    }

    /// Returns `true` unless each class of the service's needs is known to serve many copies at a time.
    pub(super) fn may_need_exclusive_source(&self, service: &ServiceSpec) -> bool {
        let needs = service.spec.needs();
        needs.iter().any(|need| self.any_report(&need.class).is_none_or(|report| report.exclusive))
    }

    /// Returns the id of a live node.
    pub(super) fn node_id(&self, cluster: &ClusterName, node: &NodeName) -> Option<NodeId> {
        Some(self.nodes.get(&(cluster.clone(), node.clone()))?.id)
    }

    /// Returns the clusters to which a service may go now, sources aside.
    pub(super) fn clusters_for<'a>(
        &'a self,
        app: &'a App,
        service: &'a ServiceSpec,
    ) -> impl Iterator<Item = &'a ClusterFacts> {
        self.open_clusters().filter(move |facts| self.is_selected(app, service, facts))
    }

    /// Judges a cluster's sources for a new copy that must meet all of `needs` on one node.
    pub(super) fn supply(&self, needs: &[Need], cluster: &ClusterName) -> Supply {
        let Some(book) = self.sources.books.get(cluster) else { return Supply::Unseen };
        if needs.is_empty() {
            return Supply::Present;
        }
        let now = self.clocks();
        let mut supply = if book.nodes().is_empty() { Supply::Doubtful } else { Supply::Absent };
        for node in book.nodes().keys() {
            let obstacles: Vec<_> = needs.iter().filter_map(|need| book.obstacle(now, *node, need)).collect();
            if obstacles.is_empty() {
                return Supply::Present;
            }
            let is_too_old = |it| matches!(it, Obstacle::Source { verdict: Verdict::Stale { .. }, .. });
            if !obstacles.into_iter().any(|obstacle| is_absence(obstacle) || is_too_old(obstacle)) {
                supply = Supply::Doubtful;
            }
        }
        supply
    }

    /// Returns `true` if a node of a cluster meets all of `needs`, and is not known to lack a label of the service.
    pub(super) fn has_node_with_sources(
        &self,
        service: &ServiceSpec,
        needs: &[Need],
        cluster: &ClusterName,
    ) -> bool {
        let Some(book) = self.sources.books.get(cluster) else { return false };
        book.nodes().keys().any(|node| {
            let name = self.sources.node_names.get(node);
            let reported = name.and_then(|name| self.nodes.get(&(cluster.clone(), name.clone())));
            reported.is_none_or(|it| has_labels(&service.node_selector, &it.facts))
                && needs.iter().all(|need| book.obstacle(self.clocks(), *node, need).is_none())
        })
    }

    /// Returns the reason why no node of a cluster has what `needs` asks for; `None` if one has, or may have.
    pub(super) fn lack_in(&self, needs: &[Need], cluster: &ClusterName) -> Option<String> {
        let book = self.sources.books.get(cluster).filter(|_| self.supply(needs, cluster).is_lacking())?;
        let now = self.clocks();
        let is_unmet = |need: &&Need| self.supply(std::slice::from_ref(need), cluster).is_lacking();
        let Some(need) = needs.iter().find(is_unmet) else {
            return Some("no node has all of its sources".to_owned());
        };
        let obstacles = book.nodes().keys().filter_map(|node| Some((node, book.obstacle(now, *node, need)?)));
        // A source that is listed says more than a connector without a result.
        let nearest = obstacles
            .filter(|(_, obstacle)| !is_absence(*obstacle))
            .min_by_key(|(_, obstacle)| !matches!(obstacle, Obstacle::Source { .. }));
        Some(match (nearest, &need.id) {
            (Some((node, obstacle)), _) => match self.sources.node_names.get(node) {
                Some(name) => obstacle.about(need, name),
                None => obstacle.about(need, node),
            },
            (None, Some(id)) => format!("no node has the source {}/{id}", need.class),
            (None, None) => format!("no node has a fitting source of the class {}", need.class),
        })
    }
}
