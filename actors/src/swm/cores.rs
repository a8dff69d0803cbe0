//! Restores this node's ledger and elector from their journals, and carries out their outputs. The elector is
//! the core that takes part in elections, and runs the lead while this node is elected. A note is a core's
//! output that becomes an event for users.

use std::path::PathBuf;
use std::sync::Arc;

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::cores::shell::{Effects, Restore, RestoredCore, WRITER};
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::journal::Journal;
use codeco_fabric::process::Member;
use codeco_fabric::traces::Recorder;
use codeco_placement::election::elector::{
    Elector, ElectorConfig, ElectorInput, ElectorNote, ElectorOutput, HandOverCause, founding_journal,
};
use codeco_placement::election::electorate::{Electorate, Voter};
use codeco_placement::facts::{LeadDigest, PublishedCopies, brake_fact, cluster_fact, electorate_fact};
use codeco_placement::lead::{Lead, LeadConfig, LeadOutput, Standing};
use codeco_placement::ledger::{Ledger, LedgerConfig, LedgerInput, LedgerNote, LedgerOutput, Maintenance};
use codeco_protocol::api::EventType;
use codeco_protocol::demands::REGION_LABEL;
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{Fact, FactKey, ForgottenNodes};
use codeco_protocol::ids::{ClusterName, Incarnation, MemberId, NodeName, ReplicaId};
use codeco_protocol::journal::JournalError;
use codeco_protocol::messages::NodeFacts;
use codeco_protocol::token::Term;
use codeco_protocol::units::{BootTime, Micros, WallTime};
use codeco_protocol::usage::Use;
use futures::FutureExt as _;
use parking_lot::Mutex;

use super::LocalNode;
use super::SwmConfig;
use super::lead_events::record_lead_note;
use super::presence::PresenceFeed;
use super::rebalancing::PLAN_WITHIN;
use super::sources::{FollowingFigures, SourceFeed};
use super::watch::ElectorStatus;
use crate::acm::parcels::Deliveries;
use crate::mdm::OwnLabels;
use crate::mdm::sources::OwnSources;
use crate::pdlc::scaling::Scalers;

/// Restores the ledger from its journal, the node's capacity and the runtime's list of replicas.
pub(super) fn restore_ledger(
    config: &SwmConfig,
    member: &Arc<Member>,
    node: &Arc<dyn LocalNode>,
    find_lead: Arc<dyn Fn() -> Option<codeco_protocol::ids::MemberId> + Send + Sync>,
) -> Restore<Ledger> {
    let path = config.state.join("ledger.journal");
    let ledger_config = LedgerConfig {
        id: member.shared_state.own.id,
        name: config.name.clone(),
        labels: Vec::new(),
        power: config.power,
        traits: config.traits,
        lease: config.lease,
        failover: config.failover,
        first_nonce: 0,
    };
    let node = Arc::clone(node);
    let presence = PresenceFeed::new(config, member);
    let labels = OwnLabels::of(member);
    Arc::new(move || {
        let (path, node, find_lead) = (path.clone(), Arc::clone(&node), Arc::clone(&find_lead));
        let mut ledger_config = LedgerConfig { labels: labels.pairs(), ..ledger_config.clone() };
        let presence = presence.clone();
        async move {
            // Nonces number the requests. Deriving the first from the time since boot sets it apart from
            // those of earlier lives.
            ledger_config.first_nonce = boot_now().0 << 8;
            let opened = open(path).await?;
            let (ledger, outputs) = Ledger::recover(ledger_config, &opened.records, Incarnation::random());
            let mut inputs = node.startup_inputs(&ledger).await?;
            inputs.push(LedgerInput::Presence(presence.current()));
            inputs.extend(find_lead().map(LedgerInput::LeadIs));
            Ok(RestoredCore { core: ledger, journal: opened.journal, outputs, inputs })
        }
        .boxed()
    })
}

/// File name of the elector's journal in the state folder.
const ELECTION_JOURNAL: &str = "election.journal";

