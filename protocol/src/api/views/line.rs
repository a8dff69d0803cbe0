//! Views as lines of JSON, for histories on disk.

use super::{DecisionView, EventView};

/// A view that is stored on disk as one line of JSON.
///
/// Not generic, so the serialisation is compiled in this crate, which is optimised for speed. A member writes
/// thousands of views during placement.
pub trait JsonLine {
    /// Returns the JSON with a trailing line feed, or `None` if serialisation fails.
    fn to_line(&self) -> Option<Vec<u8>>;
}

macro_rules! lines {
    ($($view:ty),*) => {
        $(impl JsonLine for $view {
            fn to_line(&self) -> Option<Vec<u8>> {
                let mut line = serde_json::to_vec(self).ok()?;
                line.push(b'\n');
                Some(line)
            }
        })*
    };
}
lines!(DecisionView, EventView);
