//! libFuzzer entry point for the `peering_token` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::peering_token::run(data));
