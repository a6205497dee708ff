//! Catalog reads shared by the UI list endpoints. They cover the local cluster and all peers, or
//! only the peer named in `?peer=`.

use model::Tenancy;
use server::RpcQuery;
use state::query::{CatalogDump, CatalogTables};

use crate::{
    call::{Call, body_cache::BodyCache, read::ReadResult},
    error::HttpError,
    response::{meta::Meta, reply::Reply},
};

/// Runs a query and responds with the output of `serialize`, cached for identical requests. `shape`
/// identifies the serializer in the cache key.
pub(super) async fn read_and_serialize<
    Q: RpcQuery,
    F: Future<Output = Result<Vec<u8>, HttpError>>,
>(
    call: &Call,
    query: Q,
    shape: &'static str,
    serialize: impl FnOnce(Q::Output) -> F,
) -> Result<(Reply, Meta), HttpError> {
    let ReadResult { result, meta } = call.read(&query).await?;
    let serialized = async { serialize(result.value().clone()).await };
    let reply =
        BodyCache::new(result.encodings(), shape, &call.params).reply_filtered(serialized).await?;
    Ok((reply, meta))
}

/// Builds the query for `tables`, limited to one peer with `?peer=`.
pub(super) fn catalog_query(call: &Call, tenancy: &Tenancy, tables: CatalogTables) -> CatalogDump {
    let (partition, namespace) = (tenancy.partition.clone(), tenancy.namespace.clone());
    CatalogDump { partition, peer: call.peer().into(), namespace, tables }
}

/// Adds the query metadata headers, and with `?peer=` the peering headers.
pub(super) async fn with_meta_headers(
    call: &Call,
    reply: Reply,
    meta: &Meta,
) -> Result<Reply, HttpError> {
    call.with_peer_meta(reply.with_meta(meta), meta).await
}
