//! libFuzzer entry point for the `config_file` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::config_file::run(data));
