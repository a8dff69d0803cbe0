//! Scheduling and Workload Migration on a node: its ledger, its part in elections, and the lead while it is
//! elected. The decisions themselves are made in [`codeco_placement`].
//!
//! | file | concept |
//! |---|---|
//! | `mod` | the subtree of actors, and what it needs of the node |
//! | `cores` | restores ledger and elector, and carries out their outputs |
//! | `watch` | follows the cluster's lead |
//! | `presence` | tells the cores who is alive, so that they may rest |
//! | `sources` | tells the elector the sources of the cluster's nodes |
//! | `rebalancing` | plans moves on the lead |
//! | `reasons` | keeps the decisions about this node's copies, and answers for them |

mod compliance;
mod cores;
mod kept_events;
mod lead_events;
mod presence;
pub mod reasons;
mod rebalancing;
mod sources;
mod watch;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use codeco_fabric::cores::shell::{CoreMessage, core_child};
use codeco_fabric::peers::LinksObserver as _;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildRef, ChildSpec, Policy, Strategy, SupervisorSpec, subtree};
use codeco_membership::RingConfig;
use codeco_placement::election::elector::Elector;
use codeco_placement::facts::RunDetails;
use codeco_placement::lead::Lead;
use codeco_placement::ledger::{Ledger, LedgerInput};
use codeco_placement::ranking::decision::Decision;
use codeco_placement::rules::lease::LeaseConfig;
use codeco_protocol::demands::NodeTraits;
use codeco_protocol::gossip::ClusterFact;
use codeco_protocol::ids::{ClusterName, MemberId, NodeName, ReplicaId};
use codeco_protocol::image_pulls::ImageNeeds;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BitsPerSecond, BootTime, Micros, MilliWatts};
use codeco_protocol::usage::Use;
use codeco_protocol::workload::Workload;
use parking_lot::Mutex;

use crate::acm::parcels::Deliveries;

pub use cores::{found_electorate, set_journals_aside};
pub(crate) use kept_events::keep_events;
pub use rebalancing::Rebalancer;
pub use sources::FollowingFigures;
pub use watch::{AgentWatcher, ElectorStatus, remembered_peers};

/// A reference to this node's ledger.
pub type LedgerRef = ChildRef<CoreMessage<Ledger>>;
/// A reference to this node's elector: the core that takes part in elections, and runs the lead while elected.
pub type ElectorRef = ChildRef<CoreMessage<Elector>>;

/// Changes with the ledger's copies, and with its capacity and free resources, which are its value.
pub type RoomChanges = tokio::sync::watch::Receiver<(Use, Use)>;

/// The settings of SWM on a node.
#[derive(Debug, Clone)]
pub struct SwmConfig {
    /// Folder of the journals.
    pub state: PathBuf,
    /// The node's name.
    pub name: NodeName,
    /// Its cluster.
    pub cluster: ClusterName,
    /// The labels that it gives its cluster while it leads.
    pub cluster_labels: Vec<(String, String)>,
    /// Its declared power when idle and at full load.
    pub power: Option<(MilliWatts, MilliWatts)>,
    /// Its declared properties.
    pub traits: NodeTraits,
    /// Capacity of its cluster's uplink.
    pub uplink: Option<BitsPerSecond>,
    /// The timing of leases.
    pub lease: LeaseConfig,
    /// The base of the timers that no `fence` copy relies on; `None` for the lease.
    pub failover: Option<Micros>,
    /// The timing of the failure detector.
    pub membership: RingConfig,
    /// Time that a lead waits for a node that restarts.
    pub restart_grace: Micros,
    /// True on Kubernetes, where the applications of a namespace share the names of Services.
    pub shares_service_names: bool,
    /// True if a lead asks an autoscaler for nodes.
    pub may_grow: bool,
    /// Maximum rate at which a lead replaces replicas.
    pub moves_per_second: u64,
    /// Maximum number of automatic moves in an hour.
    pub moves_per_hour: u32,
    /// Interval between searches for better places.
    pub rebalance_every: Micros,
}

