//! Tracks the agent's cluster: its current lead and the addresses of its members.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_fabric::cores::shell::CoreMessage;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::peers::LinksObserver;
use codeco_fabric::process::{Cadence, IntervalBounds, Member, Routine, routine_child};
use codeco_fabric::supervision::{ChildSpec, Policy};
use codeco_membership::Liveness;
use codeco_placement::election::elector::ElectorInput;
use codeco_placement::election::electorate::{Electorate, LeaderRank};
use codeco_placement::facts::{gossiped_electorate, gossiped_leader};
use codeco_placement::ledger::LedgerInput;
use codeco_protocol::api::EventType;
use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::ids::{ClusterName, Identity, MemberId, NodeName};
use codeco_protocol::token::Term;
use parking_lot::Mutex;

use super::compliance::ComplianceWatch;
use super::presence::PresenceFeed;
use super::sources::{SourceFeed, borders_input};
use super::{ElectorRef, LedgerRef, SwmConfig};

/// Maximum number of remembered peer addresses.
const PEERS_MAX: usize = 1_024;
const PEERS_FILE: &str = "peers.json";
/// The longest time for which a stopping lead waits for its successor. All other voters may be stopping too.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(2);

/// Reacts to membership changes and determines the cluster's lead.
pub struct AgentWatcher {
    member: Arc<Member>,
    cluster: ClusterName,
    name: NodeName,
    peers_file: PathBuf,
    elector_status: Arc<ElectorStatus>,
    highest: Mutex<HighestRank>,
}

/// The highest known rank of a leader, cached with the version of the shared state in which it was found.
#[derive(Debug, Default)]
struct HighestRank {
    rank: Option<LeaderRank>,
    checked_version: Option<u64>,
}

/// The state of this process's elector, the core that takes part in elections. Other actors read from it the
/// term in which it is leading, and its peers.
#[derive(Debug, Default)]
pub struct ElectorStatus(Mutex<(Option<LeaderRank>, Vec<MemberId>)>);

impl ElectorStatus {
    /// Sets the rank in which the elector is leading, and its peers: the members whose votes it may need, or
    /// that may need its vote. Returns `true` if anything changed.
    pub(super) fn set(&self, rank: Option<LeaderRank>, peers: Vec<MemberId>) -> bool {
        let mut status = self.0.lock();
        let changed = *status != (rank, peers.clone());
        *status = (rank, peers);
        changed
    }

    /// Returns the term in which this node leads its cluster.
    pub fn leading_term(&self) -> Option<Term> {
        self.leader_rank().map(|rank| rank.term)
    }

    fn leader_rank(&self) -> Option<LeaderRank> {
        self.0.lock().0
    }

    /// Returns `true` if this node leads, or is one of several voters.
    fn may_lead(&self) -> bool {
        let (rank, peers) = &*self.0.lock();
        rank.is_some() || !peers.is_empty()
    }

    fn peers(&self) -> Vec<MemberId> {
        self.0.lock().1.clone()
    }
}

impl AgentWatcher {
    pub(super) fn new(config: &SwmConfig, cluster: &ClusterName, member: &Arc<Member>) -> Self {
        Self {
            member: Arc::clone(member),
            cluster: cluster.clone(),
            name: config.name.clone(),
            peers_file: config.state.join(PEERS_FILE),
            elector_status: Arc::new(ElectorStatus::default()),
            highest: Mutex::default(),
        }
    }

    /// Returns the shared status of this process's elector.
    pub fn elector_status(&self) -> Arc<ElectorStatus> {
        Arc::clone(&self.elector_status)
    }

