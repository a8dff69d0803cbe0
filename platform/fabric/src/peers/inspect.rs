//! Inspection requests: queries and commands that one member sends to another, each on its own stream.

use std::time::Duration;

use async_trait::async_trait;
use bincode::{Decode, Encode};
use codeco_protocol::api::{ExecStep, LogMark};
use codeco_protocol::ids::{AppName, ClusterName, Identity, MemberId, Namespace, ReplicaId, ServiceName};
use codeco_protocol::usage::ServiceKey;
use codeco_protocol::wire::{Opaque, WireError, WireMessage};
use codeco_transport::{PeerConnection, StreamKind};

use crate::process::Fault;

/// Total timeout of a request.
const DEADLINE: Duration = Duration::from_secs(2);
/// The same for slow requests: a page of a log, for which a kubelet may read its whole file, and a rebalancing
/// search, which takes a minimum number of steps however busy its node is.
const SLOW_DEADLINE: Duration = Duration::from_secs(15);

/// A request to another member.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum InspectRequest {
    /// Lists the member's events, as JSON.
    Events,
    /// Lists the member's decisions about one application, or about all, as JSON.
    Decisions(Option<(Namespace, AppName)>),
    /// Lists the member's actors, as JSON.
    Actors,
    /// The end of a container's log.
    Logs {
        /// The replica.
        replica: ReplicaId,
        /// The container; `None` is the first.
        container: Option<String>,
        /// Maximum number of bytes.
        tail_bytes: u32,
    },
    /// Makes an actor panic; only where faults are enabled.
    Panic {
        /// The actor's path, or its last part.
        actor: String,
        /// Number of panics.
        times: u32,
    },
    /// Requests a certificate for the caller's own identity, for a new key or the old one.
    Renew {
        /// PKCS#10 request, DER.
        signing_request: Vec<u8>,
    },
    /// A fault of the process or its network; only where faults are enabled.
    Fault(Fault),
    /// Cordons, drains or uncordons the node. Answered once the change is persisted.
    Maintenance(codeco_placement::ledger::Maintenance),
    /// Asks the lead to remove ("unenrol") a node from its cluster. Answered once the change is persisted.
    Unenrol {
        /// The node.
        node: MemberId,
        /// True if an operator asserts that none of the node's copies runs.
        forced: bool,
    },
    /// Makes the receiver forget a member.
    Forget(MemberId),
    /// Lists the member's links, as JSON.
    Links,
    /// Runs the member's health checks and returns the results as JSON.
    Doctor,
    /// An operator's order: a majority of the voters is permanently lost, and the receiver becomes the only
    /// voter.
    ReplaceElectorate {
        /// Highest electorate version of the cluster that the caller has seen.
        version: u64,
        /// Highest term of the cluster that the caller has seen.
        term: codeco_protocol::token::Term,
    },
    /// Returns the signed list of authorities and revocations that the member uses. Any member may ask.
    Trust,
    /// Returns the start of the member's current life: eight bytes, little-endian. No supported release asks,
    /// because the hello carries the value.
    Life,
    /// Lists the applications that the member owns, after the given uid:
    /// `AppPages`.
    Apps(Option<codeco_protocol::ids::AppUid>),
    /// An operator's assertion to the lead that the missing nodes that engaged its brake are gone. Returns
    /// the number of replicas that are placed again: eight bytes, little-endian.
    ReleaseBrake,
    /// Stops the node permanently: it announces its departure and its process exits. Refused unless the node
    /// is drained and has no copies left.
    Leave,
    /// Asks the lead for the placements it would have chosen for pods that another scheduler places, as JSON.
    Shadow,
    /// Asks the lead for a rebalancing plan for its cluster, as JSON
    /// (`RebalanceView`).
    Rebalance {
        /// True if the moves are to be started.
        apply: bool,
        /// Maximum number of moves.
        moves: u32,
    },
    /// A container's log from a mark (a position in it) on: a line with the next mark, then the bytes.
    FollowLogs {
        /// The replica.
        replica: ReplicaId,
        /// The container; `None` is the first.
        container: Option<String>,
        /// Maximum number of bytes if there is no mark yet.
        tail_bytes: u32,
        /// The end of the last answer.
        after: Option<LogMark>,
    },
    /// Starts a command in a replica, or fetches more of its output; answered with an
    /// [`ExecView`](codeco_protocol::api::ExecView) in JSON.
    Exec(ReplicaId, ExecStep),
    /// Returns the fleet's rules as the authority signed them. Any member may ask.
    Rules,
    /// A request that a person made through the sender's API.
    ForPerson {
        /// The proof of the person's token, made for the sender.
        proof: String,
        /// The request, encoded. Bytes keep a sender from nesting it without bound.
        request: Vec<u8>,
    },
    /// Reads the member's audit trail with a query in JSON, as JSON.
    Audit(String),
    /// A hub's order to a home to delete one of its applications.
    Delete(Namespace, AppName),
    /// Lists the channels that begin on the node, as JSON.
    Channels,
    /// Measures the bandwidth to another node. Answered in JSON, with `null` until the measurement has ended.
    Measure(codeco_protocol::channels::Agent),
    /// An operator's order that every home must obey. Returns the number of replicas or brakes that it has
    /// released: eight bytes, little-endian.
    Home(HomeOrder),
    /// Lists the node's runs of jobs, of one namespace and one application or of all, as JSON.
    Runs(Option<Namespace>, Option<AppName>),
    /// Returns the live use of the node's copies, of one namespace and one application or of all, as a
    /// [`UsageReport`](codeco_protocol::usage::UsageReport) in JSON.
    Usage(Option<Namespace>, Option<AppName>),
    /// Returns a page of the profiles that the member knows, as a
    /// [`ProfileBatch`](codeco_protocol::usage::ProfileBatch).
    Profiles {
        /// Only those of this namespace.
        namespace: Option<Namespace>,
        /// Only those of applications with this name.
        app: Option<AppName>,
        /// The last service of the page before.
        after: Option<ServiceKey>,
    },
    /// Gives the member's learner a [`ProfileBatch`](codeco_protocol::usage::ProfileBatch), and is answered with the
    /// one that grants its wishes.
    ShareProfiles(Opaque),
    /// Describes the receiver's cluster, from the node after this one on, and its connections to other clusters.
    Site(Option<MemberId>),
    /// Asks an agent to pass a request on. Answered with the last member's [`InspectReply`], encoded.
    PassOn {
        /// The members that follow the receiver. The last one answers.
        route: Vec<MemberId>,
        /// The request, encoded.
        request: Vec<u8>,
    },
    /// Lists the events that match an [`EventQuery`](crate::evidence::EventQuery) in JSON, as JSON.
    SelectEvents(String),
    /// Gives the receiver a list of its lead's events in JSON, so that they outlast the lead.
    KeepEvents(String),
    /// Reads the member's log of changes with a query in JSON, and returns its own cluster's part, as JSON.
    Changes(String),
    /// Looks at the member's actors, or restarts one.
    Actor(ActorRequest),
    /// Returns a list of decisions, as JSON.
    Choices(ChoicesRequest),
    /// Asks the lead for the filters that its nodes fail now, as JSON.
    JudgeNodes(Box<codeco_placement::lead::NodeQuestion>),
    /// Returns a piece of a parcel, if the sender may have it.
    Parcel(ParcelRequest),
    /// A lead asks a hub for its cluster's standing join token. Answered with a [`StandingAnswer`] in JSON.
    StandingToken {
        /// The id of the token that the cluster has.
        held: Option<u64>,
    },
    /// Asks the lead for the nodes that it has lost, as JSON.
    LostNodes,
    /// Returns the classes of sources as the authority signed them. Any member may ask.
    Classes,
    /// Lists a lead's scalers, as JSON.
    Scalers(ScalersQuery),
    /// A request of a scaler within its cluster.
    Scaling(codeco_protocol::scaling::ScalingRequest),
    /// A summer's call in a federated round, and the site's answer, both as `codeco-federation` encodes them.
    Federate(Opaque),
    /// Looks at a lead's versions of the load model, or restores one.
    Models(ModelsRequest),
    /// Lists the addresses of the node's copies and exposed ports, of one namespace and one application or of all, as
    /// JSON.
    Endpoints(Option<Namespace>, Option<AppName>),
    /// Returns the page of a log that a [`LogSelection`](codeco_protocol::api::LogSelection) in JSON names, as JSON.
    LogPage(ReplicaId, String),
    /// Asks the leader for the scheduled jobs that wait for their next time, as JSON.
    ScheduledJobs,
}

