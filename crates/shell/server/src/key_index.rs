//! The index that Consul's APIs report for a single KV key.
//!
//! For an existing key, Consul reports its `ModifyIndex`, and libkv passes that to a check-and-set.
//! A query's own index can be higher: it also rises with reaped tombstones, restores, repairs and
//! the caller's permissions. Caches and client agents rely on that, so the index is converted only
//! here, in both directions.

use std::{any::Any, sync::Arc};

use futures_util::future::BoxFuture;
use model::{Caller, KvEntry};
use raft::rt;
use state::query::KvGet;

use crate::{AnyQuery, AnyResult, ClusterClient, ReadOptions, RpcError, WithMeta};

/// Runs a query like [`ClusterClient::query_any`], for an HTTP client or one of Consul's agents.
/// The index of an existing key is its `ModifyIndex`, in `options` and in the result.
///
/// # Errors
/// See [`ClusterClient::query`].
pub fn query_for_api<'a>(
    cluster: &'a ClusterClient,
    caller: &'a Caller,
    query: AnyQuery<'a>,
    mut options: ReadOptions,
) -> BoxFuture<'a, Result<WithMeta<AnyResult>, RpcError>> {
    if !(query.0 as &dyn Any).is::<KvGet>() {
        return cluster.query_any(caller, query, options);
    }
    Box::pin(async move {
        if options.min_index > 0 {
            let deadline = rt::now() + options.wait;
            let non_blocking = ReadOptions { min_index: 0, ..options };
            let current = cluster.query_any(caller, query, non_blocking).await?;
            let index = key_index(&current);
            if index == options.min_index {
                // The caller has the current version, so wait for the query's next change.
                options.min_index = current.index;
            } else if current.index > options.min_index {
                // The key is newer than the caller's version, or a restore has made it older.
                return Ok(WithMeta { index, ..current });
            }
            options.wait = deadline.saturating_duration_since(rt::now());
        }
        let read = cluster.query_any(caller, query, options).await?;
        Ok(WithMeta { index: key_index(&read), ..read })
    })
}

fn key_index(read: &WithMeta<AnyResult>) -> u64 {
    match read.result.output().downcast_ref::<Option<Arc<KvEntry>>>() {
        Ok(Some(entry)) => entry.modify_index.max(1),
        _ => read.index,
    }
}
