//! A home with the clusters `edge-0`, `edge-1` and so on, whose leaders answer at once. Version `n` of the
//! application has the image `vn`.

use codeco_protocol::api::{RolloutPhase, RolloutView, SiteState, load_manifests};
use codeco_protocol::demands::HOSTNAME_LABEL;
use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::NodeFacts;

use super::places::node_facts;
use super::*;

const FIRST_LEADER: u128 = 100;

/// Returns a version of the service `s`, which requests 100 millicores.
pub(super) fn manifest(version: u32, placement: &str) -> AppSpec {
    let text = format!(
        "{{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {{name: a}}, spec: \
         {{placement: {{{placement}}}, codecoapp-msspec: [{{serviceName: s, podspec: \
         {{containers: [{{name: c, image: v{version}, resources: {{requests: {{cpu: 100m}}}}}}]}}}}]}}}}"
    );
    let manifest = load_manifests("a.yaml", &text).unwrap().remove(0);
    crate::spec::app_spec(manifest.resolve(1).unwrap(), &manifest, AppUid(1))
}

pub(super) fn per_cluster(version: u32) -> AppSpec {
    manifest(version, "each: cluster")
}

/// Returns a version with a replica in each cluster, whose waves soak for 10 s and fail after 40 s.
pub(super) fn staged(version: u32, rollout: &str) -> AppSpec {
    manifest(version, &format!("each: cluster, rollout: {{soak: 10s, progressDeadline: 40s, {rollout}}}"))
}

/// An assignment as its leader has it.
#[derive(Debug, Clone)]
pub(super) struct Assignment {
    cluster: usize,
    pub(super) node: NodeName,
    pub(super) generation: u64,
    pub(super) version: u32,
    pub(super) rollback: Option<Rollback>,
    pub(super) leaving: DrainOutlook,
    /// The generation and the permission in the latest offer.
    pub(super) offered: (u64, ReplacePolicy),
}

pub(super) struct Fleet {
    pub(super) home: Home,
    pub(super) now: BootTime,
    pub(super) notes: Vec<HomeNote>,
    pub(super) clusters: Vec<ClusterFacts>,
    assignments: BTreeMap<(ReplicaId, MandateId), Assignment>,
    /// The phase of the replicas by cluster and version, if they are not ready.
    phases: BTreeMap<(usize, u32), RunPhase>,
    /// The clusters that are reachable, but whose leaders answer nothing.
    pub(super) mute: Vec<usize>,
    /// The clusters that have no capacity for a new replica or a new version.
    pub(super) full: Vec<usize>,
}

impl Fleet {
    pub(super) fn running(clusters: u128, spec: AppSpec) -> Self {
        let capacity = Resources::new(MilliCpu(8_000), Bytes(1 << 34));
        let describe = |number| {
            let name = ClusterName::new(format!("edge-{number}")).unwrap();
            let empty = facts(name, term(1, MemberId(FIRST_LEADER + number)), true);
            ClusterFacts { capacity: capacity.clone(), free: capacity.clone(), ..empty }
        };
        let mut fleet = Self {
            home: Home::recover(HomeConfig::new(HOME, 1), &[]),
            now: BootTime(1_000_000),
            notes: vec![],
            clusters: (0..clusters).map(describe).collect(),
            assignments: BTreeMap::new(),
            phases: BTreeMap::new(),
            mute: vec![],
            full: vec![],
        };
        fleet.feed_clusters();
        fleet.apply(spec);
        fleet
    }

    fn report(&self, key: &(ReplicaId, MandateId)) -> M {
        let Assignment { cluster, node, generation, version, rollback, leaving, .. } =
            self.assignments[key].clone();
        let (term, (replica, mandate)) = (self.clusters[cluster].term, key.clone());
        let token = Token { term, mandate, attempt: Attempt(1), ..Token::default() };
        let run = self.phases.get(&(cluster, version)).copied().unwrap_or(RunPhase::Ready);
        let (number, uplink) = (next_report_number(), Default::default());
        let report =
            M::Accepted { term, mandate, replica, generation, node, token, run, leaving, number, uplink };
        report.with_fields(rollback.as_ref().map_or(Extensions::NONE, Extensions::of))
    }

