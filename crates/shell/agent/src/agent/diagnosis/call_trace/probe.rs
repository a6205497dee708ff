//! Bounded connections that test an endpoint as the source's sidecar would call it.
//!
//! A probe sends no application data, and discards any that it receives. The exception is a mesh
//! gateway that terminates TLS: it contacts a sidecar only for a request, so it gets one.

use std::{io, sync::Arc, time::Duration};

use connector::{
    connect_routable,
    tls_probe::{Reaction, probe},
};
use futures_util::future::join_all;
use mesh::HostPort;
use model::{Str, connect::SpiffeId};
use rustls::{ClientConfig, pki_types::ServerName};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::{sleep, timeout},
};
use tokio_rustls::TlsConnector;
use troubleshoot::call::{
    dial::{Outcome, TIMEOUT},
    sidecar::Liveness,
};

use super::request::http2_status;

/// Time for which a connection must stay open. In TLS 1.3 a server rejects the client's certificate
/// only after the client has finished its handshake, and a sidecar dials its application later yet.
const SETTLE_TIME: Duration = Duration::from_millis(500);

/// A request that by the definition of its method changes nothing.
const REQUEST: &[u8] = b"OPTIONS / HTTP/1.1\r\nHost: localhost\r\n\
    User-Agent: consul-troubleshoot\r\nConnection: close\r\n\r\n";

pub(super) struct Handshake {
    pub(super) config: Arc<ClientConfig>,
    pub(super) server_name: ServerName<'static>,
    /// A built-in proxy passes on the caller's HTTP version, which the application may not speak.
    pub(super) is_http2: bool,
    /// The port that `config` offers, and that the server must select.
    pub(super) port: Option<Str>,
    pub(super) timeout: Duration,
}

/// Omits the host names that have only link-local addresses.
pub(super) async fn dial_all(
    addresses: Vec<HostPort>,
    handshake: Option<&Handshake>,
) -> Vec<(HostPort, Outcome)> {
    let mut dials = Vec::new();
    for address in &addresses {
        dials.push(Box::pin(dial(address, handshake)));
    }
    let outcomes = join_all(dials).await;
    addresses.into_iter().zip(outcomes).filter_map(|(to, outcome)| Some((to, outcome?))).collect()
}

async fn dial(address: &HostPort, handshake: Option<&Handshake>) -> Option<Outcome> {
    let connected = timeout(TIMEOUT, connect_routable((&*address.address, address.port))).await;
    Some(match (connected, handshake) {
        (Err(_), _) => Outcome::TimedOut,
        (Ok(Err(error)), _) if error.kind() == io::ErrorKind::Unsupported => return None,
        (Ok(Err(error)), _) => Outcome::Unreachable(error.to_string()),
        (Ok(Ok(_)), None) => Outcome::Connected,
        (Ok(Ok(socket)), Some(handshake)) => {
            // If the handshake is late, test whether packets without data pass.
            let mut responds = false;
            let test = async {
                sleep(TIMEOUT / 3).await;
                responds =
                    Box::pin(liveness(Some(address.clone()), true)).await == Liveness::Responds;
                std::future::pending::<Outcome>().await
            };
            let outcome = tokio::select! {
                outcome = Box::pin(shake_hands(socket, handshake)) => outcome,
                outcome = test => outcome,
            };
            if responds && outcome == Outcome::NoHandshake { Outcome::Stalled } else { outcome }
        }
    })
}

async fn shake_hands(socket: impl AsyncRead + AsyncWrite + Unpin, tls: &Handshake) -> Outcome {
    let connector = TlsConnector::from(Arc::clone(&tls.config));
    let rejected = |error: &io::Error| {
        tls.port.clone().filter(|_| pki::is_unknown_port(error)).map(Outcome::PortRefused)
    };
    let mut stream = match timeout(tls.timeout, connector.connect(tls.server_name.clone(), socket))
        .await
    {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => {
            return rejected(&error).or_else(|| classify(&error)).unwrap_or(Outcome::NoHandshake);
        }
        Err(_) => return Outcome::NoHandshake,
    };
    let uri = stream.get_ref().1.peer_certificates().and_then(pki::leaf_uri);
    let protocol = stream.get_ref().1.alpn_protocol();
    // A server that ignores the port would pass a request on to its default port.
    if let Some(port) = tls.port.as_ref().filter(|it| pki::require_port(it, protocol).is_err()) {
        return Outcome::PortRefused(port.clone());
    }
    let outcome = match uri.as_deref().and_then(SpiffeId::parse) {
        Some(SpiffeId::MeshGateway(_)) if tls.is_http2 => {
            Box::pin(request_http2(&mut stream)).await
        }
        Some(SpiffeId::MeshGateway(_)) => request(&mut stream).await,
        _ => match timeout(SETTLE_TIME, stream.read(&mut [0])).await {
            Ok(Ok(0)) => Outcome::Closed,
            Ok(Err(error)) => classify(&error).unwrap_or(Outcome::Closed),
            Ok(Ok(_)) | Err(_) => Outcome::Verified,
        },
    };
    // An orderly close keeps the probe out of the sidecar's error log.
    drop(timeout(SETTLE_TIME, stream.shutdown()).await);
    outcome
}

