//! The workload of a replica, as members exchange it. [`crate::api`] derives it from the manifest. Placement
//! reads its resources, its partition policy and its settings.

use std::fmt;
use std::sync::Arc;

use bincode::{Decode, Encode};

use crate::checkpoint::Checkpoint;
use crate::extension::Extensions;
use crate::ids::{AppName, Namespace, ReplicaId, ServiceName};
use crate::resources::Resources;
use crate::settings::Settings;
use crate::token::Token;
use crate::units::{BitsPerSecond, Micros};

/// Behaviour of a copy while its node is cut off from the lead or the home.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum PartitionPolicy {
    /// At most one copy runs; it needs a lease and is stopped when the lease ends.
    Fence,
    /// Runs without lease, also after a cold boot; a second copy may run for a while.
    Autonomous,
}

/// Restart policy for exited containers, as in Kubernetes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum RestartPolicy {
    /// Restart regardless of the exit status.
    Always,
    /// Only after a non-zero exit status.
    OnFailure,
    /// Never.
    Never,
}

/// One container of a replica. `Debug` omits the command, arguments and environment values, which may hold
/// passwords.
#[derive(Clone, PartialEq, Eq, Hash, Default, Encode, Decode)]
pub struct ContainerSpec {
    /// Name, unique within the replica.
    pub name: String,
    /// Image reference; only runtimes that pull images use it.
    pub image: String,
    /// Program and its first arguments; empty means the image's own.
    pub command: Vec<String>,
    /// Further arguments.
    pub args: Vec<String>,
    /// Environment, name and value. A variable whose name [`crate::compat::workload`] uses is in the pod spec
    /// alone.
    pub env: Vec<(String, String)>,
    /// Working directory; `None` is the image's or the runtime's own.
    pub working_dir: Option<String>,
    /// Requests of this container.
    pub requests: Resources,
}

impl fmt::Debug for ContainerSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, image, command: _, args: _, env, working_dir, requests } = self;
        let env: Vec<&str> = env.iter().map(|(name, _)| name.as_str()).collect();
        f.debug_struct("ContainerSpec")
            .field("name", name)
            .field("image", image)
            .field("env", &env)
            .field("working_dir", working_dir)
            .field("requests", requests)
            .finish_non_exhaustive()
    }
}

/// One-way traffic requirements from one service to another.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct ChannelSpec {
    /// Name within the application.
    pub name: String,
    /// Sending service.
    pub from: ServiceName,
    /// Receiving application; `None` is the same one.
    pub to_app: Option<AppName>,
    /// Receiving service.
    pub to: ServiceName,
    /// Port of the receiver.
    pub port: Option<u16>,
    /// True if bandwidth is reserved along the path.
    pub assured: bool,
    /// Minimum bandwidth, if the manifest sets one.
    pub bandwidth: Option<BitsPerSecond>,
    /// Maximum one-way delay, if the manifest sets one.
    pub delay_max: Option<Micros>,
}

impl ChannelSpec {
    /// Returns the service at the other end from `service`. Returns `None` if `service` is not an end, or the
    /// channel leaves the application.
    #[must_use]
    pub fn other_end(&self, service: &ServiceName) -> Option<&ServiceName> {
        match (*service == self.from, *service == self.to) {
            _ if self.to_app.is_some() => None,
            (true, false) => Some(&self.to),
            (false, true) => Some(&self.from),
            _ => None,
        }
    }

    /// Returns the bandwidth reserved along the channel's path.
    #[must_use]
    pub fn reserved_bandwidth(&self) -> Option<BitsPerSecond> {
        self.bandwidth.filter(|bandwidth| self.assured && bandwidth.0 > 0)
    }
}

/// Everything a node needs to run one replica. `Debug` leaves out the pod spec, which may hold a password.
/// [`crate::compat::workload`] has its encoding.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct WorkloadSpec {
    /// Namespace of the application.
    pub namespace: Namespace,
    /// Name of the application.
    pub app: AppName,
    /// Generation of the source specification; incremented on every change of the application.
    pub generation: u64,
    /// Containers, at least one.
    pub containers: Vec<ContainerSpec>,
    /// Restart policy for exited containers.
    pub restart: RestartPolicy,
    /// Time between the request to stop and the kill.
    pub stop_grace: Micros,
    /// The resources that the node reserves: the pod's effective requests.
    pub resources: Resources,
    /// Behaviour while the node is cut off.
    pub partition: PartitionPolicy,
    /// The pod spec as the user wrote it, in JSON. Fields that this project does not interpret are passed on
    /// unchanged.
    pub pod_spec_json: String,
    /// Time for which a cluster may keep running a copy without reaching the home; `None` is no limit.
    pub lost_after: Option<Micros>,
    /// The service's rules for leads and nodes. The clones for all its replicas share them.
    pub settings: Arc<Settings>,
    /// The checkpoint that an earlier copy has left.
    pub checkpoint: Option<Checkpoint>,
    /// Fields of later versions, which every member stores and passes on.
    pub extensions: Extensions,
}

impl WorkloadSpec {
    /// Returns `true` if the workload can run to completion.
    #[must_use]
    pub fn is_job(&self) -> bool {
        self.restart != RestartPolicy::Always
    }
}

