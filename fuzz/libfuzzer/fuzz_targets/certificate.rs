//! libFuzzer entry point for the `certificate` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::certificate::run(data));
