//! The index of a signed leaf certificate.
//!
//! Consul's agent passes a renewed certificate to Envoy only if its index has risen. Signing writes
//! nothing, so in an idle cluster Envoy would keep the old certificate beyond its expiry.

use state::Command;

use crate::replica::Replica;

/// Time for which certificates may share an index. It is far below the minimum `LeafCertTTL`.
const MAX_SHARED_MILLIS: u64 = 300_000;

pub(super) async fn next(replica: &Replica, now_millis: u64) -> u64 {
    // Log time leaves out downtime, so a new leader must ask the wall clock. Later, the lag of log
    // time behind that clock would cause a write for every certificate.
    let led_millis = replica.now().0.abs_diff(replica.leader_since().0) / 1_000_000;
    let is_new_leader = led_millis <= 2 * MAX_SHARED_MILLIS;
    let now = if is_new_leader { now_millis } else { replica.consensus().log_time() };
    let is_idle = now.saturating_sub(replica.store().now()) > MAX_SHARED_MILLIS;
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
