//! Inference with a trained forecast model, in plain matrix arithmetic without a tensor library.
//!
//! A forecast gives the median (P50) and the 95th percentile (P95) of the load for each of the next `HORIZON`
//! time steps. An artefact is a model's encoded weights.
//!
//! The model is a linear map in parallel with a hidden ReLU layer (a «wide and deep» net, Cheng et al. 2016).
//! Its inputs are relative to their moving average (the level), in units of their mean deviation (the scale).
//! With all weights zero it forecasts the moving average.
//!
//! The P95 is the P50 plus a softplus, which is never negative, so the quantiles never cross. A calibration
//! vector, fitted on data that training did not use, shifts the P95 to cover 95 % of that data (conformalised
//! quantile regression, Romano, Patterson and Candès 2019).

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::gossip::{HORIZON, LearningError, ModelFact, Weights};
use codeco_protocol::wire;

use super::input::{ForecastInput, INPUTS};
use super::loss::Forecast;

/// Hidden units.
pub const HIDDEN: usize = 16;
/// Number of outputs: for each step, the P50 and the raw offset of the P95.
pub const OUTPUTS: usize = 2 * HORIZON;
/// Lengths of the parts of [`Forecaster::values`], in order: linear weights (inputs × outputs), biases,
/// hidden weights (inputs × hidden), hidden biases, output weights (hidden × outputs), calibration.
pub const PARTS: [usize; 6] = [INPUTS * OUTPUTS, OUTPUTS, INPUTS * HIDDEN, HIDDEN, HIDDEN * OUTPUTS, HORIZON];
/// Sum of [`PARTS`].
pub const WEIGHTS: usize = PARTS[0] + PARTS[1] + PARTS[2] + PARTS[3] + PARTS[4] + PARTS[5];
/// Maximum magnitude of a weight; training does not produce larger ones.
const WEIGHT_MAX: f32 = 1e3;

/// A trained model with validated weights.
#[derive(Debug, Clone, PartialEq)]
pub struct Forecaster {
    values: Vec<f32>,
}

// Most arguments are numbers and literals.
#[allow(clippy::needless_pass_by_value)]
fn invalid_field(field: &'static str, found: impl ToString, expected: impl ToString) -> LearningError {
    LearningError { field, found: found.to_string(), expected: expected.to_string() }
}

impl Forecaster {
    /// Creates a model from weights in the order of [`PARTS`].
    ///
    /// # Errors
    /// [`LearningError`] if the number of weights is wrong, or a weight is not finite or too large.
    pub fn new(values: Vec<f32>) -> Result<Self, LearningError> {
        if values.len() != WEIGHTS {
            return Err(invalid_field("weights", values.len(), WEIGHTS));
        }
        let is_valid = |value: f32| value.is_finite() && value.abs() <= WEIGHT_MAX;
        match values.iter().find(|value| !is_valid(**value)) {
            Some(value) => {
                Err(invalid_field("weight", value, format!("a number from -{WEIGHT_MAX} to {WEIGHT_MAX}")))
            }
            None => Ok(Self { values }),
        }
    }

    /// Decodes and fully validates an artefact received over the network or read from disk.
    ///
    /// # Errors
    /// [`LearningError`] names the invalid field.
    pub fn decode(fact: &ModelFact) -> Result<Self, LearningError> {
        fact.check()?;
        let found = crc32fast::hash(&fact.artefact);
        if found != fact.checksum {
            return Err(invalid_field("checksum", format!("{found:08x}"), format!("{:08x}", fact.checksum)));
        }
        let weights: Weights =
            wire::decode(&fact.artefact).map_err(|e| invalid_field("artefact", e, "encoded weights"))?;
        let shape = (weights.inputs, weights.hidden, weights.horizon);
        if shape != expected_shape() {
            return Err(invalid_field("shape", format!("{shape:?}"), format!("{:?}", expected_shape())));
        }
        Self::new(weights.values)
    }

    /// Encodes the weights as an artefact, and returns it with its checksum.
    ///
    /// # Errors
    /// [`LearningError`] on a bug: the size is constant and within the limit.
    pub fn encode(&self) -> Result<(Vec<u8>, u32), LearningError> {
        let (inputs, hidden, horizon) = expected_shape();
        let weights = Weights { inputs, hidden, horizon, values: self.values.clone() };
        let artefact = wire::encode(&weights).map_err(|e| invalid_field("weights", e, "an artefact"))?;
        let checksum = crc32fast::hash(&artefact);
        Ok((artefact, checksum))
    }

