//! I9: no byte of a bound source crosses a channel out of its regions.
//!
//! Twice a second every channel carries bytes in both directions, between all copies that the agents' own rule lets
//! through. The oracle knows nothing of bounds or closures. It marks the processes that read a class, passes the marks
//! on with the bytes, and looks where they arrive.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_placement::election::elector::ElectorInput;
use codeco_placement::home::{AppSpec, Binding, Elsewhere, Knowledge};
use codeco_placement::ranking::decision::Decision;
use codeco_placement::residency::{End, check_passage};
use codeco_protocol::api::CodecoApp;
use codeco_protocol::channels::ServiceKey;
use codeco_protocol::demands::REGION_LABEL;
use codeco_protocol::ids::{AppUid, ReplicaId};
use codeco_protocol::sources::SOURCES_LABEL;
use codeco_protocol::sources::residency::{Borders, CopyBound};
use codeco_protocol::token::Token;

use super::compliance::HELD_BACK_US;
use super::orders::NAMES;
use crate::engine::invariant::{Invariant, Violation, check};
use crate::generator::{Charter, Dice, Order, Sight};
use crate::operations::Environment;
use crate::places::Scene;
use crate::schedules::environment::{FIRST_HOME, SECOND_HOME};
use crate::schedules::world::World;

/// Maximum number of manifests drawn until one has two services.
const MANIFESTS_MAX: usize = 16;

/// A process: its node, its replica, its token, and the number of its start on that node.
type ProcessKey = (usize, ReplicaId, Token, u64);

/// The residency of one schedule.
#[derive(Debug)]
pub(crate) struct Residency {
    charter: Charter,
    borders: Arc<Borders>,
    /// The time at which the electors were told the present classes, in microseconds.
    leads_told_at: Option<u64>,
    /// The classes whose bytes each process has, with the number of channels that they have crossed.
    marks: BTreeMap<ProcessKey, BTreeMap<&'static str, u32>>,
    /// The node on which each replica has first received such bytes.
    first_nodes: BTreeMap<ReplicaId, usize>,
}

/// Returns the other workloads that `caller` reaches through `openServices`.
fn open_receivers(caller: &ServiceKey, spec: &codeco_protocol::workload::WorkloadSpec) -> Vec<ServiceKey> {
    let catalog = spec.catalog();
    if !catalog.is_open {
        return Vec::new();
    }
    let others = catalog.backends_of(&caller.service).into_iter().filter(|it| **it != caller.service);
    others.map(|service| ServiceKey { service: service.clone(), ..caller.clone() }).collect()
}

/// A running process, as an end of channels.
struct Party {
    key: ProcessKey,
    service: ServiceKey,
    needs: Vec<String>,
    receivers: Vec<ServiceKey>,
    region: Option<String>,
    /// Only the agents' rule reads this.
    bound: CopyBound,
}

impl Party {
    fn end(&self) -> End<'_> {
        End { service: &self.service, bound: &self.bound, region: self.region.as_deref() }
    }
}

impl Residency {
    /// Marks the readers of each class that has a residency.
    fn read_sources(&mut self, parties: &[Party]) {
        self.marks.retain(|key, _| parties.iter().any(|party| party.key == *key));
        for (class, _) in self.charter.classes.iter().filter(|(_, regions)| !regions.is_empty()) {
            for party in parties.iter().filter(|party| party.needs.iter().any(|need| need == class)) {
                self.marks.entry(party.key.clone()).or_default().insert(*class, 0);
            }
        }
    }

    /// Passes the marks of one process on to another. Returns the most channels that any new one has crossed.
    fn send(&mut self, from: &Party, to: &Party) -> Result<Option<u32>, Violation> {
        let mut farthest = None;
        for (class, hops) in self.marks.get(&from.key).cloned().unwrap_or_default() {
            let regions = self.charter.classes[class];
            check(
                to.region.as_deref().is_some_and(|it| regions.contains(&it)),
                Invariant::Residency,
                || {
                    let (sender, receiver, region) = (&from.service, &to.service, &to.region);
                    format!(
                        "bytes of {class}, which belong in {regions:?}, go from {sender} to {receiver} in {region:?}"
                    )
                },
            )?;
            let known = self.marks.entry(to.key.clone()).or_default();
            if !known.contains_key(class) {
                known.insert(class, hops + 1);
                farthest = farthest.max(Some(hops + 1));
            }
        }
        Ok(farthest)
    }
}

impl World {
    /// Gives the fleet classes with a residency, if the seed has them.
    pub(crate) fn draw_residency(&mut self, seed: u64) {
        let Some(charter) = Charter::for_seed(seed) else { return };
        for host in &mut self.nodes {
            host.config.labels.push((SOURCES_LABEL.to_owned(), "true".to_owned()));
        }
        // A habit is about one application, and paths need all three.
        self.setting.habit = None;
        let more = self.shared.setup.orders.len().div_ceil(2);
        self.shared
            .setup
            .orders
            .extend([Order::Create, Order::Create, Order::Change, Order::Reapply].repeat(more));
        let borders = Arc::new(charter.borders());
        self.setting.residency = Some(Residency {
            charter,
            borders,
            leads_told_at: None,
            marks: BTreeMap::new(),
            first_nodes: BTreeMap::new(),
        });
    }

