//! The interface between the transport and the server's methods.

use std::{net::SocketAddr, sync::Arc};

use futures_util::future::BoxFuture;

use crate::{
    body::Body,
    error::Rejection,
    handshake::Hello,
    proof::Evidence,
    trust::{ClusterInfo, Trust},
};

/// A method that needs no certificate, because a client agent obtains its first one with it.
pub const AUTO_ENCRYPT_METHOD: &str = "AutoEncrypt.Sign";
/// A method that needs no certificate. Its request carries a JWT.
pub const AUTO_CONFIG_METHOD: &str = "AutoConfig.InitialConfiguration";
/// A method that needs no certificate. Its request carries a join token.
pub const JOIN_METHOD: &str = "Cluster.Join";
/// A method that needs no certificate, because an agent without the current gossip key finds no
/// server to obtain one from. Its request carries an ACL token.
pub const KEYRING_METHOD: &str = "Keyring.Fetch";

/// The methods of a server.
pub trait Handler: Send + Sync + 'static {
    /// Serves one call, on its own task. The future is dropped if the caller cancels the call or
    /// the connection ends.
    fn handle(
        self: Arc<Self>,
        peer: Arc<Peer>,
        method: &str,
        request: Body,
    ) -> BoxFuture<'static, Result<Body, Rejection>>;

    /// Describes the server for a handshake. A handler that wraps another must pass this on.
    fn local_server(&self) -> Option<LocalServer> {
        None
    }
}

/// The server behind a [`Handler`].
#[derive(Debug)]
pub struct LocalServer {
    /// The advertised RPC address.
    pub address: SocketAddr,
    pub trust: Trust,
    pub cluster: ClusterInfo,
}

/// The calling end of a connection.
#[derive(Clone, Debug)]
pub struct Peer {
    pub address: SocketAddr,
    /// The caller's unverified description of itself.
    pub hello: Hello,
    pub(crate) evidence: Evidence,
    pub(crate) trust: Trust,
}

impl Peer {
    /// Creates a peer that has connected without TLS.
    pub fn new(address: SocketAddr, hello: Hello) -> Self {
        Self { address, hello, evidence: Evidence::default(), trust: Trust::default() }
    }

    /// Returns `true` if the caller is a server, with whatever proof this server requires. The
    /// handshake rejects a claim that contradicts the caller's certificate.
    pub fn is_server(&self) -> bool {
        self.hello.is_server && self.trust.admits(&self.evidence)
    }

    /// Returns `true` if TLS has proved that the caller is a server.
    pub fn has_server_certificate(&self) -> bool {
        self.hello.is_server && self.evidence.has_server_certificate
    }

    /// Guards a method that only servers may call.
    pub fn require_server(&self, method: &str) -> Result<(), Rejection> {
        if self.is_server() {
            return Ok(());
        }
        if self.hello.is_server {
            // Reject as `Unavailable`, not `Forbidden`, so that the caller retries: it may be about
            // to receive the cluster secret.
            return Err(Rejection::unavailable(format!(
                "the calling server is {} to this cluster; `consul doctor` shows how to approve it",
                model::error_phrase::NOT_ADMITTED
            )));
        }
        Err(Rejection::forbidden(format!("only servers may call the RPC method {method}")))
    }
}