/// A request about the versions of the load model. Each is answered in JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum ModelsRequest {
    /// Lists them, the current one first.
    List,
    /// Returns this version, or the current one, with its weights.
    Export(Option<u64>),
    /// An operator's order to make the weights of this version active.
    Promote(u64),
    /// The same for the parent of the current version.
    RollBack,
}

/// A selection of a lead's scalers.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ScalersQuery {
    /// Only those of this namespace.
    pub namespace: Option<Namespace>,
    /// Only those of applications with this name.
    pub app: Option<AppName>,
    /// Only that of this service, with its plot.
    pub plotted: Option<codeco_protocol::ids::ServiceName>,
}

/// A hub's answer about a standing join token. It has no `Debug`, because a token is a secret.
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum StandingAnswer {
    /// The cluster's token is still good.
    Keep,
    /// The text of a token that replaces it.
    New(String),
    /// The hub cannot tell now, for this reason.
    Later(String),
}

/// A request for a piece of a parcel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct ParcelRequest {
    /// The parcel.
    pub digest: codeco_protocol::objects::Digest,
    /// The number of bytes before the piece.
    pub offset: u32,
    /// Maximum length of the piece in bytes.
    pub len_max: u32,
}

/// A request about the actors of a member.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum ActorRequest {
    /// Returns the few figures of each actor by which a fleet's are ranked, as JSON.
    Digest,
    /// Returns all that is known of the actors, as JSON.
    Tree,
    /// An operator's order to restart the actor with this path, or this end of a path.
    Restart(String),
    /// Lists the hubs that the member knows, as JSON. Hubs have no connection to each other, and ask a node.
    Hubs,
}

