//! The messages of the RPC method through which a host joins.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use syntax::duration::GoDuration;

use super::{error::JoinError, host::HostToken, stored::JoinTokenInfo};
use crate::{Secret, Str, Timestamp};

/// Maximum difference between the clocks of a new host and the leader. A host that is further
/// behind would reject new leaf certificates.
pub const MAX_CLOCK_SKEW: GoDuration = GoDuration::from_secs(60);

/// A new host's request. It names no partition or service, because the stored token does.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JoinRequest {
    pub token_id: Str,
    pub secret: Secret<String>,
    /// At least 32 random characters, which the host saves before its first request. A retry with
    /// the same value gets the same ACL tokens, and does not count as another use of the join
    /// token.
    pub attempt: Secret<String>,
    pub node: Str,
    /// The signing request for a server's certificate. It is required with a join token for
    /// servers, unless `check_only` is set.
    pub server_csr_pem: Option<String>,
    /// Asks for a mesh gateway's ACL token.
    pub gateway: bool,
    /// Runs the checks, but changes and grants nothing.
    pub check_only: bool,
    /// Addresses on which the host listens with `check_only`, so that a server can detect a
    /// firewall. The first is for gossip, and echoes the datagrams that start with
    /// [`UDP_TEST_PREFIX`].
    #[serde(default)]
    pub listeners: Vec<std::net::SocketAddr>,
    /// The host's clock.
    pub time: Timestamp,
}

/// The start of a datagram with which a server tests UDP. No gossip packet starts like it.
pub const UDP_TEST_PREFIX: &[u8] = b"proconsul-udp-test";

pub type JoinResponse = Result<JoinAccepted, JoinError>;

/// The response to a request that passed every check.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JoinAccepted {
    pub token: JoinTokenInfo,
    pub server_time: Timestamp,
    /// The gossip addresses of the servers.
    pub retry_join: Vec<String>,
    /// Settings that the host takes over from the server: dotted keys with values in JSON, which
    /// are strings, numbers or booleans.
    pub settings: BTreeMap<String, String>,
    /// The host's credentials. `None` if the request was `check_only`.
    pub grant: Option<JoinGrant>,
}

/// The credentials of a new host.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JoinGrant {
    /// The contents of `tls.internal_rpc.ca_file`.
    pub ca_pem: String,
    /// A server's certificate, followed by its chain.
    pub server_cert_pem: Option<String>,
    /// The primary gossip key, in base64.
    pub gossip_key: Option<Secret<String>>,
    pub tokens: Vec<HostToken>,
}