/// The machine and runtime on which SWM's decisions take effect. Only [`Self::startup_inputs`] may wait: the
/// cores' actors call the others.
#[async_trait]
pub trait LocalNode: Send + Sync {
    /// Returns the node's capacity and its copies, for a ledger that starts.
    ///
    /// # Errors
    /// The copies are unknown. The ledger then does not start.
    async fn startup_inputs(&self, ledger: &Ledger) -> Result<Vec<LedgerInput>, String>;
    /// Starts a copy.
    fn start(&self, workload: Workload);
    /// Gives a running copy the weights and requests of its changed promise.
    fn resize(&self, workload: Workload);
    /// Begins to pull the images of a replica's next copy, and tells `lead` how far that is.
    fn fetch_images(&self, lead: MemberId, replica: ReplicaId, needs: ImageNeeds);
    /// Stops a copy.
    fn stop(&self, replica: ReplicaId, token: Token);
    /// Lets the copies that need a lease run until this time.
    fn extend_lease(&self, until: BootTime);
    /// Returns what users are shown of a running copy.
    fn run_details(&self, replica: &ReplicaId, token: Token) -> Option<RunDetails>;
    /// Returns the replicas whose [`Self::run_details`] may have changed since the last call.
    fn take_changed_runs(&self) -> BTreeSet<ReplicaId>;
    /// Called when the copies of these replicas have come, changed or gone.
    fn on_copies_changed(&self, ledger: &Ledger, changed: &[&ReplicaId]);
    /// Called with each placement that this node decides as the lead.
    fn on_decision(&self, decision: &Decision);
    /// Called when the lead on this node publishes its cluster's state.
    fn on_leading(&self, lead: &Lead, fact: &ClusterFact);
    /// Called while this node is not the lead.
    fn on_not_leading(&self);
    /// Called after each step of the ledger, with `true` if a lead answers this node.
    fn set_in_touch(&self, is_in_touch: bool);
}

/// The actors of SWM that need the node's runtime.
#[derive(Debug)]
pub struct NodeActors {
    /// Those between runtime and ledger. The ledger restarts with each, and so lists the copies anew and
    /// repeats its orders.
    pub before_ledger: Vec<ChildSpec>,
    /// Those that restart alone, such as the scheduler of pods.
    pub independent: Vec<ChildSpec>,
}

/// The subtree `swm`, and the references to its parts.
pub struct Swm {
    /// The subtree.
    pub child: ChildSpec,
    /// The node's ledger.
    pub ledger: LedgerRef,
    /// Tells of changes in the ledger.
    pub room_changes: RoomChanges,
    /// The node's elector.
    pub elector: ElectorRef,
    /// The source of the cluster's lead.
    pub watcher: Arc<AgentWatcher>,
    /// Plans moves on request.
    pub rebalancer: Arc<Rebalancer>,
}

impl Swm {
    /// Builds the subtree: `elector`, `node` with `ledger`, `rebalancer`, `follow-lead` and `reasons`.
    #[must_use]
    pub fn new(
        config: &SwmConfig,
        member: &Arc<Member>,
        node: &Arc<dyn LocalNode>,
        actors: NodeActors,
    ) -> Self {
        let policy = Policy::default();
        let router = &member.shared_state.router;
        let watcher = Arc::new(AgentWatcher::new(config, &config.cluster, member));

        let lead_source = Arc::clone(&watcher);
        let restore = cores::restore_ledger(config, member, node, Arc::new(move || lead_source.lead()));
        let (room, room_changes) = tokio::sync::watch::channel(Default::default());
        let effects = cores::LedgerEffects {
            room,
            member: Arc::clone(member),
            node: Arc::clone(node),
            published: Mutex::default(),
            reasons: reasons::KeptReasons::of(member),
            deliveries: Deliveries::of(member),
        };
        let (ledger_actor, ledger) = core_child(policy, restore, Arc::clone(router), Arc::new(effects));
        // Each retry of these actors starts the ledger, which asks for a lease. Unless that lease can run out before the
        // next retry, the leader never declares the node lost, and its replicas never move.
        let retry_after = Micros(config.lease.wait_out().0.saturating_mul(2));
        let node_actors = actors.before_ledger.into_iter().chain([ledger_actor]);
        let node_actors = node_actors.map(|actor| actor.retry_after_at_least(retry_after)).collect();

        let (drained, drains) = tokio::sync::watch::channel(0);
        let effects = cores::ElectorEffects {
            member: Arc::clone(member),
            cluster: config.cluster.clone(),
            name: config.name.clone(),
            labels: config.cluster_labels.clone(),
            elector_status: watcher.elector_status(),
            deliveries: Deliveries::of(member),
            scalers: crate::pdlc::scaling::Scalers::of(member),
            braked: Mutex::default(),
            node: Arc::clone(node),
            drained,
            published: Mutex::default(),
        };
        let restore = cores::restore_elector(config, member, &config.cluster);
        let (elector_actor, elector) = core_child(policy, restore, Arc::clone(router), Arc::new(effects));

        let rebalancer = Arc::new(Rebalancer::new(
            member,
            config.cluster.clone(),
            elector.clone(),
            watcher.elector_status(),
            (config.rebalance_every, config.moves_per_hour),
        ));
        let mut children = vec![
            elector_actor,
            SupervisorSpec::new("node", Strategy::RestForOne, node_actors).into_child(policy),
            rebalancer.child(policy, drains),
            watch::follow_lead(&watcher, presence::PresenceFeed::new(config, member), &ledger, &elector),
            reasons::keeper_child(member),
        ];
        children.extend(actors.independent);
        Self { child: subtree("swm", children), ledger, room_changes, elector, watcher, rebalancer }
    }
}
