//! Decides which sources have a replica of a service with `each: source`.
//!
//! A source gets one once it is fresh on a node that could run the service. An id is one source, however many nodes and
//! clusters reach it. One that is stale or unknown keeps its replica for any length of time. It loses it:
//!
//! | Cause | The replica goes |
//! |---|---|
//! | It is known to be gone | After ten minutes |
//! | Only drained nodes and clusters reach it | At once |
//! | It, or the nodes that reach it, no longer match | As from a deselected place (`deselection.rs`) |

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use codeco_protocol::ids::{AppUid, ClusterName, NodeId, ReplicaId, ServiceName};
use codeco_protocol::sources::{Need, SOURCE_REPLICAS_MAX, SourceTie};
use codeco_protocol::units::{BootTime, Micros};

use super::deselection::LabelOwner;
use super::index::include;
use super::source_limits::{LeftOut, SourceLimit};
use super::source_ties::tie_change;
use super::{App, Home, HomeNote, HomeOutput, HomeRecord, HomeReplica, ReportedNode, ServiceSpec};
use crate::lead::is_eligible_for_demand;
use crate::rules::Rule;
use crate::sources::{Verdict, span_in_words};

/// Time for which a source that is gone keeps its replica. It outlasts a reboot or a change of cables.
pub(super) const GONE_KEPT_FOR: Micros = Micros::from_secs(600);
/// Number of idle ties per service above which new sources take their indices. Backups hold every tie.
const IDLE_TIES_MAX: usize = 256;

type Key = (ServiceName, u32);

/// The reason why a source has lost its replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SourceLoss {
    /// It has been gone for too long.
    Gone,
    /// Only nodes and clusters that are drained or lost reach it, or an override leaves them out.
    Closed,
    /// It or its nodes no longer match the service.
    Deselected,
}

impl fmt::Display for SourceLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Gone => write!(f, "has been gone for {}", span_in_words(GONE_KEPT_FOR)),
            Self::Closed => {
                f.write_str("is reached only from nodes or clusters that are drained or left out")
            }
            Self::Deselected => f.write_str("no longer matches the service's need or selectors"),
        }
    }
}

/// The claim of a source to its replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) enum SourceClaim {
    /// A selected node lists it, or nothing is known.
    #[default]
    Holds,
    /// It lacks an attribute, and is deselected at this time.
    UnsuitedUntil(BootTime),
    Deselected(LabelOwner),
    Closed,
    /// The home has known since this time that it is gone.
    GoneSince(BootTime),
}

/// The sightings of a tied source since the home has started.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Standing {
    pub(super) claim: SourceClaim,
    /// The node that has listed it last. Only that node can tell that it is gone.
    witness: Option<(ClusterName, NodeId)>,
}

impl Standing {
    /// Returns the time at which the claim changes by itself.
    pub(super) fn review_at(&self) -> Option<BootTime> {
        match self.claim {
            SourceClaim::UnsuitedUntil(at) => Some(at),
            SourceClaim::GoneSince(since) => Some(since + GONE_KEPT_FOR),
            SourceClaim::Holds | SourceClaim::Deselected(_) | SourceClaim::Closed => None,
        }
    }
}

/// A node that lists a source as anything but gone.
struct Listed<'a> {
    cluster: &'a ClusterName,
    node: NodeId,
    claim: SourceClaim,
    /// True if the node could start a copy for the source now.
    is_startable: bool,
}

/// The listed sources of one class, by id.
type Listings<'a> = BTreeMap<&'a str, Vec<Listed<'a>>>;

/// The result of comparing an application's ties with the books.
#[derive(Debug, Default)]
pub(super) struct Census {
    standings: Vec<(Key, Standing)>,
    /// The sources that could have a replica now and have none, by service.
    unserved: BTreeMap<ServiceName, Vec<SourceTie>>,
}

/// A change of one tie.
struct TieChange {
    key: Key,
    /// `None` removes it.
    tie: Option<SourceTie>,
    loss: Option<SourceLoss>,
}

impl App {
    fn note_standings(&mut self, standings: Vec<(Key, Standing)>) {
        for (key, standing) in standings {
            if let Some(source) = self.replicas.get_mut(&key).and_then(|entry| entry.source.as_mut()) {
                source.standing = standing;
            }
        }
    }

