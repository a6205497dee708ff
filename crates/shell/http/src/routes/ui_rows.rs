//! The rows for the lists of the web UI: from the catalogs of this cluster and all its peers, or
//! with `?peer=` from one.

use model::Tenancy;
use server::RpcQuery;
use state::query::{CatalogDump, CatalogTables};

use crate::{
    call::{Call, read::Read},
    error::Failure,
    response::{meta::Meta, reply::Reply},
};

/// Reads rows, and answers 200 with what `print` makes of them, once for all who ask for the same;
/// `shape` names what it does.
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

/// Asks for these rows: of this cluster and all its peers, or with `?peer=` of that one.
pub(super) fn about(call: &Call, tenancy: &Tenancy, tables: CatalogTables) -> CatalogDump {
    let (partition, namespace) = (tenancy.partition.clone(), tenancy.namespace.clone());
    CatalogDump { partition, peer: call.peer().into(), namespace, tables }
}

/// The answer with the headers that describe its data, and with `?peer=` the peer.
pub(super) async fn finish(call: &Call, reply: Reply, meta: &Meta) -> Result<Reply, Failure> {
    call.with_peer_meta(reply.with_meta(meta), meta).await
}
