//! Advanced Cluster Management: accepts applications, turns users' intents into constraints, and reports
//! status.
//!
//! Any member can host it: a hub does, and so does every agent, so that a cluster that is cut off still
//! answers.
//!
//! | module | concept |
//! |---|---|
//! | `tree` | the subtree of actors, [`Acm`] |
//! | [`access`] | API access on members that issue no tokens |
//! | [`answers`] | a member's answers to API requests |
//! | [`changes`] | the log of changes of state |
//! | [`doctor`] | a member's checks of itself |
//! | `introspection` | a member's answers about its own actors |
//! | [`home`] | the home actor: recovery and effects |
//! | [`serve`] | the API server of a member |
//! | [`objects`] | the applications that have an object in Kubernetes |
//! | [`orders`] | the orders that members give each other |
//! | `home_orders`, `drains` | an operator's orders to every home; the drains that hubs publish |
//! | [`apps`] | transfer of a home's applications to other members |
//! | [`parcels`] | the way of travelling objects from the home to the nodes |
//! | [`clusters`] | clusters as their leads describe them |
//! | `runtimes` | the runtimes of the fleet's nodes |
//! | [`metrics`] | clusters and applications for Prometheus |

// An `ApiError` is large because it holds the full message for the user; it is built at most once per
// request.
#![allow(clippy::result_large_err)]

pub mod access;
pub mod answers;
pub mod apps;
pub mod changes;
mod channel_losses;
pub mod clusters;
pub(crate) mod directory;
pub mod doctor;
mod drains;
pub mod duplicates;
pub mod history;
pub mod home;
mod home_events;
mod home_orders;
mod introspection;
pub mod managed_clusters;
pub mod metrics;
pub mod objects;
mod offline_failover;
pub mod orders;
pub mod parcels;
mod passing;
mod privacy;
mod removals;
mod runtimes;
pub mod serve;
pub mod shared_network;
mod source_feed;
mod tree;
mod unplaced;

pub use passing::passed_requests_metric;
pub use tree::Acm;
