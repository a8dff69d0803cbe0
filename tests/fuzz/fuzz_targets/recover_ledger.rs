//! libFuzzer program for the target `recover_ledger`, which is defined in `tests/fuzz/targets`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| codeco_fuzz::run("recover_ledger", data));
