//! Code common to every process of the fleet: startup, configuration, health, metrics, faults and clean
//! shutdown.

mod absences;
mod app_names;
pub mod catalog;
mod conditions;
mod config;
mod daemon;
mod disk_reserve;
mod drill;
mod faults;
mod give_way;
mod health;
mod hubs;
mod identity;
mod listening;
mod member;
mod member_actors;
mod metrics;
mod paths;
mod periodic;
mod profile;
mod readiness;
mod relays;
mod reports;
mod state_folder;

pub use conditions::{ConditionKind, Conditions};
pub use config::{
    ConfigError, addresses, in_family_of, load_file, parse_address, parse_listen, resolve_options,
    text_or_number, usage_hour_ms,
};
pub use daemon::{DaemonOptions, LogFormat, run_daemon};
pub use disk_reserve::{DiskReserve, RESERVE_FILE};
pub use drill::{AffectedPeers, Fault, PAUSE_SECONDS_MAX};
pub use faults::Faults;
pub use give_way::GiveWay;
pub use health::HealthServer;
pub use hubs::{HubAddress, Hubs};
pub use identity::{IdentityState, TrustUpdater};
pub use listening::Port;
pub use member::{Member, MemberConfig, MemberError};
pub use metrics::{Metric, MetricKind, MetricSpec, Samples, fleet_name, render, with_external_labels};
pub use paths::{parse_arguments, path_warnings};
pub use periodic::{Cadence, IntervalBounds, Routine, change_driven_child, periodic_child, routine_child};
pub use profile::MembershipProfile;
pub use readiness::Readiness;
pub use relays::RelayStatus;
pub use state_folder::make_private;
