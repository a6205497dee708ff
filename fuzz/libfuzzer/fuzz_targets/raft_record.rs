//! libFuzzer entry point for the `raft_record` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::raft_record::run(data));
