//! libFuzzer program for the target `private_files`, which is defined in `tests/fuzz/targets`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| codeco_fuzz::run("private_files", data));
