//! libFuzzer entry point for the `stored_snapshot` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::stored_snapshot::run(data));
