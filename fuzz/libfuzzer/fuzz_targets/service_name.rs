//! libFuzzer entry point for the `service_name` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::service_name::run(data));
