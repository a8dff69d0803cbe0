//! Test harness: the real cores of a home, leads and ledgers, with an in-memory message queue and a manual
//! clock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use codeco_fabric::evidence::decision_view;
use codeco_placement::home::{ClusterFacts, Home, HomeConfig, HomeInput, HomeOutput, Plan};
use codeco_placement::lead::{Lead, LeadConfig, LeadInput, LeadOutput};
use codeco_placement::ledger::{Ledger, LedgerConfig, LedgerInput, LedgerOutput, RuntimeFact};
use codeco_placement::ranking::decision::{Decision, Level as DecidedBy};
use codeco_placement::rules::lease::LeaseConfig;
use codeco_placement::spec::app_spec;
use codeco_protocol::api::{DecisionView, load_manifests};
use codeco_protocol::demands::NodeTraits;
use codeco_protocol::ids::{AppUid, ClusterName, Incarnation, MemberId, NodeName};
use codeco_protocol::messages::{Addressee, ControlMessage};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Term;
use codeco_protocol::units::{BitsPerSecond, BootTime, Bytes, Micros, MilliCpu, MilliWatts, WallTime};

const HOME: MemberId = MemberId(9_999);
const STEP: Micros = Micros::from_millis(50);

/// A test node. By default it has four cores, draws at most 100 W, has a 100 Mbit/s link, and is 0.2 ms from
/// every other node.
#[derive(Clone)]
pub(crate) struct Node {
    // CPU capacity in millicores.
    pub(crate) cpu: u64,
    pub(crate) labels: Vec<(String, String)>,
    // Idle and full-load power, in watts.
    pub(crate) power: Option<(u64, u64)>,
    pub(crate) traits: NodeTraits,
}

impl Default for Node {
    fn default() -> Self {
        let link = Some(BitsPerSecond(100_000_000));
        let traits = NodeTraits { link, ..NodeTraits::default() };
        Self { cpu: 4_000, labels: Vec::new(), power: Some((40, 100)), traits }
    }
}

impl Node {
    pub(crate) fn label(mut self, key: &str, value: &str) -> Self {
        self.labels.push((key.into(), value.into()));
        self
    }

    pub(crate) fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }
}

struct Cluster {
    name: ClusterName,
    lead: Lead,
    labels: BTreeMap<String, String>,
    round_trip: Option<Micros>,
}

pub(crate) struct Harness {
    now: BootTime,
    home: Home,
    clusters: BTreeMap<MemberId, Cluster>,
    // Each node's lead and ledger.
    ledgers: BTreeMap<MemberId, (MemberId, Ledger)>,
    // Undelivered messages, each with its sender and receiver.
    in_flight: VecDeque<(MemberId, MemberId, ControlMessage)>,
    pub(crate) decisions: Vec<Decision>,
    /// Round trips that differ from the default of 0.2 ms; `None` means never measured.
    round_trips: BTreeMap<(MemberId, MemberId), Option<Micros>>,
}

/// Returns the id of a node. Clusters and nodes are numbered from 1; node 0 is the cluster's lead.
pub(crate) fn id(cluster: usize, node: usize) -> MemberId {
    MemberId(u128::try_from(cluster * 100 + node).unwrap())
}

impl Harness {
    pub(crate) fn new() -> Self {
        Self {
            now: BootTime(10_000_000),
            home: Home::recover(HomeConfig::new(HOME, 7), &[]),
            clusters: BTreeMap::new(),
            ledgers: BTreeMap::new(),
            in_flight: VecDeque::new(),
            decisions: Vec::new(),
            round_trips: BTreeMap::new(),
        }
    }

    /// Clusters `c1`, `c2`, … of nodes `n1`, `n2`, …, all alike.
    pub(crate) fn of(clusters: usize, nodes: usize) -> Self {
        let mut harness = Self::new();
        for _ in 0..clusters {
            harness.add(&vec![Node::default(); nodes], |_| {});
        }
        harness
    }

