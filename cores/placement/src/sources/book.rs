//! The book of one cluster's sources.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;

use codeco_protocol::ids::NodeId;
use codeco_protocol::sources::{ClassReport, Need, Source, SourceState, WatchState};
use codeco_protocol::units::{BootTime, Micros};

use super::brake::{ClassBrake, SourceBrake};
use super::history::{Entry, Histories, History};
use super::listing::{Scope, SourcesByNode, listings};
use super::verdict::{Now, Uncertainty, Verdict};

/// The longest time for which a stale source is watched before its copy leaves, whatever its need allows.
const STALE_WATCHED_MAX: Micros = Micros::from_secs(5);
/// Maximum number of characters of a connector's problem in a reason.
const PROBLEM_CHARS_MAX: usize = 160;

/// The sources of one cluster, with the time since which the reader has seen each in its state.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SourceBook {
    nodes: SourcesByNode,
    classes: BTreeMap<String, ClassBook>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct ClassBook {
    histories: Histories,
    brake: ClassBrake,
}

/// A listed source within the reach of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sighting<'a> {
    /// The source, as its watcher lists it.
    pub source: &'a Source,
    /// The node's own report on the class, with its settings and its round trip.
    pub report: &'a ClassReport,
    /// The verdict for the need.
    pub verdict: Verdict,
}

/// The reason why a node has no source for a new copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle<'a> {
    /// The source that comes nearest to the need does not meet it.
    Source {
        /// Its id.
        id: &'a str,
        /// The verdict on it.
        verdict: Verdict,
    },
    /// The node lists no source that fits.
    Absent,
    /// Nothing is known of the class there.
    Unknown {
        /// The reason.
        uncertainty: Uncertainty,
        /// The connector's own words; may be empty.
        problem: &'a str,
    },
}

impl Obstacle<'_> {
    /// Returns a sentence such as «press/7 on node-2: last data 4 min ago, 60 s allowed».
    #[must_use]
    pub fn about(self, need: &Need, node: impl fmt::Display) -> String {
        let class = &need.class;
        match self {
            Self::Source { id, verdict } => verdict.about(class, id, node),
            Self::Absent => match &need.id {
                Some(id) => format!("node has no source {class}/{id}"),
                None if need.attributes.is_empty() => format!("node has no source of the class {class}"),
                None => {
                    format!("node has no source of the class {class} with the attributes that are needed")
                }
            },
            Self::Unknown { uncertainty, problem: "" } => {
                format!("sources of the class {class} are unknown, because {uncertainty}")
            }
            Self::Unknown { uncertainty, problem } => format!(
                "sources of the class {class} are unknown, because {uncertainty}: {problem:.PROBLEM_CHARS_MAX$}"
            ),
        }
    }
}

fn has_attributes(source: &Source, need: &Need) -> bool {
    need.attributes.iter().all(|(name, value)| source.attributes.get(name) == Some(value))
}

impl SourceBook {
    /// Takes the facts of the cluster's live nodes. Returns `true` if they differ from the last ones.
    pub fn update(&mut self, now: BootTime, nodes: SourcesByNode) -> bool {
        if nodes == self.nodes {
            return false;
        }
        let no_history = History::default();
        let earlier_history = |class: &str, scope: Scope| {
            self.classes.get(class).and_then(|book| book.histories.get(&scope)).unwrap_or(&no_history)
        };
        let mut classes: BTreeMap<String, ClassBook> = BTreeMap::new();
        let mut settings: BTreeMap<&str, &ClassReport> = BTreeMap::new();
        for (node, fact) in &nodes {
            for (class, report) in &fact.classes {
                let scope = Scope::of(*node, report);
                let history = earlier_history(class, scope).next(now, report);
                classes.entry(class.clone()).or_default().histories.insert(scope, history);
                settings.insert(class, report);
            }
        }
        for listing in listings(&nodes) {
            let book = classes.get_mut(listing.class);
            let Some(history) = book.and_then(|book| book.histories.get_mut(&listing.scope())) else {
                continue;
            };
            let earlier = earlier_history(listing.class, listing.scope()).entries.get(&listing.source.id);
            let earlier_source = earlier.and_then(|entry| entry.source(&self.nodes, listing.class));
            history.list(now, &listing, earlier, earlier_source);
        }
        for (class, report) in settings {
            let Some(book) = classes.get_mut(class) else { continue };
            for (scope, history) in &mut book.histories {
                history.remember(now, earlier_history(class, *scope), Micros(report.settle_us));
            }
            book.brake = self.classes.get(class).map_or_default(|earlier| earlier.brake.clone());
            book.brake.update(now, &book.histories, Micros(report.stale_after_us));
        }
        self.classes = classes;
        self.nodes = nodes;
        true
    }

    /// Returns the facts that were last given.
    #[must_use]
    pub fn nodes(&self) -> &SourcesByNode {
        &self.nodes
    }

    /// Returns a node's own report on a class.
    #[must_use]
    pub fn report(&self, node: NodeId, class: &str) -> Option<&ClassReport> {
        self.nodes.get(&node)?.classes.get(class)
    }