    /// Gives a new manifest two services, and wires it.
    pub(super) fn wire_new(&mut self, manifest: &mut CodecoApp) {
        let Some(Residency { charter, .. }) = &mut self.setting.residency else { return };
        for _ in 0..MANIFESTS_MAX {
            if manifest.spec.services.len() == 1 {
                *manifest = self.shared.setup.generator.manifest(&manifest.metadata.name, &mut charter.rng);
            }
        }
        charter.wire(manifest, &NAMES);
    }

    /// Sometimes gives a changed manifest other needs and channels.
    pub(super) fn wire_changed(&mut self, manifest: &mut CodecoApp) {
        if let Some(Residency { charter, .. }) = &mut self.setting.residency
            && charter.rng.chance(50)
        {
            charter.wire(manifest, &NAMES);
        }
    }

    /// Ends the watches of changes if a specification has other bounds than the one before, because the change of
    /// another application may have caused that.
    pub(super) fn note_bounds(&mut self, app: AppUid, spec: &AppSpec) {
        let bounds =
            |spec: &AppSpec| spec.services.iter().filter_map(|it| it.spec.bound()).collect::<Vec<_>>();
        let before = self.shared.oracles.history.specs(app).iter().nth_back(1);
        if before.is_some_and(|(_, before)| bounds(before) != bounds(spec)) {
            self.note_disturbance();
        }
    }

    /// Binds a specification as the API of its home would. Returns `None` if that refuses it.
    pub(super) fn bind(&mut self, seat: usize, spec: AppSpec) -> Result<Option<Binding>, Violation> {
        let Some(residency) = &mut self.setting.residency else {
            return Ok(Some(Binding { spec, others: Vec::new(), warnings: Vec::new() }));
        };
        let mut elsewhere = Elsewhere::default();
        // Otherwise the homes do not hear each other.
        if residency.charter.rng.chance(70) {
            let foreign = self.owned_apps().filter(|(other, _, app)| *other != seat && !app.deleting);
            elsewhere.apps = foreign.map(|(.., app)| (app.spec.clone(), "the other".to_owned())).collect();
            elsewhere.knowledge = Knowledge::Complete;
        }
        self.tell_homes_borders()?;
        match self.home_at(seat).map(|home| home.bind(spec, &elsewhere)) {
            Some(Ok(binding)) => {
                if !binding.others.is_empty() {
                    self.shared.drawn.count_sight(Sight::OtherAppRebound);
                }
                Ok(Some(binding))
            }
            Some(Err(why)) => {
                self.shared.drawn.count_sight(Sight::RefusedForResidency);
                self.log.line(self.now, format_args!("refused: {why}"));
                Ok(None)
            }
            None => Ok(None),
        }
    }

    fn tell_homes_borders(&mut self) -> Result<(), Violation> {
        let Some(borders) = self.setting.residency.as_ref().map(|it| Arc::clone(&it.borders)) else {
            return Ok(());
        };
        for seat in [FIRST_HOME, SECOND_HOME] {
            self.command_home(seat, |home, _, _| home.set_borders(Arc::clone(&borders)))?;
        }
        Ok(())
    }

    /// Gives an elector the regions of the classes. They keep readers waiting for an apply that no later order brings,
    /// so leads lose them with the rules when the faults end. Homes and agents keep them.
    pub(super) fn tell_borders(&mut self, node: usize) -> Result<(), Violation> {
        let Some(residency) = &self.setting.residency else { return Ok(()) };
        let has_ended = self.shared.setup.ended_at.is_some();
        let borders = if has_ended { Arc::default() } else { Arc::clone(&residency.borders) };
        self.feed_elector(node, ElectorInput::Borders(borders))
    }

    /// Returns the region that a node's agent is started with, if the schedule has a use for it.
    pub(crate) fn declared_region(&self, node: usize) -> Option<String> {
        self.setting.residency.as_ref()?;
        self.setting.cluster_labels[self.nodes[node].cluster].get(REGION_LABEL).cloned()
    }

    /// Restarts the electors of a cluster whose region has changed, because that is an option of their agents.
    pub(super) fn restart_for_new_region(&mut self, cluster: usize) -> Result<(), Violation> {
        for node in self.hosts_of(cluster) {
            if self.electors[node].config.lead.region != self.declared_region(node) {
                self.shared.setup.weather.allow_outages();
                self.crash_elector(node)?;
            }
        }
        Ok(())
    }

