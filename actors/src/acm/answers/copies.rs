//! The copies of applications as their nodes report them, by gossip or in a survey.

use std::collections::{BTreeMap, BTreeSet};

use codeco_fabric::peers::SharedState;
use codeco_membership::{Liveness, View};
use codeco_protocol::api::{EnergyView, NodeStatus, SourceStatus, UsedEnergy};
use codeco_protocol::carbon::Consumption;
use codeco_protocol::compat::sentences::tracking_failure;
use codeco_protocol::gossip::{APPS_METERED_MAX, EnergySource, ReplicaFact, SERVICES_ACCOUNTED_MAX};
use codeco_protocol::ids::{AppUid, ClusterName, NodeName, ReplicaId};
use codeco_protocol::messages::RunPhase;
use codeco_protocol::units::{BootTime, MicroJoules};
use codeco_protocol::workload::NextCopy;

use super::node_views::liveness;
use super::source_states::SourceStates;
use super::survey::Survey;
use super::views::AppSnapshot;
use crate::acm::directory::{Directory, own_node_view};

/// A copy of a replica, as its node reports it.
#[derive(Debug, Clone)]
pub(super) struct Copy {
    pub(super) fact: ReplicaFact,
    /// Its sources, as `CLASS/ID`.
    pub(super) sources: Vec<String>,
    /// Their states, if its home is another member.
    pub(super) source_states: BTreeMap<String, SourceStatus>,
    pub(super) next: Option<NextCopy>,
    pub(super) cluster: ClusterName,
    pub(super) node: Option<NodeName>,
    pub(super) liveness: Liveness,
    /// Set if the node is reachable but cannot track the state of its copies: the reason.
    pub(super) tracking_failure: Option<String>,
    pub(super) age_ms: u64,
}

impl Copy {
    pub(super) fn is_ready(&self) -> bool {
        self.fact.state.run == RunPhase::Ready
    }

    /// Returns its node, as `CLUSTER/NODE`.
    pub(super) fn place(&self) -> Option<String> {
        Some(format!("{}/{}", self.cluster, self.node.as_ref()?))
    }
}

/// The copy that a request is for, while a rollout gives its replica two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Preference {
    Newest,
    /// The newest that is ready, and else the newest.
    Ready,
}

/// Returns the sources of a node's copy of `replica`, as `CLASS/ID`.
pub(super) fn source_names(view: &View, replica: &ReplicaId) -> Vec<String> {
    view.bound_sources(replica).iter().map(|source| format!("{}/{}", source.class, source.id)).collect()
}

/// The known copies of some applications, newest token first, and their energy use as nodes report it.
pub(super) struct Copies {
    pub(super) by_replica: BTreeMap<ReplicaId, Vec<Copy>>,
    energy: BTreeMap<AppUid, BTreeMap<EnergySource, MicroJoules>>,
    services: BTreeMap<AppUid, BTreeMap<String, Consumption>>,
    /// Nodes that run copies of an application but report no energy use for it.
    unmetered: BTreeMap<AppUid, BTreeSet<String>>,
    /// Clusters that run copies of an application, and keep its energy to themselves.
    private: BTreeMap<AppUid, BTreeSet<ClusterName>>,
    /// The clusters whose copies may be missing, because an agent answers and has no report from them.
    pub(super) unknown_clusters: BTreeSet<ClusterName>,
}

impl Copies {
    /// Returns the gossiped copies of `apps`, with the states of their sources where no home reports those.
    pub(super) fn with_sources(shared_state: &SharedState, now: BootTime, apps: &[AppSnapshot]) -> Self {
        let mut copies = Self::of(shared_state, now, &apps.iter().map(|snapshot| snapshot.uid).collect());
        if apps.iter().any(AppSnapshot::lacks_source_reports) {
            let states = SourceStates::read(shared_state);
            for copy in copies.by_replica.values_mut().flatten() {
                copy.source_states = states.of_all(&copy.cluster, &copy.sources);
            }
        }
        copies
    }

