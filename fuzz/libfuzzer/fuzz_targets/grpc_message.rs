//! libFuzzer entry point for the `grpc_message` target.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::targets::grpc_message::run(data));
