//! Generates the protobuf messages from `proto/`, without requiring `protoc`.

use std::{error::Error, fs};

/// Names of the messages that may contain a private key. `src/proto.rs` implements their `Debug`.
const SECRET: [&str; 2] = [".envoy.Any", ".envoy.DataSource"];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let mut files = Vec::new();
    for entry in fs::read_dir("proto")? {
        files.push(entry?.path());
    }
    files.retain(|path| path.extension().is_some_and(|extension| extension == "proto"));
    files.sort();
    let descriptors = protox::compile(files, ["proto"])?;
    prost_build::Config::new()
        // Ordered maps make the encoding, and so the version of a resource, deterministic.
        .btree_map(["."])
        .bytes(["."])
        .skip_debug(SECRET)
        .compile_fds(descriptors)?;
    Ok(())
}
