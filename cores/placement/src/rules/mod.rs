//! The rules that keep a replica single: they prevent duplicate copies. Each is small enough for the model
//! checker to search exhaustively (`simulations/tests/models`), and ledger, lead and home are built on these
//! very types.
//!
//! | module | party | rule |
//! |---|---|---|
//! | [`slot`] | node | an order is obeyed, or refused permanently, or refused as stale |
//! | [`attempt`] | lead | no second node is asked until the first has closed its copy or was waited out |
//! | [`takeover`] | new lead | no decision until every member has reported or was waited out |
//! | [`mandate`] | home | no second cluster is asked until the first has returned the mandate |
//! | [`lease`] | node and lead | the node's count of a lease ends first |
//! | [`lease_free`] | lead | a copy without a lease has no successor until its node has proven its end |
//! | [`contact`] | lead and home | the cluster's count of `lostAfter` ends first |
//! | [`brake`] | lead and home | no failover while most members are missing |
//!
//! Further rules cover restored disks, changed options and duplicate names. [`Rule`] lists them.

pub mod attempt;
pub mod brake;
pub mod contact;
pub mod lease;
pub mod lease_free;
pub mod mandate;
pub mod slot;
mod switches;
pub mod takeover;

pub use switches::Rule;
