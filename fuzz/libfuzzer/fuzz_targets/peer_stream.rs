//! libFuzzer entry point for the `peer_stream` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::peer_stream::run(data));
