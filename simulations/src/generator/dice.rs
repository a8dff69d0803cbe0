//! Random choices.

/// The choices that generators make.
pub(crate) trait Dice {
    /// Returns `true` with the given probability.
    fn chance(&mut self, percent: u32) -> bool;

    /// Returns one of `options`, which must not be empty.
    fn pick<T: Copy>(&mut self, options: &[T]) -> T;
}

impl Dice for fastrand::Rng {
    fn chance(&mut self, percent: u32) -> bool {
        self.u32(..100) < percent
    }

    fn pick<T: Copy>(&mut self, options: &[T]) -> T {
        options[self.usize(..options.len())]
    }
}
