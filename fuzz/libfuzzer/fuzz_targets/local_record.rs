//! libFuzzer entry point for the `local_record` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::local_record::run(data));
