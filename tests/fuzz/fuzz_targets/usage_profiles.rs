//! libFuzzer program for the target `usage_profiles`, which is defined in `tests/fuzz/targets`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| codeco_fuzz::run("usage_profiles", data));
