//! Tracks the agent's cluster: its current lead and the addresses of its members.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use codeco_actors::evidence::Note;
use codeco_actors::fabric::Watcher;
use codeco_actors::process::{Member, Pace, PeriodicMessage, following_child};
use codeco_actors::supervision::{ChildRef, ChildSpec, Policy};
use codeco_actors::swm::actor::CoreMessage;
use codeco_membership::Liveness;
use codeco_placement::election::elector::{Elector, ElectorInput};
use codeco_placement::election::electorate::Electorate;
use codeco_placement::ledger::{Ledger, LedgerInput};
use codeco_placement::telling::{heard_electorate, heard_term};
use codeco_protocol::api::EventType;
use codeco_protocol::ids::{ClusterName, Identity, MemberId, NodeName};
use codeco_protocol::token::Term;
use futures::FutureExt as _;

use super::options::AgentConfig;

/// Maximum number of remembered peer addresses.
const PEERS_MAX: usize = 1_024;
const PEERS_FILE: &str = "peers.json";

/// Reacts to membership changes and determines the cluster's lead.
pub(super) struct AgentWatcher {
    member: Arc<Member>,
    cluster: ClusterName,
    name: NodeName,
    peers_file: PathBuf,
    seat: Arc<Seat>,
    known: Mutex<HighestTerm>,
}

/// The highest known term, cached with the version of the shared state in which it was found.
#[derive(Debug, Default)]
struct HighestTerm {
    term: Option<Term>,
    looked_at: Option<u64>,
}

/// The state of this process's elector, shared with other actors.
#[derive(Debug, Default)]
pub(super) struct Seat(Mutex<(Option<Term>, Vec<MemberId>)>);

impl Seat {
    /// Sets the term in which the elector is leading, and its peers: the members whose votes it may need, or
    /// that may need its vote. Returns `true` if anything changed.
    pub(super) fn set(&self, office: Option<Term>, peers: Vec<MemberId>) -> bool {
        let mut seat = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let news = *seat != (office, peers.clone());
        *seat = (office, peers);
        news
    }

    pub(super) fn office(&self) -> Option<Term> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).0
    }

    fn peers(&self) -> Vec<MemberId> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).1.clone()
    }
}

impl AgentWatcher {
    pub(super) fn new(config: &AgentConfig, cluster: &ClusterName, member: &Arc<Member>) -> Self {
        Self {
            member: Arc::clone(member),
            cluster: cluster.clone(),
            name: config.name.clone(),
            peers_file: config.state.join(PEERS_FILE),
            seat: Arc::new(Seat::default()),
            known: Mutex::default(),
        }
    }

    /// Returns the shared status of this process's elector.
    pub(super) fn seat(&self) -> Arc<Seat> {
        Arc::clone(&self.seat)
    }

    /// Returns the cluster's electorate, as published by the lead with the highest term.
    fn electorate(&self) -> Option<(Term, Electorate)> {
        self.member.commons.with_views(|views| heard_electorate(views, &self.cluster))
    }
}

/// Returns the configured peers and those saved by the agent's last run.
pub(super) fn remembered_peers(config: &AgentConfig) -> Vec<SocketAddr> {
    let mut peers = config.peers.clone();
    if let Ok(text) = std::fs::read_to_string(config.state.join(PEERS_FILE))
        && let Ok(known) = serde_json::from_str::<Vec<SocketAddr>>(&text)
    {
        peers.extend(known.into_iter().take(PEERS_MAX));
    }
    peers
}

impl AgentWatcher {
    /// Returns the highest term in which any member claims to lead this cluster.
    fn heard(&self) -> Option<Term> {
        self.member.commons.with_views(|views| heard_term(views, &self.cluster))
    }
}

impl Watcher for AgentWatcher {
    /// Returns the member that claims to lead this cluster in the highest known term.
    fn lead(&self) -> Option<MemberId> {
        let (own, office) = (self.member.commons.own.id, self.seat.office());
        let number = self.member.commons.known_number();
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.looked_at != Some(number) {
            known.term = known.term.max(self.heard());
            known.looked_at = Some(number);
        }
        known.term = known.term.max(office);
        known.term.map(|term| term.owner).filter(|lead| *lead != own || office.is_some())
    }

