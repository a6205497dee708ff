//! Dials a peer immediately, skipping the backoff.

use std::time::Duration;

use model::{PeerName, Str};
use raft::rt;
use serde::{Deserialize, Serialize};
use state::query;

use crate::{
    RpcError,
    peers::{
        PeeringManager,
        probe::{dial_now, is_responsive, retry_passwords},
        streams::Control,
    },
};

/// Maximum wait for an unresponsive stream to close.
const STREAM_CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A request to dial a peer now.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RetryPeering {
    pub partition: Str,
    /// Local name of the peer.
    pub name: PeerName,
}

/// Redials a peer immediately, unless the existing stream is still responsive. Returns `false` if
/// the peering does not exist.
///
/// # Errors
/// The reason why no stream could be opened.
pub(crate) async fn retry_peering(
    peerings: &PeeringManager,
    params: RetryPeering,
) -> Result<bool, RpcError> {
    peerings.require_peering()?;
    peerings.replica.wait_ready().await?;
    let RetryPeering { partition, name } = params;
    let Some(row) = peerings.replica.store().query(&query::PeeringGet { partition, name }) else {
        return Ok(false);
    };
    let (id, name) = (&row.peering.id, &row.peering.name);
    if !row.peering.state.is_live() {
        let doctor = troubleshoot::peerings::peering_command(
            &peerings.replica.store(),
            troubleshoot::commands::PeeringVerb::Doctor,
            &row.peering.partition,
            name,
        );
        return Err(RpcError::InvalidRequest(format!(
            "the peering {name} was deleted or terminated; see {doctor}"
        )));
    }
    // An open stream outlives a rejected password, which blocks only new connections.
    if row.is_dialer() {
        let reasons = Box::pin(retry_passwords(peerings, &row)).await;
        if !reasons.is_empty() {
            return Err(connect_error(name, &reasons));
        }
    }
    if peerings.streams.is_running(id) && is_responsive(peerings, id).await {
        return Ok(true);
    }
    if !row.is_dialer() {
        return Err(RpcError::InvalidRequest(format!(
            "{name} is the dialer of this peering; run consul peering retry in that cluster"
        )));
    }
    // An unresponsive stream must be closed before a new one can open.
    peerings.streams.send_control(id, Control::Replaced);
    let deadline = rt::now() + STREAM_CLOSE_TIMEOUT;
    loop {
        let watch = peerings.streams.watch();
        if !peerings.streams.is_running(id)
            || rt::timeout_at(deadline, watch.changed()).await.is_err()
        {
            break;
        }
    }
    if dial_now(peerings, &row).await {
        return Ok(true);
    }
    let failures = peerings.streams.dial_failures(id);
    let reasons: Vec<String> =
        failures.iter().map(|failure| format!("{}: {}", failure.address, failure.text)).collect();
    Err(connect_error(name, &reasons))
}

fn connect_error(name: &PeerName, reasons: &[String]) -> RpcError {
    RpcError::PeerUnreachable(format!("failed to connect to {name}: {}", reasons.join("; ")))
}