    /// Returns an index for each of `ties`: the one that the source had before, or else one that was never used.
    fn indices_for(&self, service: &ServiceName, ties: Vec<SourceTie>) -> Vec<(u32, SourceTie)> {
        let idle = || self.entries(service).filter_map(|(index, entry)| Some((index, entry, entry.tie()?)));
        let idle = || idle().filter(|(.., tie)| tie.is_idle);
        let earlier: BTreeMap<_, _> = idle().map(|(index, _, tie)| ((&tie.class, &tie.id), index)).collect();
        let earlier_index = |tie: &SourceTie| {
            earlier.get(&(&tie.class, &tie.id)).copied().filter(|_| Rule::SourceKeepsItsIndex.is_enabled())
        };
        let returning: BTreeSet<u32> = ties.iter().filter_map(earlier_index).collect();
        let abandoned = idle()
            .filter(|(index, entry, _)| entry.newest_held().is_none() && !returning.contains(index))
            .map(|(index, ..)| index)
            .take(earlier.len().saturating_sub(IDLE_TIES_MAX));
        let is_unused = |index: &u32| {
            self.replica(service, *index).is_none_or(|entry| {
                entry.next_mandate == 0 && entry.place().is_none() && entry.source.is_none()
            })
        };
        let mut free = abandoned.chain((0..u32::MAX).filter(is_unused));
        ties.into_iter().filter_map(|tie| Some((earlier_index(&tie).or_else(|| free.next())?, tie))).collect()
    }
}

impl Home {
    /// Ties new sources to replicas, and takes the replicas from those that have lost their claim.
    pub(super) fn tie_sources(&mut self, uid: AppUid, out: &mut Vec<HomeOutput>) {
        let is_concerned = |app: &&App| {
            !app.deleting
                && !app.is_awaiting_keepers()
                && (app.spec.services.iter().any(ServiceSpec::is_per_source) || app.has_source_ties())
        };
        let Some(app) = self.app(uid).filter(is_concerned) else {
            // A service may have lost `each: source` before any source had a replica.
            if let Some(app) = self.apps.get_mut(&uid) {
                app.left_out = None;
            }
            return;
        };
        let Census { standings, unserved } = self.take_census(app);
        if let Some(app) = self.apps.get_mut(&uid) {
            app.note_standings(standings);
        }
        let Some(app) = self.app(uid) else { return };
        let (changes, left_out) = self.tie_changes(app, unserved);
        for TieChange { key, tie, loss } in changes {
            self.record(HomeRecord::Extended { app: Some(uid), change: tie_change(&key, tie.as_ref()) }, out);
            let replica = ReplicaId { app: uid, service: key.0, index: key.1 };
            let note = tie.and_then(|tie| match loss {
                Some(loss) => Some(HomeNote::SourceLostReplica(replica, tie.name(), loss)),
                None => (!tie.is_idle).then(|| HomeNote::SourceGotReplica(replica, tie.name())),
            });
            out.extend(note.map(HomeOutput::Note));
        }
        let Some(app) = self.apps.get_mut(&uid) else { return };
        let before = std::mem::replace(&mut app.left_out, left_out).map(|it| it.limit);
        if let Some(LeftOut { count, limit }) = left_out.filter(|it| Some(it.limit) != before) {
            let name = app.spec.context.name.clone();
            out.push(HomeOutput::Note(HomeNote::SourcesLeftOut(uid, name, limit, count)));
        }
        let is_short = left_out.is_some_and(|it| it.limit == SourceLimit::Quota);
        include(&mut self.agenda.short_of_quota, uid, is_short);
    }

    /// Gives the application of a dry run the ties that an apply would give it.
    pub(super) fn tie_planned_sources(&self, app: &mut App) {
        let Census { standings, unserved } = self.take_census(app);
        app.note_standings(standings);
        for TieChange { key, tie, .. } in self.tie_changes(app, unserved).0 {
            app.replay_extension(&tie_change(&key, tie.as_ref()));
        }
    }

    /// Returns the changes of the ties, and the sources that are left without a replica.
    fn tie_changes(
        &self,
        app: &App,
        unserved: BTreeMap<ServiceName, Vec<SourceTie>>,
    ) -> (Vec<TieChange>, Option<LeftOut>) {
        let mut changes = Vec::new();
        for (key, entry) in &app.replicas {
            let Some(tie) = entry.tie() else { continue };
            let idle = |loss| TieChange {
                key: key.clone(),
                tie: Some(SourceTie { is_idle: true, ..tie.clone() }),
                loss,
            };
            match app.service(&key.0).filter(|service| service.is_per_source()) {
                Some(service) => changes.extend(self.loss_of(app, service, entry).map(|it| idle(Some(it)))),
                // The index is a counted or a pinned replica now, whose copy may get any source.
                None if app.wants(&key.0, key.1) => {
                    changes.push(TieChange { key: key.clone(), tie: None, loss: None });
                }
                None => changes.extend((!tie.is_idle).then(|| idle(None))),
            }
        }
        let has_unserved = unserved.values().any(|ties| !ties.is_empty());
        let mut allowance = has_unserved.then(|| self.allowance_of(app)).flatten();
        let mut left_out = LeftOut { count: 0, limit: SourceLimit::Service };
        for (service, mut ties) in unserved {
            let present = app.entries(&service).filter(|(_, entry)| entry.active_tie().is_some()).count();
            let wanted = ties.len().min(SOURCE_REPLICAS_MAX.saturating_sub(present));
            let granted = match allowance.as_mut().zip(app.service(&service)) {
                Some((allowance, spec)) => allowance.take(app, spec, wanted),
                None => wanted,
            };
            if granted < wanted {
                left_out.limit = SourceLimit::Quota;
            }
            left_out.count += ties.len() - granted;
            ties.truncate(granted);
            for (index, tie) in app.indices_for(&service, ties) {
                changes.push(TieChange { key: (service.clone(), index), tie: Some(tie), loss: None });
            }
        }
        (changes, (left_out.count > 0).then_some(left_out))
    }

