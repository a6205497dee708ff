//! libFuzzer entry point for the `acl_rules` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::acl_rules::run(data));
