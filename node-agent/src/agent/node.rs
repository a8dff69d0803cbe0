//! This node as SWM sees it: passes the decisions of ledger and lead to the runtime and the channels.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use codeco_actors::mdm::sources::OwnSources;
use codeco_actors::swm::{LocalNode, NodeActors};
use codeco_fabric::cores::shell::CoreMessage;
use codeco_fabric::supervision::{ChildRef, loop_child};
use codeco_placement::facts::RunDetails;
use codeco_placement::lead::Lead;
use codeco_placement::ledger::{Ledger, LedgerInput};
use codeco_placement::ranking::decision::Decision;
use codeco_protocol::gossip::ClusterFact;
use codeco_protocol::ids::{MemberId, ReplicaId};
use codeco_protocol::image_pulls::ImageNeeds;
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::Workload;
use tokio::sync::{mpsc, watch};

use super::channels::Carrier;
use super::deleted_nodes::LostNodes;
use super::workloads::{Workloads, WorkloadsMessage, workloads_child};
use crate::replica::RuntimeEvent;
use crate::runtime::{KubernetesRuntime, NodeCapacity};
use crate::scheduler::{CapacityHold, LeadScheduler};

/// The node of this agent.
pub(super) struct Node {
    workloads: Arc<Workloads>,
    actor: ChildRef<WorkloadsMessage>,
    carrier: Arc<Carrier>,
    declared_capacity: Resources,
    kubernetes: Option<Kubernetes>,
}

/// The parts that only a node of Kubernetes has.
struct Kubernetes {
    runtime: Arc<KubernetesRuntime>,
    scheduler: Arc<LeadScheduler>,
    lost_nodes: watch::Sender<LostNodes>,
    in_touch: watch::Sender<bool>,
}

impl Node {
    /// Returns the node and its actors. `events` are those of the runtime.
    pub(super) fn new(
        workloads: &Arc<Workloads>,
        events: mpsc::Receiver<RuntimeEvent>,
        carrier: &Arc<Carrier>,
        declared_capacity: Resources,
        kubernetes: Option<&Arc<KubernetesRuntime>>,
    ) -> (Self, NodeActors) {
        let (workloads_actor, actor) = workloads_child(workloads);
        let mut actors = NodeActors {
            before_ledger: vec![workloads_actor, workloads.events_child(events)],
            independent: workloads
                .hosts_child()
                .into_iter()
                .chain([workloads.source_paths_child()])
                .collect(),
        };
        let kubernetes = kubernetes.map(|runtime| {
            let (scheduler, scheduler_actor) = LeadScheduler::new(runtime.client());
            runtime.record_events_at(Arc::clone(&workloads.member));
            let capacity = runtime.watch_capacity();
            let workloads = Arc::clone(workloads);
            let forward = move || forward_capacity(capacity.clone(), Arc::clone(&workloads));
            actors.independent.extend([loop_child("capacity", forward), scheduler_actor]);
            Kubernetes {
                runtime: Arc::clone(runtime),
                scheduler: Arc::new(scheduler),
                lost_nodes: watch::Sender::default(),
                in_touch: watch::Sender::default(),
            }
        });
        let workloads = Arc::clone(workloads);
        (Self { workloads, actor, carrier: Arc::clone(carrier), declared_capacity, kubernetes }, actors)
    }

    /// Returns the scheduler that the lead runs in a Kubernetes cluster.
    pub(super) fn scheduler(&self) -> Option<Arc<LeadScheduler>> {
        self.kubernetes.as_ref().map(|kubernetes| Arc::clone(&kubernetes.scheduler))
    }

    /// Returns, in a Kubernetes cluster, the members that the lead on this node has lost, and whether a lead
    /// answers this node.
    pub(super) fn watch_cluster(&self) -> Option<(watch::Receiver<LostNodes>, watch::Receiver<bool>)> {
        self.kubernetes.as_ref().map(|it| (it.lost_nodes.subscribe(), it.in_touch.subscribe()))
    }

    fn send(&self, message: WorkloadsMessage) {
        // If the actor has failed, its supervisor also restarts the ledger, which then repeats its orders.
        let _ = self.actor.send(message);
    }
}