    /// Returns the reason why a source loses its replica now, and not in a rollout.
    fn loss_of(&self, app: &App, service: &ServiceSpec, entry: &HomeReplica) -> Option<SourceLoss> {
        let source = entry.source.as_ref().filter(|source| !source.tie.is_idle)?;
        match source.standing.claim {
            SourceClaim::Holds | SourceClaim::UnsuitedUntil(_) => None,
            SourceClaim::Deselected(_) => {
                self.must_unpin_at_once(app, service, entry).then_some(SourceLoss::Deselected)
            }
            SourceClaim::Closed => Some(SourceLoss::Closed),
            SourceClaim::GoneSince(since) => {
                let is_long = self.sources.now.since(since) >= GONE_KEPT_FOR;
                (is_long || !Rule::GoneSourceKeepsItsReplica.is_enabled()).then_some(SourceLoss::Gone)
            }
        }
    }

    fn take_census(&self, app: &App) -> Census {
        let mut census = Census::default();
        for service in app.spec.services.iter().filter(|service| service.is_per_source()) {
            let Some(need) = service.spec.needs().into_iter().next() else { continue };
            let whole_class = Need { class: need.class.clone(), ..Need::default() };
            let listings = self.listings(app, service, &need, &whole_class);
            let mut served = BTreeSet::new();
            for (index, entry) in app.entries(&service.name) {
                let Some(tie) = entry.active_tie() else { continue };
                let is_named = tie.class == need.class && need.id.as_ref().is_none_or(|id| *id == tie.id);
                let listed =
                    listings.get(tie.id.as_str()).filter(|_| is_named).map_or(&[][..], Vec::as_slice);
                served.extend(is_named.then_some(tie.id.as_str()));
                let standing = if self.is_in_closed_place(app, service, entry)
                    && !listed.iter().any(|it| it.is_startable)
                {
                    // Whatever the state of its source, the replica would hold up the drain for ever.
                    Standing { claim: SourceClaim::Closed, witness: None }
                } else if is_named {
                    self.standing_of(entry, &need, listed)
                } else {
                    Standing { claim: SourceClaim::Deselected(LabelOwner::Place), witness: None }
                };
                census.standings.push(((service.name.clone(), index), standing));
            }
            let unserved = listings.iter().filter(|(id, listed)| {
                !served.contains(**id)
                    && need.id.as_deref().is_none_or(|named| named == **id)
                    && listed.iter().any(|it| it.is_startable)
            });
            let tie = |id: &str| SourceTie { class: need.class.clone(), id: id.to_owned(), is_idle: false };
            census.unserved.insert(service.name.clone(), unserved.map(|(id, _)| tie(id)).collect());
        }
        census
    }

