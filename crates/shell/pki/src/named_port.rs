//! The selection of a service's [named port](model::mesh::port) in the TLS handshake.

use std::io;

use model::mesh::port::{ALPN_PREFIX, protocol_name};
use rustls::{AlertDescription, Error, server::ClientHello};

/// Returns the port that a client selects. It is unvalidated, and empty for the bare marker.
pub fn selected_port<'h>(hello: &'h ClientHello<'_>) -> Option<&'h [u8]> {
    hello.alpn()?.find_map(|protocol| protocol.strip_prefix(ALPN_PREFIX.as_bytes()))
}

/// Checks the application `protocol` that a server has chosen. A client must send nothing before
/// that, because a server that ignores ALPN serves its default port.
///
/// # Errors
/// Fails unless the protocol selects exactly `port`.
pub fn require_port(port: &str, protocol: Option<&[u8]>) -> io::Result<()> {
    if protocol == Some(protocol_name(port).as_bytes()) {
        Ok(())
    } else {
        Err(io::Error::new(io::ErrorKind::InvalidData, Error::NoApplicationProtocol))
    }
}

/// Returns `true` if a handshake or [`require_port`] has failed because the server lacks the port.
pub fn is_unknown_port(error: &io::Error) -> bool {
    matches!(
        error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()),
        Some(
            Error::NoApplicationProtocol
                | Error::AlertReceived(AlertDescription::NoApplicationProtocol)
        )
    )
}
