//! Sources in the simulator: where they truly are, the facts that nodes publish, and the invariants.

mod oracle;
mod truth;

pub(crate) use oracle::{SourceOracle, check_binding};
pub(crate) use truth::Sources;
