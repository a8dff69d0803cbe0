//! libFuzzer program for the target `image_accounts`, which is defined in `tests/fuzz/targets`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| codeco_fuzz::run("image_accounts", data));