    pub(super) fn of(shared_state: &SharedState, now: BootTime, apps: &BTreeSet<AppUid>) -> Self {
        let mut copies: BTreeMap<ReplicaId, Vec<Copy>> = BTreeMap::new();
        let mut energy: BTreeMap<AppUid, BTreeMap<EnergySource, MicroJoules>> = BTreeMap::new();
        let mut services: BTreeMap<AppUid, BTreeMap<String, Consumption>> = BTreeMap::new();
        let mut unmetered: BTreeMap<AppUid, BTreeSet<String>> = BTreeMap::new();
        let mut private: BTreeMap<AppUid, BTreeSet<ClusterName>> = BTreeMap::new();
        let own_view = own_node_view(shared_state, now);
        Directory::read(shared_state, |entries, views| {
            let reporters: BTreeSet<_> = apps.iter().flat_map(|app| entries.reporters(*app)).collect();
            for view in reporters.into_iter().filter_map(|member| views.get(member)).chain([&own_view]) {
                let Some(cluster) = view.identity.cluster() else { continue };
                let metered = view.energy().map_or(&[][..], |fact| fact.apps.as_slice());
                for app in metered.iter().take(APPS_METERED_MAX).filter(|app| apps.contains(&app.app)) {
                    *energy.entry(app.app).or_default().entry(app.source).or_default() += app.energy;
                }
                let accounted = view.accounts().into_iter().flat_map(|accounts| &accounts.services);
                for (app, service, used) in
                    accounted.take(SERVICES_ACCOUNTED_MAX).filter(|(app, ..)| apps.contains(app))
                {
                    *services.entry(*app).or_default().entry(service.clone()).or_default() += *used;
                }
                let node =
                    || format!("{cluster}/{}", view.member().map_or("?", |member| member.name.as_str()));
                let liveness = liveness(shared_state, view).unwrap_or(Liveness::Dead);
                let failure = view.member().and_then(|member| tracking_failure(member.not_ready.as_deref()?));
                for fact in view.replicas().filter(|fact| apps.contains(&fact.replica.app)) {
                    if shared_state.is_kept_out_by(view) {
                        private.entry(fact.replica.app).or_default().insert(cluster.clone());
                    } else if metered.iter().all(|app| app.app != fact.replica.app) {
                        unmetered.entry(fact.replica.app).or_default().insert(node());
                    }
                    copies.entry(fact.replica.clone()).or_default().push(Copy {
                        fact: fact.clone(),
                        sources: source_names(view, &fact.replica),
                        source_states: BTreeMap::new(),
                        next: view.next_copy(&fact.replica),
                        cluster: cluster.clone(),
                        node: view.member().and_then(|member| NodeName::new(member.name.clone()).ok()),
                        liveness,
                        tracking_failure: failure.clone(),
                        age_ms: view.age(now).0 / 1_000,
                    });
                }
            }
        });
        for list in copies.values_mut() {
            list.sort_by_key(|copy| std::cmp::Reverse(copy.fact.token));
        }
        Self { by_replica: copies, energy, services, unmetered, private, unknown_clusters: BTreeSet::new() }
    }

    /// Takes the copies in other clusters from their reports, which cover all their nodes.
    pub(super) fn add_survey(&mut self, survey: &Survey, apps: &BTreeSet<AppUid>) {
        if survey.sites.is_empty() {
            return;
        }
        // The nodes whose use of energy has come by gossip.
        let mut gossiped = BTreeSet::new();
        for list in self.by_replica.values_mut() {
            let replaced = list.extract_if(.., |copy| survey.sites.contains_key(&copy.cluster));
            gossiped.extend(replaced.map(|copy| (copy.cluster, copy.node)));
        }
        for node in survey.nodes() {
            let view = &node.view;
            let is_gossiped = gossiped.contains(&(view.cluster.clone(), Some(view.name.clone())));
            for fact in node.copies.iter().filter(|fact| apps.contains(&fact.replica.app)) {
                if view.is_private() {
                    self.private.entry(fact.replica.app).or_default().insert(view.cluster.clone());
                } else if !is_gossiped {
                    self.unmetered
                        .entry(fact.replica.app)
                        .or_default()
                        .insert(format!("{}/{}", view.cluster, view.name));
                }
                self.by_replica.entry(fact.replica.clone()).or_default().push(Copy {
                    fact: fact.clone(),
                    sources: node.sources.get(&fact.replica.to_string()).cloned().unwrap_or_default(),
                    source_states: node.source_states.clone(),
                    next: node.next_copies.get(&fact.replica.to_string()).copied(),
                    cluster: view.cluster.clone(),
                    node: Some(view.name.clone()),
                    liveness: if view.status == NodeStatus::Unknown {
                        Liveness::Dead
                    } else {
                        Liveness::Alive
                    },
                    tracking_failure: node.tracking_failure.clone(),
                    age_ms: view.age_ms,
                });
            }
        }
        for list in self.by_replica.values_mut() {
            list.sort_by_key(|copy| std::cmp::Reverse(copy.fact.token));
        }
    }

    /// Returns the energy that an application has used.
    pub(super) fn energy_of(&self, app: AppUid) -> EnergyView {
        let used = self.energy.get(&app).into_iter().flatten();
        EnergyView {
            used: used.map(|(source, energy)| UsedEnergy { source: *source, microjoules: *energy }).collect(),
            unknown_on: self.unmetered.get(&app).into_iter().flatten().cloned().collect(),
            private_in: self.private.get(&app).into_iter().flatten().cloned().collect(),
            services: self.services.get(&app).cloned().unwrap_or_default(),
            last_day: None,
        }
    }

    /// Returns the copies of a replica that have a node, the one to ask first. Those on a node that is alive come
    /// before the others.
    pub(super) fn in_order(&self, replica: &ReplicaId, preference: Preference) -> Vec<Copy> {
        let known = self.by_replica.get(replica).into_iter().flatten();
        let mut list: Vec<Copy> = known.filter(|copy| copy.node.is_some()).cloned().collect();
        list.sort_by_key(|copy| {
            (copy.liveness != Liveness::Alive, preference == Preference::Ready && !copy.is_ready())
        });
        list
    }
}
