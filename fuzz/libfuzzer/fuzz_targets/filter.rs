//! libFuzzer entry point for the `filter` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::filter::run(data));