    /// Adds a cluster of these nodes, and runs until it has settled. `change` adjusts the cluster's settings.
    pub(crate) fn add(&mut self, nodes: &[Node], change: impl FnOnce(&mut Options)) {
        let number = self.clusters.len() + 1;
        let lead_id = id(number, 0);
        let mut options =
            Options { labels: BTreeMap::new(), uplink: None, round_trip: Some(Micros::from_millis(2)) };
        change(&mut options);
        let name = ClusterName::new(format!("c{number}")).unwrap();
        let mut config = LeadConfig::new(lead_id, name.clone(), LeaseConfig::default());
        config.uplink = options.uplink.map(BitsPerSecond);
        let lead = Lead::recover(config, &[]);
        let (labels, round_trip) = (options.labels, options.round_trip);
        self.clusters.insert(lead_id, Cluster { name, lead, labels, round_trip });
        for (index, node) in nodes.iter().enumerate() {
            let member = id(number, index + 1);
            let config = LedgerConfig {
                id: member,
                name: NodeName::new(format!("n{}", index + 1)).unwrap(),
                labels: node.labels.clone(),
                power: node.power.map(|(idle, full)| (MilliWatts(idle * 1_000), MilliWatts(full * 1_000))),
                traits: node.traits,
                lease: LeaseConfig::default(),
                failover: None,
                first_nonce: 1,
            };
            let (ledger, _) = Ledger::recover(config, &[], Incarnation(member.0));
            self.ledgers.insert(member, (lead_id, ledger));
            let capacity = Resources::new(MilliCpu(node.cpu), Bytes(8 << 30));
            self.feed_ledger(member, LedgerInput::Capacity { capacity, foreign: Resources::default() });
            self.feed_ledger(member, LedgerInput::Listed(Vec::new()));
        }
        // The lead's own lease never expires.
        self.feed_lead(lead_id, LeadInput::OwnLease(BootTime(u64::MAX)));
        self.feed_lead(lead_id, LeadInput::StartTerm(Term::default().next_for(lead_id)));
        self.feed_round_trips();
        for index in 1..=nodes.len() {
            self.feed_ledger(id(number, index), LedgerInput::LeadIs(lead_id));
        }
        self.run(2_000);
    }

    /// Sets the round trip between two nodes.
    pub(crate) fn set_round_trip(&mut self, a: MemberId, b: MemberId, round_trip: Option<Micros>) {
        self.round_trips.insert((a.min(b), a.max(b)), round_trip);
        self.feed_round_trips();
        self.run(1_000);
    }

    fn feed_round_trips(&mut self) {
        let members: Vec<MemberId> = self.ledgers.keys().copied().collect();
        for a in &members {
            let known = members.iter().filter(|b| *b != a).filter_map(|b| {
                let span = self.round_trips.get(&(*a.min(b), *a.max(b))).copied();
                // A pair without an entry gets the default; a pair set to `None` is left out.
                Some((*b, span.unwrap_or(Some(Micros(200)))?))
            });
            let round_trips = known.collect();
            self.feed_ledger(*a, LedgerInput::RoundTrips(round_trips));
        }
    }

    /// Advances time by `millis`.
    pub(crate) fn run(&mut self, millis: u64) {
        let until = self.now + Micros::from_millis(millis);
        while self.now < until {
            self.now = self.now + STEP;
            for member in self.ledgers.keys().copied().collect::<Vec<_>>() {
                self.feed_ledger(member, LedgerInput::Tick);
            }
            for lead in self.clusters.keys().copied().collect::<Vec<_>>() {
                self.feed_lead(lead, LeadInput::Tick);
            }
            let list = self.clusters.iter().map(|(id, cluster)| facts(*id, cluster)).collect();
            self.feed_home(HomeInput::Clusters(list));
            self.feed_home(HomeInput::Tick);
            self.deliver();
            for cluster in self.clusters.values() {
                // Invariant I7: no link has more bandwidth reserved than it has capacity.
                assert_eq!(cluster.lead.overbooked_links(), Vec::<String>::new(), "invariant I7");
            }
        }
    }

    fn deliver(&mut self) {
        while let Some((from, to, message)) = self.in_flight.pop_front() {
            match message.addressee() {
                Addressee::Ledger => self.feed_ledger(to, LedgerInput::Message { from, message }),
                Addressee::Lead => self.feed_lead(to, LeadInput::Message { from, message }),
                Addressee::Home => {
                    let Some(cluster) = self.clusters.get(&from).map(|c| c.name.clone()) else { continue };
                    self.feed_home(HomeInput::Message { from, cluster, message });
                }
                Addressee::Nobody => panic!("a core has sent {message:?}"),
            }
        }
    }

