//! The index of a signed leaf certificate.
//!
//! Consul's agent passes a renewed certificate to Envoy only if its index has risen. Signing writes
//! nothing, so in an idle cluster Envoy would keep the old certificate beyond its expiry.

use state::Command;

use crate::replica::Replica;

/// Time for which certificates may share an index. It is far below the minimum `LeafCertTTL`.
const MAX_SHARED_MILLIS: u64 = 300_000;

pub(super) async fn next(replica: &Replica, now_millis: u64) -> u64 {
    let is_idle = now_millis.saturating_sub(replica.store().now()) > MAX_SHARED_MILLIS;
    // Raise the index with an empty batch, which changes no row. A failure is only logged, because
    // it must not keep other agents from renewing.
    if is_idle && let Err(error) = replica.command(Command::CoordinatesPut(Vec::new())).await {
        tracing::warn!("Consul's agents may ignore a renewed certificate: {error}");
    }
    replica.store().index()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_cluster::TestCluster;

    #[tokio::test(start_paused = true)]
    async fn index_rises_only_in_an_idle_cluster() {
        let cluster = TestCluster::start(1).await;
        let replica = cluster.replica(0);
        let store = replica.store();
        assert_eq!(next(&replica, store.now() + MAX_SHARED_MILLIS).await, store.index());
        assert!(next(&replica, store.now() + MAX_SHARED_MILLIS + 1).await > store.index());
        cluster.shutdown().await;
    }
}
