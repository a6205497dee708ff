//! Connects to the agent over TCP or a Unix socket, optionally with TLS.

use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;

use super::address::Endpoint;
use super::options::ClientOptions;
use super::tunnel;
use crate::host::NO_AGENT_HINT;
use crate::input::describe_io_error;

/// Idle time before the first TCP keepalive probe.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
/// Interval between keepalive probes. The connection is dropped after three unanswered probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// A connected byte stream.
pub(super) trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Connection for S {}

/// Opens a connection to the configured endpoint. Error messages match those of Go's `net` package
/// where possible.
pub(super) async fn dial(
    options: &ClientOptions,
    tls: Option<&Arc<ClientConfig>>,
) -> Result<Box<dyn Connection>, String> {
    match &options.address.endpoint {
        Endpoint::Unix(path) => match UnixStream::connect(path).await {
            Ok(stream) => maybe_wrap_tls(options, tls, "localhost", stream).await,
            Err(error) => {
                Err(format!("dial unix {}: connect: {}", path.display(), describe_io_error(&error)))
            }
        },
        Endpoint::Tcp(host, port) => {
            if let Some(proxy) = &options.proxy {
                let (proxy_host, proxy_port) = tunnel::proxy_address(proxy)?;
                let stream = connect(proxy_host, proxy_port, " (HTTPS_PROXY)").await?;
                let target = options.address.base_url().parse::<http::Uri>();
                let target = target.map_err(|error| error.to_string())?;
                let stream = connector::proxy::tunnel(stream, proxy, &target).await;
                let stream = stream.map_err(|error| format!("proxy: {error}"))?;
                return maybe_wrap_tls(options, tls, host, stream).await;
            }
            let hint = if options.is_agent { NO_AGENT_HINT } else { "" };
            maybe_wrap_tls(options, tls, host, connect(host, *port, hint).await?).await
        }
    }
}

/// Connects to the first reachable address of `host`. If all addresses fail, returns the first
/// error, with `hint` appended if the connection was refused.
async fn connect(host: &str, port: u16, hint: &str) -> Result<TcpStream, String> {
    let lookup_error = |cause: &str| format!("dial tcp: lookup {host}: {cause}");
    let addresses =
        tokio::net::lookup_host((host, port)).await.map_err(|_| lookup_error("no such host"))?;
    let mut first_error = None;
    for address in addresses {
        match TcpStream::connect(address).await {
            Ok(stream) => {
                // Requests are small, so disable Nagle. Keepalive stops a blocking query from
                // hanging forever when the agent's host disappears. Both options are best effort.
                drop(stream.set_nodelay(true));
                let keepalive =
                    TcpKeepalive::new().with_time(KEEPALIVE_IDLE).with_interval(KEEPALIVE_INTERVAL);
                drop(SockRef::from(&stream).set_tcp_keepalive(&keepalive.with_retries(3)));
                return Ok(stream);
            }
            Err(error) => {
                let hint = match error.kind() {
                    std::io::ErrorKind::ConnectionRefused => hint,
                    _ => "",
                };
                let reason = describe_io_error(&error);
                first_error
                    .get_or_insert_with(|| format!("dial tcp {address}: connect: {reason}{hint}"));
            }
        }
    }
    Err(first_error.unwrap_or_else(|| lookup_error("no such host")))
}

/// Wraps `stream` in TLS if `tls` is set. The server name comes from the options and defaults to
/// `host`.
async fn maybe_wrap_tls(
    options: &ClientOptions,
    tls: Option<&Arc<ClientConfig>>,
    host: &str,
    stream: impl Connection + 'static,
) -> Result<Box<dyn Connection>, String> {
    let Some(tls) = tls else { return Ok(Box::new(stream)) };
    let name = options.tls.server_name.as_deref().unwrap_or(host);
    let name = ServerName::try_from(name.to_owned())
        .map_err(|_| format!("tls: invalid server name {name:?}"))?;
    match TlsConnector::from(Arc::clone(tls)).connect(name, stream).await {
        Ok(stream) => Ok(Box::new(stream)),
        Err(error) => Err(format!("tls: {}", describe_tls_error(options, &error))),
    }
}

/// Describes a failed TLS handshake, with a suggested fix.
fn describe_tls_error(options: &ClientOptions, error: &std::io::Error) -> String {
    match error.get_ref().and_then(|error| error.downcast_ref()) {
        Some(rustls::Error::InvalidMessage(_)) => {
            let host = &options.address.host;
            format!("the server at {host} does not use TLS; use http://{host}")
        }
        Some(error) => pki::describe_verification_error(error).unwrap_or_else(|| error.to_string()),
        None => error.to_string(),
    }
}
