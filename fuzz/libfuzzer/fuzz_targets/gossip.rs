//! libFuzzer entry point for the `gossip` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::gossip::run(data));
