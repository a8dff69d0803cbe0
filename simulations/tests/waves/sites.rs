//! A home and many sites in virtual time. Each site has the real cores of a lead and of its nodes; the
//! network, the election and the runtime are stand-ins. The fleet notes every start of a copy.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use codeco_placement::home::{
    App, AppSpec, ClusterFacts, Home, HomeConfig, HomeInput, HomeNote, HomeOutput, HomeRecord, PlanEntry,
    Progress, ReportedNode, RolloutWait,
};
use codeco_placement::lead::{Lead, LeadConfig, LeadInput, LeadOutput, LeadRecord};
use codeco_placement::ledger::{
    Ledger, LedgerConfig, LedgerInput, LedgerOutput, LedgerRecord, Maintenance, RuntimeFact,
};
use codeco_placement::rules::lease::LeaseConfig;
use codeco_placement::spec::app_spec;
use codeco_protocol::api::{FleetRules, RolloutView, load_manifests};
use codeco_protocol::demands::HOSTNAME_LABEL;
use codeco_protocol::ids::{AppUid, ClusterName, Incarnation, MemberId, NodeName, ReplicaId};
use codeco_protocol::messages::{Addressee, ControlMessage, Rejection};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::{Term, Token};
use codeco_protocol::units::{BootTime, Bytes, Micros, MilliCpu, WallTime};
use codeco_protocol::workload::WorkloadSpec;

const HOME: MemberId = MemberId(1);
const APP: AppUid = AppUid(1);
/// Midnight in UTC, on 1 January 2027.
const MIDNIGHT: WallTime = WallTime(1_798_761_600_000);
const STEP_SECONDS: u64 = 2;
/// Time that a copy takes to start. The image `bad` then fails, `job` finishes, `hang` never gets ready, and
/// nodes reject `rejected`.
const START: Micros = Micros::from_secs(2);
/// Interval at which the running copies of the image `crash` exit and are restarted.
const CRASH_SECONDS: u64 = 12;

/// The start of a copy.
#[derive(Debug, Clone)]
pub(super) struct Start {
    pub(super) site: usize,
    pub(super) node: usize,
    pub(super) token: Token,
    pub(super) image: String,
    pub(super) index: u32,
    /// The CPU that its node has set aside.
    pub(super) cpu: MilliCpu,
    /// The image that the site had started before.
    pub(super) before: Option<String>,
    /// Wall time, in seconds since the first midnight.
    pub(super) second: u64,
}

struct Node {
    name: String,
    ledger: Option<Ledger>,
    journal: Vec<LedgerRecord>,
    /// The running copies, each with its image and, until it has started, the time of that.
    copies: BTreeMap<(ReplicaId, Token), (String, Option<BootTime>)>,
}

pub(super) struct Site {
    pub(super) labels: BTreeMap<String, String>,
    /// True while no message passes between the site and the home.
    pub(super) is_cut_off: bool,
    /// True if the lead gets no added fields, like one of 0.2.0.
    pub(super) is_released: bool,
    name: ClusterName,
    /// `None` while the site is off.
    lead: Option<Lead>,
    term: Term,
    journal: Vec<LeadRecord>,
    nodes: Vec<Node>,
    last_image: Option<String>,
}

pub(super) struct Fleet {
    pub(super) sites: Vec<Site>,
    pub(super) starts: Vec<Start>,
    /// The reason and message of each event of a wave or a rollback.
    pub(super) events: Vec<(&'static str, String)>,
    /// Wall time, in seconds since the first midnight.
    pub(super) second: u64,
    /// Bytes of the extensions in all specifications that the home has offered.
    pub(super) offered_bytes: usize,
    /// True if `apply` asks for the node's network, so that an old and a new copy never share a node.
    pub(super) uses_host_network: bool,
    /// The time that a copy takes to become ready.
    pub(super) start_takes: Micros,
    /// The copies that were told to stop, with their site and member; `None` while copies stop at once.
    stopping: Option<Vec<(usize, usize, ReplicaId, Token)>>,
    rules: Option<Arc<FleetRules>>,
    now: BootTime,
    home: Home,
    journal: Vec<HomeRecord>,
    in_flight: VecDeque<(MemberId, MemberId, ControlMessage)>,
}

/// Returns the id of a site's lead (0) or of one of its nodes (from 1).
fn id(site: usize, member: usize) -> MemberId {
    MemberId((site as u128 + 1) * 100 + member as u128)
}

fn place(id: MemberId) -> (usize, usize) {
    (usize::try_from(id.0 / 100 - 1).unwrap(), usize::try_from(id.0 % 100).unwrap())
}

fn lease() -> LeaseConfig {
    LeaseConfig { duration: Micros::from_secs(20), ..LeaseConfig::default() }
}

fn capacity() -> Resources {
    Resources::new(MilliCpu(4_000), Bytes(8 << 30))
}

impl Fleet {
    pub(super) fn new(sites: usize, nodes: usize) -> Self {
        Self::with_nodes(&vec![nodes; sites], 7)
    }

