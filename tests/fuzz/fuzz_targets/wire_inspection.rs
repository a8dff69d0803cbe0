//! libFuzzer program for the target `wire_inspection`, which is defined in `tests/fuzz/targets`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| codeco_fuzz::run("wire_inspection", data));
