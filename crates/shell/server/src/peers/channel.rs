//! gRPC connections to individual peer addresses (docs/internals/peering-protocol.md,
//! "Connections").

use std::{
    io::{self, ErrorKind},
    sync::{Arc, LazyLock},
    time::Duration,
};

use connector::{
    forward::{ForwardProxy, ProxyError, ProxySettings},
    gateway_report::{Report, ReportReader, ReportRequest},
};
use hyper_util::rt::TokioIo;
use model::{Str, Timestamp, peering::Finding};
use raft::rt;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{
    TlsConnector,
    rustls::{self, AlertDescription, CertificateError, pki_types::UnixTime},
};
use tonic::{
    body::Body,
    transport::{Channel, Endpoint, Uri},
};
use tower::util::{MapRequest, MapResponse};
use wire_grpc::{MAX_MESSAGE_BYTES, PeerStreamServiceClient};

use super::{
    dial_order::DialAddress, gateways::is_outbound_at, outbound::attach_to_request,
    progress::observe_response,
};
use crate::{links::PeerDial, replica::Replica};

type Observer = fn(http::Response<Body>) -> http::Response<Body>;
type EncodingChannel = MapRequest<Channel, fn(http::Request<Body>) -> http::Request<Body>>;
pub(super) type PeerClient = PeerStreamServiceClient<MapResponse<EncodingChannel, Observer>>;

/// TCP connect timeout. Allows for SYN retransmissions after one and three seconds.
const TCP_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(4);
/// Timeout for connecting to a forward proxy and for its response to `CONNECT`.
const PROXY_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for a TLS handshake through an outbound-only gateway. It exceeds the gateway's own
/// timeouts for its proxy and for the peer, so that its report arrives.
const OUTBOUND_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(16);
/// Delay before a stream's dialer also tries the next address. All peers of a hub redial together,
/// so a shorter delay would multiply its handshakes.
const RACE_DELAY: Duration = Duration::from_secs(1);
/// Error message for an address that does not respond.
pub(crate) const TIMEOUT_MESSAGE: &str =
    "timed out; check that the address is reachable from this server";
/// The last advice in every error at a forward proxy.
const DIRECT_HINT: &str =
    "to dial all peers directly, set peering.use_https_proxy = false on the servers";
/// Interval between HTTP/2 pings. Consul acceptors close connections that ping more often than
/// every 15 s (`peering/T-9` in `tests/inventory/peering.md`).
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// Timeout for a ping's acknowledgement.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The forward proxy of all peerings, which share the pause after a rejected password.
pub(super) static FORWARD_PROXY: LazyLock<ProxySettings> = LazyLock::new(ProxySettings::from_env);

/// An address to dial, with the TLS identity expected there.
#[derive(Clone, Debug)]
pub(crate) struct DialTarget {
    /// Address as `host:port`. An IPv6 host may be written with or without brackets
    /// (`peering/T-17` in `tests/inventory/peering.md`).
    pub(crate) address: String,
    /// Server name that is sent in SNI and expected in the peer's certificate.
    pub(crate) server_name: String,
    /// PEM-encoded CA roots to trust; system roots are not used. If empty, as in tokens from Consul
    /// 1.13, the connection is plaintext.
    pub(crate) ca_pems: Vec<String>,
    /// `true` if the address is that of a mesh gateway of this cluster.
    pub(crate) is_local_gateway: bool,
    /// Set if that gateway is outbound-only.
    pub(crate) report: Option<ReportRequest>,
    pub(crate) dial: PeerDial,
}

impl DialTarget {
    pub(super) fn new(
        replica: &Replica,
        to: &DialAddress,
        server_name: &str,
        ca_pems: &[String],
    ) -> Self {
        let is_outbound = to.is_local_gateway && is_outbound_at(&replica.store(), &to.address);
        Self {
            address: to.address.to_string(),
            server_name: server_name.to_owned(),
            ca_pems: ca_pems.to_vec(),
            is_local_gateway: to.is_local_gateway,
            report: is_outbound.then_some(ReportRequest::Report),
            dial: replica.options().links.peer_dial.clone(),
        }
    }

