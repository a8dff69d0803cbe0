//! CODECO's side of a replay: a real lead and a real ledger for each node, which exchange their messages without
//! loss or delay. This file only stands in for the home, which offers the replicas, and for the runtime, in which
//! each copy is ready at once.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use codeco_placement::lead::{Lead, LeadConfig, LeadInput, LeadOutput, Weeks};
use codeco_placement::ledger::{Ledger, LedgerConfig, LedgerInput, LedgerOutput, RuntimeFact};
use codeco_placement::rules::lease::LeaseConfig;
use codeco_protocol::ids::{AppUid, Incarnation, MemberId, NameError, ReplicaId};
use codeco_protocol::messages::{AppContext, ControlMessage, Profile, ReplacePolicy};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::{Epoch, MandateId};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::usage::{Admission, ServiceKey, Use, Version, Week};
use codeco_protocol::workload::{PartitionPolicy, RestartPolicy, Workload, WorkloadSpec};

use super::{NodeCount, Nodes, Placement, ReplayError};

/// The id of a node is its index, so the other members have the last ones.
const LEAD: MemberId = MemberId(u128::MAX);
const HOME: MemberId = MemberId(u128::MAX - 1);
/// The time between two offers.
const STEP: Micros = Micros::from_millis(100);
/// Steps within which a new node must be admitted.
const JOIN_STEPS_MAX: usize = 100;

impl From<NameError> for ReplayError {
    fn from(error: NameError) -> Self {
        Self::Stuck(error.to_string())
    }
}

/// A service as an application of its own, with one replica.
pub(super) struct App {
    replica: ReplicaId,
    spec: WorkloadSpec,
}

impl App {
    pub(super) fn new(service: usize, request: Use, admission: Admission) -> Result<Self, ReplayError> {
        let mut spec = WorkloadSpec {
            namespace: "bench".parse()?,
            app: format!("app-{service}").parse()?,
            generation: 1,
            containers: Vec::new(),
            restart: RestartPolicy::Always,
            stop_grace: Micros::from_secs(1),
            resources: request.within(&Resources::default()),
            partition: PartitionPolicy::Autonomous,
            pod_spec_json: String::new(),
            lost_after: None,
            settings: Default::default(),
            checkpoint: None,
            extensions: Default::default(),
        };
        spec.set_admission(admission).map_err(|error| ReplayError::Stuck(error.to_string()))?;
        let replica = ReplicaId { app: AppUid(service as u128), service: "work".parse()?, index: 0 };
        Ok(Self { replica, spec })
    }
}

/// Returns the weeks of `count` services. `learn` gets the index and the version of each.
pub(super) fn weeks_of(
    count: usize,
    learn: impl Fn(usize, Version) -> Option<Week>,
) -> Result<Weeks, ReplayError> {
    let mut weeks = BTreeMap::new();
    for service in 0..count {
        let App { replica, spec } = App::new(service, Use::default(), Admission::default())?;
        if let Some(week) = learn(service, Version::of(&spec)) {
            weeks.insert(ServiceKey::of(&spec, &replica.service), Arc::new(week));
        }
    }
    Ok(Arc::new(weeks))
}

/// Offers `apps` one by one, and returns where they run. Without `weeks`, learning is off.
pub(super) fn place(nodes: Nodes, weeks: Option<Weeks>, apps: &[App]) -> Result<Placement, ReplayError> {
    let mut cluster = Cluster::new(nodes.size, weeks)?;
    cluster.add_nodes(nodes.count.at_first())?;
    for (placed, app) in apps.iter().enumerate() {
        let app = std::slice::from_ref(app);
        cluster.offer(app);
        if cluster.started == placed && nodes.count == NodeCount::AsNeeded {
            cluster.add_nodes(1)?;
            cluster.offer(app);
        }
        if cluster.started == placed {
            return Err(ReplayError::NoRoom(cluster.ledgers.len()));
        }
    }
    let services_on = |ledger: &Ledger| -> Vec<usize> {
        ledger.held_briefs().iter().filter_map(|brief| usize::try_from(brief.replica.app.0).ok()).collect()
    };
    let placement: Placement = cluster.ledgers.iter().map(services_on).collect();
    let held = placement.iter().flatten().count();
    if held != apps.len() {
        return Err(ReplayError::Stuck(format!("the nodes hold {held} copies of {} replicas", apps.len())));
    }
    Ok(placement)
}

enum Delivery {
    ToLead(LeadInput),
    ToNode(usize, LedgerInput),
}

/// A lead and its nodes.
pub(super) struct Cluster {
    node_size: Use,
    lead: Lead,
    ledgers: Vec<Ledger>,
    now: BootTime,
    pending: VecDeque<Delivery>,
    last_mandate: MandateId,
    /// Number of copies that the nodes have started.
    pub(super) started: usize,
}

