//! Draws what people give to a fleet: manifests, changes of them, and orders.
//!
//! A manifest is drawn as text and read by the code of `codeco apply`, so the cores get what users can write
//! and nothing else. [`Drawn`] counts every field and order, because a search proves nothing about those that
//! it never drew.
//!
//! The seed's remainder selects optional features: learning (2 modulo 3), overrides (2 modulo 4), sources (4
//! modulo 7), autoscaling (9 modulo 13), slow image pulls (5 modulo 17) and flapping servers (16 to 18 modulo 19).
//! Tests fail if a field of the manifest's schema is never generated, or if no schedule calls one of a core's commands.

mod changes;
mod dice;
mod drawn;
mod habits;
mod manifest;
mod orders;
mod overrides;
pub(crate) mod plain;
mod residency;
mod scaling;
pub(crate) mod sites;
pub(crate) mod sources;

pub(crate) use changes::{
    Change, is_broken, is_crashing, is_mistaken, is_rejected, mend, read_stored, repeated,
};
pub(crate) use dice::Dice;
pub use drawn::Drawn;
pub(crate) use drawn::Sight;
pub(crate) use habits::{Habit, Pause, Step};
pub use manifest::{Focus, Generator};
pub(crate) use manifest::{NAMESPACE, Requests, SERVICE_NAMES};
pub use orders::Order;
pub(crate) use residency::Charter;
pub(crate) use scaling::Sizing;
pub(crate) use sources::Sourcing;

/// Declares an enum together with the list `ALL`, which thus cannot miss a variant.
macro_rules! listed {
    ($(#[$doc:meta])* $vis:vis $name:ident { $($(#[$variant_doc:meta])* $variant:ident,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        $vis enum $name {
            $($(#[$variant_doc])* $variant,)*
        }

        impl $name {
            pub(crate) const ALL: &[Self] = &[$(Self::$variant,)*];
        }
    };
}
pub(crate) use listed;
pub(crate) use overrides::Variety;
