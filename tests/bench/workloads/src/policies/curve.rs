//! A node's power by its load.

use super::PowerModel;

/// The power of a node by CPU load: idle + (full − idle) · load^bend, in watts. A sleeping node draws
/// nothing.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Curve {
    /// Power when awake without load.
    pub idle: f64,
    /// Power at full load.
    pub full: f64,
    /// The exponent: 1 for a straight line; below 1, power rises early.
    pub bend: f64,
}

impl Curve {
    /// Returns the power at a load from 0 to 1.
    #[must_use]
    pub fn power(&self, load: f64) -> f64 {
        self.idle + (self.full - self.idle) * load.clamp(0.0, 1.0).powf(self.bend)
    }

    /// Fits the exponential model of Peaks, a rival scheduler plugin, to the curve. It is exact at idle, half
    /// load and full load.
    #[must_use]
    pub fn model(&self) -> PowerModel {
        let half = self.power(0.5);
        // `ratio` compares the rise in the second half of the load with that in the first. An exponential
        // cannot fit a straight line (ratio 1), so a nearly straight curve is used then.
        let ratio = (self.full - half) / (half - self.idle);
        let ratio = if (ratio - 1.0).abs() < 1e-3 { 1.001 } else { ratio };
        let k1 = (half - self.idle) / (ratio - 1.0);
        PowerModel { k0: self.idle - k1, k1, k2: ratio.ln() / 50.0 }
    }
}