    /// Returns a fleet with these numbers of nodes at its sites. `seed` is that of its home.
    pub(super) fn with_nodes(nodes: &[usize], seed: u64) -> Self {
        let sites = nodes.len();
        let site = |number: usize| Site {
            labels: BTreeMap::new(),
            is_cut_off: false,
            is_released: false,
            name: ClusterName::new(format!("site-{number:04}")).unwrap(),
            lead: None,
            term: Term::default(),
            journal: Vec::new(),
            nodes: (1..=nodes[number])
                .map(|member| Node {
                    name: format!("n{member}"),
                    ledger: None,
                    journal: vec![],
                    copies: BTreeMap::new(),
                })
                .collect(),
            last_image: None,
        };
        let mut fleet = Self {
            sites: (0..sites).map(site).collect(),
            starts: Vec::new(),
            events: Vec::new(),
            offered_bytes: 0,
            uses_host_network: false,
            start_takes: START,
            second: 0,
            stopping: None,
            rules: None,
            now: BootTime(100_000_000),
            home: Home::recover(HomeConfig::new(HOME, seed), &[]),
            journal: Vec::new(),
            in_flight: VecDeque::new(),
        };
        (0..sites).for_each(|site| fleet.switch_on(site));
        fleet.run(4);
        fleet
    }

    pub(super) fn label(&mut self, site: usize, key: &str, value: &str) {
        self.sites[site].labels.insert(key.to_owned(), value.to_owned());
        self.run_home();
    }

    /// Starts a site from its journals, under a new term.
    pub(super) fn switch_on(&mut self, number: usize) {
        self.elect_leader(number);
        (0..self.sites[number].nodes.len()).for_each(|node| self.switch_node_on(number, node));
    }

    /// Starts a site's leader from its journal, under a new term.
    pub(super) fn elect_leader(&mut self, number: usize) {
        let site = &mut self.sites[number];
        let config = LeadConfig::new(id(number, 0), site.name.clone(), lease());
        site.lead = Some(Lead::recover(config, &site.journal));
        site.term = site.term.next_for(id(number, 0));
        let term = site.term;
        self.feed_lead(number, LeadInput::OwnLease(BootTime(u64::MAX)));
        self.feed_lead(number, LeadInput::StartTerm(term));
    }

    /// Starts a node from its journal. Its labels are its name and `camera=front`.
    pub(super) fn switch_node_on(&mut self, site: usize, node: usize) {
        let member = node + 1;
        let node = &mut self.sites[site].nodes[node];
        let config = LedgerConfig {
            id: id(site, member),
            name: NodeName::new(node.name.clone()).unwrap(),
            labels: vec![
                ("camera".to_owned(), "front".to_owned()),
                (HOSTNAME_LABEL.to_owned(), node.name.clone()),
            ],
            power: None,
            traits: Default::default(),
            lease: lease(),
            failover: None,
            first_nonce: self.now.0,
        };
        let (ledger, out) =
            Ledger::recover(config, &node.journal, Incarnation(id(site, member).0 + u128::from(self.now.0)));
        node.ledger = Some(ledger);
        self.carry_out_ledger(site, member, out);
        for input in [
            LedgerInput::Capacity { capacity: capacity(), foreign: Resources::default() },
            LedgerInput::Listed(Vec::new()),
            LedgerInput::LeadIs(id(site, 0)),
        ] {
            self.feed_ledger(site, member, input);
        }
    }

