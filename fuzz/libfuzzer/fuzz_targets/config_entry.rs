//! libFuzzer entry point for the `config_entry` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::config_entry::run(data));
