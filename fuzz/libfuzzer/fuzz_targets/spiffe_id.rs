//! libFuzzer entry point for the `spiffe_id` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::spiffe_id::run(data));
