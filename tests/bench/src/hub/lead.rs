//! A stand-in for the lead and the ledger of a site with one node. It bids, accepts every offer, publishes
//! the facts of cluster, node and copies, and reminds the home of its mandates as a lead does. It journals
//! and runs nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use codeco_fabric::clock::wall_now;
use codeco_fabric::cores::shell::CoreMessage;
use codeco_fabric::mailbox::Tracked;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildRef, ChildSpec, Policy};
use codeco_placement::election::elector::Elector;
use codeco_placement::lead::remind_pause_max;
use codeco_protocol::demands::REGION_LABEL;
use codeco_protocol::gossip::{ClusterFact, Fact, FactKey, ReplicaFact, ReplicaState};
use codeco_protocol::ids::{ClusterName, Incarnation, MemberId, NodeName, ReplicaId};
use codeco_protocol::messages::{
    BidLine, ControlMessage, Demand, DrainOutlook, HeldPhase, NodeFacts, RunPhase,
};
use codeco_protocol::resources::Resources;
use codeco_protocol::sources::SOURCES_LABEL;
use codeco_protocol::token::{Attempt, Term, Token};
use codeco_protocol::units::{Bytes, MilliCpu};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::testbed::Error;

pub(super) const NODE_NAME: &str = "node-1";
/// The node's CPU, in millicores. A copy counts as one, whatever it requests.
const CPU: u64 = 64_000;

type Message = CoreMessage<Elector>;
/// The token and generation of each copy.
type Copies = BTreeMap<ReplicaId, (Token, u64)>;

/// A home ignores a report whose number it has seen.
static REPORT_COUNT: AtomicU64 = AtomicU64::new(0);

#[derive(Clone)]
struct Lead {
    member: Arc<Member>,
    cluster: ClusterName,
    region: &'static str,
    node: NodeName,
    term: Term,
}

/// Returns the stand-in as a supervised child, in the place of the member's elector. The handle ends its reminders.
pub(super) fn lead_child(
    member: &Arc<Member>,
    cluster: ClusterName,
    region: &'static str,
    policy: Policy,
) -> Result<(ChildSpec, ChildRef<Message>, AbortHandle), Error> {
    let term = Term { number: 1, owner: member.shared_state.own.id };
    let lead = Lead { member: Arc::clone(member), cluster, region, node: NodeName::new(NODE_NAME)?, term };
    let (spec, child) = ChildSpec::tracked("lead", policy, 1_024, move || (lead.clone(), ()));
    let reminders =
        tokio::spawn(schedule_reminders(child.clone(), member.shared_state.sessions.subscribe_changes()));
    Ok((spec, child, reminders.abort_handle()))
}

/// Wakes the stand-in when a lead would remind its home: less and less often while the hub stays connected.
async fn schedule_reminders(lead: ChildRef<Message>, mut sessions: watch::Receiver<u64>) {
    let mut changed_at = Instant::now();
    loop {
        let pause = remind_pause_max(changed_at.elapsed().into()).to_duration();
        match tokio::time::timeout(pause, sessions.changed()).await {
            Ok(Ok(())) => changed_at = Instant::now(),
            Ok(Err(_)) => return,
            Err(_) => drop(lead.try_send(CoreMessage::Wake)),
        }
    }
}

