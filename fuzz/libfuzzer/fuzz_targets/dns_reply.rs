//! libFuzzer entry point for the `dns_reply` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::dns_reply::run(data));
