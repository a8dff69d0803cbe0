//! A lead's note that all copies of a mandate run without a lease. It is a field of the specification in the
//! record `Mandated`, which voters of 0.2.0 can store. Any new specification comes without it.

use crate::extension::{Content, ExtensionError, numbers};
use crate::workload::WorkloadSpec;

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct Unfenced {}

impl Content for Unfenced {
    const NUMBER: u16 = numbers::UNFENCED;
}

impl WorkloadSpec {
    /// Notes that no `fence` copy of an earlier version is left.
    ///
    /// # Errors
    /// [`ExtensionError::Full`].
    pub fn set_unfenced(&mut self) -> Result<(), ExtensionError> {
        self.extensions.set(&Unfenced {})
    }

    /// Takes that note out of the specification. Returns `true` if it was there.
    pub fn take_unfenced(&mut self) -> bool {
        self.extensions.remove(numbers::UNFENCED).is_some()
    }
}