    fn answer(&mut self, cluster: usize, message: M) -> Option<M> {
        let ClusterFacts { term, name, .. } = self.clusters[cluster].clone();
        let is_full = self.full.contains(&cluster);
        let node_for = |selector: &[(String, String)]| {
            let pinned = selector.iter().find(|(key, _)| key == HOSTNAME_LABEL);
            NodeName::new(pinned.map_or("n", |(_, name)| name.as_str())).unwrap()
        };
        let (message, fields) = message.into_parts();
        match message {
            M::BidRequest { request, demands, .. } => {
                let bid =
                    |it: &Demand| BidLine { answer: Ok((1.0, node_for(&it.node_selector))), ..no_room(it) };
                let is_refused =
                    |it: &Demand| is_full || it.node_selector.iter().any(|(key, _)| key == "unknown");
                let lines =
                    demands.iter().map(|it| if is_refused(it) { no_room(it) } else { bid(it) }).collect();
                Some(M::Bid { request, term, cluster: name, lines })
            }
            M::Offer { mandate, replica, spec, replace, node_selector, .. } => {
                let (generation, version) = (spec.generation, spec.containers[0].image[1..].parse().unwrap());
                let (node, leaving, offered) =
                    (node_for(&node_selector), DrainOutlook::NotDraining, (generation, replace));
                let first =
                    Assignment { cluster, node, generation, version, rollback: None, leaving, offered };
                let held = self.assignments.entry((replica.clone(), mandate)).or_insert(first);
                held.offered = offered;
                if let Some(rollback) = fields.get().unwrap() {
                    held.rollback = Some(rollback);
                } else if replace != ReplacePolicy::Keep && generation > held.generation && !is_full {
                    (held.generation, held.version, held.rollback) = (generation, version, None);
                }
                Some(self.report(&(replica, mandate)))
            }
            M::Recall { epoch, mandate, replica } => {
                self.assignments.remove(&(replica.clone(), mandate));
                Some(M::Returned { term, epoch, mandate, replica })
            }
            _ => None,
        }
    }

    fn input(&self, cluster: usize, message: M) -> HomeInput {
        let ClusterFacts { lead: from, name: cluster, .. } = self.clusters[cluster].clone();
        HomeInput::Message { from, cluster, message }
    }

    /// Calls the home, and exchanges messages until none is left.
    pub(super) fn call<T>(&mut self, call: impl FnOnce(&mut Home, BootTime, &mut Vec<HomeOutput>) -> T) -> T {
        let mut out = vec![];
        let result = call(&mut self.home, self.now, &mut out);
        let mut answers = vec![];
        for output in out {
            if let HomeOutput::Note(note) = output {
                self.notes.push(note);
            } else if let HomeOutput::Send { to, message } = output {
                let cluster = usize::try_from(to.0 - FIRST_LEADER).unwrap();
                if !self.mute.contains(&cluster) {
                    answers.extend(self.answer(cluster, message).map(|answer| self.input(cluster, answer)));
                }
            }
        }
        answers.into_iter().for_each(|answer| self.feed(answer));
        result
    }

    pub(super) fn feed(&mut self, input: HomeInput) {
        self.call(|home, now, out| home.handle(now, input, out));
    }

    fn feed_clusters(&mut self) {
        self.feed(HomeInput::Clusters(self.clusters.clone()));
    }