impl Lead {
    fn answer(&self, message: ControlMessage, copies: &mut Copies) -> Option<ControlMessage> {
        let (term, node) = (self.term, self.node.clone());
        match message.into_parts().0 {
            ControlMessage::BidRequest { request, demands, .. } => {
                let line = |demand: Demand| BidLine {
                    replica: demand.replica,
                    answer: Ok((copies.len() as f64, node.clone())),
                    filter_reasons: Vec::new(),
                    power: None,
                    cost: None,
                };
                let lines = demands.into_iter().map(line).collect();
                Some(ControlMessage::Bid { request, term, cluster: self.cluster.clone(), lines })
            }
            ControlMessage::Offer { epoch, mandate, replica, spec, .. } => {
                let (token, generation) =
                    (Token { epoch, mandate, term, attempt: Attempt(1) }, spec.generation);
                let run = RunPhase::Ready;
                if copies.insert(replica.clone(), (token, generation)) != Some((token, generation)) {
                    let state = ReplicaState {
                        held: HeldPhase::Committed,
                        run,
                        message: None,
                        pid: None,
                        restarts: 0,
                    };
                    let (namespace, app, since) = (spec.namespace, spec.app, wall_now());
                    let fact = ReplicaFact {
                        replica: replica.clone(),
                        namespace,
                        app,
                        generation,
                        token,
                        state,
                        since,
                    };
                    let key = FactKey::Replica(replica.clone());
                    self.member.shared_state.publish_fact(&key, Fact::Replica(Box::new(fact)));
                    self.publish(copies);
                }
                let (leaving, uplink) = (DrainOutlook::NotDraining, Default::default());
                Some(ControlMessage::Accepted {
                    term,
                    mandate,
                    replica,
                    generation,
                    node,
                    token,
                    run,
                    leaving,
                    number: REPORT_COUNT.fetch_add(1, Ordering::Relaxed),
                    uplink,
                })
            }
            ControlMessage::Recall { epoch, mandate, replica } => {
                copies.remove(&replica);
                self.member
                    .shared_state
                    .publish(|state| _ = state.remove(&FactKey::Replica(replica.clone())));
                self.publish(copies);
                Some(ControlMessage::Returned { term, epoch, mandate, replica })
            }
            _ => None,
        }
    }

    /// Publishes the facts of the cluster and its node.
    fn publish(&self, copies: &Copies) {
        let resources = |cpu| Resources::new(MilliCpu(cpu), Bytes(64 << 30));
        let (capacity, free) = (resources(CPU), resources(CPU.saturating_sub(copies.len() as u64)));
        let node = NodeFacts {
            name: self.node.clone(),
            incarnation: Incarnation(1),
            capacity: capacity.clone(),
            free: free.clone(),
            labels: vec![(SOURCES_LABEL.to_owned(), "true".to_owned())],
            power: None,
            cordoned: false,
            round_trips: Vec::new(),
            draining: false,
            coordinate: None,
            traits: Default::default(),
            taints: Vec::new(),
        };
        self.member.update(|fact| {
            (fact.lead, fact.term, fact.node) = (Some(self.term.owner), self.term, Some(node));
        });
        let cluster = ClusterFact {
            cluster: self.cluster.clone(),
            lead: self.node.clone(),
            term: self.term,
            ready: true,
            nodes_ready: 1,
            nodes: 1,
            nodes_lost: Vec::new(),
            capacity,
            free,
            mandates: u32::try_from(copies.len()).unwrap_or(u32::MAX),
            labels: vec![(REGION_LABEL.to_owned(), self.region.to_owned())],
            traits: Default::default(),
        };
        self.member.shared_state.publish_fact(&FactKey::Cluster, Fact::Cluster(Box::new(cluster)));
    }

    fn remind(&self, copies: &Copies) {
        let mut by_home = BTreeMap::<MemberId, Vec<_>>::new();
        for (replica, (Token { epoch, mandate, .. }, _)) in copies {
            let holds = ControlMessage::Holds {
                term: self.term,
                epoch: *epoch,
                mandate: *mandate,
                replica: replica.clone(),
            };
            by_home.entry(epoch.owner).or_default().push(holds);
        }
        for (home, reminders) in by_home {
            self.member.shared_state.router.send(home, reminders);
        }
    }
}

impl Actor for Lead {
    type Msg = Tracked<Message>;
    type State = Copies;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Self::Msg>, (): ()) -> Result<Copies, ActorProcessingErr> {
        self.publish(&Copies::new());
        Ok(Copies::new())
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        mut message: Self::Msg,
        copies: &mut Copies,
    ) -> Result<(), ActorProcessingErr> {
        match message.open() {
            CoreMessage::Deliver { from, messages, reply } => {
                let answers =
                    messages.into_iter().filter_map(|message| self.answer(message, copies)).collect();
                match reply {
                    // A caller that has timed out asks again.
                    Some(reply) => _ = reply.send(answers),
                    None => self.member.shared_state.router.send(from.id, answers),
                }
            }
            CoreMessage::Wake => self.remind(copies),
            _ => {}
        }
        Ok(())
    }
}
