//! Scaling between members. A home gives a scaled service as many mandates as its maximum, and each lead *parks*
//! those that the load does not need: it keeps the mandate and runs no copy. So a lead scales without its home.

mod fact;
mod policy;
mod range;
mod requests;

pub use fact::{SERVICES_LISTED_MAX, ScalersFact, fingerprint};
pub use policy::{Scaling, Signal};
pub use range::{RangeReport, RangeState, RangeTerms, Role, Spares};
pub use requests::{HistoryName, PROBES_MAX, Probe, ScalingRequest};
