//! libFuzzer entry point for the `cli_flags` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::cli_flags::run(data));
