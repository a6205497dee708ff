//! The phrases by which one process recognizes an error of another.
//!
//! Released protocols carry these errors only as text. The code that writes such a message and the
//! code that classifies it use the same constant, so the rest of the message can be reworded
//! freely. The constants themselves are a wire format: released agents send and expect them.

/// An ACL check failed for a token that exists. Consul's wording.
pub const LACKS_PERMISSION: &str = "lacks permission";
/// Like [`LACKS_PERMISSION`], for a request without a token. Consul's wording.
pub const ANONYMOUS_LACKS_PERMISSION: &str = "anonymous token lacks permission";
/// A peering token was used in the cluster that generated it. Consul's wording.
pub const SAME_CLUSTER: &str = "within the same cluster";

/// A gossip message was encrypted with an unknown key. Consul's wording.
pub const UNKNOWN_GOSSIP_KEY: &str = "No installed keys";
/// Only the sender of a gossip message has a key. Consul's wording.
pub const NO_LOCAL_GOSSIP_KEY: &str = "encryption is not configured";
/// Only the receiver of a gossip message has a key. Consul's wording.
pub const NO_REMOTE_GOSSIP_KEY: &str = "state is not encrypted";
/// A member tried to join the pool of another datacenter. Consul's wording.
pub const WRONG_DATACENTER: &str = "part of wrong datacenter";
/// The start of a rejection of a member whose name is taken, up to the name's opening quote.
pub const NODE_NAME_IN_USE: &str = "node name \"";
/// The start of a rejection of a member whose node ID is taken, up to the ID.
pub const NODE_ID_IN_USE: &str = "node ID ";

/// The TLS handshake of an RPC connection failed.
pub const HANDSHAKE_FAILED: &str = "TLS handshake failed";
/// A server rejected a connection without a client certificate.
pub const REQUIRES_TLS: &str = "requires TLS";
/// A server has another cluster ID than the one that the agent follows.
pub const OTHER_CLUSTER: &str = "another cluster";
/// A server has no cluster ID yet.
pub const NO_CLUSTER: &str = "not joined a cluster";
/// A server has shown neither the cluster secret nor a server certificate.
pub const NOT_ADMITTED: &str = "not admitted";
/// A server does not issue certificates, because this setting is off.
pub const AUTO_ENCRYPT_SETTING: &str = "auto_encrypt.allow_tls";
/// A server could not decode a request, usually one of a newer release.
pub const UNDECODABLE_REQUEST: &str = "failed to decode an RPC message";

/// The start of the problem that is reported for a proxy whose Envoy rejected a resource.
pub const ENVOY_REJECTED: &str = "Envoy rejected";
/// A gateway's token lacks a `mesh` permission. The access level follows.
pub const NEEDS_MESH_PERMISSION: &str = "token needs mesh:";
/// A gateway does not serve a service, because its token may not read it.
pub const NEEDS_SERVICE_READ: &str = "token needs service:read";
/// A mesh gateway has no listener because of its token. The permission follows.
pub const NO_LISTENER_PERMISSION: &str = "no listener: its token needs";

/// The end of a finding about objects that the token may not read.
pub const HIDDEN_BY_ACLS: &str = "ACLs hide it";
/// A diagnosis has skipped the calls.
pub const CALLS_NOT_CHECKED: &str = "calls were not checked";
/// A suggested command cannot run as printed, because the peer's name for this cluster is unknown.
pub const UNKNOWN_PEER_NAME: &str = " -name NAME";

/// Returns `true` if `error` is an ACL denial of a token that exists.
pub fn names_missing_permission(error: &str) -> bool {
    error.contains(LACKS_PERMISSION)
}