/// Restores the elector.
pub(super) fn restore_elector(
    config: &SwmConfig,
    member: &Arc<Member>,
    cluster: &ClusterName,
) -> Restore<Elector> {
    let path = config.state.join(ELECTION_JOURNAL);
    let own = member.shared_state.own.id;
    let mut lead_config = LeadConfig::new(own, cluster.clone(), config.lease);
    lead_config.region =
        config.cluster_labels.iter().find(|(key, _)| key == REGION_LABEL).map(|(_, region)| region.clone());
    lead_config.uplink = config.uplink;
    lead_config.moves_per_second = config.moves_per_second;
    lead_config.plan_within = PLAN_WITHIN;
    lead_config.restart_grace = config.restart_grace;
    lead_config.shares_service_names = config.shares_service_names;
    lead_config.may_grow = config.may_grow;
    lead_config.failover = config.failover;
    // The wall time at which this machine booted, in milliseconds.
    lead_config.booted.0 = codeco_fabric::clock::wall_now().0.saturating_sub(boot_now().0 / 1_000);
    // The seed mixes the upper half of the member id with the time since boot.
    let seed = u64::try_from(own.0 >> 64).unwrap_or(0) ^ boot_now().0;
    let presence = PresenceFeed::new(config, member);
    let member = Arc::clone(member);
    Arc::new(move || {
        let (path, lead_config, presence) = (path.clone(), lead_config.clone(), presence.clone());
        let member = Arc::clone(&member);
        async move {
            let opened = open(path).await?;
            // Nonces number the requests. Deriving the first from the time since boot sets it apart from
            // those of earlier lives.
            let mut elector_config = ElectorConfig::new(lead_config, boot_now().0 << 8, seed);
            elector_config.first_term = Term::number_at(wall_now());
            let (core, outputs) =
                Elector::recover(elector_config, &opened.records, Incarnation::random(), boot_now())
                    .map_err(|e| format!("{ELECTION_JOURNAL}: {e}"))?;
            let inputs = vec![
                ElectorInput::Presence(presence.current()),
                ElectorInput::Rules(member.rules().get()),
                ElectorInput::Private(member.shared_state.privacy().is_closed()),
                super::sources::borders_input(&member),
                ElectorInput::Sources(SourceFeed::new(&member).current()),
                ElectorInput::Tick,
            ];
            Ok(RestoredCore { core, journal: opened.journal, outputs, inputs })
        }
        .boxed()
    })
}

/// Moves aside the election and home journals that an earlier member left in the folder. The ledger journal
/// stays, because it lists the copies to stop.
///
/// # Errors
/// A journal cannot be renamed.
pub fn set_journals_aside(folder: &std::path::Path) -> std::io::Result<()> {
    for name in [ELECTION_JOURNAL, "home.journal"].into_iter().filter(|name| folder.join(name).exists()) {
        std::fs::rename(folder.join(name), folder.join(format!("{name}.former")))?;
    }
    Ok(())
}

/// Writes the journal of a member that founds its cluster's electorate, replacing any journal from an earlier
/// life.
///
/// # Errors
/// The journal cannot be written.
pub fn found_electorate(folder: &std::path::Path, own: MemberId) -> Result<(), JournalError> {
    let voter = Voter { member: own, incarnation: Incarnation::random() };
    let mut opened = Journal::open(&folder.join(ELECTION_JOURNAL), WRITER)?;
    opened.journal.compact(&founding_journal(voter, Vec::new()), WRITER)
}

async fn open<R: codeco_protocol::wire::WireMessage + Send + 'static>(
    path: PathBuf,
) -> Result<codeco_fabric::journal::OpenedJournal<R>, String> {
    let opened = tokio::task::spawn_blocking(move || Journal::open(&path, WRITER)).await;
    let opened: Result<_, JournalError> = opened.map_err(|e| e.to_string())?;
    opened.map_err(|e| e.to_string())
}

/// Carries out the ledger's outputs and publishes its state.
pub(super) struct LedgerEffects {
    pub(super) member: Arc<Member>,
    pub(super) node: Arc<dyn LocalNode>,
    pub(super) published: Mutex<PublishedCopies>,
    pub(super) reasons: Arc<super::reasons::KeptReasons>,
    pub(super) deliveries: Arc<Deliveries>,
    pub(super) room: tokio::sync::watch::Sender<(Use, Use)>,
}

impl Effects<Ledger> for LedgerEffects {
    fn recorder(&self) -> Option<Recorder<Ledger>> {
        Recorder::of_node(&self.member)
    }

    fn carry_out(&self, output: LedgerOutput) {
        match output {
            LedgerOutput::Start(workload) => self.node.start(workload),
            LedgerOutput::Resize(workload) => self.node.resize(workload),
            LedgerOutput::FetchImages { lead, replica, needs } => {
                self.node.fetch_images(lead, replica, needs);
            }
            LedgerOutput::Stop { replica, token } => self.node.stop(replica, token),
            LedgerOutput::LeaseUntil(until) => self.node.extend_lease(until),
            LedgerOutput::Note(note) => self.member.events.record(ledger_note(&self.member, note)),
            LedgerOutput::Journal(_) | LedgerOutput::Send { .. } => {}
        }
    }

