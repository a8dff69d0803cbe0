//! A member's answers to API requests.
//!
//! | file | concept |
//! |---|---|
//! | `fleet` | the `Fleet` implementation |
//! | `fan_out` | querying other members and merging their answers |
//! | `applying` | applying applications |
//! | `homes` | the home of a name, and taking an application over |
//! | `views` | conversion of the member's state to API views |
//! | `planning` | dry runs, and taking nodes and clusters out of use |
//! | `intents` | intents: conversion, effective values, warnings |
//! | `diagnostics` | links, health checks, faults for drills |
//! | `removal` | removing nodes permanently |
//! | `electorates` | operator changes to an electorate |
//! | `brakes` | releasing brakes |
//! | `rebalancing` | moving running copies to better nodes |
//! | `certs` | certificates, revocation, the authority |
//! | `naming` | names that are unique in the whole fleet |

mod applying;
mod asking;
mod brakes;
mod certs;
mod electorates;
mod fleet;
mod forgetting;
mod homes;
mod intents;
mod looking;
mod naming;
mod places;
mod planning;
mod rebalancing;
mod replicas;
mod stuck;
mod versions;
mod views;

pub use certs::{CertAuthority, Certified, Handover, Standing, standings};
pub use fleet::MemberFleet;
pub(super) use naming::called;
pub use views::ASKING_FOR_BIDS;
pub(super) use views::blind;
