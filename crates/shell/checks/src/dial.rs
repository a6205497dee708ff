//! Connects to a check's target. Errors are formatted like Consul's.

use std::{borrow::Cow, io};

use rustls::pki_types::ServerName;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::tls::{self, TlsOptions};

/// Connects to `host:port`. An empty host means `localhost`.
pub(crate) async fn dial(address: &str) -> Result<TcpStream, String> {
    let stream = connector::connect(&*with_default_host(address)).await;
    stream.map_err(|error| format!("dial tcp {address}: {}", describe_connect_error(&error)))
}

/// Substitutes `localhost` for an empty host in `host:port`.
pub(crate) fn with_default_host(address: &str) -> Cow<'_, str> {
    match address.strip_prefix(':') {
        Some(port) => format!("localhost:{port}").into(),
        None => address.into(),
    }
}

/// Performs the client-side TLS handshake on a connection to `address`.
pub(crate) async fn tls_handshake<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    address: &str,
    options: &TlsOptions,
    alpn: &[&[u8]],
) -> Result<TlsStream<S>, String> {
    let mut config = tls::client_config(options)?;
    config.alpn_protocols = alpn.iter().map(|protocol| protocol.to_vec()).collect();
    let name = options.server_name.as_deref().unwrap_or_else(|| host_part(address)).to_owned();
    let server = ServerName::try_from(name.clone())
        .map_err(|_| format!("\"{name}\" is not a valid TLS server name"))?;
    let connector = TlsConnector::from(std::sync::Arc::new(config));
    let stream = connector.connect(server, stream).await;
    stream.map_err(|error| {
        format!("TLS handshake with {address}: {}", describe_handshake_error(&error))
    })
}

const UNKNOWN_AUTHORITY: &str = "invalid peer certificate: signed by unknown authority; add its CA to the system trust store, set enable_agent_tls_for_checks if it is the agent's CA, or set tls_skip_verify";

/// Describes a handshake failure, unwrapping rustls's opaque certificate errors.
fn describe_handshake_error(error: &io::Error) -> String {
    use rustls::{
        CertificateError::{Other, UnknownIssuer},
        Error::InvalidCertificate,
    };
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
    match cause {
        Some(InvalidCertificate(UnknownIssuer)) => UNKNOWN_AUTHORITY.to_owned(),
        Some(InvalidCertificate(Other(inner))) if inner.to_string() == "UnsupportedCertVersion" => {
            "invalid peer certificate: not X.509 version 3; reissue it with a subjectAltName"
                .to_owned()
        }
        Some(InvalidCertificate(Other(inner))) => format!("invalid peer certificate: {}", inner.0),
        _ => describe_io_error(error),
    }
}

fn host_part(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(v6) => v6,
        None if host.is_empty() => "localhost",
        None => host,
    }
}

/// Formats a failed connection attempt.
pub(crate) fn describe_connect_error(error: &io::Error) -> String {
    if error.raw_os_error().is_some() {
        format!("connect: {}", describe_io_error(error))
    } else {
        describe_io_error(error)
    }
}

/// Formats an I/O error. An OS error is lowercased and its error code is omitted, as in `connection
/// refused`.
pub(crate) fn describe_io_error(error: &io::Error) -> String {
    let text = error.to_string();
    match text.find(" (os error ") {
        Some(end) if error.raw_os_error().is_some() => text[..end].to_ascii_lowercase(),
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extracts_host_from_address() {
        for (address, host) in
            [("a:1", "a"), ("[::1]:80", "::1"), (":80", "localhost"), ("10.0.0.1:8", "10.0.0.1")]
        {
            assert_eq!(host_part(address), host);
        }
    }

    #[test]
    fn omits_os_error_code() {
        let refused = io::Error::from_raw_os_error(111);
        assert_eq!(describe_connect_error(&refused), "connect: connection refused");
        assert_eq!(describe_connect_error(&io::Error::other("No such host")), "No such host");
    }
}
