//! libFuzzer entry point for the `dns_name` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::dns_name::run(data));
