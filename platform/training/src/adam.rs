//! The Adam optimiser with decoupled weight decay (Loshchilov and Hutter, «Decoupled weight decay
//! regularization», 2019), on plain vectors.

const BETA_1: f32 = 0.9;
const BETA_2: f32 = 0.999;

/// The optimiser's memory of one model, whose weights come in parts: matrices of rows × columns.
#[derive(Debug, Clone)]
pub struct Adam {
    parts: Vec<Moments>,
    steps_done: i32,
}

#[derive(Debug, Clone)]
struct Moments {
    first: Vec<f32>,
    second: Vec<f32>,
    decay: f32,
}

impl Adam {
    /// Creates an optimiser for parts of these shapes. Biases, the parts with one row, do not decay.
    #[must_use]
    pub fn new(shapes: &[[usize; 2]], decay: f32) -> Self {
        let moments = |[rows, columns]: &[usize; 2]| Moments {
            first: vec![0.0; rows * columns],
            second: vec![0.0; rows * columns],
            decay: if *rows > 1 { decay } else { 0.0 },
        };
        Self { parts: shapes.iter().map(moments).collect(), steps_done: 0 }
    }

    /// Moves the weights against their gradients. A part without a gradient stays as it is.
    pub fn step(&mut self, weights: &mut [Vec<f32>], gradients: &[Option<Vec<f32>>], rate: f32) {
        self.steps_done = self.steps_done.saturating_add(1);
        let unbias_first = 1.0 - BETA_1.powi(self.steps_done);
        let unbias_second = 1.0 - BETA_2.powi(self.steps_done);
        for ((weights, gradient), moments) in weights.iter_mut().zip(gradients).zip(&mut self.parts) {
            let Some(gradient) = gradient else { continue };
            let decay = rate * moments.decay;
            let pairs = moments.first.iter_mut().zip(&mut moments.second);
            for ((weight, slope), (first, second)) in weights.iter_mut().zip(gradient).zip(pairs) {
                *first = BETA_1 * *first + (1.0 - BETA_1) * slope;
                *second = BETA_2 * *second + (1.0 - BETA_2) * slope * slope;
                *weight -= decay * *weight
                    + rate * (*first / unbias_first) / ((*second / unbias_second).sqrt() + 1e-8);
            }
        }
    }
}

/// Returns the learning rate of a step: it falls from `initial` to a tenth along a cosine.
#[must_use]
pub fn cosine_rate(initial: f32, step: u32, steps: u32) -> f32 {
    #[allow(clippy::cast_precision_loss)]
    let progress = step as f32 / steps.max(1) as f32;
    initial * (0.1 + 0.9 * 0.5 * (1.0 + (std::f32::consts::PI * progress).cos()))
}

/// Returns random first weights of a layer (Glorot's uniform initialisation).
#[must_use]
pub fn glorot([rows, columns]: [usize; 2], rng: &mut fastrand::Rng) -> Vec<f32> {
    #[allow(clippy::cast_precision_loss)]
    let limit = (6.0 / (rows + columns) as f32).sqrt();
    (0..rows * columns).map(|_| (rng.f32() * 2.0 - 1.0) * limit).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adam_finds_the_minimum_of_a_parabola_and_leaves_a_part_without_gradient_alone() {
        let mut adam = Adam::new(&[[1, 1], [2, 1]], 0.5);
        let mut weights = [vec![0.0], vec![1.0, 1.0]];
        for step in 0..500 {
            let slope = 2.0 * (weights[0][0] - 3.0);
            adam.step(&mut weights, &[Some(vec![slope]), None], cosine_rate(0.1, step, 500));
        }
        assert!((weights[0][0] - 3.0).abs() < 0.01, "{weights:?}");
        assert_eq!(weights[1], [1.0, 1.0]);
    }
}
