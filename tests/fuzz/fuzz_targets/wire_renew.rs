//! libFuzzer program for the target `wire_renew`, which is defined in `tests/fuzz/targets`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| codeco_fuzz::run("wire_renew", data));
