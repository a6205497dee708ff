//! The interface between the transport and the server's methods.

use std::{net::SocketAddr, sync::Arc};

use futures_util::future::BoxFuture;
use pki::RpcRole;

use crate::{body::Body, error::Rejection, handshake::Hello};

/// The only method that an agent without a required certificate may call.
pub const AUTO_ENCRYPT_METHOD: &str = "AutoEncrypt.Sign";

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
}

/// The calling end of a connection.
#[derive(Clone, Debug)]
pub struct Peer {
    pub address: SocketAddr,
    /// The caller's unverified description of itself.
    pub hello: Hello,
    role: RpcRole,
}

impl Peer {
    /// Creates a peer that has connected without TLS.
    pub fn new(address: SocketAddr, hello: Hello) -> Self {
        Self { address, hello, role: RpcRole::Unverified }
    }

    pub(crate) fn with_role(address: SocketAddr, hello: Hello, role: RpcRole) -> Self {
        Self { address, hello, role }
    }

    /// Returns `true` if the caller is a server. With `verify_incoming`, its certificate must
    /// confirm that.
    pub fn is_server(&self) -> bool {
        self.hello.is_server && matches!(self.role, RpcRole::Unverified | RpcRole::Server)
    }

    /// Returns `true` if TLS has proved that the caller is a server.
    pub fn has_server_certificate(&self) -> bool {
        self.hello.is_server && self.role == RpcRole::Server
    }

    /// Guards a method that only servers may call.
    pub fn require_server(&self, method: &str) -> Result<(), Rejection> {
        if self.is_server() {
            return Ok(());
        }
        Err(Rejection::forbidden(format!("only servers may call the RPC method {method}")))
    }
}
