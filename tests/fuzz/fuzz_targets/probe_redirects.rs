//! libFuzzer program for the target `probe_redirects`, which is defined in `tests/fuzz/targets`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| codeco_fuzz::run("probe_redirects", data));
