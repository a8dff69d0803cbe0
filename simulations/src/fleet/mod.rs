//! Whole fleets in one thread: hubs, leads and agents with the cores they have in production, in virtual time, from one
//! seed.
//!
//! Each simulated process runs membership ([`codeco_membership::Ring`]), state maps and what is said of them over
//! each connection ([`codeco_membership::spread::talk::Talk`]), ledger, elector with lead, and home; the simulator stands for
//! connections, disks, clocks, runtimes, guards and users. One file each:
//!
//! | file | what |
//! |---|---|
//! | `scenario` | what is played, as read from TOML |
//! | `run` | one run: a plan drawn from the seed, a phase with faults, a phase in which everything must converge |
//! | `world` | machines and events |
//! | `machine`, `process` | what outlives a process, and the process |
//! | `links`, `gossip`, `letters` | connections and membership, and what is said over them |
//! | `cores` | cores fed, journals written, outputs carried out, with a crash at any point |
//! | `disks` | slow ones, and batches torn by a crash |
//! | `lifecycle` | starts, crashes, recoveries |
//! | `netma` | what a process measures of the network |
//! | `roster` | whom it has heard of |
//! | `looking` | what a process makes of what it knows of others |
//! | `workloads` | what runs, and the guard |
//! | `acts`, `users` | faults, operators, users |
//! | `endpoints` | users with manifests, who move |
//! | `kpis` | what a use case is judged by |
//! | `topology` | where sites lie, and how far apart |
//! | `invariants` | what must hold, one file for each promise |
//! | `pace`, `profile` | how fast a run is, and where its time goes |

mod acts;
mod alarm;
mod batch;
mod builtin;
mod cores;
mod counts;
mod disks;
mod endpoints;
mod gossip;
pub(crate) mod invariants;
mod kpis;
mod letters;
mod lifecycle;
mod links;
mod looking;
mod machine;
mod net;
mod netma;
mod pace;
mod planted;
mod process;
mod profile;
mod report;
mod roster;
mod run;
mod scenario;
mod series;
mod shrink;
mod topology;
mod traffic;
mod users;
mod workloads;
mod world;

pub use batch::{Batch, Progress, Times, run_seeds};
pub use builtin::{builtin, builtin_called};
pub use counts::{Counts, FaultCounts};
pub use kpis::Figure;
pub use pace::{Pace, Span, pace};
pub use planted::Planted;
pub use profile::Share;
pub use report::report;
pub use run::{Failure, Outcome, Playing, Settled, plan, run, run_plan};
pub use scenario::{
    Act, AppShape, At, ClusterShape, FaultKind, KpiShape, Measure, Profile, Route, Scenario, ScenarioError,
    Stop,
};
pub use series::Sample;
pub use shrink::{Shrunk, shrink, written_out};
pub use topology::{Topology, TopologyError, Town};
