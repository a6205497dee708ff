//! libFuzzer entry point for the `consul_rpc` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::consul_rpc::run(data));