    fn feed_home(&mut self, input: HomeInput) {
        let mut out = Vec::new();
        self.home.handle(self.now, input, &mut out);
        self.route_home_outputs(out);
    }

    fn route_home_outputs(&mut self, out: Vec<HomeOutput>) {
        for output in out {
            match output {
                HomeOutput::Send { to, message } => self.in_flight.push_back((HOME, to, message)),
                HomeOutput::Decided(decision) => self.decisions.push(*decision),
                HomeOutput::Journal(_) | HomeOutput::Note(_) => {}
            }
        }
    }

    fn feed_lead(&mut self, id: MemberId, input: LeadInput) {
        let mut out = Vec::new();
        let Some(cluster) = self.clusters.get_mut(&id) else { return };
        cluster.lead.handle(self.now, input, &mut out);
        for output in out {
            match output {
                LeadOutput::Send { to, message } => self.in_flight.push_back((id, to, message)),
                LeadOutput::Decided(decision) => self.decisions.push(*decision),
                LeadOutput::NeedsTerm(term) => panic!("no other leader was elected, but {term} was seen"),
                LeadOutput::Journal(_) | LeadOutput::Note(_) => {}
            }
        }
    }

    fn feed_ledger(&mut self, id: MemberId, input: LedgerInput) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let mut out = Vec::new();
            let Some((_, ledger)) = self.ledgers.get_mut(&id) else { return };
            ledger.handle(self.now, input, &mut out);
            for output in out {
                match output {
                    LedgerOutput::Send { to, message } => self.in_flight.push_back((id, to, message)),
                    LedgerOutput::Start(workload) => inputs.push_back(LedgerInput::Runtime {
                        replica: workload.replica,
                        token: workload.token,
                        fact: RuntimeFact::Ready,
                    }),
                    LedgerOutput::Stop { replica, token } => {
                        inputs.push_back(LedgerInput::Runtime { replica, token, fact: RuntimeFact::Stopped });
                    }
                    LedgerOutput::Journal(_)
                    | LedgerOutput::Resize(_)
                    | LedgerOutput::FetchImages { .. }
                    | LedgerOutput::LeaseUntil(_)
                    | LedgerOutput::Note(_) => {}
                }
            }
        }
    }

    /// Applies a manifest and runs until the fleet has settled.
    pub(crate) fn apply(&mut self, manifest: &str) {
        self.submit(manifest);
        self.run(6_000);
    }

    /// Applies a manifest and returns at once.
    pub(crate) fn submit(&mut self, manifest: &str) {
        for app in load_manifests("test.yaml", manifest).unwrap_or_else(|errors| panic!("{errors:#?}")) {
            let spec = app_spec(app.resolve(1).unwrap(), &app, AppUid::random());
            let mut out = Vec::new();
            self.home.apply(self.now, WallTime(0), spec, &mut out).unwrap();
            self.route_home_outputs(out);
        }
    }

    pub(crate) fn delete(&mut self, name: &str) {
        let (namespace, name) = ("default".parse().unwrap(), name.parse().unwrap());
        let mut out = Vec::new();
        self.home.delete(self.now, &namespace, &name, &mut out).unwrap();
        self.route_home_outputs(out);
    }

    /// Returns the plan for a manifest.
    pub(crate) fn plan(&mut self, manifest: &str) -> Plan {
        let app = load_manifests("test.yaml", manifest).unwrap_or_else(|e| panic!("{e:#?}")).remove(0);
        let spec = app_spec(app.resolve(1).unwrap(), &app, AppUid::random());
        let mut out = Vec::new();
        let request = self.home.begin_plan(self.now, spec, &mut out).unwrap();
        self.route_home_outputs(out);
        for _ in 0..20 {
            self.run(50);
            if let Some(plan) = self.home.finish_plan(self.now, request, &mut Vec::new()) {
                return plan;
            }
        }
        panic!("the plan was never finished");
    }

    /// `CLUSTER/NODE` of every copy of a service that a node has promised, in order of the copies.
    pub(crate) fn places(&self, app: &str, service: &str) -> Vec<String> {
        let (_, app) =
            self.home.apps().find(|(_, a)| a.spec.context.name.as_str() == app).expect("the application");
        app.replicas
            .iter()
            .filter(|((name, _), _)| name.as_str() == service)
            .filter_map(|(_, replica)| {
                let held = replica.mandate.as_ref()?;
                let (_, node, _) = held.accepted.as_ref()?;
                Some(format!("{}/{node}", held.cluster))
            })
            .collect()
    }

    /// Returns the reason why a replica of a service is not placed.
    pub(crate) fn waiting(&self, app: &str, service: &str) -> Option<String> {
        let (_, app) = self.home.apps().find(|(_, a)| a.spec.context.name.as_str() == app)?;
        app.replicas
            .iter()
            .filter(|((name, _), replica)| name.as_str() == service && replica.mandate.is_none())
            .find_map(|(_, replica)| Some(replica.waiting.clone()?.message))
    }

    /// Returns the newest decision about a service at the level `by` (choice of a cluster or of a node), as
    /// `codeco explain` gets it.
    pub(crate) fn explained(&self, service: &str, by: DecidedBy) -> DecisionView {
        let newest = self.decisions.iter().rev();
        let mut matching = newest.filter(|d| d.replica.service.as_str() == service && d.level == by);
        decision_view(matching.next().expect("a decision"))
    }

    pub(crate) fn lead(&self, cluster: usize) -> &Lead {
        &self.clusters[&id(cluster, 0)].lead
    }
}

