//! The index of a signed leaf certificate.
//!
//! Consul's agent passes a renewed certificate to Envoy only if its index has risen. Signing writes
//! nothing, so in an idle cluster Envoy would keep the old certificate beyond its expiry.

use std::time::Duration;

use state::Command;
use tokio::{sync::Mutex, time::Instant};

use crate::replica::Replica;

/// Time for which certificates may share an index. It is far below the minimum `LeafCertTTL`.
const MAX_SHARED: Duration = Duration::from_secs(300);

/// The latest index of a certificate, and the time of its first use.
#[derive(Debug, Default)]
pub(super) struct SigningIndex(Mutex<Option<(u64, Instant)>>);

impl SigningIndex {
    pub(super) async fn next(&self, replica: &Replica) -> u64 {
        let latest = *self.0.lock().await;
        let is_outdated = latest.is_some_and(|(index, since)| {
            index == replica.store().index() && since.elapsed() > MAX_SHARED
        });
        // An empty batch changes no row. A failure must not keep other agents from renewing.
        if is_outdated
            && let Err(error) = replica.command(Command::CoordinatesPut(Vec::new())).await
        {
            tracing::warn!("Consul's agents may ignore a renewed certificate: {error}");
        }
        let mut latest = self.0.lock().await;
        let index = replica.store().index();
        if latest.is_none_or(|(used, _)| used != index) {
            *latest = Some((index, Instant::now()));
        }
        index
    }
}