    fn observe(&self, ledger: &Ledger) {
        let ready = ledger.is_admitted() && ledger.is_in_touch(boot_now());
        self.node.set_in_touch(ready);
        if ready {
            self.member.readiness.met("lease");
        } else {
            self.member.readiness.unmet("lease", "it waits for contact with its cluster's leader");
        }
        let reasons = self.member.readiness.reasons();
        let mut facts = ledger.facts();
        let room = (Use::of(&facts.capacity), Use::of(&facts.free));
        let is_closed = self.member.shared_state.privacy().is_closed();
        if is_closed {
            facts.free = ledger.free_by_requests();
        }
        self.member.update(|fact| {
            // Leave out round-trip times, which change constantly and reach the lead with lease requests. The
            // network coordinate is published as a separate fact.
            fact.node = Some(NodeFacts { round_trips: Vec::new(), coordinate: None, ..facts });
            fact.term = ledger.term();
            fact.not_ready = (!reasons.is_empty()).then(|| reasons.join("; "));
        });
        let mut published = self.published.lock();
        let updates = published.updates(ledger, self.node.take_changed_runs(), |replica, token| {
            self.node.run_details(replica, token)
        });
        self.reasons.observe(&updates);
        let changed: Vec<_> = updates.iter().filter_map(|(key, _)| replica_of(key)).collect();
        self.deliveries.observe_ledger(ledger, &changed);
        self.room.send_if_modified(|known| std::mem::replace(known, room) != room || !updates.is_empty());
        if !updates.is_empty() {
            self.node.on_copies_changed(ledger, &changed);
            OwnSources::of(&self.member).observe_copies(ledger, &changed);
        }
        for fact in updates.iter().filter_map(|(_, fact)| fact.as_ref()) {
            self.member.learn_app(fact.replica.app, &fact.namespace, &fact.app);
        }
        let has_changed = self.member.shared_state.publish(|state| published.publish(state, updates));
        if has_changed {
            self.member.shared_state.flush_facts_soon();
        }
    }
}

fn replica_of(key: &FactKey) -> Option<&ReplicaId> {
    match key {
        FactKey::Replica(replica) => Some(replica),
        _ => None,
    }
}

fn ledger_note(member: &Member, note: LedgerNote) -> NewEvent {
    let (kind, reason, message) = match note {
        LedgerNote::SlotsExhausted => (
            EventType::Warning,
            "SlotsExhausted",
            "the table of replicas is full: a request from the leader was ignored".into(),
        ),
        LedgerNote::UnknownWorkload(replica, token) => (
            EventType::Warning,
            "UnknownWorkload",
            format!(
                "{} ran under token {token}, which the journal does not hold; it is being stopped",
                member.replica_name(&replica)
            ),
        ),
        LedgerNote::TakenOver(replica, token) => (
            EventType::Normal,
            "TakenOver",
            format!(
                "{} still ran under token {token} after the journal was lost; it is kept",
                member.replica_name(&replica)
            ),
        ),
        LedgerNote::StaleOrder(term) => {
            (EventType::Warning, "StaleOrder", format!("a request of term {term} was refused"))
        }
        LedgerNote::Maintenance(Maintenance::Open) => {
            (EventType::Normal, "Opened", "an operator has uncordoned this node".into())
        }
        LedgerNote::Maintenance(Maintenance::Cordoned) => (
            EventType::Normal,
            "Cordoned",
            "an operator has cordoned this node: it takes no new replicas".into(),
        ),
        LedgerNote::Maintenance(Maintenance::Draining) => (
            EventType::Normal,
            "Draining",
            "an operator is draining this node: its replicas move elsewhere".into(),
        ),
        LedgerNote::WaitsOutEarlierLife(wait) => (
            EventType::Normal,
            "CopiesVanished",
            format!(
                "fenced replicas of its journal do not run here: they start anew in {wait}, in case this disk is a clone"
            ),
        ),
        LedgerNote::ForeignJournal(previous_member) => (
            EventType::Warning,
            "JournalDisowned",
            format!(
                "its journal belongs to member {previous_member}: its replicas are stopped before this node \
                 accepts new ones"
            ),
        ),
        LedgerNote::LeaseEnded => (
            EventType::Warning,
            "LeaseEnded",
            "the node has lost contact with its cluster's leader, so until contact returns it has stopped any replicas that could otherwise run twice (partitionPolicy: fence); those that their data binds to a Linux node keep running; check the cluster's other nodes and their network"
                .into(),
        ),
    };
    NewEvent { kind, reason, object_kind: "Node", object: member.name.clone(), message }
}

