//! Exhaustive model checking of the rules that keep a replica from running twice.
//!
//! The rules are the production ones (`codeco_placement::{slot, attempt, takeover, mandate, lease}`). The
//! models add only their environment: time, a lost disk, a lead that does not know it was replaced, and a
//! network that loses, repeats and reorders.
//!
//! [`mandate`] checks which party may decide, [`lease`] how long a lease is waited out, and [`contact`] how
//! long a silent cluster is waited out. [`lease_free`] checks the copies that no wait ends.
//!
//! Each model can also weaken one rule on purpose. The search must then find a violation, which shows that
//! the rule is needed and that the model can detect its absence.
//!
//! To print the counterexamples: `cargo test -p codeco-simulations --test models -- --nocapture`. That skips the
//! larger searches, the largest of which takes minutes even when optimised:
//! `cargo test --release … -- --include-ignored`.

mod compact;
mod contact;
mod election;
mod lease;
mod lease_free;
mod mandate;
mod message;
mod nodes;
mod parties;
mod story;
mod tests_election;
mod tests_lease;
mod tests_mandate;
