//! Parcels: the contents of the objects that travel with an application. Specifications hold only their digests.
//!
//! | file | concept |
//! |---|---|
//! | `store` | the folder in which a member keeps them |
//! | `seal` | their encryption at rest |

mod seal;
mod store;

pub use store::{ParcelStore, Sweep};
