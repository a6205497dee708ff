//! Drops the records of deregistered local proxies, and measures and limits those that remain.

use std::time::Duration;

use metrics::CacheSize;
use tokio::time::Instant;

use super::{Record, Records, StatusBoard, StillRunning};
use crate::configs::{progress::Progress, proxy_key::ProxyKey};

/// Time for which the record of a deregistered proxy is kept, so that a replacement under another
/// ID is compared with its listeners.
pub(super) const RETENTION: Duration = Duration::from_secs(15 * 60);
/// Maximum size of the recent calls of all proxies of a board, in bytes.
pub(super) const MAX_FLOW_BYTES: usize = 64 << 20;
/// Bytes that a check of the total leaves free. The next check is due when they are used up.
const FLOW_HEADROOM_BYTES: usize = MAX_FLOW_BYTES / 8;

/// Returns the size to which the largest of `sizes` must shrink for their sum to fit `limit`, or
/// `None` if it already fits.
fn max_share(mut sizes: Vec<usize>, mut limit: usize) -> Option<usize> {
    sizes.sort_unstable();
    for (position, &size) in sizes.iter().enumerate() {
        let share = limit / (sizes.len() - position);
        if size > share {
            return Some(share);
        }
        limit -= size;
    }
    None
}

impl StatusBoard {
    /// Records that a window of calls has grown. At the limit, the proxies with the most flows lose
    /// some, so that they cannot displace the flows of the others.
    pub(super) fn charge_flows(&self, records: &mut Records, bytes: usize, now: Duration) {
        records.added_flow_bytes += bytes;
        if records.added_flow_bytes < FLOW_HEADROOM_BYTES {
            return;
        }
        records.added_flow_bytes = 0;
        let sizes = records.by_proxy.values().map(|record| record.calls.bytes()).collect();
        let Some(share) = max_share(sizes, MAX_FLOW_BYTES - FLOW_HEADROOM_BYTES) else { return };
        for (proxy, record) in &mut records.by_proxy {
            if record.calls.bytes() > share {
                record.calls.shrink_to(share, now);
                self.notify_traffic(proxy);
            }
        }
    }

    pub(crate) fn prune(&self, now: Instant) {
        let mut records = self.records.lock();
        records.still_running.retain(|_, proxy| now < proxy.until);
        records.by_proxy.retain(|proxy, record| {
            let is_gone = record.streams.is_empty() && self.is_deregistered(proxy);
            let expires_at = record.expires_at.unwrap_or(now + RETENTION);
            record.expires_at = is_gone.then_some(expires_at);
            !is_gone || now < expires_at
        });
    }

    pub(crate) fn size(&self) -> CacheSize {
        let records = self.records.lock();
        let held = |record: &Record| {
            let streams = record.streams.len() * size_of::<Progress>();
            size_of::<Record>() + streams + record.status.text_bytes() + record.calls.bytes()
        };
        let entries = records.by_proxy.len() + records.still_running.len();
        let bytes = entries * size_of::<ProxyKey>()
            + records.still_running.len() * size_of::<StillRunning>()
            + records.by_proxy.values().map(held).sum::<usize>();
        CacheSize { entries, bytes }
    }
}