    /// Checks that a lead gives a reader no node outside the regions that its classes have now.
    pub(crate) fn check_region_of_reader(&self, node: usize, decision: &Decision) -> Result<(), Violation> {
        let residency = self.setting.residency.as_ref().filter(|residency| {
            self.shared.setup.ended_at.is_none()
                && residency.leads_told_at.is_some_and(|at| self.now > at + HELD_BACK_US)
        });
        let Some((residency, elector)) = residency.zip(self.electors[node].elector.as_ref()) else {
            return Ok(());
        };
        let placed = elector.lead().mandates().find(|(replica, mandate)| {
            **replica == decision.replica
                && mandate.stage.placement().is_some_and(|copy| Some(copy.token) == decision.token)
        });
        let Some((replica, mandate)) = placed else { return Ok(()) };
        let region = self.labels_of(self.nodes[node].cluster).remove(REGION_LABEL);
        for need in mandate.spec.needs() {
            let regions = residency.charter.classes.get(need.class.as_str()).copied().unwrap_or_default();
            let is_inside = regions.is_empty() || region.as_deref().is_some_and(|it| regions.contains(&it));
            check(is_inside, Invariant::Residency, || {
                format!("{replica} gets a node in {region:?}, and reads {}, of {regions:?}", need.class)
            })?;
        }
        Ok(())
    }

    fn parties(&self) -> Vec<Party> {
        let running = self.copies().filter(|(_, process)| process.runs());
        let parties = running.map(|(node, process)| {
            let (replica, spec) = (&process.workload.replica, &process.workload.spec);
            let (namespace, app) = (spec.namespace.clone(), spec.app.clone());
            let service = ServiceKey { namespace, app, service: replica.service.clone() };
            Party {
                key: (node, replica.clone(), process.workload.token, process.id),
                needs: spec.needs().into_iter().map(|need| need.class).collect(),
                receivers: spec
                    .channel_ends()
                    .outlets
                    .iter()
                    .map(|outlet| service.receiver(outlet))
                    .chain(open_receivers(&service, spec))
                    .collect(),
                region: self.labels_of(self.nodes[node].cluster).remove(REGION_LABEL),
                bound: spec.copy_bound(),
                service,
            }
        });
        parties.collect()
    }

    /// Lets the admins change their minds while faults last, and lets every channel carry what it may.
    pub(super) fn play_residency(&mut self) -> Result<(), Violation> {
        let Some(mut residency) = self.setting.residency.take() else { return Ok(()) };
        let parties = self.parties();
        if self.faults_active {
            self.change_charter(&mut residency, &parties);
        }
        residency.read_sources(&parties);
        let carried = self.carry_bytes(&mut residency, &parties);
        let is_news = residency.leads_told_at.is_none();
        residency.leads_told_at.get_or_insert(self.now);
        self.setting.residency = Some(residency);
        carried?;
        if is_news {
            (0..self.nodes.len()).try_for_each(|node| self.tell_borders(node))?;
        }
        self.tell_homes_borders()
    }

    fn change_charter(&mut self, residency: &mut Residency, parties: &[Party]) {
        let charter = &mut residency.charter;
        if charter.rng.chance(3) {
            charter.change_a_class();
            // A class's regions count for the bytes that are read from then on.
            residency.marks.clear();
            residency.leads_told_at = None;
        } else if charter.rng.chance(5) {
            let channels = parties.iter().flat_map(|party| {
                party.receivers.iter().map(move |to| (party.service.to_string(), to.to_string()))
            });
            charter.change_a_release(channels.collect());
        } else {
            return;
        }
        self.log
            .line(self.now, format_args!("classes {:?}, released {:?}", charter.classes, charter.released));
        residency.borders = Arc::new(charter.borders());
    }

    fn carry_bytes(&mut self, residency: &mut Residency, parties: &[Party]) -> Result<(), Violation> {
        let pairs = parties.iter().flat_map(|from| parties.iter().map(move |to| (from, to)));
        for (sender, receiver) in pairs.filter(|(from, to)| from.receivers.contains(&to.service)) {
            if check_passage(&residency.borders, sender.end(), receiver.end()).is_err() {
                self.shared.drawn.count_sight(Sight::ChannelForbidden);
                continue;
            }
            // An admin has vouched for what a released channel carries.
            if residency
                .charter
                .released
                .contains(&(sender.service.to_string(), receiver.service.to_string()))
            {
                self.shared.drawn.count_sight(Sight::ChannelReleased);
                continue;
            }
            let ways =
                [(sender, receiver, Sight::BoundBytesPushed), (receiver, sender, Sight::BoundBytesPulled)];
            for (from, to, way) in ways {
                let Some(hops) = residency.send(from, to)? else { continue };
                let (node, replica, ..) = &to.key;
                let first_node = *residency.first_nodes.entry(replica.clone()).or_insert(*node);
                let sights = [
                    (true, way),
                    (hops >= 3, Sight::BoundBytesCrossedThreeChannels),
                    (from.service.app != to.service.app, Sight::BoundBytesCrossedApps),
                    (first_node != *node, Sight::BoundBytesReachedMovedReplica),
                ];
                for (_, sight) in sights.into_iter().filter(|(is_seen, _)| *is_seen) {
                    self.shared.drawn.count_sight(sight);
                }
            }
        }
        Ok(())
    }
}