    pub(super) fn switch_node_off(&mut self, site: usize, node: usize) {
        self.sites[site].nodes[node].ledger = None;
        self.sites[site].nodes[node].copies.clear();
    }

    /// Restarts a node under another name.
    pub(super) fn rename_node(&mut self, site: usize, node: usize, name: &str) {
        self.switch_node_off(site, node);
        name.clone_into(&mut self.sites[site].nodes[node].name);
        self.switch_node_on(site, node);
    }

    /// Cordons, drains or opens a node, and lets the fleet act on it.
    pub(super) fn maintain(&mut self, site: usize, node: usize, mode: Maintenance) {
        self.feed_ledger(site, node + 1, LedgerInput::Maintenance(mode));
        self.run(16);
    }

    /// Drains or opens a site.
    pub(super) fn maintain_site(&mut self, site: usize, mode: Maintenance) {
        let mut out = Vec::new();
        self.home.drain_cluster(self.now, &self.sites[site].name, mode == Maintenance::Draining, &mut out);
        self.carry_out_home(out);
    }

    /// Sets the fleet's rules at the home, given their fields.
    pub(super) fn set_rules(&mut self, fields: &str) {
        let text = format!("apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: FleetRules\n{fields}");
        self.rules = Some(Arc::new(FleetRules::parse(&text).unwrap()));
    }

    /// Keeps the copies running that are told to stop, until `finish_stops`.
    pub(super) fn delay_stops(&mut self) {
        self.stopping = Some(Vec::new());
    }

    pub(super) fn finish_stops(&mut self) {
        for (site, member, replica, token) in self.stopping.take().unwrap() {
            self.carry_out_ledger(site, member, vec![LedgerOutput::Stop { replica, token }]);
        }
    }

    /// Cuts the power of some sites: only their journals remain.
    pub(super) fn switch_off<'a>(&mut self, sites: impl IntoIterator<Item = &'a usize>) {
        for site in sites {
            self.sites[*site].lead = None;
            for node in &mut self.sites[*site].nodes {
                (node.ledger, node.copies) = (None, BTreeMap::new());
            }
        }
        self.run_home();
    }

    pub(super) fn restart_home(&mut self) {
        let config = HomeConfig { first_revision: self.now.0, ..HomeConfig::new(HOME, 7) };
        self.home = Home::recover(config, &self.journal);
    }

    /// Restarts the home from a snapshot, which must hold all that its journal does.
    pub(super) fn compact_and_restart_home(&mut self) {
        self.restart_home();
        self.journal = self.home.snapshot();
        self.restart_home();
        assert_eq!(self.home.snapshot(), self.journal);
    }

    /// Applies the application `shop` with one service, given its image and the content of `placement`.
    pub(super) fn apply(&mut self, image: &str, placement: &str) {
        self.apply_renewing(image, placement, false);
    }

    /// Like `apply`; with `restart`, as `codeco restart` does.
    pub(super) fn apply_renewing(&mut self, image: &str, placement: &str, restart: bool) {
        let restart_policy = if image == "job" { "OnFailure" } else { "Always" };
        let network = if self.uses_host_network { "hostNetwork: true, " } else { "" };
        let text = format!(
            "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: CodecoApp\nmetadata: {{name: shop}}\nspec:\n  \
             placement: {{{placement}}}\n  codecoapp-msspec:\n  - serviceName: web\n    podspec: \
             {{{network}restartPolicy: {restart_policy}, containers: [{{name: c, image: {image}}}]}}\n"
        );
        self.apply_text(&text, restart);
    }

    /// Applies the stored manifest after replacing a text in its JSON.
    pub(super) fn edit(&mut self, from: &str, to: &str) {
        let json = &self.app().spec.manifest_json;
        assert!(json.contains(from), "{json}");
        self.apply_text(&json.replace(from, to), false);
    }

    pub(super) fn home(&self) -> &Home {
        &self.home
    }

    pub(super) fn app(&self) -> &App {
        self.home.app(APP).unwrap()
    }

