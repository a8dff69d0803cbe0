//! Advanced Cluster Management: accepts applications, turns users' intents into constraints, and reports
//! status.
//!
//! Any member can host it: a hub does, and so does every agent, so that a cluster that is cut off still
//! answers.
//!
//! | module | concept |
//! |---|---|
//! | [`api`] | the HTTP API: roles, limits, refusals |
//! | [`fleet`] | the interface between the API server and the member |
//! | [`access`] | API access on members that issue no tokens |
//! | [`answers`] | a member's answers to API requests |
//! | [`home`] | the home actor: recovery and effects |
//! | [`serve`] | the API server of a member |
//! | [`orders`] | the orders that members give each other |
//! | [`apps`] | transfer of a home's applications to other members |
//! | [`clusters`] | clusters as their leads describe them |
//! | [`metrics`] | clusters and applications for Prometheus |

// An `ApiError` is large because it holds the full message for the user; it is built at most once per
// request.
#![allow(clippy::result_large_err)]

pub mod access;
pub mod answers;
pub mod api;
pub mod apps;
pub mod clusters;
pub(crate) mod directory;
pub mod duplicates;
pub mod fleet;
pub mod history;
pub mod home;
pub mod managed_clusters;
pub mod metrics;
pub mod orders;
pub mod serve;
