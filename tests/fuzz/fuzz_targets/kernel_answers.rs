//! libFuzzer program for the target `kernel_answers`, which is defined in `tests/fuzz/targets`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| codeco_fuzz::run("kernel_answers", data));
