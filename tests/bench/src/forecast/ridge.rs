//! Ridge autoregression: the strongest of the simple models.

use codeco_learning::dataset::Example;
use codeco_learning::input::ForecastInput;
use codeco_learning::{HORIZON, WINDOW};

/// Number of features: the older values of the window, as differences from the newest value, and a constant.
const FEATURES: usize = WINDOW;
/// Candidate penalties, as fractions of the mean diagonal entry of the matrix `XᵀX`.
const PENALTIES: [f64; 4] = [0.001, 0.01, 0.1, 1.0];

/// One linear model per forecast step, which predicts the change from the newest value.
pub(crate) struct Ridge {
    weights: [[f64; FEATURES]; HORIZON],
}

fn features(past: &ForecastInput) -> [f64; FEATURES] {
    let last = past.window[WINDOW - 1];
    // The newest value's difference from itself is always zero, so the constant takes its place.
    std::array::from_fn(|at| if at == FEATURES - 1 { 1.0 } else { f64::from(past.window[at] - last) })
}

impl Ridge {
    /// Fits on `train`, with the penalty that gives the lowest error on `validation`.
    pub(crate) fn fit_best(train: &[Example], validation: &[Example]) -> Self {
        let fitted = PENALTIES.map(|penalty| {
            let ridge = Self::fit(train, penalty);
            let error: f64 = validation
                .iter()
                .flat_map(|example| ridge.forecast(&example.past).into_iter().zip(example.actual))
                .map(|(forecast, actual)| f64::from((forecast - actual).abs()))
                .sum();
            (error, ridge)
        });
        fitted
            .into_iter()
            .min_by(|a, b| a.0.total_cmp(&b.0))
            .map_or_else(|| Self::fit(train, 1.0), |(_, r)| r)
    }

    /// Solves the normal equations `(XᵀX + λI) w = Xᵀy`, once for each forecast step.
    fn fit(train: &[Example], penalty: f64) -> Self {
        let mut matrix = [[0.0; FEATURES]; FEATURES];
        let mut right_sides = [[0.0; FEATURES]; HORIZON];
        for example in train {
            let x = features(&example.past);
            let last = example.past.last();
            for (row, a) in matrix.iter_mut().zip(&x) {
                row.iter_mut().zip(&x).for_each(|(sum, b)| *sum += a * b);
            }
            for (right_side, actual) in right_sides.iter_mut().zip(&example.actual) {
                let y = f64::from(actual - last);
                right_side.iter_mut().zip(&x).for_each(|(sum, a)| *sum += a * y);
            }
        }
        #[allow(clippy::cast_precision_loss)]
        let mean_diagonal = (0..FEATURES).map(|index| matrix[index][index]).sum::<f64>() / FEATURES as f64;
        for (index, row) in matrix.iter_mut().enumerate() {
            // The small constant keeps the matrix positive definite even without examples.
            row[index] += penalty * mean_diagonal + 1e-9;
        }
        Self { weights: right_sides.map(|right_side| solve(matrix, right_side)) }
    }

    pub(crate) fn forecast(&self, past: &ForecastInput) -> [f32; HORIZON] {
        let x = features(past);
        #[allow(clippy::cast_possible_truncation)]
        std::array::from_fn(|h| {
            let change: f64 = self.weights[h].iter().zip(&x).map(|(weight, x)| weight * x).sum();
            past.last() + change as f32
        })
    }
}

/// Solves by Gaussian elimination. The matrix is positive definite, so no pivoting is needed.
fn solve(mut matrix: [[f64; FEATURES]; FEATURES], mut right_side: [f64; FEATURES]) -> [f64; FEATURES] {
    for row in 0..FEATURES {
        for below in row + 1..FEATURES {
            let factor = matrix[below][row] / matrix[row][row];
            let pivot = matrix[row];
            matrix[below].iter_mut().zip(pivot).skip(row).for_each(|(sum, value)| *sum -= factor * value);
            right_side[below] -= factor * right_side[row];
        }
    }
    // Back substitution, which overwrites the right side with the solution.
    for row in (0..FEATURES).rev() {
        let solved_terms: f64 =
            (row + 1..FEATURES).map(|column| matrix[row][column] * right_side[column]).sum();
        right_side[row] = (right_side[row] - solved_terms) / matrix[row][row];
    }
    right_side
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ridge_predicts_a_sine_wave() {
        let value = |step: usize| 0.5 + 0.3 * (step as f32 / 7.0).sin();
        let example = |at: usize| Example {
            past: ForecastInput {
                window: std::array::from_fn(|step| value(at + step)),
                season: None,
                mean: 0.5,
                median: 0.5,
            },
            actual: std::array::from_fn(|step| value(at + WINDOW + step)),
        };
        let all: Vec<Example> = (0..400).map(example).collect();
        let ridge = Ridge::fit_best(&all[..200], &all[200..300]);
        for example in &all[300..] {
            for (forecast, actual) in ridge.forecast(&example.past).iter().zip(&example.actual) {
                assert!((forecast - actual).abs() < 0.02, "{forecast} for {actual}");
            }
        }
    }
}