    /// The weights, in the order of [`PARTS`].
    #[must_use]
    pub fn values(&self) -> &[f32] {
        &self.values
    }

    /// Returns each part of the weights with its name and its number of columns.
    #[must_use]
    pub fn tensors(&self) -> [(&'static str, usize, &[f32]); PARTS.len()] {
        let names = ["linear", "bias", "hidden", "hiddenBias", "output", "calibration"];
        let columns = [OUTPUTS, OUTPUTS, HIDDEN, HIDDEN, OUTPUTS, HORIZON];
        std::array::from_fn(|part| {
            let start: usize = PARTS[..part].iter().sum();
            (names[part], columns[part], &self.values[start..start + PARTS[part]])
        })
    }

    /// Returns a non-negative forecast, in shares of capacity, or `None` if the input has a non-finite value.
    #[must_use]
    pub fn forecast(&self, input: &ForecastInput) -> Option<Forecast> {
        let inputs = input.inputs();
        let (level, scale) = (input.ewma(), input.scale());
        let mut rest = self.values.as_slice();
        let [linear, bias, hidden_weights, hidden_bias, output, calibration] = PARTS.map(|len| {
            let (part, after) = rest.split_at(len);
            rest = after;
            part
        });
        let mut outputs: [f32; OUTPUTS] = std::array::from_fn(|o| bias[o]);
        add_product(&mut outputs, &inputs, linear);
        let mut hidden: [f32; HIDDEN] = std::array::from_fn(|h| hidden_bias[h]);
        add_product(&mut hidden, &inputs, hidden_weights);
        add_product(&mut outputs, &hidden.map(|unit| unit.max(0.0)), output);
        let p50: [f32; HORIZON] = std::array::from_fn(|h| level + scale * outputs[h]);
        let p95 = std::array::from_fn(|h| {
            p50[h] + scale * (softplus(outputs[HORIZON + h]) + calibration[h]).max(0.0)
        });
        let forecast = Forecast { p50: p50.map(|v| v.max(0.0)), p95: p95.map(|v: f32| v.max(0.0)) };
        let clamped = forecast.p50.iter().chain(&forecast.p95);
        // `max` turns NaN into zero, so check the unclamped values too.
        let finite = p50.iter().chain(&p95).chain(clamped).all(|value| value.is_finite());
        finite.then_some(forecast)
    }
}

/// Returns the numbers of inputs, hidden units and forecast steps.
#[allow(clippy::cast_possible_truncation)]
fn expected_shape() -> (u16, u16, u16) {
    (INPUTS as u16, HIDDEN as u16, HORIZON as u16)
}

/// `to += from × matrix`, the matrix row by row.
fn add_product(to: &mut [f32], from: &[f32], matrix: &[f32]) {
    for (value, row) in from.iter().zip(matrix.chunks_exact(to.len())) {
        for (sum, weight) in to.iter_mut().zip(row) {
            *sum += value * weight;
        }
    }
}

/// `ln(1 + e^x)`.
#[must_use]
pub fn softplus(x: f32) -> f32 {
    // For large `x` the result equals `x`, and `exp` would overflow.
    if x > 20.0 { x } else { x.exp().ln_1p() }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::gossip::WINDOW;
    use codeco_protocol::units::WallTime;
    use proptest::prelude::*;

    use super::*;
    use crate::testing::assert_close;

    fn fact(artefact: Vec<u8>) -> ModelFact {
        let checksum = crc32fast::hash(&artefact);
        ModelFact {
            version: 1,
            artefact,
            checksum,
            at: WallTime(0),
            windows: 0,
            nodes: 0,
            step_ms: 1,
            losses: vec![],
            activity: String::new(),
        }
    }

    fn input_of(window: [f32; WINDOW]) -> ForecastInput {
        ForecastInput { window, season: None, mean: 0.5, median: 0.5 }
    }

    #[test]
    fn forecaster_without_weights_is_the_moving_average_and_its_quantiles_do_not_cross() {
        let model = Forecaster::new(vec![0.0; WEIGHTS]).unwrap();
        let input = input_of(std::array::from_fn(|i| if i % 2 == 0 { 0.2 } else { 0.6 }));
        let forecast = model.forecast(&input).unwrap();
        assert!((forecast.p50[0] - input.ewma()).abs() < 1e-6);
        assert!(forecast.p95.iter().zip(&forecast.p50).all(|(high, middle)| high > middle));
    }

    #[test]
    fn artefact_round_trips_and_invalid_ones_are_refused() {
        let model = Forecaster::new((0..WEIGHTS).map(|i| (i % 7) as f32 / 7.0).collect()).unwrap();
        let (artefact, checksum) = model.encode().unwrap();
        assert!(artefact.len() < 10_000, "{}", artefact.len());
        let good = fact(artefact.clone());
        assert_eq!(good.checksum, checksum);
        assert_eq!(Forecaster::decode(&good).unwrap(), model);

        let refused = |fact: &ModelFact| Forecaster::decode(fact).unwrap_err().to_string();
        let mut flipped = good.clone();
        flipped.artefact[100] ^= 1;
        assert!(refused(&flipped).starts_with("checksum: found"));
        assert!(refused(&fact(artefact[..200].to_vec())).starts_with("artefact: found"));
        let other = Weights { inputs: 3, hidden: 1, horizon: 1, values: vec![0.0; WEIGHTS] };
        assert!(refused(&fact(wire::encode(&other).unwrap())).starts_with("shape: found (3, 1, 1)"));
        let (inputs, hidden, horizon) = expected_shape();
        for nonsense in [f32::NAN, f32::INFINITY, 1e30] {
            let mut values = model.values().to_vec();
            values[7] = nonsense;
            let weights = Weights { inputs, hidden, horizon, values };
            assert!(
                refused(&fact(wire::encode(&weights).unwrap())).starts_with("weight: found"),
                "{nonsense}"
            );
        }
        let few = Weights { inputs, hidden, horizon, values: vec![0.0; 3] };
        assert!(refused(&fact(wire::encode(&few).unwrap())).starts_with("weights: found 3"));
    }

    #[test]
    fn forecast_with_known_weights_adds_the_linear_part_the_active_units_and_the_calibration() {
        let mut parts = PARTS.map(|len| vec![0.0; len]);
        let [linear, bias, hidden, hidden_bias, output, calibration] = &mut parts;
        linear[(WINDOW + 3) * OUTPUTS] = 2.0;
        bias[0] = 1.0;
        bias[HORIZON + 1] = 100.0;
        hidden[(WINDOW + 3) * HIDDEN..][..2].copy_from_slice(&[1.0, -1.0]);
        hidden_bias[0] = 2.0;
        output[0] = 4.0;
        output[OUTPUTS] = 4.0;
        calibration[0] = 3.0;
        let model = Forecaster::new(parts.concat()).unwrap();
        assert_eq!(model.tensors().map(|(.., values)| values.to_vec()), parts);
        // The level is 0.47 and the scale 0.01, so the mean of 0.5 gives 3 as input `WINDOW + 3`.
        let forecast = model.forecast(&input_of([0.47; WINDOW])).unwrap();
        assert_close(forecast.p50[0], 0.47 + 0.01 * (2.0 * 3.0 + 1.0 + 4.0 * (3.0 + 2.0)));
        assert_close(forecast.p95[0] - forecast.p50[0], 0.01 * (2_f64.ln() + 3.0));
        assert_close(forecast.p95[1] - forecast.p50[1], 0.01 * 100.0);
    }

    proptest! {
        #[test]
        fn forecast_is_always_finite_or_none(
            seed in any::<u64>(),
            size in 0.0_f32..1e3,
            past in proptest::collection::vec(prop_oneof![0.0_f32..=1.0, Just(f32::NAN), Just(1e30)], WINDOW),
        ) {
            let mut rng = fastrand::Rng::with_seed(seed);
            let values = (0..WEIGHTS).map(|_| (rng.f32() - 0.5) * 2.0 * size).collect();
            let model = Forecaster::new(values).unwrap();
            let input = input_of(past.try_into().unwrap());
            if let Some(forecast) = model.forecast(&input) {
                let pairs = forecast.p50.iter().zip(&forecast.p95);
                prop_assert!(pairs.clone().all(|(a, b)| a.is_finite() && b.is_finite() && a <= b));
            }
        }
    }
}
