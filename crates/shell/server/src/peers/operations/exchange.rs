//! The dialer's half of the secret exchange.
//!
//! The addresses race to connect, and only the winner gets the one-time secret. It is sent again
//! only if the peer has responded with an error, such as a missing leader.

use std::{collections::BTreeMap, error::Error, time::Duration};

use connector::{ATTEMPT_DELAY, race};
use model::{PeeringToken, Secret, Str, peering::Finding};
use parking_lot::Mutex;
use raft::rt::{self, Instant};
use tonic::Code;
use wire::peerstream::ExchangeSecretRequest;

use crate::{
    RpcError,
    peers::{
        PeeringManager,
        addresses::is_local_address,
        channel::{self, ConnectError, DialTarget, PeerClient, TIMEOUT_MESSAGE},
        dial_order::DialAddress,
        gateways::are_only_route,
    },
};

/// Time for which failed attempts are repeated. A running attempt has its own timeouts.
const RETRY_PERIOD: Duration = Duration::from_secs(3);
/// The same for the local mesh gateways, which reject the connection until they have received the
/// new route.
const GATEWAY_RETRY_PERIOD: Duration = Duration::from_secs(6);
/// Maximum number of addresses in one race.
const MAX_ADDRESSES: usize = 20;
/// Hint appended to a failure at a local mesh gateway.
const GATEWAY_HINT: &str = "; this is a local mesh gateway: check that it is running and can reach the addresses in the token";
/// Hint appended if an outbound-only gateway failed without a report.
const OUTBOUND_HINT: &str = "; this is an outbound-only mesh gateway: check that it is running and that filters permit TLS server names that end in .consul, and see `sudo journalctl -u consul-gateway` or gateway.log";
/// Hint appended if the secret was sent, but no response arrived.
const NO_RESPONSE_HINT: &str = "The peer may have used the token. Repeat the command, and generate a new token if it is rejected.\n";
/// Maximum number of characters of an address quoted in an error.
const MAX_ADDRESS_CHARS: usize = 255;
/// Timeout for the peer's response once connected.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);
/// Error for an address that points back to this server.
const SELF_DIAL_MESSAGE: &str = "this address belongs to this server, not the other cluster; in the other cluster, generate a token with a reachable address, using -bind or -server-external-addresses";
/// Hint appended when the connection is refused.
const REFUSED_HINT: &str =
    "; check that the server is running, and check addresses.grpc_tls in its configuration";
/// Hint appended when a connection times out. Consul's tutorials open only port 8502 in the
/// firewall, but Proconsul does not listen on that port by default.
const FIREWALL_HINT: &str = ". Either open the other cluster's ports.grpc_tls (8503 by default) in the firewall, or, if only 8502 is open, set ports.grpc = 8502 and a reachable addresses.grpc there and generate a new token";
/// Delay between attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(150);
/// Delay after an attempt that reached a forward proxy, which logs each one.
const PROXY_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A failure of the request that has the secret.
enum ExchangeError {
    /// The peer rejected the establishment secret, so other addresses need not be tried.
    Denied(String),
    NoResponse(String),
    Other(String),
}

struct Exchange<'a> {
    peerings: &'a PeeringManager,
    token: &'a PeeringToken,
    /// The latest error by address. The key starts with `false` for gateways, to list them first.
    failures: Mutex<BTreeMap<(bool, String), Failure>>,
}

struct Failure {
    text: String,
    /// `true` if the address must not be dialed again.
    is_final: bool,
}

/// Exchanges the token's establishment secret for a stream secret at the first address that
/// responds. As in Consul, the token's addresses are dialed directly if the local mesh `gateways`
/// fail, unless the cluster is outbound-only.
pub(super) async fn exchange_secret(
    peerings: &PeeringManager,
    token: &PeeringToken,
    gateways: &[Str],
) -> Result<Secret<String>, RpcError> {
    channel::FORWARD_PROXY.resume();
    let is_outbound = !gateways.is_empty() && are_only_route(&peerings.replica.store());
    let direct = if is_outbound { &[] } else { token.dial_addresses() };
    let direct: Vec<Str> = direct.iter().map(|address| address.as_str().into()).collect();
    let exchange = Exchange { peerings, token, failures: Mutex::default() };
    for (addresses, is_gateway) in [(gateways.to_vec(), true), (direct, false)] {
        if let Some(secret) = exchange.at_any(addresses, is_gateway).await? {
            return Ok(secret);
        }
    }
    Err(exchange.error(""))
}

