//! libFuzzer entry point for the `stored_command` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::stored_command::run(data));
