//! Dial a peer now, not when the pause after the last failure is over.

use std::time::Duration;

use model::Str;
use serde::{Deserialize, Serialize};
use state::{Answer, Query};

use crate::{RpcError, Server, rt, streams::Control};

/// How long a stream on which nothing comes may take to end.
const LETTING_GO: Duration = Duration::from_secs(5);

/// A request to dial a peer now.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RetryPeering {
    /// Our partition.
    pub partition: Str,
    /// Our name for the peer.
    pub name: Str,
}

impl Server {
    /// Dials a peer at once, unless it answers on the stream that there is. False if there is no
    /// such peering.
    ///
    /// # Errors
    /// Why there is no stream.
    pub(super) async fn retry_peering(&self, wanted: RetryPeering) -> Result<bool, RpcError> {
        self.require_peering()?;
        self.ready_soon().await?;
        let RetryPeering { partition, name } = wanted;
        let (Answer::Peering(Some(row)), ..) =
            self.store().answer(&Query::Peering { partition, name })
        else {
            return Ok(false);
        };
        let (id, name) = (&row.peering.id, &row.peering.name);
        if !row.peering.state.is_live() {
            let doctor =
                peering::peering_command(&self.store(), "doctor", &row.peering.partition, name);
            return Err(RpcError::InvalidRequest(format!(
                "the peering {name} is over; see {doctor}"
            )));
        }
        if self.streams().is_running(id) && self.is_answered(id).await {
            return Ok(true);
        }
        if !row.is_dialer() {
            return Err(RpcError::InvalidRequest(format!(
                "{name} dials this cluster, which cannot dial it: run consul peering retry there"
            )));
        }
        // A stream on which nothing comes is in the way of a new one.
        self.streams().tell(id, Control::Replaced);
        let deadline = rt::now() + LETTING_GO;
        loop {
            let seen = self.streams().seen();
            if !self.streams().is_running(id)
                || rt::timeout_at(deadline, seen.changed()).await.is_err()
            {
                break;
            }
        }
        if self.dial_now(&row).await {
            return Ok(true);
        }
        let failures = self.streams().dial_failures(id);
        let reasons: Vec<String> = failures
            .iter()
            .map(|failure| format!("{}: {}", failure.address, failure.text))
            .collect();
        Err(RpcError::PeerUnreachable(format!("no stream with {name}: {}", reasons.join("; "))))
    }
}
