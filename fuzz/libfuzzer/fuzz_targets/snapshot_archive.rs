//! libFuzzer entry point for the `snapshot_archive` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::snapshot_archive::run(data));
