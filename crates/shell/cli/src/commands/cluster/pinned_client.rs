//! Sends join requests, only to servers that the join token's CA has certified.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use model::Timestamp;
use model::join::{JoinAccepted, JoinError, JoinRequest, JoinResponse, JoinToken};
use parking_lot::Mutex;
use state::msgpack;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::network;
use crate::commands::tls::unix_now;
use crate::input::describe_io_error;
use crate::report::{Failure, ResultExt};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

enum RequestError {
    /// The request failed for a reason that applies at every server, so it is not retried.
    Final(Failure),
    /// The request failed at this server, and another server may accept it.
    Server(String),
    /// A later attempt may succeed, for example after an election.
    Transient(String),
}

/// A dialer that hands over one established connection. Connecting first lets the caller tell
/// network errors from TLS errors.
struct Connected(Mutex<Option<TcpStream>>);

impl rpc::Dial for Connected {
    fn connect(
        &self,
        _: SocketAddr,
    ) -> Pin<Box<dyn Future<Output = io::Result<Box<dyn rpc::Io>>> + Send>> {
        let stream = self.0.lock().take().map(|stream| Box::new(stream) as Box<dyn rpc::Io>);
        Box::pin(std::future::ready(stream.ok_or_else(|| io::ErrorKind::ConnectionReset.into())))
    }
}

pub(super) struct PinnedClient {
    pub(super) token: JoinToken,
    /// The address to connect from. Without one, the route to the server decides.
    pub(super) source: Option<IpAddr>,
    pub(super) timeout: Duration,
}

impl PinnedClient {
    /// Tries each server, and returns the response with this host's address. The request's attempt
    /// secret makes a retry safe.
    pub(super) async fn send(
        &mut self,
        request: &JoinRequest,
    ) -> Result<(JoinAccepted, IpAddr), Failure> {
        let deadline = Instant::now() + self.timeout;
        loop {
            let mut causes = Vec::new();
            let mut is_transient = false;
            for (position, server) in self.token.servers.clone().into_iter().enumerate() {
                match Box::pin(self.send_to(server, request)).await {
                    Ok((accepted, source)) => {
                        self.token.servers.swap(0, position);
                        self.source = Some(source);
                        return Ok((accepted, source));
                    }
                    Err(RequestError::Final(failure)) => return Err(failure),
                    Err(RequestError::Server(cause)) => causes.push((server, cause)),
                    Err(RequestError::Transient(cause)) => {
                        is_transient = true;
                        causes.push((server, cause));
                    }
                }
            }
            if !is_transient || Instant::now() >= deadline {
                let lines =
                    causes.iter().map(|(at, cause)| format!("Cannot join at {at}: {cause}"));
                return Err(Failure::new(lines.collect::<Vec<_>>().join("\n")));
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn send_to(
        &self,
        server: SocketAddr,
        request: &JoinRequest,
    ) -> Result<(JoinAccepted, IpAddr), RequestError> {
        let (stream, source) = self.connect(server).await.map_err(RequestError::Server)?;
        let verifier = pki::PinVerifier::new(self.token.ca_pin);
        let tls = pki::RpcTlsConfig::pinned(&verifier, &self.token.server_name());
        let tls = rpc::Tls::new(tls.context("Cannot join").map_err(RequestError::Final)?);
        let hello = rpc::Hello {
            datacenter: self.token.datacenter.clone(),
            node_id: "".into(),
            node_name: request.node.clone(),
            is_server: false,
        };
        let time = Timestamp::from_millis(unix_now().saturating_mul(1_000));
        let body = msgpack::write(Vec::new(), &JoinRequest { time, ..request.clone() });
        let body = body.context("Cannot join").map_err(RequestError::Final)?;
        let client = rpc::Client::new(hello, Arc::new(Connected(Mutex::new(Some(stream)))), tls);
        let call = client.call(server, rpc::Lane::Request, rpc::JOIN_METHOD, body.into());
        let start = Instant::now();
        let response = timeout(REQUEST_TIMEOUT, call).await;
        let is_late = Instant::now() >= start + rpc::SILENCE_TIMEOUT;
        client.shutdown().await;
        if let Some(error) = verifier.take_failure() {
            return Err(RequestError::Server(error.to_string()));
        }
        let response = response.unwrap_or_else(|_| Err(rpc::CallError::Lost("no response".into())));
        let response = response.map_err(|error| match error {
            rpc::CallError::Lost(cause)
            | rpc::CallError::Rejected(rpc::Rejection {
                kind: rpc::RejectionKind::Unavailable,
                message: cause,
            }) => RequestError::Transient(format!(
                "{cause}; run `consul doctor` on a server, and repeat the command"
            )),
            error => {
                let cause = format!(
                    "{error}; check that the address still belongs to a server of the cluster"
                );
                // The handshake also times out if either host is only busy.
                if is_late && matches!(error, rpc::CallError::NotSent(_)) {
                    RequestError::Transient(cause)
                } else {
                    RequestError::Server(cause)
                }
            }
        })?;
        // Do not report the decoder's error, because it could quote a secret from the response.
        match msgpack::read::<JoinResponse>(&response) {
            Ok(Ok(accepted)) => Ok((accepted, source)),
            Ok(Err(error @ JoinError::Unavailable(_))) => {
                Err(RequestError::Transient(error.to_string()))
            }
            Ok(Err(error)) => {
                let text = error.describe(self.token.role);
                Err(RequestError::Final(Failure::new(format!("Cannot join: {text}"))))
            }
            Err(_) => Err(RequestError::Server(
                "the response is malformed; install the servers' release on this host".to_owned(),
            )),
        }
    }

    async fn connect(&self, server: SocketAddr) -> Result<(TcpStream, IpAddr), String> {
        let routed = network::source_address(server).map_err(|error| {
            format!("{}; connect this host to the servers' network", describe_io_error(&error))
        })?;
        let source = self.source.unwrap_or(routed);
        let stream = network::connect(source, server).await.map_err(|error| {
            let other =
                if source == routed { String::new() } else { format!(", or use -bind {routed}") };
            format!(
                "{}; check that the server runs, and allow TCP port {} from {source} in the \
                 firewall{other}",
                describe_io_error(&error),
                server.port()
            )
        })?;
        Ok((stream, source))
    }
}
