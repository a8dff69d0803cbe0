//! Simulates whole fleets in one thread: hubs, leads and agents with their production cores, in virtual time,
//! from one seed.
//!
//! Each simulated process runs:
//!
//! - membership ([`codeco_membership::Ring`]);
//! - the state maps (each member's versioned facts), with a gossip sender for each connection
//!   ([`codeco_membership::spread::sender::GossipSender`]);
//! - a ledger, a home, and an elector, which is the election core and contains the lead.
//!
//! The simulator provides connections, disks, clocks, runtimes, guards and users.
//!
//! Times are in microseconds unless a name says otherwise, and `host` is the index of a machine. An act is a
//! fault, a user request or an operator command; an oracle checks an invariant.
//!
//! | file | purpose |
//! |---|---|
//! | `scenario` | the scenario, as read from TOML |
//! | `run` | one run: a plan drawn from the seed, a fault phase, a convergence phase |
//! | `world`, `event` | machines and events |
//! | `machine`, `process` | the state that outlives a process, and the process |
//! | `links`, `gossip`, `control` | connections and membership, gossip, control messages |
//! | `cores` | feeding cores, writing journals and executing outputs, with a crash at any point |
//! | `disks` | slow disks, and batches torn by a crash |
//! | `lifecycle` | starts, crashes, recoveries |
//! | `netma` | network measurements of a process |
//! | `direct`, `home_feed` | a hub's applications as direct facts; a home's view of the fleet |
//! | `reconcile` | deriving lead, voters and connections from a process's views |
//! | `acts`, `users` | faults, operators, users |
//! | `manifests` | users who write drawn manifests, operators who give every order, and their invariants |
//! | `endpoints` | users who apply manifests and move |
//! | `kpis` | measuring the KPIs of a use case |
//! | `recording` | the course of a run, for its report |
//! | `topology` | locations of sites, and delays between them |
//! | `invariants` | the invariants, one per file |
//! | `speed`, `profile` | the speed of a run, and its time profile |
//! | `scale` | costs and times to converge against the size of the fleet |

mod acts;
mod batch;
mod builtin;
mod control;
mod cores;
mod counts;
mod direct;
mod disks;
mod endpoints;
mod environment;
mod event;
mod gossip;
mod home_feed;
mod invariants;
mod kpis;
mod lifecycle;
mod links;
mod machine;
mod manifests;
mod net;
mod netma;
mod planted;
mod process;
mod profile;
mod reconcile;
mod recording;
mod run;
mod scale;
mod scenario;
mod shrink;
mod speed;
mod topology;
mod traffic;
mod users;
mod world;

pub use batch::{Batch, Progress, RunSummary, Times, run_seeds};
pub use builtin::{builtin, builtin_by_name};
pub use counts::{Counts, FaultCounts};
pub use kpis::KpiResult;
pub use planted::PlantedDefect;
pub use profile::EventCost;
pub use recording::{Recording, record};
pub use run::{Convergence, Failure, Outcome, SimulationOptions, plan, run, run_plan};
pub use scale::{Cost, HUB_SLOPE_MAX, MEMBER_SLOPE_MAX, Recovery, ScaleReport, measure_scale, slope};
pub use scenario::{
    Act, AppShape, ClusterShape, FaultKind, KpiShape, Measure, Profile, Route, Scenario, ScenarioError, Stop,
    TimedAct,
};
pub use shrink::{ShrinkResult, shrink, with_explicit_acts};
pub use speed::{Span, SpeedReport, measure_speed};
pub use topology::{Topology, TopologyError, Town};
