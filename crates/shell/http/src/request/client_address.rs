//! The remote address of a request.

use std::net::SocketAddr;

/// A request extension with the client's socket address.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientAddress(pub(crate) SocketAddr);
