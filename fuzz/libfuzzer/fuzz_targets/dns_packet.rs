//! libFuzzer entry point for the `dns_packet` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::dns_packet::run(data));
