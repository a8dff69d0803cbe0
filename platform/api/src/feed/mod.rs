//! A fleet at a glance, its past, and the stream of its changes: the interface to a member's log of changes.

mod queries;
mod states;
mod views;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
pub use codeco_protocol::api::AppHealth;
use codeco_protocol::api::List;
use codeco_protocol::ids::Namespace;
use tokio::sync::Semaphore;

pub use self::queries::{
    CHANGES_MAX, ChangesQuery, NodeStates, RowQuery, Search, SummaryQuery, WatchQuery, state_named,
};
pub use self::states::{AppStates, ReplicaStates};
pub use self::views::{
    AppRow, Attention, AttentionCause, ChangeView, ChangesView, ClusterCell, ClusterHealth, FleetCounts, Gap,
    NodeRow, ReplicaRow, Subject, SubjectKind, SummaryView, UpdateView, WhoAmIView,
};
use crate::fleet::ApiError;

/// Maximum number of streams that a member has open. Each takes one of the API's connections.
pub const STREAMS_MAX: usize = 48;

/// The kind of member that answers.
#[derive(Debug, Clone, Copy)]
pub struct MemberTraits {
    /// True for a hub.
    pub is_hub: bool,
    /// True if it takes faults.
    pub takes_faults: bool,
}

/// A member's log of changes. An answer MUST hold nothing of a namespace outside `namespaces`, unless that is empty.
/// Times are in milliseconds since 1970.
#[async_trait]
pub trait Feed: Send + Sync + 'static {
    /// Returns the kind of this member.
    fn traits(&self) -> MemberTraits;
    /// Returns the places of streams, [`STREAMS_MAX`] in all.
    fn stream_places(&self) -> Arc<Semaphore>;
    /// Sums up the fleet as it is, or as it was.
    async fn summary(&self, namespaces: &[Namespace], at: Option<u64>) -> SummaryView;
    /// Lists changes, newest first.
    async fn changes(&self, namespaces: &[Namespace], query: &ChangesQuery) -> ChangesView;
    /// Lists applications, by namespace and name.
    async fn app_rows(&self, namespaces: &[Namespace], query: &RowQuery) -> Result<List<AppRow>, ApiError>;
    /// Lists nodes, by cluster and name.
    async fn node_rows(&self, namespaces: &[Namespace], query: &RowQuery) -> Result<List<NodeRow>, ApiError>;
    /// Lists the copies of replicas, by namespace and name.
    async fn replica_rows(
        &self,
        namespaces: &[Namespace],
        query: &RowQuery,
    ) -> Result<List<ReplicaRow>, ApiError>;
    /// Returns the update from the cursor `after` to the present, with all its optional parts. If nothing has changed
    /// since, it waits for a change, but no longer than `wait`.
    async fn update(&self, namespaces: &[Namespace], after: Option<&str>, wait: Duration) -> UpdateView;
}
