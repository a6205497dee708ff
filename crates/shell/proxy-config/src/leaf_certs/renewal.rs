//! Background renewal of leaf certificates that are still in use.

use std::time::Duration;

use failures::Failure;
use futures_util::future::BoxFuture;
use model::{Caller, Timestamp};
use server::{Consistency, ReadOptions, RpcError};
use state::query;
use throttle::jitter;

use super::{LeafCertCache, slots::Slot};
use crate::wall_clock::now;

/// Maximum interval between renewal scans. The interval is bounded because renewal times are
/// wall-clock times, and the wall clock may jump.
const MAX_SCAN_INTERVAL: Duration = Duration::from_secs(60);
/// Delay before retrying after a failure. After a failed renewal, random jitter makes the delay up
/// to twice as long.
const RETRY_DELAY: Duration = Duration::from_secs(15);

/// Renews certificates as they become due. Never returns.
pub fn run_renewals(cache: &LeafCertCache) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        let mut root = (String::new(), Timestamp(0));
        let mut last_index = 0;
        loop {
            let pause = match renew_due_certificates(cache, &mut root).await {
                Ok(next) => {
                    Failure::Leaf.clear_all();
                    next
                }
                Err(error) => {
                    failures::raise!(
                        warn,
                        Failure::Leaf,
                        "",
                        "failed to renew leaf certificates; will retry: {error}"
                    );
                    jitter(RETRY_DELAY, 1.0..2.0, rand::random())
                }
            };
            // This blocking query doubles as the sleep between scans, and returns early if the CA
            // roots change.
            let options = ReadOptions {
                min_index: last_index,
                wait: pause.min(MAX_SCAN_INTERVAL),
                consistency: Consistency::Stale,
            };
            let caller = Caller::ANONYMOUS;
            let read = tokio::select! {
                read = cache.shared.cluster.query(&caller, &query::CaRootsGet, options) => read,
                () = failures::retry_requested() => continue,
            };
            match read {
                Ok(read) => last_index = read.index,
                Err(_) => failures::sleep_until_retry(RETRY_DELAY).await,
            }
        }
    })
}

/// Renews the certificates that are due, and returns the time until the next renewal is due. `root`
/// holds the active root's ID and the time at which that root was first seen.
async fn renew_due_certificates(
    cache: &LeafCertCache,
    root: &mut (String, Timestamp),
) -> Result<Duration, RpcError> {
    cache.evict();
    let slots = cache.slots().all();
    if slots.is_empty() {
        return Ok(MAX_SCAN_INTERVAL);
    }
    let roots = cache.roots().await?;
    if root.0 != roots.active_root_id {
        *root = (roots.active_root_id.clone(), now());
    }
    let mut next = i64::MAX;
    let mut failure = None;
    for slot in slots {
        let due = |slot: &Slot| slot.current().map(|leaf| leaf.renew_at(&root.0, root.1, now()));
        if due(&slot).is_some_and(|due| due <= now()) {
            let _guard = slot.signing_lock.lock().await;
            // A request may have renewed the certificate while this task waited for the lock.
            if due(&slot).is_some_and(|due| due <= now()) {
                match cache.renew(&slot, &roots).await {
                    // Dropping the certificate wakes its readers, which present their own tokens.
                    Err(error) if error.is_denial() => {
                        failures::raise!(warn, Failure::Proxy, "", identity = %slot.identity, %error, "leaf certificate renewal blocked by ACLs; request the certificate with a valid token");
                        slot.current.send_replace(None);
                    }
                    // The leader rejects this request only, which must not hold up the others.
                    Err(error @ RpcError::InvalidRequest(_)) => failure = Some(error),
                    renewed => drop(renewed?),
                }
            }
        }
        next = next.min(due(&slot).map_or(i64::MAX, |due| due.0));
    }
    let nanos = u64::try_from(next.saturating_sub(now().0)).unwrap_or_default();
    failure.map_or_else(|| Ok(Duration::from_nanos(nanos)), Err)
}
