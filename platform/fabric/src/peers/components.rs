//! State that the components keep beside the fabric's own, which knows none of their types.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// At most one value of each type.
#[derive(Debug, Default)]
pub struct Components(Mutex<BTreeMap<TypeId, Arc<dyn Any + Send + Sync>>>);

impl Components {
    /// Returns the value of this type, which starts as its default.
    #[must_use]
    pub fn get<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        self.get_or_insert_with(T::default)
    }

    /// Returns the value of this type. `make` creates it at the first use, and must not use this collection.
    pub fn get_or_insert_with<T: Send + Sync + 'static>(&self, make: impl FnOnce() -> T) -> Arc<T> {
        let value = Arc::clone(self.0.lock().entry(TypeId::of::<T>()).or_insert_with(|| Arc::new(make())));
        value.downcast().unwrap_or_else(|_| unreachable!("a value is stored under the id of its type"))
    }
}