    /// Makes an outbound-only gateway try a rejected password again.
    pub(super) fn for_operator(self) -> Self {
        Self { report: self.report.and(Some(ReportRequest::Retry)), ..self }
    }

    /// Returns the forward proxy to connect through. It is the way out of the local network, so
    /// the local gateways are dialed directly.
    fn proxy(&self) -> Option<ForwardProxy> {
        if self.is_local_gateway || self.dial.is_direct() {
            return None;
        }
        let (host, port) = split_host_port(&self.address).ok()?;
        FORWARD_PROXY.select_unless_loopback(host, port)
    }
}

/// A failure to connect to a peer.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{text}")]
pub(crate) struct ConnectError {
    /// Classification of the failure, for diagnostics.
    pub(crate) finding: Finding,
    /// `true` if our own deadline elapsed, as opposed to a timeout reported by the operating
    /// system.
    pub(crate) is_deadline_exceeded: bool,
    /// `true` if a forward proxy has rejected the request, which must then not be repeated.
    pub(crate) is_rejected: bool,
    pub(crate) report: Option<Report>,
    text: String,
}

impl ConnectError {
    fn new(finding: Finding, text: impl Into<String>) -> Self {
        Self {
            finding,
            is_deadline_exceeded: false,
            is_rejected: false,
            report: None,
            text: text.into(),
        }
    }

    fn at_gateway(address: &str, report: Report) -> Self {
        let text = format!("the local mesh gateway cannot reach the peer: {report}");
        let finding = Finding::LocalGatewayFailed { address: address.into(), reason: text.clone() };
        Self {
            is_rejected: report.is_rejection(),
            report: Some(report),
            ..Self::new(finding, text)
        }
    }

    fn at_proxy(address: &str, proxy: &ForwardProxy, error: &ProxyError) -> Self {
        let proxy = proxy.address();
        let reason = error.to_string();
        let remedy = error.remedy();
        let text = format!(
            "the proxy {proxy} in HTTPS_PROXY opened no tunnel ({reason}); {remedy}; {DIRECT_HINT}"
        );
        let finding = Finding::ProxyFailed { address: address.into(), proxy: proxy.into(), reason };
        let is_rejected = matches!(
            error,
            ProxyError::Unauthorized { .. } | ProxyError::Refused { status: 400..500 }
        );
        Self { is_rejected, ..Self::new(finding, text) }
    }
}

/// Connects to `first`, or to one of the `others` that overtakes it, and then returns its index. A
/// failure of `first` ends the race, so that the dialer records an error for each address.
pub(super) async fn connect_fastest(
    first: &DialTarget,
    others: &[DialTarget],
) -> Result<(Option<usize>, PeerClient), ConnectError> {
    let mut attempts = Vec::new();
    for (index, target) in others.iter().enumerate() {
        attempts.push(Box::pin(async move { connect(target).await.map(|it| (Some(index), it)) }));
    }
    let overtake = async {
        rt::sleep(RACE_DELAY).await;
        connector::race(attempts, RACE_DELAY).await
    };
    tokio::select! {
        biased;
        result = Box::pin(connect(first)) => result.map(|client| (None, client)),
        Some(Ok(winner)) = overtake => Ok(winner),
    }
}

/// Connects to a peer. Uses HTTP/2 even if the server negotiates no ALPN protocol (`peering/T-1` in
/// `tests/inventory/peering.md`).
pub(crate) async fn connect(target: &DialTarget) -> Result<PeerClient, ConnectError> {
    let address: Str = target.address.as_str().into();
    let protocol_error = |error: &dyn std::error::Error| {
        let reason = error_chain(error);
        let finding =
            Finding::PeeringUnsupported { address: address.clone(), reason: reason.clone() };
        ConnectError::new(finding, reason)
    };
    let transport = connect_transport(target).await?;
    let authority = match split_host_port(&target.address)? {
        _ if transport.is_tls => target.server_name.clone(),
        (host, port) if host.contains(':') => format!("[{host}]:{port}"),
        (host, port) => format!("{host}:{port}"),
    };
    let scheme = if transport.is_tls { "https" } else { "http" };
    let origin: Uri =
        format!("{scheme}://{authority}").parse().map_err(|error| protocol_error(&error))?;
    let endpoint = Endpoint::from(origin.clone())
        .origin(origin)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(false);
    // The channel must not reconnect: after a connection loss the dialer opens a new stream,
    // possibly at another address.
    let mut transport = Some(TokioIo::new(transport));
    let connector = tower::service_fn(move |_: Uri| {
        let transport = transport.take();
        async move { transport.ok_or_else(|| io::Error::other("the connection was lost")) }
    });
    let channel =
        endpoint.connect_with_connector(connector).await.map_err(|e| protocol_error(&e))?;
    let channel = EncodingChannel::new(channel, attach_to_request);
    Ok(PeerClient::new(MapResponse::new(channel, observe_response))
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES))
}

