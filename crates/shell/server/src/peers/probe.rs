//! On-demand liveness probes of a peer, which do not wait for the next heartbeat or dial.

use std::time::Duration;

use connector::gateway_report::Report;
use futures_util::future::join_all;
use model::{
    Str,
    peering::{Finding, StoredPeering},
};
use peering::reported_state::ACTIVE_WINDOW_MS;
use raft::rt;

use super::{
    PeeringManager,
    channel::{self, DialTarget},
    dial_order::{DialAddress, dial_order_of},
    gateways::through_gateway,
};

/// Timeout for the peer to respond to a probe. Any message counts as a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time without a message after which a dialer probes a peer that has several servers.
const IDLE_PROBE_INTERVAL: Duration = Duration::from_secs(3);
/// Timeout for dialing all addresses of a peer.
const DIAL_TIMEOUT: Duration = Duration::from_secs(25);
/// Interval at which a dialer with a direct stream checks for a working mesh gateway.
const GATEWAY_PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// Delay before redialing a server that is still starting.
const STARTUP_RETRY_DELAY: Duration = Duration::from_millis(500);

/// Probes a peer over its open stream and returns `true` if it responds. Consul peers ignore probes
/// but send a heartbeat every 15 seconds, so any recent message from a Consul peer counts as a
/// response.
pub(super) async fn is_responsive(peerings: &PeeringManager, id: &Str) -> bool {
    let requested_at = peerings.replica.clock().millis();
    peerings.streams.request_proof(id);
    let deadline = rt::now() + RESPONSE_TIMEOUT;
    loop {
        let watch = peerings.streams.watch();
        let record = peerings.streams.record(id).filter(|record| record.connected);
        let Some(link) = record.and_then(|record| record.link) else { return false };
        let has_responded = link.last_frame.is_some_and(|received_at| {
            received_at >= requested_at
                || (!link.supports_proofs
                    && requested_at.saturating_sub(received_at) <= ACTIVE_WINDOW_MS)
        });
        if has_responded || rt::timeout_at(deadline, watch.changed()).await.is_err() {
            return has_responded;
        }
    }
}

/// Resolves when a Proconsul peer fails to respond to a probe. This detects a paused or partitioned
/// server in seconds, whereas HTTP/2 pings must be rare enough for Consul and take 40 s.
pub(super) async fn wait_until_unresponsive(peerings: &PeeringManager, id: &Str) {
    // The pump may not read while it commits imports, so silence means nothing then.
    let last_frame = || {
        let link = peerings.streams.record(id)?.link?;
        link.last_frame.filter(|_| link.supports_proofs && !link.importing)
    };
    loop {
        let before = last_frame();
        rt::sleep(IDLE_PROBE_INTERVAL).await;
        let is_silent = || before.is_some() && last_frame() == before;
        if is_silent() && !is_responsive(peerings, id).await && is_silent() {
            return;
        }
    }
}

/// Triggers an immediate dial of each address. Returns `true` if a stream opens or the peering has
/// ended.
pub(super) async fn dial_now(peerings: &PeeringManager, row: &StoredPeering) -> bool {
    let id = &row.peering.id;
    let addresses = dial_order_of(&peerings.replica.store(), row).len();
    let attempts = u64::try_from(addresses).unwrap_or(u64::MAX);
    let mut failure_limit = peerings.streams.failed_dials(id).saturating_add(attempts);
    peerings.streams.redial_signal(id).notify_one();
    let deadline = rt::now() + DIAL_TIMEOUT;
    loop {
        let watch = peerings.streams.watch();
        let record = peerings.streams.record(id).filter(|record| record.connected);
        let has_responded =
            record.and_then(|record| record.link).is_some_and(|link| link.last_frame.is_some());
        if has_responded || !peerings.is_live(id) {
            return true;
        }
        if peerings.streams.failed_dials(id) < failure_limit {
            if rt::timeout_at(deadline, watch.changed()).await.is_err() {
                return false;
            }
            continue;
        }
        let failures = peerings.streams.dial_failures(id);
        let is_starting =
            failures.iter().any(|failure| matches!(failure.finding, Finding::PeerStarting { .. }));
        if !is_starting || rt::now() + STARTUP_RETRY_DELAY >= deadline {
            return false;
        }
        // The peer is still starting and should be ready shortly, so dial again.
        rt::sleep(STARTUP_RETRY_DELAY).await;
        failure_limit = peerings.streams.failed_dials(id).saturating_add(attempts);
        peerings.streams.redial_signal(id).notify_one();
    }
}

/// Opens and closes a test connection to each address of a peer. Returns the failures, or an empty
/// list if any address is reachable.
pub(super) async fn probe_addresses(
    peerings: &PeeringManager,
    row: &StoredPeering,
) -> Vec<Finding> {
    probe(peerings, row, &dial_order_of(&peerings.replica.store(), row)).await
}

/// Resolves once the servers should peer through mesh gateways and one of them reaches the peer. A
/// direct stream then moves there, so that it does not hide a broken gateway or firewall rule.
pub(super) async fn wait_for_gateway(peerings: &PeeringManager, id: &Str) {
    loop {
        rt::sleep(GATEWAY_PROBE_INTERVAL).await;
        let Some(row) = peerings.replica.store().peering_by_id(id) else { continue };
        let mut gateways = dial_order_of(&peerings.replica.store(), &row);
        gateways.retain(|address| address.is_local_gateway);
        if !gateways.is_empty() && probe(peerings, &row, &gateways).await.is_empty() {
            let peer = &row.peering.name;
            return tracing::info!("reconnecting to peer {peer} through a local mesh gateway");
        }
    }
}

/// Lets this server and each outbound-only gateway try a rejected proxy password once more. Returns
/// the proxies' rejections if one is of a password, or if they leave no route to dial.
pub(super) async fn retry_passwords(peerings: &PeeringManager, row: &StoredPeering) -> Vec<String> {
    channel::FORWARD_PROXY.resume();
    let mut gateways = targets(peerings, row, &dial_order_of(&peerings.replica.store(), row));
    let routes = gateways.len();
    gateways.retain(|target| target.report.is_some());
    let attempts = gateways.into_iter().map(|gateway| async move {
        let gateway = gateway.for_operator();
        let error = channel::connect_transport(&gateway).await.err()?;
        error.is_rejected.then_some((gateway.address, error))
    });
    let mut rejections: Vec<_> = join_all(attempts).await.into_iter().flatten().collect();
    if rejections.len() < routes {
        rejections.retain(|(_, error)| matches!(error.report, Some(Report::WrongPassword(_))));
    }
    rejections.iter().map(|(address, error)| format!("{address}: {error}")).collect()
}

fn targets(
    peerings: &PeeringManager,
    row: &StoredPeering,
    addresses: &[DialAddress],
) -> Vec<DialTarget> {
    let name = &row.peering.peer_server_name;
    let roots = &row.peering.peer_ca_pems;
    addresses.iter().map(|to| DialTarget::new(&peerings.replica, to, name, roots)).collect()
}

async fn probe(
    peerings: &PeeringManager,
    row: &StoredPeering,
    addresses: &[DialAddress],
) -> Vec<Finding> {
    let targets = targets(peerings, row, addresses);
    let reached = join_all(targets.iter().map(channel::connect_transport)).await;
    let mut findings = Vec::new();
    for (attempt, dialed) in reached.into_iter().zip(addresses) {
        let Err(error) = attempt else { return Vec::new() };
        let reason = error.to_string();
        findings.push(if dialed.is_local_gateway {
            through_gateway(error.finding, &reason)
        } else {
            error.finding
        });
    }
    findings
}
