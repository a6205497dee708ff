//! The first message of a TLS handshake, with which a diagnosis tests that a proxy responds.

use std::{io, sync::Arc};

use rustls::{ClientConfig, ClientConnection, RootCertStore};

use crate::service_tls::sni;

/// Returns a ClientHello for `server_name`, or without SNI if that is no DNS name. The handshake
/// cannot be continued, so it needs no certificate and sends no data to an application.
///
/// # Errors
/// Fails if no random bytes are available.
pub fn client_hello(server_name: &str) -> io::Result<Vec<u8>> {
    let config = ClientConfig::builder_with_provider(Arc::new(crate::tls::provider()))
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    let mut connection =
        ClientConnection::new(Arc::new(config), sni(server_name)).map_err(io::Error::other)?;
    let mut hello = Vec::new();
    connection.write_tls(&mut hello)?;
    Ok(hello)
}
