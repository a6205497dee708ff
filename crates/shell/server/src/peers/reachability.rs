//! Dials the sidecars and mesh gateways that a peer exports, for the diagnosis of the peering.

use std::{io::ErrorKind, time::Duration};

use connector::tls_probe::{self, Reaction};
use futures_util::{FutureExt, StreamExt, stream};
use model::peering::StoredPeering;
use raft::rt::{self, channel::Semaphore};
use tokio_rustls::rustls::pki_types::ServerName;
use troubleshoot::peerings::{DialOutcome, ImportedEndpoint, Overview, imported_endpoints};

use crate::{links::PeerDial, replica::Replica};

/// Maximum number of endpoints dialed for one peering. If it has more, its status is unknown.
const MAX_ENDPOINTS: usize = 1_024;
const MAX_CONCURRENT_DIALS: usize = 16;
/// Timeout of the connection and of the handshake, which allows for one SYN retransmission.
/// No dial starts after this time either.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);

/// Starts a TLS handshake with each healthy endpoint, and abandons it at the first response.
pub(super) async fn dial_imports(
    replica: &Replica,
    overview: &Overview,
    permits: &Semaphore,
    row: &StoredPeering,
) -> Vec<(ImportedEndpoint, DialOutcome)> {
    let options = replica.options();
    let last_start = rt::now() + STEP_TIMEOUT;
    let mut dials = Vec::new();
    for endpoint in imported_endpoints(&replica.store(), overview, row, options.advertise) {
        let is_wanted = dials.len() < MAX_ENDPOINTS && endpoint.is_dialable();
        let dial = async move {
            let _permit = permits.acquire().await;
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
    let reaction = match tls_probe::connect(connecting, STEP_TIMEOUT).await {
        // Generating the key shares costs more than a failed connection, so it comes second.
        Ok(socket) => {
            let Ok(hello) = pki::client_hello(&endpoint.server_name) else {
                return DialOutcome::Skipped;
            };
            tls_probe::send_hello(socket, &hello, STEP_TIMEOUT).await
        }
        Err(reaction) => reaction,
    };
    let has_sni = matches!(pki::sni(&endpoint.server_name), ServerName::DnsName(_));
    match reaction {
        Reaction::ConnectFailed(error) if error.kind() == ErrorKind::Unsupported => {
            DialOutcome::Skipped
        }
        Reaction::ConnectFailed(error) => DialOutcome::Failed { reason: error.kind().to_string() },
        Reaction::ConnectTimedOut => {
            DialOutcome::Failed { reason: ErrorKind::TimedOut.to_string() }
        }
        Reaction::Tls => DialOutcome::Responded,
        Reaction::NotTls => DialOutcome::NoHandshake { reason: "the response is not TLS".into() },
        Reaction::Closed if has_sni => DialOutcome::Closed,
        // The name could not be sent as SNI, so a gateway closes this connection in any case. That
        // proves nothing, because Envoy may be able to send the name.
        Reaction::Closed => DialOutcome::Skipped,
        Reaction::Silent => {
            DialOutcome::NoHandshake { reason: format!("no response within {STEP_TIMEOUT:?}") }
        }
    }
}
