//! libFuzzer entry point for the `http_body` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::http_body::run(data));
