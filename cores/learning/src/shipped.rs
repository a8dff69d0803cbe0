//! The model that ships with the program, so that a new fleet has one to try. It goes before the gate like any other.
//!
//! `cores/learning/models/README.md` has the command that trained it, and the credit for its data.

use codeco_protocol::gossip::ModelFact;
use codeco_protocol::wire;

/// The data from which it has learned.
pub const SOURCE: &str = "Numenta Anomaly Benchmark";

/// Returns the model, if it was trained for steps of this length.
#[must_use]
pub fn model(step_ms: u32) -> Option<ModelFact> {
    let fact: ModelFact = wire::decode(include_bytes!("../models/load-forecast.bin")).ok()?;
    (fact.step_ms == step_ms).then_some(fact)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LOAD_STEP_MS_DEFAULT;
    use crate::forecaster::Forecaster;

    #[test]
    fn shipped_model_is_valid_and_only_for_the_default_step() {
        let fact = model(LOAD_STEP_MS_DEFAULT).unwrap();
        assert_eq!(fact.version, 1);
        Forecaster::decode(&fact).unwrap();
        assert_eq!(model(60_000), None);
    }
}
