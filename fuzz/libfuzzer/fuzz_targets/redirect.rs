//! libFuzzer entry point for the `redirect` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::redirect::run(data));
