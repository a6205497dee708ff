//! The peers that hold an address with `ports.grpc`, where Proconsul serves TLS and Consul does
//! not.
//!
//! Consul's dialer waits up to 64 s after each address that fails. A stream therefore announces
//! that port only to a peer that may need it, and withdraws it when a rollback freezes the cluster.

use std::time::Duration;

use model::{peering::StoredPeering, tenancy::DEFAULT};
use peering::StreamRecord;
use raft::rt;

use super::{PeeringManager, addresses::advertises_grpc_port};

/// Maximum time by which a slow peer extends the write pause of a rollback.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns a rollback's warning for each peer that may dial `ports.grpc`.
pub(crate) async fn rollback_warnings(peerings: &PeeringManager) -> Vec<String> {
    if !advertises_grpc_port(peerings.replica.options(), &peerings.replica.store()) {
        return Vec::new();
    }
    peerings.refresh_stream_status().await;
    let describe = |(peer, record): (String, StreamRecord)| {
        if record.connected {
            format!(
                "peer {peer} may depend on ports.grpc, where Consul serves no TLS; before the \
                 rollback, let it reach ports.grpc_tls, also through any external address in its token"
            )
        } else {
            format!(
                "peer {peer} is not connected and may hold addresses with ports.grpc, where Consul \
                 serves no TLS; let it connect first, or it may take minutes to find ports.grpc_tls"
            )
        }
    };
    holders(peerings).into_iter().map(describe).collect()
}

/// Waits on the leader until the connected peers have acknowledged the addresses as of the freeze
/// at `index`. Sealing the freeze ends their streams.
pub(crate) async fn await_withdrawal(peerings: &PeeringManager, index: u64) {
    if !advertises_grpc_port(peerings.replica.options(), &peerings.replica.store()) {
        return;
    }
    let deadline = rt::now() + WITHDRAWAL_TIMEOUT;
    loop {
        let mut pending = holders(peerings);
        pending.retain(|(_, record)| {
            !record.link.as_ref().is_some_and(|it| it.sent_all && it.notified_index >= index)
        });
        if rt::now() >= deadline || pending.iter().all(|(_, record)| !record.connected) {
            for (peer, _) in pending {
                tracing::warn!(
                    "peer {peer} has not confirmed the withdrawal of ports.grpc, and may take \
                     minutes to reconnect to Consul"
                );
            }
            return;
        }
        rt::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the dialers that may have been given the port, by a token or by a stream.
fn holders(peerings: &PeeringManager) -> Vec<(String, StreamRecord)> {
    let overlay = peerings.overlay();
    let mut found = Vec::new();
    for row in peerings.replica.store().all_peerings() {
        let record = overlay.observe(&row).map(|stream| stream.view.record).unwrap_or_default();
        let may_hold = record.link.as_ref().is_none_or(|link| link.may_need_grpc_port);
        if may_hold && !row.is_dialer() && row.peering.state.is_live() {
            found.push((display_name(&row), record));
        }
    }
    found
}

fn display_name(StoredPeering { peering, .. }: &StoredPeering) -> String {
    if &*peering.partition == DEFAULT {
        peering.name.to_string()
    } else {
        format!("{} of partition {}", peering.name, peering.partition)
    }
}