impl InspectRequest {
    /// Returns `true` for a view that a node gives to the nodes of other clusters too. Only such a request may be
    /// passed on to another cluster, because its receiver then sees the last member on the way as its sender.
    #[must_use]
    pub fn crosses_clusters(&self) -> bool {
        matches!(
            self,
            Self::Events
                | Self::SelectEvents(_)
                | Self::Site(_)
                | Self::Changes(_)
                | Self::Apps(_)
                | Self::Usage(..)
                | Self::Decisions(_)
                | Self::Choices(ChoicesRequest::ById(..) | ChoicesRequest::Kept(..))
                | Self::JudgeNodes(_)
                | Self::Actors
                | Self::Actor(ActorRequest::Digest | ActorRequest::Tree)
                | Self::Channels
                | Self::Endpoints(..)
                | Self::Scalers(_)
                | Self::ScheduledJobs
                | Self::Runs(..)
        )
    }

    /// Returns the time that the request may take.
    fn deadline(&self) -> Duration {
        let is_slow = |request: &Self| matches!(request, Self::LogPage(..) | Self::Rebalance { .. });
        let is_slow = match self {
            Self::ForPerson { request, .. } => {
                codeco_protocol::wire::decode::<Self>(request).is_ok_and(|it| is_slow(&it))
            }
            request => is_slow(request),
        };
        if is_slow { SLOW_DEADLINE } else { DEADLINE }
    }
}

/// A request for single decisions.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum ChoicesRequest {
    /// A node asks the lead that placed these copies for their choices of node and of cluster.
    OfLead(Vec<PlacedCopy>),
    /// That lead asks the home for its choices of the lead's cluster.
    OfHome(Vec<PlacedCopy>),
    /// The decision with this id, if it is about this namespace.
    ById(Namespace, codeco_protocol::ids::DecisionId),
    /// The next page of those that a node keeps about its copies of an application, behind a service and an index.
    Kept(Namespace, AppName, Option<(ServiceName, u32)>),
}