impl Cluster {
    pub(super) fn new(node_size: Use, weeks: Option<Weeks>) -> Result<Self, ReplayError> {
        let mut lead = Lead::recover(LeadConfig::new(LEAD, "bench".parse()?, LeaseConfig::default()), &[]);
        lead.set_weeks(weeks);
        let term = lead.term().next_for(LEAD);
        let start = [LeadInput::OwnLease(BootTime(u64::MAX)), LeadInput::StartTerm(term)];
        let mut cluster = Self {
            node_size,
            lead,
            ledgers: Vec::new(),
            now: BootTime(0) + STEP,
            pending: start.map(Delivery::ToLead).into(),
            last_mandate: MandateId(0),
            started: 0,
        };
        cluster.advance();
        Ok(cluster)
    }

    /// Starts nodes that may trim, and waits until the lead has admitted them.
    pub(super) fn add_nodes(&mut self, count: usize) -> Result<(), ReplayError> {
        for node in self.ledgers.len()..self.ledgers.len() + count {
            let config = LedgerConfig {
                id: MemberId(node as u128),
                name: format!("node-{node:05}").parse()?,
                labels: Vec::new(),
                power: None,
                traits: Default::default(),
                lease: LeaseConfig::default(),
                failover: None,
                first_nonce: 1,
            };
            self.ledgers.push(Ledger::recover(config, &[], Incarnation(1)).0);
            let capacity = self.node_size.within(&Resources::default());
            let start = [
                LedgerInput::Listed(Vec::new()),
                LedgerInput::Capacity { capacity, foreign: Resources::default() },
                LedgerInput::MayTrim(true),
                LedgerInput::LeadIs(LEAD),
            ];
            self.pending.extend(start.map(|input| Delivery::ToNode(node, input)));
        }
        for _ in 0..JOIN_STEPS_MAX {
            self.advance();
            if self.ledgers.iter().all(Ledger::is_admitted) {
                return Ok(());
            }
        }
        Err(ReplayError::Stuck("the leader does not admit a new node".to_owned()))
    }

    /// Offers `apps` together, and lets a step pass. Returns the time in which the lead has chosen their nodes.
    pub(super) fn offer(&mut self, apps: &[App]) -> Duration {
        let offers = apps.iter().map(|app| self.offer_of(app)).collect();
        let start = Instant::now();
        self.feed_lead(offers);
        let took = start.elapsed();
        self.advance();
        took
    }

    fn offer_of(&mut self, app: &App) -> LeadInput {
        self.last_mandate.0 += 1;
        let context = AppContext {
            uid: app.replica.app,
            namespace: app.spec.namespace.clone(),
            name: app.spec.app.clone(),
            profile: Profile::Balanced,
            channels: Vec::new(),
            demands: Default::default(),
        };
        let message = ControlMessage::Offer {
            term: self.lead.term(),
            epoch: Epoch { number: 1, owner: HOME },
            mandate: self.last_mandate,
            replica: app.replica.clone(),
            spec: app.spec.clone(),
            node_selector: Vec::new(),
            context,
            replace: ReplacePolicy::Keep,
            replaces: None,
            rules: Default::default(),
        };
        LeadInput::Message { from: HOME, message }
    }

    /// Delivers all messages, and then the ticks of the next step with their messages.
    fn advance(&mut self) {
        self.deliver();
        self.now = self.now + STEP;
        let due = self.ledgers.iter().enumerate().filter(|(_, ledger)| ledger.next_tick() <= self.now);
        self.pending.extend(due.map(|(node, _)| Delivery::ToNode(node, LedgerInput::Tick)));
        self.pending.push_back(Delivery::ToLead(LeadInput::Tick));
        self.deliver();
    }

    /// The lead gets its inputs in batches, as it does from its shell.
    fn deliver(&mut self) {
        while !self.pending.is_empty() {
            let mut for_lead = Vec::new();
            while let Some(delivery) = self.pending.pop_front() {
                match delivery {
                    Delivery::ToLead(input) => for_lead.push(input),
                    Delivery::ToNode(node, input) => self.feed_node(node, input),
                }
            }
            self.feed_lead(for_lead);
        }
    }

    fn feed_lead(&mut self, inputs: Vec<LeadInput>) {
        let mut outputs = Vec::new();
        self.lead.handle_all(self.now, inputs, &mut outputs);
        for output in outputs {
            if let LeadOutput::Send { to, message } = output
                && let Some(node) = usize::try_from(to.0).ok().filter(|node| *node < self.ledgers.len())
            {
                self.pending.push_back(Delivery::ToNode(node, LedgerInput::Message { from: LEAD, message }));
            }
        }
    }

    fn feed_node(&mut self, node: usize, input: LedgerInput) {
        let mut outputs = Vec::new();
        self.ledgers[node].handle(self.now, input, &mut outputs);
        for output in outputs {
            match output {
                LedgerOutput::Send { message, .. } => {
                    let from = MemberId(node as u128);
                    self.pending.push_back(Delivery::ToLead(LeadInput::Message { from, message }));
                }
                LedgerOutput::Start(Workload { replica, token, .. }) => {
                    self.started += 1;
                    let ready = LedgerInput::Runtime { replica, token, fact: RuntimeFact::Ready };
                    self.pending.push_back(Delivery::ToNode(node, ready));
                }
                _ => {}
            }
        }
    }
}