    /// Returns the node's report on the need's class and the history that holds for the node.
    fn history(&self, node: NodeId, need: &Need) -> Result<(&ClassReport, &History), Uncertainty> {
        let class = need.class.as_str();
        let fact = self.nodes.get(&node).ok_or(Uncertainty::NoFact)?;
        let report = fact.classes.get(class).ok_or(Uncertainty::NotLookedFor)?;
        if report.watch() == WatchState::Blind {
            return Err(Uncertainty::Blind);
        }
        // The shell adds the attributes once it has seen the need. Until then no source may pass for unsuited.
        if report.attributes_left_out && !need.attributes.is_empty() {
            return Err(Uncertainty::NoFact);
        }
        let history = self.classes.get(class).and_then(|book| book.histories.get(&Scope::of(node, report)));
        Ok((report, history.ok_or(Uncertainty::Unlisted)?))
    }

    /// Judges the source `id` of the need's class, as `node` can use it. The need's own id does not count.
    #[must_use]
    pub fn judge(&self, now: Now, node: NodeId, need: &Need, id: &str) -> Verdict {
        let (report, history) = match self.history(node, need) {
            Ok(known) => known,
            Err(uncertainty) => return Verdict::Unknown(uncertainty),
        };
        match (history.entries.get(id), history.whole_since) {
            (Some(entry), _) => verdict(now, need, report, entry, entry.source(&self.nodes, &need.class)),
            (None, Some(since)) => Verdict::Gone { since, due_at: since + Micros(report.settle_us) },
            (None, None) => Verdict::Unknown(Uncertainty::Unlisted),
        }
    }

    /// Returns the listed sources within the node's reach that have the need's id and attributes, in any state, by
    /// ascending id.
    pub fn sightings<'a>(
        &'a self,
        now: Now,
        node: NodeId,
        need: &'a Need,
    ) -> impl Iterator<Item = Sighting<'a>> {
        let bound = need.id.as_deref().map_or(Bound::Unbounded, Bound::Included);
        self.history(node, need).into_iter().flat_map(move |(report, history)| {
            history.entries.range::<str, _>((bound, bound)).filter_map(move |(_, entry)| {
                let source = entry.source(&self.nodes, &need.class).filter(|it| has_attributes(it, need))?;
                Some(Sighting { source, report, verdict: verdict(now, need, report, entry, Some(source)) })
            })
        })
    }

    /// Returns the reason why the node has no source for a new copy; `None` if it has one. Holders do not count.
    #[must_use]
    pub fn obstacle<'a>(&'a self, now: Now, node: NodeId, need: &'a Need) -> Option<Obstacle<'a>> {
        let history = match self.history(node, need) {
            Ok((_, history)) => history,
            Err(uncertainty) => {
                let problem = self.report(node, &need.class).map_or("", |report| report.problem.as_str());
                return Some(Obstacle::Unknown { uncertainty, problem });
            }
        };
        if self.sightings(now, node, need).any(|sighting| sighting.verdict.admits_new_copy()) {
            return None;
        }
        let nearest = self.sightings(now, node, need).min_by_key(|sighting| match sighting.verdict {
            Verdict::Stale { age, .. } => (Reverse(2), age),
            Verdict::Unknown(_) => (Reverse(1), Micros(0)),
            _ => (Reverse(0), Micros(0)),
        });
        if let Some(Sighting { source, verdict, .. }) = nearest {
            return Some(Obstacle::Source { id: &source.id, verdict });
        }
        let named = need.id.as_deref().map(|id| (id, self.judge(now, node, need, id)));
        Some(match named {
            Some((id, verdict)) if history.whole_since.is_none() || history.entries.contains_key(id) => {
                Obstacle::Source { id, verdict }
            }
            _ => Obstacle::Absent,
        })
    }

    /// Returns the brake that keeps work from leaving this source for another, if there is one.
    #[must_use]
    pub fn brake_on(&self, now: BootTime, class: &str, id: &str) -> Option<SourceBrake> {
        let brake = &self.classes.get(class)?.brake;
        brake.at(now).filter(|_| brake.awaits(id))
    }

    /// Returns the engaged brakes, each with the name of its class.
    pub fn brakes(&self, now: BootTime) -> impl Iterator<Item = (&str, SourceBrake)> {
        self.classes.iter().filter_map(move |(class, book)| Some((class.as_str(), book.brake.at(now)?)))
    }
}

fn verdict(now: Now, need: &Need, report: &ClassReport, entry: &Entry, source: Option<&Source>) -> Verdict {
    let since = entry.seen_since;
    let settle = Micros(report.settle_us);
    match (entry.state, source) {
        (SourceState::Gone, _) => Verdict::Gone { since, due_at: since + settle },
        (_, None) => Verdict::Unknown(Uncertainty::Unlisted),
        (SourceState::Unknown, _) => Verdict::Unknown(Uncertainty::Undecided),
        (_, Some(source)) if !has_attributes(source, need) => {
            Verdict::Unsuited { since: entry.described_since, due_at: entry.described_since + settle }
        }
        (SourceState::Fresh, _) => Verdict::Fresh { since, settled_at: since + settle },
        (SourceState::Stale, Some(source)) => {
            let stale_after = Micros(report.stale_after_us);
            let allowed = need.max_age_us.map_or(stale_after, Micros);
            let counted = stale_after.saturating_add(now.boot.since(since));
            let by_wall = Micros(now.wall.0.saturating_sub(source.since_ms).saturating_mul(1_000));
            // Streams that stop together turn stale up to a period apart. Without this wait the reader of the first
            // would move to the last.
            let watched = Micros(stale_after.0 / 3).min(STALE_WATCHED_MAX);
            let due_at = since + allowed.saturating_sub(stale_after).max(watched);
            Verdict::Stale { age: counted.max(by_wall), allowed, since, due_at }
        }
    }
}