/// A copy, with the names by which decisions know it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct PlacedCopy {
    /// Namespace of its application.
    pub namespace: Namespace,
    /// Name of its application.
    pub app: AppName,
    /// Its replica.
    pub replica: ReplicaId,
    /// Its token, which names the home and the lead that placed it.
    pub token: codeco_protocol::token::Token,
}

/// An operator's order that concerns the applications of every home.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum HomeOrder {
    /// Move all replicas out of the cluster, and place none there.
    Drain(ClusterName),
    /// End the cluster's drain.
    Uncordon(ClusterName),
    /// Nothing runs in the cluster any more.
    Lost(ClusterName),
    /// The silent cluster is gone, so the home's brake need not wait for it.
    ReleaseBrake(ClusterName),
    /// These nodes are removed permanently.
    Forget(Vec<MemberId>),
}

impl WireMessage for InspectRequest {
    const KIND: u16 = 64;
    const MAX_LEN: usize = 16 << 10;
    codeco_protocol::codec!();
}

/// A reply: bytes in the format that the request defines, or the reason for a refusal.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct InspectReply(pub Result<Vec<u8>, String>);

impl WireMessage for InspectReply {
    const KIND: u16 = 65;
    const MAX_LEN: usize = 1 << 20;
    codeco_protocol::codec!();
}

/// Answers inspection requests.
#[async_trait]
pub trait Inspector: Send + Sync + 'static {
    /// Answers a request of `from`, an authenticated member. Must check that this member may make the
    /// request.
    async fn answer(&self, from: &Identity, request: InspectRequest) -> Result<Vec<u8>, String>;
}

/// Failure of an inspection request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InspectError {
    /// The member is unreachable.
    #[error("cannot be reached: {0}")]
    Unreachable(String),
    /// The member refused the request.
    #[error("{0}")]
    Refused(String),
}

/// Sends a request to the member at the other end of `peer` and waits for the reply.
///
/// # Errors
/// [`InspectError`].
pub async fn inspect(peer: &PeerConnection, request: &InspectRequest) -> Result<Vec<u8>, InspectError> {
    let deadline = request.deadline();
    let exchange = async {
        let (mut send, mut recv) =
            peer.open_bi(StreamKind::Introspection).await.map_err(|error| lost(&error))?;
        codeco_transport::write_frame(&mut send, request, deadline)
            .await
            .map_err(|error| unanswered(&error))?;
        let InspectReply(answer) =
            codeco_transport::read_frame(&mut recv, deadline).await.map_err(|error| unanswered(&error))?;
        answer.map_err(InspectError::Refused)
    };
    match tokio::time::timeout(deadline, exchange).await {
        Ok(answer) => answer,
        Err(_) => Err(late(deadline)),
    }
}

fn late(deadline: Duration) -> InspectError {
    InspectError::Unreachable(format!("no answer within {} s", deadline.as_secs()))
}

fn lost(cause: &dyn std::fmt::Display) -> InspectError {
    tracing::debug!(%cause, "a request to a member got no answer");
    InspectError::Unreachable("the connection was lost before it answered".to_owned())
}

/// Puts a failed exchange into words for users, to whom streams and kinds of messages mean nothing.
fn unanswered(error: &WireError) -> InspectError {
    match error {
        WireError::Stream { .. } => lost(error),
        WireError::Deadline { deadline, .. } => late(*deadline),
        _ => InspectError::Unreachable(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rebalancing_may_take_longer_than_a_listing_also_for_a_person() {
        for (request, deadline) in [
            (InspectRequest::Rebalance { apply: true, moves: 1 }, SLOW_DEADLINE),
            (InspectRequest::Events, DEADLINE),
        ] {
            let encoded = codeco_protocol::wire::encode(&request).unwrap();
            let for_person = InspectRequest::ForPerson { proof: String::new(), request: encoded };
            assert_eq!([request.deadline(), for_person.deadline()], [deadline; 2]);
        }
    }

    #[test]
    fn broken_stream_is_told_in_plain_words() {
        let error = unanswered(&WireError::Stream { kind: 65, detail: "closed".to_owned() });
        assert_eq!(error.to_string(), "cannot be reached: the connection was lost before it answered");
    }
}
