//! The dialer's half of the secret exchange.

use std::time::Duration;

use model::{PeeringToken, Secret, peering::Finding};
use raft::rt::{self, Instant};
use tonic::{Code, Status};
use wire::peerstream::ExchangeSecretRequest;

use crate::{
    RpcError,
    peers::{
        PeeringManager,
        addresses::is_local_address,
        channel::{self, ConnectError, DialTarget, TIMEOUT_MESSAGE},
    },
};

/// Overall timeout for trying all addresses.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of characters of an address quoted in an error.
const MAX_ADDRESS_CHARS: usize = 255;
/// Timeout for the peer's response once connected.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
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

/// An error from the secret exchange with one address.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum ExchangeError {
    #[error("{TIMEOUT_MESSAGE}")]
    Timeout,
    /// The peer rejected the establishment secret, so other addresses need not be tried.
    #[error("{0}")]
    Denied(String),
    #[error("{0}")]
    Other(String),
}

impl From<ConnectError> for ExchangeError {
    fn from(error: ConnectError) -> Self {
        match error.finding {
            _ if error.is_deadline_exceeded => Self::Timeout,
            Finding::ConnectionRefused { .. } => Self::Other(format!("{error}{REFUSED_HINT}")),
            _ => Self::Other(error.to_string()),
        }
    }
}

impl From<Status> for ExchangeError {
    fn from(status: Status) -> Self {
        match status.code() {
            Code::PermissionDenied => Self::Denied(status.message().to_owned()),
            _ => Self::Other(status.message().to_owned()),
        }
    }
}

/// Exchanges the token's establishment secret for a stream secret at the first address that
/// responds.
pub(super) async fn exchange_secret(
    peerings: &PeeringManager,
    token: &PeeringToken,
) -> Result<Secret<String>, RpcError> {
    let deadline = rt::now() + TOTAL_TIMEOUT;
    // Divide the total timeout among the addresses, so that an unresponsive address cannot use all
    // of it.
    let per_address =
        TOTAL_TIMEOUT / u32::try_from(token.dial_addresses().len().max(1)).unwrap_or(u32::MAX);
    let mut failures: Vec<(&str, ExchangeError)> = Vec::new();
    loop {
        for address in token.dial_addresses() {
            let target = DialTarget {
                address: address.clone(),
                server_name: token.server_name.clone(),
                ca_pems: token.ca.clone(),
                dial: peerings.replica.options().links.peer_dial.clone(),
            };
            let until = deadline.min(rt::now() + per_address);
            let failure = match exchange_at_address(&target, token, until).await {
                Ok(secret) => return Ok(secret),
                Err(_) if is_local_address(peerings.replica.options(), address) => {
                    ExchangeError::Other(SELF_DIAL_MESSAGE.to_owned())
                }
                Err(ExchangeError::Denied(reason)) => {
                    return Err(RpcError::PermissionDenied(format!(
                        "a new peering token must be generated: {reason}"
                    )));
                }
                Err(error) => error,
            };
            // Keep only the latest error for each address. A timeout does not replace an earlier
            // error, because the earlier error is more informative.
            let is_known = failures.iter().any(|(failed, _)| failed == address);
            if failure != ExchangeError::Timeout || !is_known {
                failures.retain(|(failed, _)| failed != address);
                failures.push((address, failure));
            }
            if rt::now() + RETRY_INTERVAL >= deadline {
                return Err(RpcError::PeerUnreachable(format_failures(&failures)));
            }
            rt::sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Exchanges the secret at one address. `until` limits only the connection attempt. The request
/// itself has a separate timeout, because it consumes the token and abandoning it would lose the
/// stream secret.
async fn exchange_at_address(
    target: &DialTarget,
    token: &PeeringToken,
    until: Instant,
) -> Result<Secret<String>, ExchangeError> {
    let connected = rt::timeout_at(until, channel::connect(target)).await;
    let mut client = connected.map_err(|_| ExchangeError::Timeout)??;
    let request = ExchangeSecretRequest {
        peer_id: token.peer_id.clone(),
        establishment_secret: token.establishment_secret.expose().clone(),
    };
    let reply = rt::timeout_at(rt::now() + RESPONSE_TIMEOUT, client.exchange_secret(request)).await;
    let reply = reply.map_err(|_| ExchangeError::Timeout)??.into_inner();
    if reply.stream_secret.is_empty() {
        return Err(ExchangeError::Other(
            "the peer's response contains no stream secret".to_owned(),
        ));
    }
    Ok(Secret::new(reply.stream_secret))
}

/// Formats the failures in Consul's multi-error format.
fn format_failures(failures: &[(&str, ExchangeError)]) -> String {
    let plural = if failures.len() == 1 { "error" } else { "errors" };
    let mut text = format!("{} {plural} occurred:", failures.len());
    for (address, failure) in failures {
        let address: String = address.chars().take(MAX_ADDRESS_CHARS).collect();
        text.push_str("\n\t* failed to exchange peering secret through address \"");
        text.push_str(&format!("{address}\": {failure}"));
        if *failure == ExchangeError::Timeout {
            text.push_str(FIREWALL_HINT);
        }
    }
    text.push_str("\n\n");
    text
}