    /// Plans the stored manifest after replacing a text in its JSON.
    pub(super) fn plan_edit(&mut self, from: &str, to: &str) -> Vec<PlanEntry> {
        let text = self.app().spec.manifest_json.replace(from, to);
        let app = load_manifests("shop.yaml", &text).unwrap().remove(0);
        let mut out = Vec::new();
        let request = self.home.begin_plan(self.now, app_spec(app.resolve(1).unwrap(), &app, APP), &mut out);
        self.carry_out_home(out);
        self.deliver();
        self.home.finish_plan(self.now, request.unwrap(), &mut Vec::new()).unwrap().replicas
    }

    pub(super) fn apply_text(&mut self, text: &str, restart: bool) {
        let app = load_manifests("shop.yaml", text).unwrap().remove(0);
        self.apply_spec(app_spec(app.resolve(1).unwrap(), &app, APP), restart);
    }

    pub(super) fn apply_spec(&mut self, spec: AppSpec, restart: bool) {
        let mut out = Vec::new();
        let renew = Vec::from_iter(restart.then(|| spec.services[0].name.clone()));
        self.home.apply_renewing(self.now, MIDNIGHT, spec, &renew, &mut out).unwrap();
        self.carry_out_home(out);
    }

    /// Returns the specification of each copy, as its node's ledger has it.
    pub(super) fn ledger_specs(&self) -> impl Iterator<Item = &WorkloadSpec> {
        let ledgers = self.sites.iter().flat_map(|site| &site.nodes).filter_map(|node| node.ledger.as_ref());
        ledgers.flat_map(Ledger::entries).filter_map(|(_, entry)| Some(entry.copy()?.2))
    }

    /// Makes the running copies of a site fail.
    pub(super) fn crash_copies(&mut self, site: usize) {
        for member in 1..=self.sites[site].nodes.len() {
            let copies = &mut self.sites[site].nodes[member - 1].copies;
            // A copy that fails while it starts never gets ready.
            copies.values_mut().for_each(|(_, due)| *due = None);
            for (replica, token) in copies.clone().into_keys() {
                self.feed_ledger(
                    site,
                    member,
                    LedgerInput::Runtime { replica, token, fact: RuntimeFact::Failed },
                );
            }
        }
    }

    /// Restarts the copies of a site under their tokens, as after a single crash.
    pub(super) fn restart_copies(&mut self, site: usize) {
        for member in 1..=self.sites[site].nodes.len() {
            let copies = &mut self.sites[site].nodes[member - 1].copies;
            copies.values_mut().for_each(|(_, due)| *due = Some(self.now + START));
            for (replica, token) in copies.clone().into_keys() {
                let fact = RuntimeFact::Starting;
                self.feed_ledger(site, member, LedgerInput::Runtime { replica, token, fact });
            }
        }
    }

    /// Drains the first node of a site that has a copy. Returns its index.
    pub(super) fn drain_node(&mut self, site: usize) -> usize {
        let node = self.sites[site].nodes.iter().position(|node| !node.copies.is_empty()).unwrap();
        self.feed_ledger(site, node + 1, LedgerInput::Maintenance(Maintenance::Draining));
        node
    }

    pub(super) fn images_on(&self, site: usize, node: usize) -> Vec<&str> {
        self.sites[site].nodes[node].copies.values().map(|(image, _)| image.as_str()).collect()
    }

    /// Returns the sites at which a copy of `image` runs.
    pub(super) fn running(&self, image: &str) -> BTreeSet<usize> {
        let runs = |site: &usize| {
            (0..self.sites[*site].nodes.len()).any(|n| self.images_on(*site, n).contains(&image))
        };
        (0..self.sites.len()).filter(runs).collect()
    }

    /// Returns the sites that have ever started `image`.
    pub(super) fn touched(&self, image: &str) -> BTreeSet<usize> {
        self.starts.iter().filter(|start| start.image == image).map(|start| start.site).collect()
    }

    pub(super) fn status(&self) -> RolloutView {
        self.progress().rollout.unwrap()
    }

    /// Returns the number of running copies at each site.
    pub(super) fn copies(&self) -> Vec<usize> {
        self.sites.iter().map(|site| site.nodes.iter().map(|node| node.copies.len()).sum()).collect()
    }