/// Opens the TCP connection and completes the TLS handshake, without sending a request.
pub(crate) async fn connect_transport(target: &DialTarget) -> Result<PeerTransport, ConnectError> {
    let address: Str = target.address.as_str().into();
    let (host, port) = split_host_port(&target.address)?;
    let timed_out = || ConnectError {
        is_deadline_exceeded: true,
        ..ConnectError::new(Finding::ConnectTimeout { address: address.clone() }, TIMEOUT_MESSAGE)
    };
    let tcp: Box<dyn rpc::Io> = if let Some(proxy) = target.proxy() {
        let tunnel = Box::pin(proxy.connect(PROXY_TIMEOUT)).await;
        Box::new(tunnel.map_err(|error| ConnectError::at_proxy(&address, &proxy, &error))?)
    } else {
        let deadline = rt::now() + TCP_CONNECT_TIMEOUT;
        let tcp = rt::timeout_at(deadline, target.dial.connect(host, port)).await;
        tcp.map_err(|_| timed_out())?.map_err(|error| tcp_error(&address, &error))?
    };
    if target.ca_pems.is_empty() {
        return Ok(PeerTransport { stream: tcp, is_tls: false });
    }
    let untrusted = |reason: String| {
        let finding =
            Finding::UntrustedCertificate { address: address.clone(), reason: reason.clone() };
        ConnectError::new(finding, reason)
    };
    let mut config =
        pki::peering_client_config(&target.ca_pems).map_err(|e| untrusted(error_chain(&e)))?;
    let name =
        pki::parse_server_name(&target.server_name).map_err(|e| untrusted(error_chain(&e)))?;
    let mut limit = TLS_HANDSHAKE_TIMEOUT;
    if let Some(request) = target.report {
        Arc::make_mut(&mut config).alpn_protocols.push(request.protocol().to_vec());
        limit = OUTBOUND_HANDSHAKE_TIMEOUT;
    }
    let handshake =
        TlsConnector::from(config).connect(name, ReportReader::new(tcp)).into_fallible();
    let tls = rt::timeout_at(rt::now() + limit, handshake).await.map_err(|_| {
        // Behind a proxy or a gateway, the peer need not be reachable from this server.
        if target.report.is_none() && target.proxy().is_none() {
            return timed_out();
        }
        let text = "the TLS handshake timed out; check that nothing on the way is frozen or drops large packets (MTU)";
        ConnectError::new(Finding::ConnectTimeout { address: address.clone() }, text)
    })?;
    let tls = tls.map_err(|(error, stream)| match target.report.and_then(|_| stream.report()) {
        Some(report) => ConnectError::at_gateway(&address, report),
        None => tls_error(&address, &error),
    })?;
    Ok(PeerTransport { stream: Box::new(tls), is_tls: true })
}

/// Splits an address into host and port, removing IPv6 brackets.
#[expect(clippy::result_large_err, reason = "runs once per dial, whose error it returns")]
fn split_host_port(address: &str) -> Result<(&str, u16), ConnectError> {
    let invalid = |reason: String| {
        let finding = Finding::NoSuchHost { address: address.into(), reason: reason.clone() };
        ConnectError::new(finding, reason)
    };
    let parts =
        address.rsplit_once(':').ok_or_else(|| invalid(format!("{address} has no port")))?;
    let port =
        parts.1.parse().map_err(|error: std::num::ParseIntError| invalid(error.to_string()))?;
    Ok((parts.0.trim_start_matches('[').trim_end_matches(']'), port))
}

