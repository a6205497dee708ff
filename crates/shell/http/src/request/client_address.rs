//! The remote address of a request.

use std::net::SocketAddr;

/// The address of the client that sends a request, as one of its extensions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientAddress(pub(crate) SocketAddr);