/// Carries out the outputs of the elector and its lead, and publishes their state.
pub(super) struct ElectorEffects {
    pub(super) member: Arc<Member>,
    pub(super) cluster: ClusterName,
    pub(super) name: NodeName,
    pub(super) labels: Vec<(String, String)>,
    pub(super) elector_status: Arc<ElectorStatus>,
    pub(super) deliveries: Arc<Deliveries>,
    pub(super) scalers: Arc<Scalers>,
    /// Boot time and wall time at which the current brake engaged.
    pub(super) braked: Mutex<Option<(BootTime, WallTime)>>,
    pub(super) node: Arc<dyn LocalNode>,
    /// Wakes the rebalancer: its value changes while replicas on drained nodes wait for a plan.
    pub(super) drained: tokio::sync::watch::Sender<u64>,
    /// The time of the last publication, and its digest: a cheap summary of the lead's state, for detecting
    /// changes.
    pub(super) published: Mutex<Option<(BootTime, LeadDigest)>>,
}

/// Interval for publishing values that are not in the digest, such as free resources. Computing them scans
/// every node, and a busy lead receives several messages per node each second.
const FULL_PUBLISH_INTERVAL: Micros = Micros::from_millis(250);

impl Effects<Elector> for ElectorEffects {
    fn recorder(&self) -> Option<Recorder<Elector>> {
        Recorder::of_lead(&self.member)
    }

    fn carry_out(&self, output: ElectorOutput) {
        match output {
            ElectorOutput::Lead(LeadOutput::Decided(decision)) => {
                self.member.learn_app(decision.replica.app, &decision.namespace, &decision.app);
                self.node.on_decision(&decision);
                self.member.decisions.append(&decision);
            }
            ElectorOutput::Lead(LeadOutput::Note(note)) => {
                record_lead_note(&self.member, &self.cluster, note);
            }
            ElectorOutput::Note(note) => {
                self.member.events.record(elector_note(&self.member, &self.cluster, note));
            }
            ElectorOutput::Lead(_) | ElectorOutput::Journal(_) | ElectorOutput::Send { .. } => {}
        }
    }

    fn observe(&self, elector: &Elector) {
        let now = boot_now();
        self.deliveries.observe_elector(elector);
        let elected = elector.elected_lead();
        if self.elector_status.set(elector.leader_rank(), elector.peers().collect()) {
            self.member.shared_state.notify_fleet_change();
        }
        match elected {
            // This node is the lead, and its lease as lead is valid or it rests.
            Some(lead) if elector.is_in_charge(now) => {
                if lead.needs_drain_plan(now) {
                    self.drained.send_replace(now.0);
                }
                let digest = LeadDigest::of(lead, elector);
                let mut published = self.published.lock();
                let is_up_to_date = published
                    .is_some_and(|(at, known)| known == digest && now.since(at) < FULL_PUBLISH_INTERVAL);
                // The digest does not tell when a replica gets ready.
                if !is_up_to_date || self.scalers.has_ranges() {
                    self.scalers.observe(Some(lead));
                }
                if !is_up_to_date {
                    *published = Some((now, digest));
                    self.publish(lead, elector, now);
                }
            }
            // The lead's lease has expired, so it publishes nothing. Other members see its last facts with
            // their age.
            Some(_) => {}
            // This node is not the lead, so it withdraws everything that a lead publishes.
            None => {
                *self.published.lock() = None;
                self.node.on_not_leading();
                self.scalers.observe(None);
                FollowingFigures::of(&self.member).observe(None);
                self.member.shared_state.publish(|state| {
                    for key in &FactKey::OF_A_LEAD {
                        state.remove(key);
                    }
                });
            }
        }
    }
}

impl ElectorEffects {
    fn publish(&self, lead: &Lead, elector: &Elector, now: BootTime) {
        let mut last_app = None;
        for (replica, mandate) in lead.mandates() {
            // The replicas of an application follow each other.
            if last_app.replace(replica.app) != Some(replica.app) {
                self.member.learn_app(replica.app, &mandate.context.namespace, &mandate.context.name);
            }
        }
        let fact = cluster_fact(&self.cluster, &self.name, &self.labels, lead);
        self.node.on_leading(lead, &fact);
        FollowingFigures::of(&self.member).observe(Some(lead));
        let shared_state = &self.member.shared_state;
        let before = shared_state.own_fact(&FactKey::Cluster);
        let has_same_term_and_readiness = matches!(&before, Some(Fact::Cluster(known)) if (known.term, known.ready) == (fact.term, fact.ready));
        shared_state.publish_fact(&FactKey::Cluster, Fact::Cluster(Box::new(fact)));
        if let Some(fact) = electorate_fact(lead, elector, now) {
            shared_state.publish_fact(&FactKey::Electorate, Fact::Electorate(Box::new(fact)));
        }
        if !has_same_term_and_readiness {
            // Publish at once: members have no leader until they receive these two facts.
            shared_state.flush_facts();
        }
        self.publish_brake(lead);
        self.publish_forgotten(lead);
    }

