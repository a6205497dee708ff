//! libFuzzer entry point for the `agent_flags` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::agent_flags::run(data));
