//! Sources in the simulator: where they truly are, what happens to them, and the facts that nodes publish.

mod truth;

pub(crate) use truth::Sources;
