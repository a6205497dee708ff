//! Drops the records of deregistered local proxies, and measures those that remain.

use std::time::Duration;

use metrics::CacheSize;
use tokio::time::Instant;

use super::{Record, StatusBoard, StillRunning};
use crate::configs::{progress::Progress, proxy_key::ProxyKey};

/// Time for which the record of a deregistered proxy is kept, so that a replacement under another
/// ID is compared with its listeners.
pub(super) const RETENTION: Duration = Duration::from_secs(15 * 60);

impl StatusBoard {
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