    /// Has this agent's elector hand the lead over before the process ends. Returns once another member leads, or
    /// after `HAND_OVER_WITHIN`; at once if this one does not lead, or has no other voter.
    pub async fn hand_over_lead(&self, elector: &ElectorRef) {
        let mut changes = self.member.shared_state.subscribe_fleet_changes();
        let is_told = elector.try_send(CoreMessage::Input(ElectorInput::Stopping)).is_ok();
        if !is_told || self.elector_status.leading_term().is_none() || self.elector_status.peers().is_empty()
        {
            return;
        }
        let own = self.member.shared_state.own.id;
        // The wait keeps this voter for the successor's election, so that it follows that lead after its restart.
        let succession =
            async { while self.lead().is_none_or(|lead| lead == own) && changes.changed().await.is_ok() {} };
        if tokio::time::timeout(HAND_OVER_WITHIN, succession).await.is_err() {
            tracing::info!("no other voter has taken over as leader");
        }
    }

    /// Returns the cluster's electorate, as published by the leader of the highest rank.
    fn electorate(&self) -> Option<(Term, Electorate)> {
        self.member.shared_state.with_views(|views| gossiped_electorate(views, &self.cluster))
    }
}

/// Returns the `configured` peers and those that the agent's last run saved in the folder `state`.
#[must_use]
pub fn remembered_peers(state: &std::path::Path, configured: &[SocketAddr]) -> Vec<SocketAddr> {
    let mut peers = configured.to_vec();
    if let Ok(text) = std::fs::read_to_string(state.join(PEERS_FILE))
        && let Ok(saved) = serde_json::from_str::<Vec<SocketAddr>>(&text)
    {
        peers.extend(saved.into_iter().take(PEERS_MAX));
    }
    peers
}

impl AgentWatcher {
    /// Returns the highest rank in which any member claims to lead this cluster.
    fn highest_published_rank(&self) -> Option<LeaderRank> {
        self.member.shared_state.with_views(|views| gossiped_leader(views, &self.cluster))
    }
}

impl LinksObserver for AgentWatcher {
    /// Returns the member that claims to lead this cluster in the highest known rank.
    fn lead(&self) -> Option<MemberId> {
        let (own, own_rank) = (self.member.shared_state.own.id, self.elector_status.leader_rank());
        let change_count = self.member.shared_state.fleet_change_count();
        let mut highest = self.highest.lock();
        if highest.checked_version != Some(change_count) {
            highest.rank = highest.rank.max(self.highest_published_rank());
            highest.checked_version = Some(change_count);
        }
        highest.rank = highest.rank.max(own_rank);
        // A term's owner is its lead. If that is this node but it no longer leads, there is no known lead.
        highest.rank.map(|rank| rank.term.owner).filter(|lead| *lead != own || own_rank.is_some())
    }

    /// Returns the members to stay connected to: the elector's peers and the lead.
    fn pinned_members(&self) -> Vec<MemberId> {
        let mut pinned = self.elector_status.peers();
        pinned.extend(self.lead());
        pinned
    }

    fn on_liveness_change(&self, member: &Identity, liveness: Liveness) {
        self.member.report_liveness(member.id, liveness);
    }

    fn on_cut_off(&self, cut_off: bool) {
        self.member.update(|fact| fact.cut_off = cut_off);
        let (kind, message) = if cut_off {
            (
                EventType::Warning,
                "cannot reach any other member: it is cut off, and keeps working as far as policies allow",
            )
        } else {
            (EventType::Normal, "reaches other members again")
        };
        self.member.events.record(NewEvent {
            kind,
            reason: "CutOff",
            object_kind: "Node",
            object: self.name.to_string(),
            message: message.into(),
        });
    }

    /// Called when another process runs under this member's identity and replaces this one.
    fn on_superseded(&self) {
        self.member.report_superseded("Node", "it takes no more leases, so its `fence` replicas end");
    }

    fn on_disowned(&self) {
        if let Some(ledger) = self.member.shared_state.router.cores().and_then(|cores| cores.ledger.as_ref())
        {
            // The next refusal makes up for a message that is dropped.
            let _ = ledger.try_send(CoreMessage::Input(LedgerInput::Disowned));
        }
    }