impl Exchange<'_> {
    /// Returns `None` if all addresses have failed without using the secret.
    async fn at_any(
        &self,
        mut addresses: Vec<Str>,
        is_local_gateway: bool,
    ) -> Result<Option<Secret<String>>, RpcError> {
        let PeeringToken { server_name, ca, .. } = self.token;
        let until = rt::now() + if is_local_gateway { GATEWAY_RETRY_PERIOD } else { RETRY_PERIOD };
        addresses.truncate(MAX_ADDRESSES);
        loop {
            let mut attempts = Vec::new();
            for address in &addresses {
                let to = DialAddress { address: address.clone(), is_local_gateway };
                let target = DialTarget::new(&self.peerings.replica, &to, server_name, ca);
                attempts.push(Box::pin(self.connect(target.for_operator(), until)));
            }
            let Some(Ok((target, client))) = race(attempts, ATTEMPT_DELAY).await else {
                return Ok(None);
            };
            match Box::pin(send_secret(client, &target, self.token)).await {
                Ok(secret) => return Ok(Some(secret)),
                Err(_) if self.is_self(&target) => self.record(&target, SELF_DIAL_MESSAGE, true),
                Err(ExchangeError::Denied(reason)) => {
                    return Err(RpcError::PermissionDenied(format!(
                        "a new peering token must be generated: {reason}"
                    )));
                }
                Err(ExchangeError::NoResponse(text)) => {
                    self.record(&target, &text, true);
                    return Err(self.error(NO_RESPONSE_HINT));
                }
                Err(ExchangeError::Other(text)) => self.record(&target, &text, false),
            }
            if rt::now() + RETRY_INTERVAL >= until {
                return Ok(None);
            }
            // The winner starts last in the next race.
            addresses.sort_by_key(|address| **address == *target.address);
            rt::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Connects to one address, and records its errors. No attempt is repeated after `until`.
    async fn connect(
        &self,
        target: DialTarget,
        until: Instant,
    ) -> Result<(DialTarget, PeerClient), ()> {
        while !self.is_final(&target) {
            let error = match channel::connect(&target).await {
                Ok(client) => return Ok((target, client)),
                Err(error) => error,
            };
            if self.is_self(&target) {
                self.record(&target, SELF_DIAL_MESSAGE, true);
            } else {
                self.record(
                    &target,
                    &format!("{error}{}", hint(&target, &error)),
                    error.is_rejected,
                );
            }
            let delay = match error.finding {
                Finding::LocalGatewayFailed { .. } | Finding::ProxyFailed { .. } => {
                    PROXY_RETRY_INTERVAL
                }
                _ => RETRY_INTERVAL,
            };
            if error.is_rejected || rt::now() + delay >= until {
                break;
            }
            rt::sleep(delay).await;
        }
        Err(())
    }

    fn is_self(&self, target: &DialTarget) -> bool {
        is_local_address(self.peerings.replica.options(), &target.address)
    }

    fn is_final(&self, target: &DialTarget) -> bool {
        self.failures.lock().get(&key(target)).is_some_and(|failure| failure.is_final)
    }

    fn record(&self, target: &DialTarget, text: &str, is_final: bool) {
        self.failures.lock().insert(key(target), Failure { text: text.to_owned(), is_final });
    }

    /// Formats the failures in Consul's multi-error format.
    fn error(&self, hint: &str) -> RpcError {
        let failures = self.failures.lock();
        let plural = if failures.len() == 1 { "error" } else { "errors" };
        let mut text = format!("{} {plural} occurred:", failures.len());
        for ((_, address), failure) in failures.iter() {
            let address: String = address.chars().take(MAX_ADDRESS_CHARS).collect();
            text.push_str("\n\t* failed to exchange peering secret through address \"");
            text.push_str(&format!("{address}\": {}", failure.text));
        }
        RpcError::PeerUnreachable(format!("{text}\n\n{hint}"))
    }
}

fn key(target: &DialTarget) -> (bool, String) {
    (!target.is_local_gateway, target.address.clone())
}

fn hint(target: &DialTarget, error: &ConnectError) -> &'static str {
    match error.finding {
        // These errors have their own fix, and show that a local gateway runs.
        Finding::LocalGatewayFailed { .. }
        | Finding::ClockSkew { .. }
        | Finding::CertificateExpired { .. }
        | Finding::PeerStarting { .. } => "",
        Finding::UntrustedCertificate { .. } if target.is_local_gateway => {
            "; check that the token is current, and that nothing on the way intercepts TLS"
        }
        _ if target.report.is_some() => OUTBOUND_HINT,
        _ if target.is_local_gateway => GATEWAY_HINT,
        _ if error.is_deadline_exceeded => FIREWALL_HINT,
        Finding::ConnectionRefused { .. } => REFUSED_HINT,
        _ => "",
    }
}

async fn send_secret(
    mut client: PeerClient,
    target: &DialTarget,
    token: &PeeringToken,
) -> Result<Secret<String>, ExchangeError> {
    let request = ExchangeSecretRequest {
        peer_id: token.peer_id.clone(),
        establishment_secret: token.establishment_secret.expose().clone(),
    };
    let reply = rt::timeout_at(rt::now() + RESPONSE_TIMEOUT, client.exchange_secret(request)).await;
    let reply = reply.map_err(|_| {
        // Without TLS, nothing has shown yet that the peer is at this address.
        ExchangeError::NoResponse(if target.ca_pems.is_empty() {
            format!("{TIMEOUT_MESSAGE}{FIREWALL_HINT}")
        } else {
            "timed out waiting for the peer's response; run consul doctor there".to_owned()
        })
    })?;
    let reply = reply.map_err(|status| {
        let text = status.message().to_owned();
        match status.code() {
            Code::PermissionDenied => ExchangeError::Denied(text),
            // Only a status that tonic derives from a transport error has a source.
            _ if status.source().is_some() => ExchangeError::NoResponse(text),
            _ => ExchangeError::Other(text),
        }
    })?;
    let secret = reply.into_inner().stream_secret;
    if secret.is_empty() {
        return Err(ExchangeError::Other(
            "the peer's response contains no stream secret".to_owned(),
        ));
    }
    Ok(Secret::new(secret))
}
