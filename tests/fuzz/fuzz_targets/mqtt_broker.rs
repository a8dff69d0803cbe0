//! libFuzzer program for the target `mqtt_broker`, which is defined in `tests/fuzz/targets`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| codeco_fuzz::run("mqtt_broker", data));
