//! Energy metering for a node and its applications: turns counters that restart, wrap and disappear into
//! monotonic totals. This module is pure; the agent reads the sources (docs/guides/energy.md).
//!
//! Unknown is never reported as zero: without a source there is no figure. Cumulative counters make up for
//! the time a source was unavailable. If data is lost, the totals are too low, never too high.
//!
//! | file | concept |
//! |---|---|
//! | `accounts` | energy and carbon of the node, its services and its idle part |
//! | `counter` | increase of one counter across resets and wrap-arounds |
//! | `intensity` | carbon intensity over time, and its forecast |
//! | `kepler` | parser for both generations of Kepler's metrics |
//! | `meter` | energy totals of the node and its applications |
//! | `range` | idle and full-load power, learnt from measurements |
//! | `stints` | the time for which each copy has run since the last reading |
//! | `table` | reader for files with intensities |
//! | `throttle` | rate limit for publishing energy facts |

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod accounts;
mod counter;
mod intensity;
mod kepler;
mod meter;
mod range;
mod stints;
mod table;
mod throttle;

pub use accounts::Accounts;
pub use counter::CounterKind;
pub use intensity::Intensity;
pub use kepler::{BODY_MAX, Exposition, KeplerError, read_kepler};
pub use meter::{AppAccount, Meter, MeteredReplica, NodeConsumption, PodName, Presence, Reading, Zone};
pub use range::{PowerRange, power_at};
pub use stints::Stints;
pub use table::{DateOrder, Doubt, TABLE_BYTES_MAX, Table, TableError, TableOptions, Unit, read_table};
pub use throttle::EnergyThrottle;
