//! Shared catalog reads for UI lists, covering the local cluster and all peers, or with `?peer=`
//! one peer.

use model::Tenancy;
use server::RpcQuery;
use state::query::{CatalogDump, CatalogTables};

use crate::{
    call::{Call, read::Read},
    error::Failure,
    response::{meta::Meta, reply::Reply},
};

/// Runs a query and responds with the output of `serialize`, cached for identical requests. `shape`
/// identifies the serializer in the cache key.
pub(super) async fn shared<Q: RpcQuery, F: Future<Output = Result<Vec<u8>, Failure>>>(
    call: &Call,
    query: Q,
    shape: &'static str,
    print: impl FnOnce(Q::Output) -> F,
) -> Result<(Reply, Meta), Failure> {
    let Read { answer, meta } = call.read(&query).await?;
    let printing = async { print(answer.value().clone()).await };
    let reply = call.shared_filtered(answer.encodings(), shape, printing).await?;
    Ok((reply, meta))
}

/// Builds the query for `tables`, limited to one peer with `?peer=`.
pub(super) fn about(call: &Call, tenancy: &Tenancy, tables: CatalogTables) -> CatalogDump {
    let (partition, namespace) = (tenancy.partition.clone(), tenancy.namespace.clone());
    CatalogDump { partition, peer: call.peer().into(), namespace, tables }
}

/// Adds the query metadata headers, and with `?peer=` the peering headers.
pub(super) async fn finish(call: &Call, reply: Reply, meta: &Meta) -> Result<Reply, Failure> {
    call.with_peer_meta(reply.with_meta(meta), meta).await
}