#[async_trait]
impl LocalNode for Node {
    async fn startup_inputs(&self, ledger: &Ledger) -> Result<Vec<LedgerInput>, String> {
        let capacity = match &self.kubernetes {
            Some(kubernetes) => kubernetes.runtime.watch_capacity().borrow().clone(),
            None => NodeCapacity { capacity: self.declared_capacity.clone(), ..NodeCapacity::default() },
        };
        let mut inputs = Vec::from(capacity_inputs(capacity));
        inputs.extend(self.workloads.startup_inputs(ledger).await?);
        Ok(inputs)
    }

    fn start(&self, mut workload: Workload) {
        self.carrier.prepare(&workload.replica, workload.token, &workload.spec);
        self.carrier.add_variables(&mut workload);
        self.send(WorkloadsMessage::Start(workload));
    }

    fn resize(&self, workload: Workload) {
        self.send(WorkloadsMessage::Resize(workload));
    }

    fn fetch_images(&self, lead: MemberId, replica: ReplicaId, needs: ImageNeeds) {
        self.workloads.fetch_images(lead, replica, needs);
    }

    fn stop(&self, replica: ReplicaId, token: Token) {
        self.send(WorkloadsMessage::Stop(replica, token));
    }

    fn extend_lease(&self, until: BootTime) {
        self.send(WorkloadsMessage::Lease(until));
    }

    fn run_details(&self, replica: &ReplicaId, token: Token) -> Option<RunDetails> {
        self.workloads.run_details(replica, token)
    }

    fn take_changed_runs(&self) -> BTreeSet<ReplicaId> {
        self.workloads.take_changed_runs()
    }

    fn on_copies_changed(&self, ledger: &Ledger, changed: &[&ReplicaId]) {
        self.carrier.follow(ledger, changed);
    }

    /// Holds the capacity reserved for a replica, so that foreign pods are not scheduled into it.
    fn on_decision(&self, decision: &Decision) {
        let (Some(kubernetes), Some(node), Some(token)) =
            (&self.kubernetes, &decision.chosen, decision.token)
        else {
            return;
        };
        kubernetes.scheduler.hold(CapacityHold {
            node: node.clone(),
            replica: decision.replica.clone(),
            token,
            resources: decision.resources.clone(),
        });
    }

    fn on_leading(&self, lead: &Lead, fact: &ClusterFact) {
        self.carrier.list_node_ports(&self.workloads.member, lead);
        if let Some(kubernetes) = &self.kubernetes {
            kubernetes.runtime.follow_lead(Some(lead));
            kubernetes.scheduler.set(Some(fact).filter(|fact| fact.ready));
            set_if_changed(&kubernetes.lost_nodes, LostNodes::of(lead));
        }
    }

    fn on_not_leading(&self) {
        if let Some(kubernetes) = &self.kubernetes {
            kubernetes.runtime.follow_lead(None);
            kubernetes.scheduler.set(None);
            set_if_changed(&kubernetes.lost_nodes, LostNodes::default());
        }
    }

    fn set_in_touch(&self, is_in_touch: bool) {
        if let Some(kubernetes) = &self.kubernetes {
            set_if_changed(&kubernetes.in_touch, is_in_touch);
        }
    }
}

fn set_if_changed<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|current| {
        let is_changed = *current != value;
        *current = value;
        is_changed
    });
}

/// Sends the ledger the node's capacity, foreign usage and taints, and again after each change.
async fn forward_capacity(mut capacity: watch::Receiver<NodeCapacity>, workloads: Arc<Workloads>) {
    let Some(ledger) = workloads.ledger.get() else { return };
    capacity.mark_changed();
    while capacity.changed().await.is_ok() {
        let Some(running) = ledger.running().await else { return };
        let latest = capacity.borrow_and_update().clone();
        OwnSources::of(&workloads.member).set_capacity(&latest.capacity);
        for input in capacity_inputs(latest) {
            // If the ledger fails now, it reads the current value when it restarts.
            let _ = running.send(CoreMessage::Input(input));
        }
    }
}

fn capacity_inputs(NodeCapacity { capacity, foreign, taints }: NodeCapacity) -> [LedgerInput; 2] {
    [LedgerInput::Capacity { capacity, foreign }, LedgerInput::Taints(taints)]
}
