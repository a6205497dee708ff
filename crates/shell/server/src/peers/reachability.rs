//! Dials the sidecars and mesh gateways that a peer exports, for the diagnosis of the peering.

use std::{io::ErrorKind, time::Duration};

use futures_util::{FutureExt, StreamExt, stream};
use model::peering::StoredPeering;
use peering::diagnosis::{DialOutcome, ImportedEndpoint, imported_endpoints};
use raft::rt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::rustls::pki_types::ServerName;

use crate::{links::PeerDial, replica::Replica};

/// Maximum number of endpoints dialed for one peering.
const MAX_ENDPOINTS: usize = 64;
const MAX_CONCURRENT_DIALS: usize = 16;
/// Allows for one SYN retransmission. No dial starts after this time either.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// The content types of the TLS records that answer a ClientHello: an alert and a handshake.
const TLS_RECORD_TYPES: [u8; 2] = [21, 22];

/// Starts a TLS handshake with each healthy endpoint, and abandons it at the first response.
pub(super) async fn dial_imports(
    replica: &Replica,
    row: &StoredPeering,
) -> Vec<(ImportedEndpoint, DialOutcome)> {
    let options = replica.options();
    let last_start = rt::now() + CONNECT_TIMEOUT;
    let mut dials = Vec::new();
    for endpoint in imported_endpoints(&replica.store(), row, options.advertise) {
        let is_wanted = dials.len() < MAX_ENDPOINTS && endpoint.is_dialable();
        let dial = async move {
            let outcome = if is_wanted && rt::now() < last_start {
                connect(&options.links.peer_dial, &endpoint).await
            } else {
                DialOutcome::Skipped
            };
            (endpoint, outcome)
        };
        dials.push(dial.boxed());
    }
    let mut results: Vec<_> =
        stream::iter(dials).buffer_unordered(MAX_CONCURRENT_DIALS).collect().await;
    results.sort_by(|(a, _), (b, _)| a.service.cmp(&b.service));
    results
}

async fn connect(dial: &PeerDial, endpoint: &ImportedEndpoint) -> DialOutcome {
    let connecting = dial.probe(&endpoint.host, endpoint.port);
    let kind = match rt::timeout_at(rt::now() + CONNECT_TIMEOUT, connecting).await {
        Ok(Ok(socket)) => return say_hello(socket, &endpoint.server_name).await,
        Ok(Err(error)) if error.kind() == ErrorKind::Unsupported => return DialOutcome::Skipped,
        Ok(Err(error)) => error.kind(),
        Err(_) => ErrorKind::TimedOut,
    };
    DialOutcome::Failed { reason: kind.to_string() }
}

async fn say_hello(mut socket: Box<dyn rpc::Io>, server_name: &str) -> DialOutcome {
    let Ok(hello) = pki::client_hello(server_name) else { return DialOutcome::Skipped };
    let exchange = async {
        socket.write_all(&hello).await?;
        socket.read_u8().await
    };
    match rt::timeout_at(rt::now() + HANDSHAKE_TIMEOUT, exchange).await {
        Ok(Ok(byte)) if TLS_RECORD_TYPES.contains(&byte) => DialOutcome::Responded,
        Ok(Ok(_)) => DialOutcome::NoHandshake { reason: "the response is not TLS".into() },
        // A gateway closes a connection without SNI, but Envoy may be able to send this name.
        Ok(Err(_)) if !matches!(pki::sni(server_name), ServerName::DnsName(_)) => {
            DialOutcome::Skipped
        }
        Ok(Err(_)) => DialOutcome::Closed,
        Err(_) => {
            DialOutcome::NoHandshake { reason: format!("no response within {HANDSHAKE_TIMEOUT:?}") }
        }
    }
}