impl fmt::Debug for WorkloadSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            namespace,
            app,
            generation,
            containers,
            restart,
            stop_grace,
            resources,
            partition,
            pod_spec_json: _,
            lost_after,
            settings,
            checkpoint,
            extensions,
        } = self;
        let mut fields = f.debug_struct("WorkloadSpec");
        fields
            .field("namespace", namespace)
            .field("app", app)
            .field("generation", generation)
            .field("containers", containers)
            .field("restart", restart)
            .field("stop_grace", stop_grace)
            .field("resources", resources)
            .field("partition", partition)
            .field("lost_after", lost_after);
        // Most workloads have none of these, and traces print a workload in every record.
        if **settings != Settings::default() {
            fields.field("settings", settings);
        }
        if let Some(checkpoint) = checkpoint {
            fields.field("checkpoint", checkpoint);
        }
        if !extensions.is_empty() {
            fields.field("extensions", extensions);
        }
        fields.finish_non_exhaustive()
    }
}

/// A replica as handed to a runtime.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Workload {
    /// The replica.
    pub replica: ReplicaId,
    /// The fencing token, which its processes receive.
    pub token: Token,
    /// The specification to run.
    pub spec: WorkloadSpec,
}

/// The replicas of a service that have no cluster for one reason. A home lists them for other members, and never
/// stores them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UnplacedReplicas {
    /// The name of the service.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The indices of the replicas.
    #[prost(uint32, repeated, tag = "2")]
    pub indices: Vec<u32>,
    /// The name of a [`crate::api::StatusReason`].
    #[prost(string, tag = "3")]
    pub reason: String,
    /// The evidence, which is only shown to users.
    #[prost(string, tag = "4")]
    pub message: String,
}

impl crate::extension::Content for UnplacedReplicas {
    const NUMBER: u16 = crate::extension::numbers::UNPLACED_REPLICAS;
}

/// The version of a service that served before its unfinished rollout. Its key in the journal is the service's name.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct LastGoodVersion {
    /// The service's specification as its home encodes it. It may contain passwords.
    #[prost(bytes = "vec", tag = "1")]
    pub service: Vec<u8>,
}

impl std::fmt::Debug for LastGoodVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LastGoodVersion").finish_non_exhaustive()
    }
}

impl crate::extension::Content for LastGoodVersion {
    const NUMBER: u16 = crate::extension::numbers::LAST_GOOD_VERSION;
}

/// The last good version of a replica whose update has stalled, for a failover without its home.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct FallbackVersion {
    /// The generation that has stalled.
    #[prost(uint64, tag = "1")]
    pub failed_generation: u64,
    /// The last good generation.
    #[prost(uint64, tag = "2")]
    pub generation: u64,
    /// Its specification without the in-place parts, and its node selector. It may contain passwords.
    #[prost(bytes = "vec", tag = "3")]
    contents: Vec<u8>,
    /// True if the update only waits for room, so that the newest version is still preferred where it fits.
    #[prost(bool, tag = "4")]
    pub awaits_room: bool,
}

impl FallbackVersion {
    /// Returns the fallback from `failed_generation` to `spec`.
    #[must_use]
    pub fn new(failed_generation: u64, spec: WorkloadSpec, node_selector: &[(String, String)]) -> Self {
        let (generation, contents) = (spec.generation, (spec.without_in_place_parts(), node_selector));
        let contents = bincode::encode_to_vec(contents, bincode::config::standard()).unwrap_or_default();
        Self { failed_generation, generation, contents, awaits_room: false }
    }

    /// Returns this fallback for an update that has not failed.
    #[must_use]
    pub fn awaiting_room(self) -> Self {
        Self { awaits_room: true, ..self }
    }

    /// Returns the specification and the node selector; `None` if they are damaged.
    #[must_use]
    pub fn contents(&self) -> Option<(WorkloadSpec, Vec<(String, String)>)> {
        let config = bincode::config::standard().with_limit::<{ crate::wire::MESSAGE_LEN_MAX }>();
        let ((spec, node_selector), _): ((WorkloadSpec, _), _) =
            bincode::decode_from_slice(&self.contents, config).ok()?;
        (spec.generation == self.generation && self.generation < self.failed_generation)
            .then_some((spec, node_selector))
    }
}

impl std::fmt::Debug for FallbackVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FallbackVersion").field("generation", &self.generation).finish_non_exhaustive()
    }
}

impl crate::extension::Content for FallbackVersion {
    const NUMBER: u16 = crate::extension::numbers::FALLBACK_VERSION;
}

/// The manifest that an automatic rollback would restore. Backups lack the history, so adopters need this.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct FallbackManifest {
    /// Its generation.
    #[prost(uint64, tag = "1")]
    pub generation: u64,
    /// The manifest as JSON. It may contain passwords.
    #[prost(bytes = "vec", tag = "2")]
    pub json: Vec<u8>,
}

impl std::fmt::Debug for FallbackManifest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FallbackManifest").field("generation", &self.generation).finish_non_exhaustive()
    }
}

impl crate::extension::Content for FallbackManifest {
    const NUMBER: u16 = crate::extension::numbers::FALLBACK_MANIFEST;
}

/// A new copy that starts beside the old one on its node. A node publishes one fact for each replica, so this is a
/// field of the old copy's fact.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message, serde::Serialize, serde::Deserialize)]
pub struct NextCopy {
    /// The number of its container restarts.
    #[prost(uint32, tag = "1")]
    pub restarts: u32,
}

impl crate::extension::Content for NextCopy {
    const NUMBER: u16 = crate::extension::numbers::NEXT_COPY;
}

/// A rollout that has stalled or failed. Its key in the journal is the service's name.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FailedRollout {
    /// The generation that it has rolled out.
    #[prost(uint64, tag = "1")]
    pub generation: u64,
    /// The clusters whose broken copies have stopped its waves.
    #[prost(string, repeated, tag = "2")]
    pub clusters: Vec<String>,
}

impl crate::extension::Content for FailedRollout {
    const NUMBER: u16 = crate::extension::numbers::FAILED_ROLLOUT;
}
