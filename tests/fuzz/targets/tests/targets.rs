//! Runs every fuzz target on its seeds (valid inputs) and mutations of them. The inputs are the same in each
//! run, except for keys and certificates. The first tier (`.ci/run`) runs a prefix of the mutations;
//! the full tier (the ignored tests) runs all of them.

use std::path::PathBuf;

use codeco_fuzz::{TARGETS, Target, mutated, target};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Memory limit of the test process, so that an allocation sized by a length in the input fails.
const MEMORY_MAX: u64 = 1 << 30;

/// The first tier runs one in this many mutations.
const FIRST_TIER_DIVISOR: u32 = 4;

/// Saves the current input to a file if the target panics.
struct SavedOnPanic<'a> {
    name: &'a str,
    bytes: Vec<u8>,
}

impl Drop for SavedOnPanic<'_> {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let file = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("{}.input", self.name));
        let write_result = std::fs::write(&file, &self.bytes);
        let (name, file) = (self.name, file.display());
        eprintln!("{name}: cargo run -p codeco-fuzz -- run {name} {file} ({write_result:?})");
    }
}

/// Runs a target on its seeds, their extreme variants, and `mutation_count` mutations.
fn run(name: &str, mutation_count: impl Fn(&Target) -> u32) {
    let old_limit = getrlimit(Resource::Data);
    let _ = setrlimit(Resource::Data, Rlimit { current: Some(MEMORY_MAX), maximum: old_limit.maximum });
    let target = target(name).expect("a target of that name");
    let seeds = (target.seeds)();
    assert!(
        !seeds.is_empty() && seeds.iter().any(|seed| seed.len() > 8),
        "a target needs a seed of over 8 bytes"
    );
    let mut input = SavedOnPanic { name, bytes: Vec::new() };
    let extremes = (target.extremes)();
    for seed in [vec![]].iter().chain(&seeds).chain(&extremes) {
        input.bytes.clone_from(seed);
        (target.run)(&input.bytes);
    }
    let mut random = fastrand::Rng::with_seed(0x00c0_dec0);
    // Mutating earlier mutations reaches further than mutating only the seeds.
    let mut pool = seeds.clone();
    for _ in 0..mutation_count(target) {
        // Start from a seed three times in four, because most twice-mutated inputs no longer parse.
        let bases = if random.u8(..) < 64 { &pool } else { &seeds };
        let (base, other) = (random.usize(..bases.len()), random.usize(..seeds.len()));
        input.bytes = mutated(&mut random, &bases[base], &seeds[other]);
        (target.run)(&input.bytes);
        // Keep one input in eight for further mutation. It may replace an earlier mutation, but never a seed.
        if random.u8(..) < 32 {
            let slot = random.usize(..256);
            match pool.get_mut(slot).filter(|_| slot >= seeds.len()) {
                Some(old) => old.clone_from(&input.bytes),
                None => pool.push(input.bytes.clone()),
            }
        }
    }
}

// Defines two tests per target: a short one, and one for the full tier.
macro_rules! tests {
    ($($test:ident: $name:literal;)*) => {
        $(#[test]
        fn $test() {
            run($name, |target| target.mutations / FIRST_TIER_DIVISOR);
        })*

        mod all_changes {
            $(#[test]
            #[ignore = "full tier: .ci/run full"]
            fn $test() {
                super::run($name, |target| target.mutations);
            })*
        }

        const TESTED: &[&str] = &[$($name,)*];
    };
}

tests! {
    arbitrary_first_messages_are_read_or_refused: "wire_hello";
    arbitrary_joins_are_read_or_refused: "wire_join";
    arbitrary_renewals_are_read_or_refused: "wire_renew";
    arbitrary_trust_lists_are_read_or_refused: "wire_trust";
    arbitrary_gossip_is_read_or_refused: "wire_gossip";
    arbitrary_probes_are_read_or_refused: "wire_probe";
    arbitrary_control_messages_are_read_or_refused: "wire_control";
    arbitrary_inspections_are_read_or_refused: "wire_inspection";
    arbitrary_models_are_read_or_refused: "wire_learning";
    arbitrary_answers_end_their_round: "federation";
    arbitrary_profiles_are_joined_or_refused: "usage_profiles";
    arbitrary_messages_of_channels_are_read_or_refused: "wire_channels";
    arbitrary_histories_of_loads_are_replayed_or_refused: "load_history";
    arbitrary_alto_requests_are_answered_or_refused: "alto_requests";
    arbitrary_relayed_packets_are_forwarded_or_dropped: "relay_packets";
    arbitrary_pulses_are_refused: "pulses";
    arbitrary_session_frames_are_read_or_refused: "session_frames";
    arbitrary_guard_messages_are_read_or_refused: "guard_messages";
    arbitrary_redirects_keep_a_probe_on_its_host: "probe_redirects";
    arbitrary_accounts_of_an_image_give_a_valid_user_or_none: "image_accounts";
    arbitrary_answers_of_the_kernel_are_read_or_refused: "kernel_answers";
    arbitrary_bytes_of_a_broker_are_read_or_refused: "mqtt_broker";
    arbitrary_records_and_frames_of_tunnels_are_read_or_refused: "tunnel_streams";
    arbitrary_manifests_are_read_or_refused: "manifest";
    arbitrary_parcels_are_read_or_refused: "parcels";
    arbitrary_images_logins_and_challenges_are_read_or_refused: "registries";
    arbitrary_texts_are_read_or_refused: "texts";
    arbitrary_queries_are_answered_or_refused: "queries";
    arbitrary_tables_of_intensities_are_read_or_refused: "intensities";
    arbitrary_files_of_features_are_read_or_refused: "features";
    arbitrary_pages_of_metrics_are_read_or_refused: "served_metrics";
    arbitrary_identities_are_read_or_refused: "identity_texts";
    arbitrary_certificates_are_read_or_refused: "certificates";
    arbitrary_private_files_are_read_or_refused: "private_files";
    arbitrary_journals_are_read_or_refused: "journal";
    ledger_recovers_from_arbitrary_records: "recover_ledger";
    home_recovers_from_arbitrary_records: "recover_home";
    elector_recovers_from_arbitrary_records: "recover_elector";
    ledger_persists_its_promises_under_arbitrary_input: "play_ledger";
    home_persists_its_state_under_arbitrary_input: "play_home";
    elector_persists_its_state_under_arbitrary_input: "play_elector";
    maps_converge_in_any_delivery_order: "state_merge";
    membership_survives_arbitrary_input: "ring";
}

#[test]
fn every_fuzz_target_has_a_test_and_a_program() {
    let names: Vec<&str> = TARGETS.iter().map(|target| target.name).collect();
    assert_eq!(names, TESTED, "each target has a test here");
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..");
    let manifest = std::fs::read_to_string(folder.join("Cargo.toml")).expect("the workspace of cargo-fuzz");
    for name in &names {
        let program = std::fs::read_to_string(folder.join(format!("fuzz_targets/{name}.rs")));
        assert!(
            program.is_ok_and(|text| text.contains(&format!("{name:?}"))),
            "tests/fuzz/fuzz_targets/{name}.rs"
        );
        assert!(manifest.contains(&format!("name = {name:?}")), "tests/fuzz/Cargo.toml has no {name}");
    }
    assert_eq!(manifest.matches("[[bin]]").count(), names.len());
}