/// Settings of a test cluster: its labels, its uplink in bit/s, and its round trip from the home.
pub(crate) struct Options {
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) uplink: Option<u64>,
    pub(crate) round_trip: Option<Micros>,
}

fn facts(id: MemberId, cluster: &Cluster) -> ClusterFacts {
    let (mut capacity, mut free) = (Resources::default(), Resources::default());
    for facts in cluster.lead.members().filter_map(|(_, member)| member.facts.as_ref()) {
        capacity = capacity.plus(&facts.capacity);
        free = free.plus(&facts.free);
    }
    ClusterFacts {
        carbon: None,
        taint: None,
        name: cluster.name.clone(),
        lead: id,
        term: cluster.lead.term(),
        capacity,
        free,
        labels: cluster.labels.clone(),
        round_trip: cluster.round_trip,
        age: Micros(0),
        coordinate: None,
        traits: cluster.lead.traits(),
        reachable: cluster.lead.is_ready(),
    }
}

/// Builds a manifest from literal lines of `spec` and from services, each given as name, CPU and channels.
pub(crate) fn manifest(name: &str, spec: &str, services: &[(&str, &str, &str)]) -> String {
    let mut text = format!(
        "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: CodecoApp\nmetadata: {{name: {name}}}\nspec:\n"
    );
    for line in spec.lines() {
        text.push_str(&format!("  {line}\n"));
    }
    text.push_str("  codecoapp-msspec:\n");
    for (service, cpu, channels) in services {
        text.push_str(&format!(
            "  - serviceName: {service}\n    podspec:\n      containers:\n      - {{name: c, image: i, resources: \
             {{requests: {{cpu: {cpu}, memory: 1Mi}}}}}}\n"
        ));
        if !channels.is_empty() {
            text.push_str(&format!("    serviceChannels: [{channels}]\n"));
        }
    }
    text
}

/// Returns the YAML of a channel named `link` to the service `to`, with its service class, minimum bandwidth
/// and maximum delay.
pub(crate) fn channel(to: &str, class: &str, bandwidth: &str, delay: &str) -> String {
    format!(
        "{{channelName: link, serviceClass: {class}, otherService: {{serviceName: {to}}}, advancedChannelSettings: \
         {{minBandwidth: \"{bandwidth}\", maxDelay: \"{delay}\"}}}}"
    )
}

/// Returns the number of distinct nodes.
pub(crate) fn distinct(places: &[String]) -> usize {
    places.iter().collect::<BTreeSet<_>>().len()
}

/// Returns the clusters of the given `CLUSTER/NODE` names.
pub(crate) fn clusters(places: &[String]) -> BTreeSet<&str> {
    places.iter().filter_map(|place| place.split('/').next()).collect()
}
