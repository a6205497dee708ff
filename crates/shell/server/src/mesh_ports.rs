//! Keeps registrations with named ports away from servers that cannot store them.
//!
//! A server before 0.7 ignores the fields while it decodes a request, and would store a proxy that
//! calls the default port. The sender therefore checks the apply version, which never falls.

use std::time::Duration;

use raft::rt;
use state::MESH_PORTS_VERSION;

use crate::{ClusterStatus, RpcError};

/// A new cluster agrees on its apply version shortly after its first election.
const MAX_RETRIES: usize = 15;
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Returns once `read_status` shows that all servers store named ports.
///
/// # Errors
/// Fails with [`RpcError::InvalidRequest`] if they do not, so that anti-entropy skips only that
/// row.
pub async fn require_support<F>(read_status: impl Fn() -> F) -> Result<(), RpcError>
where
    F: Future<Output = Result<ClusterStatus, RpcError>>,
{
    let mut status = read_status().await?;
    for _ in 0..MAX_RETRIES {
        if !(1..MESH_PORTS_VERSION).contains(&status.apply_version) {
            break;
        }
        rt::sleep(RETRY_DELAY).await;
        status = read_status().await?;
    }
    if status.apply_version >= MESH_PORTS_VERSION {
        return Ok(());
    }
    Err(status.leader.map_or(RpcError::NoLeader, |_| {
        RpcError::InvalidRequest(format!(
            "LocalServicePorts and DestinationPort need apply version {MESH_PORTS_VERSION}; upgrade \
             all servers to Proconsul 0.7.0 or later, and remove any raft_max_apply_version"
        ))
    }))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Reports `versions` in turn, and then the last one for ever.
    async fn outcome(versions: &[u32], leader: Option<&str>) -> Result<(), RpcError> {
        let reads = Cell::new(0);
        require_support(|| {
            let apply_version = versions[reads.replace(reads.get() + 1).min(versions.len() - 1)];
            let leader = leader.map(str::to_owned);
            std::future::ready(Ok(ClusterStatus { apply_version, leader, ..Default::default() }))
        })
        .await
    }

    #[tokio::test(start_paused = true)]
    async fn waits_for_a_new_cluster_and_rejects_an_older_one() {
        assert_eq!(outcome(&[1, 1, MESH_PORTS_VERSION], Some("s1")).await, Ok(()));
        assert_eq!(outcome(&[1], None).await, Err(RpcError::NoLeader));
        for older in [0, MESH_PORTS_VERSION - 1] {
            let error = outcome(&[older], Some("s1")).await.unwrap_err();
            assert!(matches!(&error, RpcError::InvalidRequest(it) if it.contains("upgrade all")));
        }
    }
}
