//! Renewing certificates in time, for as long as anybody uses them.

use std::{sync::Arc, time::Duration};

use model::{Caller, Timestamp};
use server::{Consistency, ReadOptions, RpcError};
use state::query;

use super::{Leaves, Slot};
use crate::system::wall_clock::now;

/// The longest time between two looks at the certificates. The wall clock decides when one is due,
/// and that may jump.
const LOOK: Duration = Duration::from_secs(60);
/// Time to wait after a failure, and as much again by chance.
const PAUSE: Duration = Duration::from_secs(15);
/// A certificate that nobody wanted for this long is forgotten.
const UNUSED: Duration = Duration::from_secs(72 * 3_600);

/// Renews what is due, until it is dropped.
pub(crate) async fn keep(leaves: &Leaves) {
    let mut root = (String::new(), Timestamp(0));
    let mut seen = 0;
    loop {
        let pause = match renew_due(leaves, &mut root).await {
            Ok(next) => next,
            Err(error) => {
                tracing::warn!("cannot renew certificates of services, trying again soon: {error}");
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

/// Renews what is due, and returns the time until the next one is. `root` is the active root, and
/// since when.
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
            // Somebody may have got another one meanwhile.
            if due(&slot).is_some_and(|due| due <= now()) {
                leaves.renew(&slot, &roots).await?;
            }
        }
        next = next.min(due(&slot).map_or(i64::MAX, |due| due.0));
    }
    Ok(Duration::from_nanos(u64::try_from(next.saturating_sub(now().0)).unwrap_or_default()))
}
