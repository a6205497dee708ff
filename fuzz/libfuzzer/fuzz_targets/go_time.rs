//! libFuzzer entry point for the `go_time` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::go_time::run(data));