    pub(super) fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now = self.now + Micros::from_secs(1);
            self.feed(HomeInput::Tick);
        }
    }

    /// Applies a specification, and lets two seconds pass.
    pub(super) fn apply(&mut self, spec: AppSpec) {
        self.call(|home, now, out| home.apply(now, WallTime(0), spec, out)).unwrap();
        self.run(2);
    }

    /// Does what `codeco restart` does, and lets two seconds pass.
    pub(super) fn restart_replicas(&mut self) {
        let (spec, services) = (self.app().spec.clone(), [replica(0).service]);
        self.call(|home, now, out| home.apply_renewing(now, WallTime(0), spec, &services, out)).unwrap();
        self.run(2);
    }

    pub(super) fn plan(&mut self, spec: AppSpec) -> Plan {
        let request = self.call(|home, now, out| home.begin_plan(now, spec, out)).unwrap();
        self.call(|home, now, out| home.finish_plan(now + Micros::from_secs(1), request, out)).unwrap()
    }

    pub(super) fn restart_home(&mut self) {
        self.home = Home::recover(HomeConfig::new(HOME, 1), &self.home.snapshot());
        self.feed_clusters();
    }

    pub(super) fn set_label(&mut self, cluster: usize, key: &str, value: &str) {
        self.clusters[cluster].labels.insert(key.to_owned(), value.to_owned());
        self.feed_clusters();
    }

    pub(super) fn disconnect(&mut self, cluster: usize) {
        self.clusters[cluster].reachable = false;
        self.feed_clusters();
        self.run(1);
    }

    pub(super) fn node(&self, cluster: usize, name: &str, id: u128) -> ReportedNode {
        let ClusterFacts { name: cluster, capacity, free, .. } = self.clusters[cluster].clone();
        let facts = NodeFacts { name: NodeName::new(name).unwrap(), capacity, free, ..node_facts() };
        ReportedNode { cluster, id: MemberId(id), facts }
    }

    /// Changes the assignments of a cluster, and has its leader report them.
    pub(super) fn change(&mut self, cluster: usize, change: impl Fn(&mut Assignment)) {
        let mut keys = vec![];
        for (key, held) in self.assignments.iter_mut().filter(|(_, held)| held.cluster == cluster) {
            change(held);
            keys.push(key.clone());
        }
        for report in Vec::from_iter(keys.iter().map(|key| self.report(key))) {
            self.feed(self.input(cluster, report));
        }
    }

    /// Returns the cluster and the version of a replica's assignment.
    pub(super) fn assignment_of(&self, index: u32) -> Option<(usize, u32)> {
        let mut assignments = self.assignments.iter();
        assignments.find(|((replica, _), _)| replica.index == index).map(|(_, it)| (it.cluster, it.version))
    }

    /// Lets a cluster give the assignment of a replica back.
    pub(super) fn decline(&mut self, cluster: usize, index: u32) {
        let (replica, mandate) = self.assignments.keys().find(|(it, _)| it.index == index).unwrap().clone();
        self.assignments.remove(&(replica.clone(), mandate));
        let (term, epoch) = (self.clusters[cluster].term, self.app().epoch);
        self.feed(self.input(cluster, M::Declined { term, epoch, mandate, replica, reason: "full".into() }));
    }

    /// Sets the phase that the present and future replicas of a version have in a cluster.
    pub(super) fn set_phase(&mut self, cluster: usize, version: u32, phase: RunPhase) {
        self.phases.insert((cluster, version), phase);
        self.change(cluster, |_| {});
    }

    /// Returns a value for each assignment, in the order of the replicas.
    pub(super) fn each<T>(&self, value: impl Fn(&Assignment) -> T) -> Vec<T> {
        self.assignments.values().map(value).collect()
    }

    pub(super) fn versions(&self) -> Vec<u32> {
        self.each(|held| held.version)
    }

    pub(super) fn generations(&self) -> Vec<u64> {
        self.each(|held| held.generation)
    }

    pub(super) fn app(&self) -> &App {
        self.home.app(AppUid(1)).unwrap()
    }

    pub(super) fn progress(&self) -> Progress {
        self.home.progress(AppUid(1), &replica(0).service)
    }

    pub(super) fn waits(&self) -> Vec<(u32, RolloutWait)> {
        self.progress().waits.into_iter().collect()
    }

    pub(super) fn rollout(&self) -> RolloutView {
        self.progress().rollout.unwrap()
    }

    /// Returns the phase of the rollout, its wave, and the clusters that its message names.
    pub(super) fn status(&self) -> (RolloutPhase, usize, Vec<usize>) {
        let RolloutView { phase, wave, message, .. } = self.rollout();
        let is_named = |cluster: &usize| message.contains(self.clusters[*cluster].name.as_str());
        (phase, wave, (0..self.clusters.len()).filter(is_named).collect())
    }

    /// Returns the states of the clusters that are not updated, the most urgent first.
    pub(super) fn states(&self) -> Vec<SiteState> {
        self.rollout().sites.iter().map(|site| site.state).collect()
    }
}
