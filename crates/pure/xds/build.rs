//! Generates the protobuf messages from `proto/`, without requiring `protoc`.

use std::error::Error;

const FILES: [&str; 10] = [
    "discovery.proto",
    "base.proto",
    "cluster.proto",
    "tls.proto",
    "listener.proto",
    "http.proto",
    "route.proto",
    "rbac.proto",
    "jwt.proto",
    "traffic.proto",
];

/// Names of the messages that may contain a private key. `src/proto.rs` implements their `Debug`.
const SECRET: [&str; 2] = [".envoy.Any", ".envoy.DataSource"];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let descriptors = protox::compile(FILES, ["proto"])?;
    prost_build::Config::new()
        // Ordered maps make the encoding, and so the version of a resource, deterministic.
        .btree_map(["."])
        .bytes(["."])
        .extern_path(".envoy.Extensions", "crate::node_extensions::NodeExtensions")
        .skip_debug(SECRET)
        .compile_fds(descriptors)?;
    Ok(())
}
