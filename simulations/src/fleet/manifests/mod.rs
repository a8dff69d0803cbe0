//! Fleets whose users write drawn manifests, and whose operators give every order (`users.manifests`).
//!
//! They use the generator of the schedules. A schedule hands every core the truth; here labels, claims, nodes and
//! drains reach the cores by gossip, and any member may be a home.
//!
//! | file | purpose |
//! |---|---|
//! | `setting`, `routines` | labels, claims and wall clocks; the periodic tasks that tell them to the cores |
//! | `orders` | the operations that depend on gossip, connections and disks |
//! | `every_home` | orders that every home must hear, and the invariant about drains |
//! | `learning` | the use of copies, and the profiles of leads and homes |
//! | `scaling` | the checks of autoscaling |
//!
//! `Waves` and `Unchanged` are not checked here, because they hold only without faults. A leader of
//! three nodes loses its quorum before its circuit breaker engages; use `--nodes 21` to exercise the breaker.

mod every_home;
mod learning;
mod orders;
mod routines;
mod setting;

pub(crate) use routines::Routines;
pub(crate) use setting::Setting;
