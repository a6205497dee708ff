//! Dials the sidecars and mesh gateways that a peer exports, for the diagnosis of the peering.

use std::{io::ErrorKind, time::Duration};

use futures_util::future::join_all;
use model::peering::{Finding, StoredPeering};
use peering::diagnosis::imported_endpoints;
use raft::rt;

use super::{PeeringManager, gateways};
use crate::links::PeerDial;

/// Maximum number of endpoints dialed for one peering.
const MAX_ENDPOINTS: usize = 16;
/// Allows for one SYN retransmission.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Opens and closes a TCP connection to each healthy endpoint, and returns the failures.
pub(super) async fn dial_imports(peerings: &PeeringManager, row: &StoredPeering) -> Vec<Finding> {
    let store = peerings.replica.store();
    let mut endpoints: Vec<_> = imported_endpoints(&store, row).into_iter().collect();
    let omitted = endpoints.len().saturating_sub(MAX_ENDPOINTS);
    endpoints.truncate(MAX_ENDPOINTS);
    let dial = &peerings.replica.options().links.peer_dial;
    let errors =
        join_all(endpoints.iter().map(|((host, port), _)| connect(dial, host, *port))).await;
    // Servers that peer through gateways are often kept from the peer's network on purpose.
    let is_isolated = gateways::advertised_addresses(&store).is_some();
    let (mut findings, mut inconclusive) = (Vec::new(), 0);
    for (((host, port), services), error) in endpoints.into_iter().zip(errors) {
        let Some(kind) = error else { continue };
        if is_isolated && kind != ErrorKind::ConnectionRefused {
            inconclusive += 1;
            continue;
        }
        let address = match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{host}:{port}"),
        };
        let (address, reason) = (address.into(), kind.to_string());
        findings.push(Finding::EndpointUnreachable { address, services, reason });
    }
    let unchecked = [
        (inconclusive, "the servers reach the peer only through mesh gateways".to_owned()),
        (omitted, format!("only {MAX_ENDPOINTS} are dialed")),
    ];
    let unchecked = unchecked.into_iter().filter(|(count, _)| *count > 0);
    findings.extend(unchecked.map(|(count, reason)| Finding::EndpointsUnchecked { count, reason }));
    findings
}

async fn connect(dial: &PeerDial, host: &str, port: u16) -> Option<ErrorKind> {
    match rt::timeout_at(rt::now() + CONNECT_TIMEOUT, dial.connect(host, port)).await {
        Ok(connected) => connected.err().map(|error| error.kind()),
        Err(_) => Some(ErrorKind::TimedOut),
    }
}