    pub(super) fn progress(&self) -> Progress {
        self.home.progress(APP, &"web".parse().unwrap())
    }

    /// Returns the reasons for which replicas wait, in the order of their indices.
    pub(super) fn waits(&self) -> Vec<RolloutWait> {
        self.progress().waits.into_values().collect()
    }

    /// Runs until `is_done`, and returns the virtual seconds that it took.
    #[track_caller]
    pub(super) fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) -> u64 {
        let began = self.second;
        while !is_done(self) {
            assert!(self.second < began + 600, "no progress: {:?}", self.progress());
            self.run(STEP_SECONDS);
        }
        self.second - began
    }

    pub(super) fn run(&mut self, seconds: u64) {
        for _ in 0..seconds.div_ceil(STEP_SECONDS) {
            (self.now, self.second) =
                (self.now + Micros::from_secs(STEP_SECONDS), self.second + STEP_SECONDS);
            for site in 0..self.sites.len() {
                (1..=self.sites[site].nodes.len()).for_each(|member| self.tick_node(site, member));
                self.feed_lead(site, LeadInput::Tick);
            }
            self.run_home();
            self.deliver();
        }
    }

    fn tick_node(&mut self, site: usize, member: usize) {
        let mut inputs = vec![LedgerInput::Tick];
        for ((replica, token), (image, due)) in &mut self.sites[site].nodes[member - 1].copies {
            if image == "crash" && due.is_none() && self.second.is_multiple_of(CRASH_SECONDS) {
                *due = Some(self.now + START);
                let fact = RuntimeFact::Starting;
                inputs.push(LedgerInput::Runtime { replica: replica.clone(), token: *token, fact });
            }
            if due.take_if(|due| *due <= self.now).is_some() && image != "hang" {
                let fact = match image.as_str() {
                    "bad" => RuntimeFact::Failed,
                    "job" => RuntimeFact::Finished,
                    "rejected" => RuntimeFact::Rejected(Rejection::NoObject("no such ConfigMap".to_owned())),
                    _ => RuntimeFact::Ready,
                };
                inputs.push(LedgerInput::Runtime { replica: replica.clone(), token: *token, fact });
            }
        }
        let copies = &mut self.sites[site].nodes[member - 1].copies;
        copies.retain(|_, (image, due)| image != "rejected" || due.is_some());
        inputs.into_iter().for_each(|input| self.feed_ledger(site, member, input));
    }

    fn run_home(&mut self) {
        let facts = |site: &Site| ClusterFacts {
            carbon: None,
            taint: None,
            name: site.name.clone(),
            lead: site.term.owner,
            term: site.term,
            capacity: capacity(),
            free: capacity(),
            labels: site.labels.clone(),
            round_trip: Some(Micros::from_millis(20)),
            coordinate: None,
            age: Micros(0),
            reachable: site.lead.is_some() && !site.is_cut_off,
            traits: Default::default(),
        };
        let wall = HomeInput::Wall(WallTime(MIDNIGHT.0 + self.second * 1_000));
        let mut clusters: Vec<ClusterFacts> = self.sites.iter().map(facts).collect();
        if let Some(rules) = &self.rules {
            clusters.iter_mut().for_each(|facts| rules.correct_labels(&facts.name, &mut facts.labels));
        }
        self.home.set_fleet_rules(self.rules.clone());
        let mut inputs = vec![wall, HomeInput::Clusters(clusters)];
        if self.home.wants_nodes() {
            let nodes = self.sites.iter().flat_map(|site| {
                let members = site.lead.iter().flat_map(Lead::members).filter(|(_, member)| !member.lost);
                members.filter_map(|(id, member)| {
                    Some(ReportedNode { cluster: site.name.clone(), id, facts: member.facts.clone()? })
                })
            });
            inputs.push(HomeInput::Nodes(nodes.collect()));
        }
        self.feed_home(inputs);
    }

    /// Delivers all messages. The home gets its own in batches, as from its shell.
    fn deliver(&mut self) {
        while !self.in_flight.is_empty() {
            let mut batch = Vec::new();
            while let Some((from, to, message)) = self.in_flight.pop_front() {
                let site = &self.sites[place(if from == HOME { to } else { from }).0];
                if site.is_cut_off && [from, to].contains(&HOME) {
                    continue;
                }
                let message = if site.is_released { message.into_parts().0 } else { message };
                if to == HOME {
                    let cluster = self.sites[place(from).0].name.clone();
                    batch.push(HomeInput::Message { from, cluster, message });
                } else if message.addressee() == Addressee::Lead {
                    self.feed_lead(place(to).0, LeadInput::Message { from, message });
                } else {
                    self.feed_ledger(place(to).0, place(to).1, LedgerInput::Message { from, message });
                }
            }
            self.feed_home(batch);
        }
    }

    fn feed_home(&mut self, inputs: Vec<HomeInput>) {
        let mut out = Vec::new();
        self.home.handle_all(self.now, inputs, &mut out);
        self.carry_out_home(out);
    }

    fn carry_out_home(&mut self, out: Vec<HomeOutput>) {
        for output in out {
            match output {
                HomeOutput::Send { to, message } => {
                    if let ControlMessage::Offer { spec, .. } = message.plain() {
                        self.offered_bytes += spec.extensions.iter().map(|it| it.bytes.len()).sum::<usize>();
                    }
                    self.in_flight.push_back((HOME, to, message));
                }
                HomeOutput::Journal(record) => self.journal.push(record),
                HomeOutput::Note(HomeNote::Wave(note)) => self.events.push((note.event().1, note.message)),
                HomeOutput::Note(HomeNote::RolledBack(.., rollback)) => {
                    self.events.push(("RolledBack", rollback.to_string()));
                }
                HomeOutput::Note(HomeNote::NotRolledBack(.., obstacle)) => {
                    self.events.push(("NotRolledBack", obstacle.to_string()));
                }
                HomeOutput::Note(_) | HomeOutput::Decided(_) => {}
            }
        }
    }

    fn feed_lead(&mut self, site: usize, input: LeadInput) {
        let (Some(lead), mut out) = (&mut self.sites[site].lead, Vec::new()) else { return };
        lead.handle(self.now, input, &mut out);
        for output in out {
            match output {
                LeadOutput::Send { to, message } => self.in_flight.push_back((id(site, 0), to, message)),
                LeadOutput::Journal(record) => self.sites[site].journal.push(record),
                _ => {}
            }
        }
    }

    fn feed_ledger(&mut self, site: usize, member: usize, input: LedgerInput) {
        let (Some(ledger), mut out) = (&mut self.sites[site].nodes[member - 1].ledger, Vec::new()) else {
            return;
        };
        ledger.handle(self.now, input, &mut out);
        self.carry_out_ledger(site, member, out);
    }

    fn carry_out_ledger(&mut self, site: usize, member: usize, out: Vec<LedgerOutput>) {
        for output in out {
            let node = &mut self.sites[site].nodes[member - 1];
            let (replica, token, fact) = match output {
                LedgerOutput::Start(workload) => {
                    let (image, key) =
                        (&workload.spec.containers[0].image, (workload.replica, workload.token));
                    if node.copies.contains_key(&key) {
                        continue;
                    }
                    node.copies.insert(key.clone(), (image.clone(), Some(self.now + self.start_takes)));
                    let before = self.sites[site].last_image.replace(image.clone());
                    let image = image.clone();
                    self.starts.push(Start {
                        site,
                        node: member - 1,
                        token: key.1,
                        image,
                        index: key.0.index,
                        cpu: workload.spec.resources.cpu,
                        before,
                        second: self.second,
                    });
                    (key.0, key.1, RuntimeFact::Starting)
                }
                LedgerOutput::Stop { replica, token } => {
                    if let Some(stopping) = &mut self.stopping {
                        stopping.push((site, member, replica, token));
                        continue;
                    }
                    node.copies.remove(&(replica.clone(), token));
                    (replica, token, RuntimeFact::Stopped)
                }
                LedgerOutput::Send { to, message } => {
                    self.in_flight.push_back((id(site, member), to, message));
                    continue;
                }
                LedgerOutput::Journal(record) => {
                    node.journal.push(record);
                    continue;
                }
                _ => continue,
            };
            self.feed_ledger(site, member, LedgerInput::Runtime { replica, token, fact });
        }
    }
}
