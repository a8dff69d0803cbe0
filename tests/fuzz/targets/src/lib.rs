//! Fuzz targets: one function for each parser of external input. No input may cause a panic, or use time or
//! memory out of proportion to its size.
//!
//! The targets run in two ways: for hours under cargo-fuzz, and for seconds in this
//! crate's tests, on generated seeds and mutations of them.
//!
//! Coverage-guided fuzzing needs a nightly toolchain, a C++ compiler and cargo-fuzz. `-s none` omits the slow
//! address sanitizer, since the project has no `unsafe` code. Never commit a corpus.
//!
//! ```sh
//! cargo run -p codeco-fuzz -- seeds tests/fuzz/corpus
//! cargo +nightly fuzz run --fuzz-dir tests/fuzz -s none TARGET -- \
//!     -max_total_time=600 -timeout=20 -rss_limit_mb=1500 -malloc_limit_mb=256
//! cargo run -p codeco-fuzz -- run TARGET FILE    # replay a failure
//! ```
//!
//! A new parser needs a module with `run` and `seeds`, a line in the table of targets and in its test, and a
//! program in `fuzz_targets`. Expose a private parser through a hidden `hostile` module of its crate.
//!
//! QUIC, TLS, HTTP, configuration files and the protocol of `ractor_cluster` are not fuzzed.

mod cores;
mod files;
#[cfg(test)]
mod floods;
mod guard;
mod identity;
mod input;
mod learners;
mod membership;
mod mutate;
mod network;
mod objects;
mod samples;
mod scaling;
mod session;
mod state;
mod streams;
mod text;
mod tunnels;
mod usage;
mod wire;

pub use mutate::{INPUT_MAX, mutated};

/// A fuzz target and its seed inputs.
#[derive(Debug, Clone, Copy)]
pub struct Target {
    /// Name of the target and of its program in `tests/fuzz/fuzz_targets`.
    pub name: &'static str,
    /// Runs the target on one input.
    pub run: fn(&[u8]),
    /// Generates valid inputs.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Generates valid inputs with extreme integers, for targets that do arithmetic on them.
    pub extremes: fn() -> Vec<Vec<u8>>,
    /// Number of mutated inputs in the full tier (the long run) of this crate's tests; takes a few seconds in
    /// a debug build.
    pub mutations: u32,
}

// Builds `TARGETS` from lines of `name in module, mutations`, followed by `extremes` if the target has them.
macro_rules! targets {
    (@extremes $target:ident::$name:ident) => { Vec::new };
    (@extremes $target:ident::$name:ident $extremes:ident) => { $target::$name::$extremes };
    ($($name:ident in $module:path, $mutations:literal $($extremes:ident)?;)*) => {
        /// All targets.
        pub const TARGETS: &[Target] = &[$({
            use $module as module;
            Target {
                name: stringify!($name),
                run: module::$name::run,
                seeds: module::$name::seeds,
                extremes: targets!(@extremes module::$name $($extremes)?),
                mutations: $mutations,
            }
        },)*];
    };
}

targets! {
    wire_hello in crate::wire, 100_000;
    wire_join in crate::wire, 30_000;
    wire_renew in crate::wire, 15_000;
    wire_trust in crate::wire, 30_000;
    wire_gossip in crate::wire, 50_000 extremes;
    wire_probe in crate::wire, 200_000;
    wire_control in crate::wire, 50_000 extremes;
    wire_inspection in crate::wire, 50_000 extremes;
    wire_learning in crate::wire, 100_000;
    federation in crate::learners, 1_000;
    usage_profiles in crate::usage, 20_000;
    wire_channels in crate::network, 100_000;
    load_history in crate::scaling, 4_000;
    alto_requests in crate::network, 30_000;
    relay_packets in crate::session, 100_000;
    pulses in crate::session, 100_000;
    session_frames in crate::session, 200_000;
    guard_messages in crate::guard, 50_000;
    probe_redirects in crate::guard, 20_000;
    image_accounts in crate::guard, 20_000;
    kernel_answers in crate::guard, 50_000;
    mqtt_broker in crate::streams, 20_000;
    tunnel_streams in crate::tunnels, 20_000;
    manifest in crate::text, 400;
    parcels in crate::objects, 20_000;
    registries in crate::objects, 20_000;
    texts in crate::text, 60_000;
    queries in crate::text, 300;
    intensities in crate::text, 20_000;
    features in crate::text, 20_000;
    served_metrics in crate::text, 50_000;
    identity_texts in crate::identity, 60_000;
    certificates in crate::identity, 6_000;
    private_files in crate::files, 20_000;
    journal in crate::files, 30_000;
    recover_ledger in crate::cores, 12_000 extremes;
    recover_home in crate::cores, 3_000 extremes;
    recover_elector in crate::cores, 8_000 extremes;
    play_ledger in crate::cores, 5_000 extremes;
    play_home in crate::cores, 800 extremes;
    play_elector in crate::cores, 1_200 extremes;
    state_merge in crate::state, 400 extremes;
    ring in crate::membership, 1_200 extremes;
}

/// Finds a target by name.
#[must_use]
pub fn target(name: &str) -> Option<&'static Target> {
    TARGETS.iter().find(|target| target.name == name)
}

/// Runs a target by name.
///
/// # Panics
/// If the target finds a bug, or no target has that name.
pub fn run(name: &str, data: &[u8]) {
    match target(name) {
        Some(target) => (target.run)(data),
        None => panic!("there is no target {name:?}"),
    }
}
