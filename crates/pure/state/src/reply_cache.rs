//! Cache of recent replies by request ID, so that a retried write is applied once and gets its
//! original reply.

use std::sync::Arc;

use imbl::OrdMap;
use model::{
    Str, TxnResult,
    catalog::{CompoundServiceName, PeeredName},
};
use serde::{Deserialize, Serialize};

use crate::{ApplyError, Reply, RequestId};

/// Lifetime of a cached reply, in milliseconds of the leader's clock.
pub(crate) const TTL_MILLIS: u64 = 5 * 60 * 1_000;
/// Maximum number of cached replies.
pub(crate) const MAX_REPLIES: usize = 16_384;
/// Maximum total size of the cached replies, in approximate bytes.
pub(crate) const MAX_BYTES: usize = 2 << 20;

/// Approximate maximum size of a cached transaction result, in bytes.
const MAX_REPLY_BYTES: usize = 16 << 10;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct CachedReply {
    /// Store index of the command that produced the reply.
    pub(crate) index: u64,
    /// The leader's clock when the command was applied, in milliseconds.
    #[serde(default)]
    #[serde(rename = "at")]
    pub(crate) applied_at: u64,
    pub(crate) request: RequestId,
    pub(crate) reply: Reply,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct ReplyCache {
    /// Replies ordered by log index, oldest first. They are in an `Arc` because each command copies
    /// two nodes of the map, which would otherwise clone their replies.
    by_index: OrdMap<u64, Arc<CachedReply>>,
    index_of: OrdMap<RequestId, u64>,
    bytes: usize,
    /// Store index of the last reply that was evicted before it expired. Expired replies do not
    /// count, because no retry lasts that long.
    pub(crate) evicted_index: u64,
}

impl ReplyCache {
    /// Returns the reply to a request that was already applied.
    pub(crate) fn get(&self, request: RequestId) -> Option<&Reply> {
        let index = self.index_of.get(&request)?;
        self.by_index.get(index).map(|cached| &cached.reply)
    }

    /// Caches a reply, then evicts the oldest replies until the cache is within its age, count and
    /// size limits. Returns the index of the last reply that was evicted before it expired.
    pub(crate) fn put(
        &mut self,
        index: u64,
        now: u64,
        request: RequestId,
        reply: Reply,
    ) -> Option<u64> {
        // Do not cache large transaction results. A transaction can return entire key trees, and
        // caching those would evict all other replies.
        let should_keep =
            reply_bytes(&reply) <= MAX_REPLY_BYTES || !matches!(reply, Reply::Results(_));
        let reply = if should_keep { reply } else { Reply::Rejected(ApplyError::TxnResultEvicted) };
        self.insert(CachedReply { index, applied_at: now, request, reply });
        let mut evicted = None;
        while let Some((_, oldest)) = self.by_index.get_min() {
            if oldest.applied_at.saturating_add(TTL_MILLIS) > now {
                if self.by_index.len() <= MAX_REPLIES && self.bytes <= MAX_BYTES {
                    break;
                }
                evicted = Some(oldest.index);
            }
            let index = oldest.index;
            let request = oldest.request;
            let bytes = reply_bytes(&oldest.reply);
            self.by_index.remove(&index);
            self.index_of.remove(&request);
            self.bytes -= bytes;
        }
        evicted
    }

    /// Returns the number of replies and their approximate size in memory, in bytes. The size
    /// includes overhead that the limit does not count, because the limit is replicated behaviour.
    pub(crate) fn size(&self) -> (usize, usize) {
        let count = self.by_index.len();
        (count, self.bytes + count * size_of::<CachedReply>())
    }

    /// Iterates over the replies, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &CachedReply> {
        self.by_index.values().map(Arc::as_ref)
    }

    fn insert(&mut self, cached: CachedReply) {
        self.bytes += reply_bytes(&cached.reply);
        self.index_of.insert(cached.request, cached.index);
        if let Some(replaced) = self.by_index.insert(cached.index, Arc::new(cached)) {
            self.bytes -= reply_bytes(&replaced.reply);
        }
    }
}

impl FromIterator<CachedReply> for ReplyCache {
    fn from_iter<I: IntoIterator<Item = CachedReply>>(replies: I) -> Self {
        let mut all = Self::default();
        replies.into_iter().for_each(|cached| all.insert(cached));
        all
    }
}

/// Estimated overhead of one row in a map, in bytes.
const ROW_OVERHEAD: usize = 64;

/// Returns the approximate size of a cached reply, in bytes.
fn reply_bytes(reply: &Reply) -> usize {
    ROW_OVERHEAD
        + match reply {
            Reply::Done | Reply::Bool(_) | Reply::Index(_) => 0,
            Reply::Results(results) => results.iter().map(row_bytes).sum(),
            Reply::Reassigned(others) => others.iter().flatten().map(name_bytes).sum(),
            Reply::Rejected(error) => error_bytes(error),
        }
}

/// Estimates the size of a row in bytes: its strings and values plus a fixed overhead.
pub(crate) fn row_bytes(row: &TxnResult) -> usize {
    const FIXED_OVERHEAD: usize = 512;
    let map = |map: &std::collections::BTreeMap<Str, Str>| -> usize {
        map.iter().map(|(key, value)| key.len() + value.len() + ROW_OVERHEAD).sum()
    };
    FIXED_OVERHEAD
        + match row {
            TxnResult::Kv(entry) => entry.key.len() + entry.value.len(),
            TxnResult::Node(node) => map(&node.meta) + map(&node.tagged_addresses),
            TxnResult::Service(service) => map(&service.meta) + service.tags.len() * ROW_OVERHEAD,
            TxnResult::Check(check) => check.output.len() + check.notes.len(),
        }
}

fn name_bytes(PeeredName { service_name, peer }: &PeeredName) -> usize {
    let CompoundServiceName { name, namespace, partition } = service_name;
    ROW_OVERHEAD + name.len() + namespace.len() + partition.len() + peer.len()
}

/// Returns the length of the error's message, in bytes. The length varies because errors quote
/// user-supplied names.
fn error_bytes(error: &ApplyError) -> usize {
    error.to_string().len()
}

#[cfg(test)]
mod tests;
