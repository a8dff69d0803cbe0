//! The log of changes of state: what a member's clusters, nodes, hubs, applications and replicas are now, and what
//! they were.
//!
//! | file | concept |
//! |---|---|
//! | `states` | the state of each kind of object |
//! | `health`, `lineage` | the one assessment of an application, from its API views and its versions |
//! | `problems`, `advice` | the sentence and the next step for each problem |
//! | `table` | the objects of one kind, and the rings of their changes |
//! | `log` | the pure core: all tables, the gaps, and the version that streams follow |
//! | `reading`, `attention`, `wording` | its answers, and their sentences |
//! | `report` | the part of one cluster, which agents ask of other leads |
//! | `store`, `shared` | its files; the handle that actors and requests share |
//! | `home_watch` | the applications that have changed in the member's home |
//!
//! The actor that feeds it, and the answers to the API, are in `answers/feed/`.
//!
//! No decision depends on this log, so it is never synced. Each record holds the states before and after, and
//! past states are rebuilt by reversing records. Each kind has its own rings, so a burst of replica changes
//! cannot evict a cluster's. After a crash, the gap starts up to 10 s early on a hub, and up to 10 minutes
//! early on an agent, which writes less often to spare flash storage.

mod advice;
mod attention;
mod health;
mod home_watch;
mod lineage;
mod log;
mod problems;
mod reading;
mod report;
mod shared;
mod states;
mod store;
mod table;
#[cfg(test)]
mod tests;
mod wording;

pub(super) use advice::revert_in_object;
pub(super) use health::{Circumstances, Hearing, Origin, REFUSED, assess_app};
pub(super) use home_watch::{HomeNews, HomeWatch};
pub(super) use lineage::Lineage;
pub(super) use log::ChangeLog;
pub(super) use reading::Reading;
pub(super) use report::{ClusterQuery, ClusterReport};
pub(super) use shared::Changes;
pub use shared::change_metrics;
pub(in crate::acm) use shared::ready_replicas;
pub(super) use states::{
    AppKey, AppState, ClusterState, ClusterTrouble, Dated, Figures, HubState, NodeKey, NodeState, ReplicaKey,
    ReplicaState, Upkeep,
};
pub(super) use table::{Outcome, Verb, Voice};