    /// Collects the sources of a class that any node lists. `need` is the service's first.
    fn listings<'a>(
        &'a self,
        app: &App,
        service: &ServiceSpec,
        need: &Need,
        whole_class: &'a Need,
    ) -> Listings<'a> {
        let now = self.clocks();
        let mut listings = Listings::new();
        for (cluster, book) in &self.sources.books {
            for node in book.nodes().keys().copied() {
                let mut sightings = book.sightings(now, node, whole_class).peekable();
                if sightings.peek().is_none() {
                    continue;
                }
                let name = self.sources.node_names.get(&node);
                let reported = name.and_then(|name| self.nodes.get(&(cluster.clone(), name.clone())));
                let of_node = self.claim_of_place(app, service, cluster, reported);
                let can_start = of_node == SourceClaim::Holds
                    && reported.is_some_and(|it| self.can_start(app, service, it));
                for sighting in sightings {
                    let id = sighting.source.id.as_str();
                    let verdict = book.judge(now, node, need, id);
                    let of_source = match verdict {
                        Verdict::Gone { .. } => continue,
                        Verdict::Unsuited { due_at, .. } if now.boot < due_at => {
                            SourceClaim::UnsuitedUntil(due_at)
                        }
                        Verdict::Unsuited { .. } => SourceClaim::Deselected(LabelOwner::Place),
                        Verdict::Fresh { .. } | Verdict::Stale { .. } | Verdict::Unknown(_) => {
                            SourceClaim::Holds
                        }
                    };
                    let is_startable = can_start && verdict.settled_at().is_some();
                    let listed = Listed { cluster, node, claim: of_node.max(of_source), is_startable };
                    listings.entry(id).or_default().push(listed);
                }
            }
        }
        listings
    }

    /// Returns the claim that a node gives to the sources that it reaches.
    fn claim_of_place(
        &self,
        app: &App,
        service: &ServiceSpec,
        cluster: &ClusterName,
        node: Option<&ReportedNode>,
    ) -> SourceClaim {
        let is_closed = self.drained.contains(cluster)
            || self.written_off.clusters.contains(cluster)
            || node.is_some_and(|node| node.facts.draining)
            || self.clusters.get(cluster).is_some_and(|facts| app.count_in(service, facts) == 0);
        if is_closed {
            return SourceClaim::Closed;
        }
        self.mismatch_at(service, cluster, node).map_or(SourceClaim::Holds, SourceClaim::Deselected)
    }

    /// Returns `true` if a replica's copy is on a node or in a cluster that gets no more of the service.
    fn is_in_closed_place(&self, app: &App, service: &ServiceSpec, entry: &HomeReplica) -> bool {
        entry.mandate.as_ref().filter(|held| !held.recalling).is_some_and(|held| {
            let node = held.node().and_then(|name| self.nodes.get(&(held.cluster.clone(), name.clone())));
            self.claim_of_place(app, service, &held.cluster, node) == SourceClaim::Closed
        })
    }

    fn can_start(&self, app: &App, service: &ServiceSpec, node: &ReportedNode) -> bool {
        // The index `u32::MAX` stands for a new replica.
        let key = (service.name.clone(), u32::MAX);
        let facts = self.clusters.get(&node.cluster).filter(|facts| facts.reachable);
        let Some((facts, (demand, _))) = facts.zip(app.demand(app.spec.context.uid, &key)) else {
            return false;
        };
        let demand = self.demand_in(app, &key, service, facts, demand);
        !node.facts.cordoned
            && self.rule_against(app, service, facts).is_none()
            && is_eligible_for_demand(&app.spec.context, &demand, &node.facts)
    }

    /// Judges the source of a replica by the nodes that list it.
    fn standing_of(&self, entry: &HomeReplica, need: &Need, listed: &[Listed<'_>]) -> Standing {
        let Some(source) = &entry.source else { return Standing::default() };
        let best = listed.iter().min_by_key(|it| it.claim);
        let witness =
            best.map(|it| (it.cluster.clone(), it.node)).or_else(|| source.standing.witness.clone());
        let is_gone_from = |cluster: &ClusterName, node: NodeId| {
            let book = self.sources.books.get(cluster);
            let verdict = book.map(|book| book.judge(self.clocks(), node, need, &source.tie.id));
            matches!(verdict, Some(Verdict::Gone { .. }))
        };
        // Other nodes cannot speak for that of the copy, which may have the source while it is silent or blind.
        let is_known = match entry.mandate.as_ref().and_then(|held| Some((&held.cluster, held.node()?))) {
            _ if !Rule::UnknownSourceKeepsItsReplica.is_enabled() => true,
            Some((cluster, name)) => self
                .node_id(cluster, name)
                .is_some_and(|node| listed.iter().any(|it| it.node == node) || is_gone_from(cluster, node)),
            // After a restart of the home, a lead has yet to report the node of a mandate.
            None if entry.mandate.as_ref().is_some_and(|held| held.accepted.is_none()) => false,
            None => {
                best.is_some()
                    || witness.as_ref().is_none_or(|(cluster, node)| {
                        is_gone_from(cluster, *node)
                            || self.peers.overview.forgotten.contains(node)
                            || self.written_off.clusters.contains(cluster)
                    })
            }
        };
        let claim = match (best, source.standing.claim) {
            _ if !is_known => SourceClaim::Holds,
            (Some(best), _) => best.claim,
            (None, gone @ SourceClaim::GoneSince(_)) => gone,
            (None, _) => SourceClaim::GoneSince(self.sources.now),
        };
        Standing { claim, witness }
    }
}