    fn on_peer_addresses(&self, peers: Vec<SocketAddr>) {
        let Ok(text) = serde_json::to_vec(&peers) else { return };
        // The file only speeds up the next start, so it is worth neither a sync nor a warning.
        if let Err(error) =
            atomic_file::replace(&self.peers_file, &text, atomic_file::ORDINARY, Durability::Unsynced)
        {
            tracing::debug!(%error, "the addresses of peers are not saved");
        }
    }
}

/// Builds the actor that passes each change of lead to the ledger and the router, and the published
/// electorate, the fleet's rules and classes, and the cluster's sources to the elector.
pub(super) fn follow_lead(
    watcher: &Arc<AgentWatcher>,
    presence: PresenceFeed,
    ledger: &LedgerRef,
    elector: &ElectorRef,
) -> ChildSpec {
    let intervals = IntervalBounds { min: Duration::from_millis(50), max: Duration::from_secs(1) };
    let cadence = Cadence::OnChange(intervals, vec![watcher.member.shared_state.subscribe_fleet_changes()]);
    let fresh = LeadFollower {
        watcher: Arc::clone(watcher),
        ledger: ledger.clone(),
        elector: elector.clone(),
        presence,
        sources: SourceFeed::new(&watcher.member),
        sent_rules: 0,
        sent_privacy: None,
        sent_classes: 0,
        compliance: ComplianceWatch::default(),
        sent_electorate: None,
    };
    routine_child("follow-lead", Policy::default(), cadence, move || fresh.clone())
}

/// It remembers a value only once a core has taken it, so that a failed send is repeated in the next round.
#[derive(Clone)]
struct LeadFollower {
    watcher: Arc<AgentWatcher>,
    ledger: LedgerRef,
    elector: ElectorRef,
    presence: PresenceFeed,
    sources: SourceFeed,
    sent_rules: u64,
    sent_privacy: Option<bool>,
    sent_classes: u64,
    compliance: ComplianceWatch,
    sent_electorate: Option<(Term, Electorate)>,
}

#[async_trait]
impl Routine for LeadFollower {
    async fn run(&mut self) -> Result<(), String> {
        let member = &self.watcher.member;
        let tell_elector = |input| self.elector.try_send(CoreMessage::Input(input)).is_ok();
        let tell_ledger = |input| self.ledger.try_send(CoreMessage::Input(input)).is_ok();
        let version = member.rules().version();
        if self.sent_rules != version && tell_elector(ElectorInput::Rules(member.rules().get())) {
            self.sent_rules = version;
        }
        let is_closed = member.shared_state.privacy().is_closed();
        if self.sent_privacy != Some(is_closed) && tell_elector(ElectorInput::Private(is_closed)) {
            self.sent_privacy = Some(is_closed);
        }
        let version = member.classes().version();
        if self.sent_classes != version && tell_elector(borders_input(member)) {
            self.sent_classes = version;
        }
        self.compliance.update(member);
        self.presence.update(&self.ledger, &self.elector);
        self.sources.update(&self.elector, self.watcher.elector_status.may_lead());
        let lead = self.watcher.lead();
        if let Some(lead) = lead {
            member.shared_state.router.set_lead(lead);
        }
        if member.fact().lead != lead && lead.is_none_or(|lead| tell_ledger(LedgerInput::LeadIs(lead))) {
            member.update(|fact| fact.lead = lead);
        }
        let gossiped = self.watcher.electorate();
        if let Some((_, electorate)) = &gossiped {
            member.shared_state.router.set_voters(electorate.voters().map(|(voter, _)| voter.member));
        }
        if self.sent_electorate != gossiped
            && let Some((term, electorate)) = gossiped.clone()
            && tell_elector(ElectorInput::GossipedElectorate { term, electorate })
        {
            self.sent_electorate = gossiped;
        }
        Ok(())
    }
}