    fn kept(&self) -> Vec<MemberId> {
        let mut kept = self.seat.peers();
        kept.extend(self.lead());
        kept
    }

    fn changed(&self, member: &Identity, liveness: Liveness) {
        let kind = match liveness {
            Liveness::Alive | Liveness::Left => EventType::Normal,
            Liveness::Suspect | Liveness::Dead => EventType::Warning,
        };
        let name = self.member.commons.view(member.id).and_then(|view| view.member().map(|f| f.name.clone()));
        self.member.events.tell(Note {
            kind,
            reason: "MemberChanged",
            object_kind: "Member",
            object: match (member.cluster(), name) {
                (Some(cluster), Some(name)) => format!("{cluster}/{name}"),
                (None, Some(name)) => name,
                (_, None) => member.to_string().trim_start_matches('/').to_owned(),
            },
            message: format!("is {liveness:?} as seen from {}/{}", self.cluster, self.name).to_lowercase(),
        });
    }

    fn cut_off(&self, cut_off: bool) {
        self.member.update(|fact| fact.cut_off = cut_off);
        let (kind, message) = if cut_off {
            (
                EventType::Warning,
                "hears no other member: it is cut off, and decides and runs on as far as it may",
            )
        } else {
            (EventType::Normal, "hears other members again")
        };
        self.member.events.tell(Note {
            kind,
            reason: "CutOff",
            object_kind: "Node",
            object: self.name.to_string(),
            message: message.into(),
        });
    }

    fn superseded(&self) {
        self.member.note_superseded("Node", "it takes no more leases, so its `fence` replicas end");
    }

    fn peers_known(&self, peers: Vec<SocketAddr>) {
        // The file only speeds up the next start, so errors are ignored.
        if let Ok(text) = serde_json::to_string(&peers) {
            let temporary = self.peers_file.with_extension("new");
            if std::fs::write(&temporary, text).is_ok() {
                let _ = std::fs::rename(&temporary, &self.peers_file);
            }
        }
    }
}

/// Builds the actor that passes each change of lead to the ledger and the router, and the published
/// electorate to the elector.
pub(super) fn follow_lead(
    watcher: &Arc<AgentWatcher>,
    member: &Arc<Member>,
    ledger: &ChildRef<CoreMessage<Ledger>>,
    elector: &ChildRef<CoreMessage<Elector>>,
    policy: Policy,
) -> (ChildSpec, ChildRef<PeriodicMessage>) {
    let (watcher, member) = (Arc::clone(watcher), Arc::clone(member));
    let (ledger, elector) = (ledger.clone(), elector.clone());
    let told = Arc::new(Mutex::new(None));
    let pace = Pace { least: Duration::from_millis(50), most: Duration::from_secs(1) };
    let follows = vec![member.commons.follow_known()];
    following_child("follow-lead", policy, pace, follows, move || {
        let (watcher, member) = (Arc::clone(&watcher), Arc::clone(&member));
        let (ledger, elector, told) = (ledger.clone(), elector.clone(), Arc::clone(&told));
        async move {
            let lead = watcher.lead();
            if let Some(lead) = lead {
                member.commons.post.set_lead(lead);
            }
            if member.fact().lead != lead
                && lead
                    .is_none_or(|lead| ledger.try_send(CoreMessage::Input(LedgerInput::LeadIs(lead))).is_ok())
            {
                member.update(|fact| fact.lead = lead);
            }
            let electorate = watcher.electorate();
            let mut told = told.lock().unwrap_or_else(PoisonError::into_inner);
            if *told != electorate
                && let Some((term, voters)) = electorate.clone()
                && elector
                    .try_send(CoreMessage::Input(ElectorInput::Heard { term, electorate: voters }))
                    .is_ok()
            {
                *told = electorate;
            }
            Ok(())
        }
        .boxed()
    })
}