/// Sends [`REQUEST`] through a mesh gateway, and reads the status alone.
async fn request(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> Outcome {
    let exchange = async {
        let mut head = [0; "HTTP/1.1 200".len()];
        stream.write_all(REQUEST).await?;
        stream.flush().await?;
        stream.read_exact(&mut head).await.map(|_| head)
    };
    let result = match timeout(TIMEOUT, exchange).await {
        Ok(Ok([b'H', b'T', b'T', b'P', .., b' ', b'5', b'0', last @ b'2'..=b'4'])) => {
            format!("status 50{}", char::from(last))
        }
        Ok(Ok([b'H', b'T', b'T', b'P', ..])) => return Outcome::Relayed,
        Ok(Ok(_)) => "an invalid response".to_owned(),
        Ok(Err(error)) => match classify(&error) {
            Some(outcome) => return outcome,
            None => "a closed connection".to_owned(),
        },
        Err(_) => format!("no response within {TIMEOUT:?}"),
    };
    Outcome::NotRelayed(result)
}

/// Like [`request`], for a service whose protocol is `http2` or `grpc`.
async fn request_http2(stream: impl AsyncRead + AsyncWrite + Unpin) -> Outcome {
    let exchange = async {
        let request = http::Request::options("http://localhost/")
            .header(http::header::USER_AGENT, "consul-troubleshoot");
        http2_status(stream, request.body(()).ok()?).await
    };
    let result = match timeout(TIMEOUT, exchange).await {
        Ok(Some(status @ 502..=504)) => format!("status {status}"),
        Ok(Some(_)) => return Outcome::Relayed,
        Ok(None) => "a closed connection".to_owned(),
        Err(_) => format!("no response within {TIMEOUT:?}"),
    };
    Outcome::NotRelayed(format!("{result} over HTTP/2"))
}

/// Tests whether the process behind a sidecar's public listener runs.
pub(super) async fn liveness(address: Option<HostPort>, is_gateway: bool) -> Liveness {
    let Some(address) = address else {
        return Liveness::Unproven("it has no public listener that can be dialed".to_owned());
    };
    let connecting = connect_routable((&*address.address, address.port));
    if !is_gateway {
        return say_hello(&address, connecting).await;
    }
    // Do not send a gateway a TLS handshake, because it would count that as a failed call. Close
    // this end instead: a running gateway then closes its end too.
    let Ok(Ok(mut socket)) = timeout(TIMEOUT, connecting).await else {
        return Liveness::Unproven(format!("cannot connect to {address}"));
    };
    drop(socket.shutdown().await);
    timeout(TIMEOUT, socket.read(&mut [0])).await.map_or(Liveness::Silent, |_| Liveness::Responds)
}

async fn say_hello<S: AsyncRead + AsyncWrite + Unpin>(
    address: &HostPort,
    connecting: impl Future<Output = io::Result<S>>,
) -> Liveness {
    let hello = match pki::client_hello("") {
        Ok(hello) => hello,
        Err(error) => return Liveness::Unproven(format!("cannot start a handshake: {error}")),
    };
    match probe(connecting, &hello, TIMEOUT).await {
        Reaction::ConnectFailed(error) => {
            Liveness::Unproven(format!("cannot connect to {address}: {error}"))
        }
        Reaction::ConnectTimedOut => {
            Liveness::Unproven(format!("no connection to {address} within {TIMEOUT:?}"))
        }
        // Count a closed connection as a response, because a frozen process would leave it open.
        // Envoy closes at once if its application refuses connections, which is normal for a
        // service that only makes calls.
        Reaction::Tls | Reaction::NotTls | Reaction::Closed => Liveness::Responds,
        Reaction::Silent => Liveness::Silent,
    }
}

/// Returns `None` for an error of the connection rather than of TLS.
fn classify(error: &io::Error) -> Option<Outcome> {
    Some(match error.get_ref()?.downcast_ref::<rustls::Error>()? {
        rustls::Error::InvalidCertificate(_) => {
            Outcome::Untrusted(pki::describe_handshake_error(error))
        }
        rustls::Error::AlertReceived(alert) => Outcome::Alert(format!("{alert:?}")),
        other => Outcome::InvalidHandshake(other.to_string()),
    })
}

#[cfg(test)]
mod tests {
    use rustls::{AlertDescription, CertificateError, RootCertStore};
    use tokio::{io::duplex, net::TcpListener};

    use super::*;

    fn handshake() -> Handshake {
        let config = ClientConfig::builder_with_provider(Arc::new(pki::crypto_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(RootCertStore::empty());
        Handshake {
            config: Arc::new(config.with_no_client_auth()),
            server_name: pki::sni("api.test"),
            is_http2: false,
            port: None,
            timeout: TIMEOUT,
        }
    }

    async fn outcome_of(response: &[u8]) -> Outcome {
        let (client, mut server) = duplex(1 << 16);
        server.write_all(response).await.unwrap();
        let tls = handshake();
        Box::pin(shake_hands(client, &tls)).await
    }

    #[tokio::test(start_paused = true)]
    async fn tells_silence_from_another_protocol_and_from_an_alert() {
        assert_eq!(outcome_of(b"").await, Outcome::NoHandshake);
        let http = outcome_of(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
        assert!(matches!(http, Outcome::InvalidHandshake(_)), "{http:?}");
        let unknown_ca = [21, 3, 3, 0, 2, 2, 48];
        assert_eq!(outcome_of(&unknown_ca).await, Outcome::Alert("UnknownCA".to_owned()));
    }

    #[tokio::test(start_paused = true)]
    async fn alert_about_the_protocol_is_a_refused_port() {
        let (client, mut server) = duplex(1 << 16);
        let no_application_protocol = [21, 3, 3, 0, 2, 2, 120];
        server.write_all(&no_application_protocol).await.unwrap();
        let tls = Handshake { port: Some("grpc".into()), ..handshake() };
        assert_eq!(Box::pin(shake_hands(client, &tls)).await, Outcome::PortRefused("grpc".into()));
    }

    #[tokio::test(start_paused = true)]
    async fn response_or_close_shows_that_a_sidecar_runs() {
        let address = HostPort { address: "127.0.0.1".into(), port: 21_000 };
        let (client, _server) = duplex(1 << 16);
        assert_eq!(Box::pin(say_hello(&address, async { Ok(client) })).await, Liveness::Silent);
        let (client, mut server) = duplex(1 << 16);
        server.write_all(&[22]).await.unwrap();
        assert_eq!(Box::pin(say_hello(&address, async { Ok(client) })).await, Liveness::Responds);
        let (client, _) = duplex(1 << 16);
        assert_eq!(Box::pin(say_hello(&address, async { Ok(client) })).await, Liveness::Responds);
    }

    #[tokio::test(start_paused = true)]
    async fn any_status_but_a_gateway_error_shows_that_a_request_was_relayed() {
        for (response, expected) in [
            ("HTTP/1.1 403 Forbidden", Outcome::Relayed),
            ("HTTP/1.1 501 Not Implemented", Outcome::Relayed),
            ("HTTP/1.1 503 Service Unavailable", Outcome::NotRelayed("status 503".into())),
            ("SSH-2.0-OpenSSH", Outcome::NotRelayed("an invalid response".into())),
            ("", Outcome::NotRelayed("no response within 3s".into())),
        ] {
            let (mut client, mut server) = duplex(1 << 16);
            server.write_all(response.as_bytes()).await.unwrap();
            assert_eq!(request(&mut client).await, expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn judges_the_status_of_an_http2_request() {
        let failure = Outcome::NotRelayed("status 503 over HTTP/2".into());
        for (status, expected) in [(415, Outcome::Relayed), (503, failure)] {
            let (client, server) = duplex(1 << 16);
            let serve = async {
                let mut connection = h2::server::handshake(server).await.unwrap();
                while let Some(Ok((_, mut respond))) = connection.accept().await {
                    let response = http::Response::builder().status(status).body(()).unwrap();
                    respond.send_response(response, true).unwrap();
                }
            };
            assert_eq!(tokio::join!(Box::pin(request_http2(client)), Box::pin(serve)).0, expected);
        }
    }

    #[test]
    fn classifies_only_tls_errors() {
        let tls = |error: rustls::Error| classify(&io::Error::other(error));
        let untrusted = tls(CertificateError::UnknownIssuer.into());
        assert!(matches!(untrusted, Some(Outcome::Untrusted(_))), "{untrusted:?}");
        let alert = tls(rustls::Error::AlertReceived(AlertDescription::AccessDenied));
        assert_eq!(alert, Some(Outcome::Alert("AccessDenied".to_owned())));
        assert_eq!(classify(&io::ErrorKind::ConnectionReset.into()), None);
    }

    #[tokio::test]
    async fn reports_each_address_with_its_own_outcome() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        // A bound socket that does not listen keeps its port, and refuses connections.
        let closed = tokio::net::TcpSocket::new_v4().unwrap();
        closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let ports = [closed.local_addr().unwrap().port(), listener.local_addr().unwrap().port()];
        let addresses = ports.map(|port| HostPort { address: "127.0.0.1".into(), port });
        let outcomes = dial_all(addresses.to_vec(), None).await;
        assert!(matches!(outcomes[0].1, Outcome::Unreachable(_)), "{outcomes:?}");
        assert_eq!(outcomes[1], (addresses[1].clone(), Outcome::Connected));
    }
}
