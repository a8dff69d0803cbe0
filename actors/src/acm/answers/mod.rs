//! The answers of a member of the fleet to what people ask of it.
//!
//! | file | concept |
//! |---|---|
//! | `fleet` | what is asked |
//! | `asking` | of whom it is found out, and one answer out of many |
//! | `applying` | taking applications in |
//! | `homes` | whose a name is, and taking an application over |
//! | `views` | from what the member knows to what people read |
//! | `planning` | dry runs, and taking nodes and clusters out of use |
//! | `intents` | intents: as placement gets them, as they hold, and those without effect yet |
//! | `looking` | links, check-ups, faults for drills |
//! | `forgetting` | removing a node for good |
//! | `electorates` | who votes, by an operator's word |
//! | `brakes` | releasing brakes |
//! | `rebalancing` | better places for what runs |
//! | `certs` | certificates, revocation, the authority |
//! | `naming` | names that are clear in the whole fleet |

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