/// Classifies a TCP connect error.
fn tcp_error(address: &Str, error: &io::Error) -> ConnectError {
    let (address, reason) = (address.clone(), error.to_string());
    let finding = match error.kind() {
        ErrorKind::ConnectionRefused => Finding::ConnectionRefused { address },
        ErrorKind::TimedOut => Finding::ConnectTimeout { address },
        // Name resolution errors have no OS error code.
        _ if error.raw_os_error().is_none() => {
            Finding::NoSuchHost { address, reason: reason.clone() }
        }
        _ => Finding::Unreachable { address, reason: reason.clone() },
    };
    let text = match &finding {
        Finding::ConnectionRefused { .. } => format!("no server is listening: {reason}"),
        _ => format!("tcp connect error: {reason}"),
    };
    ConnectError::new(finding, text)
}

/// Classifies a TLS handshake error.
fn tls_error(address: &Str, error: &io::Error) -> ConnectError {
    let (address, reason) = (address.clone(), error_chain(error));
    let timestamp = |time: UnixTime| Timestamp::from_millis(time.as_secs().saturating_mul(1_000));
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
    let finding = match cause {
        Some(rustls::Error::InvalidCertificate(problem)) => match problem {
            CertificateError::NotValidYetContext { time, not_before } => Finding::ClockSkew {
                address,
                not_before: timestamp(*not_before),
                local_time: timestamp(*time),
            },
            CertificateError::ExpiredContext { time, not_after } => Finding::CertificateExpired {
                address,
                not_after: timestamp(*not_after),
                local_time: timestamp(*time),
            },
            _ => Finding::UntrustedCertificate { address, reason: reason.clone() },
        },
        // A Proconsul server sends this alert until its first certificate is issued.
        Some(rustls::Error::AlertReceived(AlertDescription::AccessDenied)) => {
            Finding::PeerStarting { address }
        }
        _ => Finding::PeeringUnsupported { address, reason: reason.clone() },
    };
    let text = match finding {
        Finding::PeerStarting { .. } => {
            "the peer is still starting and has no certificate yet".to_owned()
        }
        // The local time is omitted, because the dialer logs each new text as a warning.
        Finding::ClockSkew { not_before, .. } => format!(
            "invalid peer certificate: certificate not valid yet; it starts at {not_before}, so this server's clock is behind or the peer's is ahead; compare them with timedatectl"
        ),
        Finding::CertificateExpired { not_after, .. } => format!(
            "invalid peer certificate: certificate expired at {not_after}; compare both clusters' clocks with timedatectl, and run consul doctor at the peer"
        ),
        _ => reason,
    };
    ConnectError::new(finding, text)
}

/// Formats an error and its sources on one line.
pub(crate) fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        next = cause.source();
    }
    text
}

/// A plaintext or TLS connection to a peer.
pub(crate) struct PeerTransport {
    stream: Box<dyn rpc::Io>,
    is_tls: bool,
}

impl AsyncRead for PeerTransport {
    connector::delegate_io!(stream: read);
}

impl AsyncWrite for PeerTransport {
    connector::delegate_io!(stream: write, flush, shutdown);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_from_the_future_blames_the_clocks() {
        let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let problem = CertificateError::NotValidYetContext {
            time: at(1_799_999_820),
            not_before: at(1_800_000_000),
        };
        let error = io::Error::other(rustls::Error::InvalidCertificate(problem));
        let text = tls_error(&"gateway:8443".into(), &error).to_string();
        assert!(text.contains("2027-01-15T08:00:00") && text.contains("clock is behind"), "{text}");
    }

    /// Covers peering/T-9 in `tests/inventory/peering.md`: Consul closes connections that ping
    /// too often.
    #[test]
    fn keepalive_interval_is_accepted_by_consul() {
        assert!(
            KEEPALIVE_INTERVAL >= Duration::from_secs(15),
            "more frequent pings cause a GOAWAY"
        );
    }
}
