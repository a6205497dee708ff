//! libFuzzer entry point for the `hcl` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::hcl::run(data));
