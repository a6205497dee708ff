//! Sends the GET request that the operator has asked a trace to make, and reads only the status of
//! the response.

use std::sync::Arc;

use bytes::Bytes;
use connector::connect_routable;
use http::{Request, header};
use http_body_util::Empty;
use hyper_util::rt::TokioIo;
use mesh::{HostPort, plan::Protocol};
use rustls::ClientConfig;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::{Instant, timeout},
};
use tokio_rustls::TlsConnector;
use troubleshoot::call::{
    listener::Entrance,
    request::{Exchange, RequestPath, TIMEOUT},
};

/// User agent of the request. It differs from a probe's, because the proxies must count and explain
/// this request.
const USER_AGENT: &str = "consul-trace";

/// Sends a GET request for `path` to `address`, which is the proxy's listener `entrance` or,
/// without one, the application itself.
pub(super) async fn send(
    address: HostPort,
    path: &RequestPath,
    entrance: Option<&Entrance>,
) -> Exchange {
    let started = Instant::now();
    let host = entrance.and_then(|it| it.host.clone()).unwrap_or_else(|| address.to_string());
    let is_http2 =
        entrance.is_some_and(|it| matches!(it.protocol, Protocol::Http2 | Protocol::Grpc));
    let exchange = async {
        let socket = connect_routable((&*address.address, address.port)).await;
        let socket = socket.map_err(|error| format!("no connection: {error}"))?;
        let status = if entrance.is_some_and(|it| it.uses_tls) {
            let name = pki::sni(host.split(':').next().unwrap_or_default());
            let connector = connector().map_err(|error| format!("a TLS error: {error}"))?;
            let stream = connector.connect(name, socket).await;
            let stream = stream.map_err(|error| format!("a TLS error: {error}"))?;
            Box::pin(get(stream, &host, path, is_http2)).await
        } else {
            Box::pin(get(socket, &host, path, is_http2)).await
        };
        status.ok_or_else(|| "no HTTP response".to_owned())
    };
    let result = timeout(TIMEOUT, exchange).await;
    let result = result.unwrap_or_else(|_| Err(format!("no response within {TIMEOUT:?}")));
    Exchange {
        path: path.clone(),
        address,
        result,
        elapsed: Instant::now().duration_since(started),
    }
}

/// Returns a TLS connector that accepts any certificate. The listener is on this machine, and the
/// trace does not know which CAs the listener's real clients trust.
fn connector() -> Result<TlsConnector, rustls::Error> {
    let builder = ClientConfig::builder_with_provider(Arc::new(pki::crypto_provider()))
        .with_safe_default_protocol_versions()?;
    Ok(Arc::new(pki::insecure::accept_any_server(builder).with_no_client_auth()).into())
}

async fn get(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    host: &str,
    path: &RequestPath,
    is_http2: bool,
) -> Option<u16> {
    let request = Request::builder().header(header::USER_AGENT, USER_AGENT);
    if is_http2 {
        let request = request.uri(format!("http://{host}{}", path.as_str()));
        return http2_status(stream, request.body(()).ok()?).await;
    }
    let request = request.uri(path.as_str()).header(header::HOST, host.as_bytes());
    let request = request.body(Empty::<Bytes>::new()).ok()?;
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.ok()?;
    Some(drive(connection, sender.send_request(request)).await.ok()?.status().as_u16())
}

pub(super) async fn http2_status(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<()>,
) -> Option<u16> {
    let (sender, connection) = h2::client::handshake(stream).await.ok()?;
    let response = async {
        let mut sender = sender.ready().await.ok()?;
        let (response, _) = sender.send_request(request, true).ok()?;
        response.await.ok().map(|response| response.status().as_u16())
    };
    drive(connection, response).await
}

async fn drive<T>(connection: impl Future, response: impl Future<Output = T>) -> T {
    // Keep waiting for the response after the connection ends, because both may arrive together.
    // The end of the connection always resolves the response.
    let connection = async {
        drop(connection.await);
        std::future::pending().await
    };
    tokio::select! {
        output = response => output,
        output = connection => output,
    }
}
