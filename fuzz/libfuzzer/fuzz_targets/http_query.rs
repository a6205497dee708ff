//! libFuzzer entry point for the `http_query` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::http_query::run(data));
