//! Background renewal of leaf certificates that are still in use.

use std::{sync::Arc, time::Duration};

use model::{Caller, Timestamp};
use server::{Consistency, ReadOptions, RpcError};
use state::query;

use super::{Leaves, Slot};
use crate::system::wall_clock::now;

/// Maximum interval between renewal scans. Renewal times use the wall clock, which may jump.
const LOOK: Duration = Duration::from_secs(60);
/// Delay after a failure. Failed renewals add up to as much again as jitter.
const PAUSE: Duration = Duration::from_secs(15);
/// Idle time after which a certificate is evicted.
const UNUSED: Duration = Duration::from_secs(72 * 3_600);

/// Renews certificates as they become due. Never returns.
pub(crate) async fn keep(leaves: &Leaves) {
    let mut root = (String::new(), Timestamp(0));
    let mut seen = 0;
    loop {
        let pause = match renew_due(leaves, &mut root).await {
            Ok(next) => next,
            Err(error) => {
                tracing::warn!("failed to renew leaf certificates; will retry: {error}");
                PAUSE.mul_f64(1.0 + rand::random::<f64>())
            }
        };
        // Ends early when the roots change.
        let options =
            ReadOptions { min_index: seen, wait: pause.min(LOOK), consistency: Consistency::Stale };
        match leaves.shared.cluster.query(&Caller::Agent, &query::CaRootsGet, options).await {
            Ok(read) => seen = read.index,
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

/// Renews the certificates that are due and returns the time until the next one. `root` holds the
/// active root's ID and when it was first seen.
async fn renew_due(leaves: &Leaves, root: &mut (String, Timestamp)) -> Result<Duration, RpcError> {
    let slots: Vec<Arc<Slot>> = {
        let mut slots = leaves.slots();
        slots.retain(|_, slot| slot.idle() < UNUSED);
        slots.values().cloned().collect()
    };
    if slots.is_empty() {
        return Ok(LOOK);
    }
    let roots = leaves.roots().await?;
    if root.0 != roots.active_root_id {
        *root = (roots.active_root_id.clone(), now());
    }
    let mut next = i64::MAX;
    for slot in slots {
        let due = |slot: &Slot| slot.newest().map(|leaf| leaf.due(&root.0, root.1, now()));
        if due(&slot).is_some_and(|due| due <= now()) {
            let _turn = slot.asking.lock().await;
            // A caller may have renewed it while we waited for the lock.
            if due(&slot).is_some_and(|due| due <= now()) {
                leaves.renew(&slot, &roots).await?;
            }
        }
        next = next.min(due(&slot).map_or(i64::MAX, |due| due.0));
    }
    Ok(Duration::from_nanos(u64::try_from(next.saturating_sub(now().0)).unwrap_or_default()))
}
