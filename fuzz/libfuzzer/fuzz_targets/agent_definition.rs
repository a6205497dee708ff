//! libFuzzer entry point for the `agent_definition` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::agent_definition::run(data));