    fn publish_forgotten(&self, lead: &Lead) {
        let shared_state = &self.member.shared_state;
        if lead.forgotten_nodes().next().is_some() {
            let nodes = ForgottenNodes::of(lead.forgotten_nodes());
            shared_state.publish_fact(&FactKey::Forgotten, Fact::Extensions(Extensions::of(&nodes)));
        } else if shared_state.own_fact(&FactKey::Forgotten).is_some() {
            shared_state.publish(|state| {
                state.remove(&FactKey::Forgotten);
            });
        }
    }

    fn publish_brake(&self, lead: &Lead) {
        let mut braked = self.braked.lock();
        let Some(brake) = lead.brake() else {
            if braked.take().is_some() {
                self.member.shared_state.publish(|state| {
                    state.remove(&FactKey::Brake);
                });
            }
            return;
        };
        // Keep the wall time of a brake that was already published. A new brake gets the current time.
        let since = match *braked {
            Some((engaged_at, wall)) if engaged_at == brake.since => wall,
            _ => wall_now(),
        };
        *braked = Some((brake.since, since));
        let fact = brake_fact(lead, brake.missing, brake.held, since);
        self.member.shared_state.publish_fact(&FactKey::Brake, Fact::Brake(Box::new(fact)));
    }
}

fn elector_note(member: &Member, cluster: &ClusterName, note: ElectorNote) -> NewEvent {
    let name = |id: MemberId| {
        let view = member.shared_state.view(id).and_then(|view| view.member().map(|fact| fact.name.clone()));
        view.unwrap_or_else(|| {
            if id == member.shared_state.own.id {
                member.name.clone()
            } else {
                format!("the node with id {id}")
            }
        })
    };
    let voters = |electorate: &Electorate| {
        let mut names: Vec<String> = electorate.voters().map(|(voter, _)| name(voter.member)).collect();
        names.sort();
        format!("the voters are {}", names.join(", "))
    };
    let (kind, reason, message) = match note {
        ElectorNote::Elected(term) => (
            EventType::Normal,
            "Elected",
            format!("{} is the leader now, in term {}", member.name, term.number),
        ),
        ElectorNote::SteppedDown(term, why) => (
            EventType::Warning,
            "Resigned",
            format!("{} is no longer the leader, term {}: {why}", member.name, term.number),
        ),
        ElectorNote::HandedOver(term, successor, cause) => {
            let why = match cause {
                HandOverCause::NodeLeaves => "its node is cordoned or deleted",
                HandOverCause::AgentStops => "its agent stops",
            };
            let (own, successor) = (&member.name, name(successor.member));
            (
                EventType::Normal,
                "LeadHandedOver",
                format!("{own} ends term {} and hands leadership to {successor}, because {why}", term.number),
            )
        }
        ElectorNote::VoterLeft(voter, standing) => {
            let why = match standing {
                Standing::Gone => "was forgotten or deleted",
                Standing::Leaving | Standing::Staying => "is cordoned, and another can vote",
            };
            (
                EventType::Normal,
                "VoterLeft",
                format!("{} lost its vote, because its node {why}", name(voter.member)),
            )
        }
        ElectorNote::ElectorateChanged { electorate, added, removed } => {
            let added = added.map(|voter| format!("{} votes now; ", name(voter.member)));
            let removed = removed.map(|voter| format!("{} votes no longer; ", name(voter.member)));
            let change = added.or(removed).unwrap_or_default();
            (EventType::Normal, "ElectorateChanged", format!("{change}{}", voters(&electorate)))
        }
        ElectorNote::Imposed(electorate) => (
            EventType::Warning,
            "ElectorateReplaced",
            format!("by an operator's word {} votes alone; {}", member.name, voters(&electorate)),
        ),
        ElectorNote::BadSnapshot(why) => (
            EventType::Warning,
            "BadSnapshot",
            format!("records of the leader cannot be read and were ignored: {why}"),
        ),
    };
    NewEvent { kind, reason, object_kind: "Cluster", object: cluster.to_string(), message }
}
