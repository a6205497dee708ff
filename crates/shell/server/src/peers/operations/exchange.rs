//! The dialer's half of the secret exchange.

use std::time::Duration;

use model::{PeeringToken, Secret, Str, peering::Finding};
use raft::rt::{self, Instant};
use tonic::{Code, Status};
use wire::peerstream::ExchangeSecretRequest;

use crate::{
    RpcError,
    peers::{
        PeeringManager,
        addresses::is_local_address,
        channel::{self, ConnectError, DIRECT_HINT, DialTarget, TIMEOUT_MESSAGE},
        gateways::are_only_route,
    },
};

/// Overall timeout for trying all addresses.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Overall timeout for trying the local mesh gateways, which reject the connection until they have
/// received the new route.
const GATEWAY_TIMEOUT: Duration = Duration::from_secs(6);
/// Hint appended to a failure at a local mesh gateway.
const GATEWAY_HINT: &str = "; this is a local mesh gateway: check that it is running and can reach the addresses in the token";
/// Hint appended if the outbound-only gateways failed.
const OUTBOUND_HINT: &str = "This cluster reaches peers only through its outbound-only mesh gateways. Their logs have the cause, such as a proxy that is missing or rejects the password: run `sudo journalctl -u consul-gateway`, or read gateway.log.\n";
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
    /// A timeout behind a forward proxy, with the message that names it.
    #[error("{0}")]
    ProxyTimeout(String),
    /// The peer rejected the establishment secret, so other addresses need not be tried.
    #[error("{0}")]
    Denied(String),
    #[error("{0}")]
    Other(String),
}

impl ExchangeError {
    fn connect_timeout(target: &DialTarget) -> Self {
        let Some(proxy) = target.proxy() else { return Self::Timeout };
        Self::ProxyTimeout(format!(
            "timed out; check that the proxy {} in HTTPS_PROXY can reach the address, or add it to \
             NO_PROXY; {DIRECT_HINT}",
            proxy.address()
        ))
    }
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

/// The latest error at each address, and whether that is a local mesh gateway's.
type Failures<'a> = Vec<(&'a str, bool, ExchangeError)>;

/// Exchanges the token's establishment secret for a stream secret at the first address that
/// responds. As in Consul, the token's addresses are dialed directly if the local mesh `gateways`
/// fail, unless the cluster is outbound-only.
pub(super) async fn exchange_secret(
    peerings: &PeeringManager,
    token: &PeeringToken,
    gateways: &[Str],
) -> Result<Secret<String>, RpcError> {
    let gateways: Vec<&str> = gateways.iter().map(|address| &**address).collect();
    let is_outbound = !gateways.is_empty() && are_only_route(&peerings.replica.store());
    let direct = token.dial_addresses().iter().filter(|_| !is_outbound);
    let direct: Vec<&str> = direct.map(String::as_str).collect();
    let mut failures = Failures::new();
    for (addresses, is_gateway) in [(gateways, true), (direct, false)] {
        if let Some(secret) =
            exchange_at_any(peerings, token, &addresses, is_gateway, &mut failures).await?
        {
            return Ok(secret);
        }
    }
    let hint = if is_outbound { OUTBOUND_HINT } else { "" };
    Err(RpcError::PeerUnreachable(format_failures(&failures) + hint))
}

/// Tries `addresses` in turn until one responds or the time is up.
async fn exchange_at_any<'a>(
    peerings: &PeeringManager,
    token: &PeeringToken,
    addresses: &[&'a str],
    is_gateway: bool,
    failures: &mut Failures<'a>,
) -> Result<Option<Secret<String>>, RpcError> {
    let timeout = if is_gateway { GATEWAY_TIMEOUT } else { TOTAL_TIMEOUT };
    let deadline = rt::now() + timeout;
    // Divide the total timeout among the addresses, so that an unresponsive address cannot use all
    // of it.
    let per_address = TOTAL_TIMEOUT / u32::try_from(addresses.len().max(1)).unwrap_or(u32::MAX);
    for &address in addresses.iter().cycle() {
        let target = DialTarget {
            address: address.to_owned(),
            server_name: token.server_name.clone(),
            ca_pems: token.ca.clone(),
            is_local_gateway: is_gateway,
            dial: peerings.replica.options().links.peer_dial.clone(),
        };
        let until = deadline.min(rt::now() + per_address);
        let failure = match exchange_at_address(&target, token, until).await {
            Ok(secret) => return Ok(Some(secret)),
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
        // Keep only the latest error for each address. A timeout does not replace an earlier error,
        // because the earlier error is more informative.
        let is_known = failures.iter().any(|(failed, ..)| *failed == address);
        let is_timeout = matches!(failure, ExchangeError::Timeout | ExchangeError::ProxyTimeout(_));
        if !is_timeout || !is_known {
            failures.retain(|(failed, ..)| *failed != address);
            failures.push((address, is_gateway, failure));
        }
        if rt::now() + RETRY_INTERVAL >= deadline {
            break;
        }
        rt::sleep(RETRY_INTERVAL).await;
    }
    Ok(None)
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
    let mut client = match connected.map_err(|_| ExchangeError::connect_timeout(target))? {
        Ok(client) => client,
        Err(error) if target.is_local_gateway => {
            return Err(ExchangeError::Other(error.to_string()));
        }
        Err(error) => return Err(error.into()),
    };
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
fn format_failures(failures: &[(&str, bool, ExchangeError)]) -> String {
    let plural = if failures.len() == 1 { "error" } else { "errors" };
    let mut text = format!("{} {plural} occurred:", failures.len());
    for (address, is_gateway, failure) in failures {
        let address: String = address.chars().take(MAX_ADDRESS_CHARS).collect();
        text.push_str("\n\t* failed to exchange peering secret through address \"");
        text.push_str(&format!("{address}\": {failure}"));
        if *is_gateway {
            text.push_str(GATEWAY_HINT);
        } else if *failure == ExchangeError::Timeout {
            text.push_str(FIREWALL_HINT);
        }
    }
    text.push_str("\n\n");
    text
}
