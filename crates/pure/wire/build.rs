//! Generates the protobuf messages from `proto/`, without requiring `protoc`.

use std::error::Error;

const FILES: [&str; 9] = [
    "common.proto",
    "status.proto",
    "service.proto",
    "peering.proto",
    "peerstream.proto",
    "acl.proto",
    "dataplane.proto",
    "dns.proto",
    "serverdiscovery.proto",
];

/// Names of the messages that contain a secret. Their `Debug` is not derived; `src/secrecy.rs`
/// implements it with redaction.
const SECRET: [&str; 7] = [
    ".hashicorp.consul.acl.LoginRequest",
    ".hashicorp.consul.acl.LoginToken",
    ".hashicorp.consul.acl.LogoutRequest",
    ".hashicorp.consul.internal.peerstream.ReplicationMessage.Open",
    ".hashicorp.consul.internal.peerstream.ExchangeSecretRequest",
    ".hashicorp.consul.internal.peerstream.ExchangeSecretResponse",
    ".hashicorp.consul.internal.service.ServiceDefinition",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let descriptors = protox::compile(FILES, ["proto"])?;
    prost_build::Config::new()
        // Ordered maps make the encoding deterministic.
        .btree_map(["."])
        .boxed(".hashicorp.consul.internal.peerstream.ReplicationMessage.Response.Delta")
        .skip_debug(SECRET)
        .enable_type_names()
        .type_name_domain(["."], "type.googleapis.com")
        .compile_fds(descriptors)?;
    Ok(())
}
