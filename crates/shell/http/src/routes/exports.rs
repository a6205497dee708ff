//! Exported and imported services: `/v1/exported-services`, `/v1/imported-services` and
//! `/v1/internal/ui/exported-services`.

use std::collections::BTreeSet;

use model::{Str, Tenancy, tenancy::namespace_matches};
use server::RpcQuery;
use state::{exports::ResolvedExport, query};

use crate::{
    call::Call,
    error::HttpError,
    response::{meta::Meta, reply::Reply},
    shape::{imported_service::ImportedService, ui_service::ServiceRow},
};

/// `/v1/exported-services`
pub(super) async fn list_exported(call: Call) -> Result<Reply, HttpError> {
    let (exported, meta) =
        read_exports(&call, |partition| query::ExportedServices { partition }).await?;
    Ok(call.json(&exported)?.with_meta(&meta))
}

/// `/v1/internal/ui/exported-services?peer=NAME`
pub(super) async fn list_exported_to_peer(call: Call) -> Result<Reply, HttpError> {
    let peer = call.peer();
    if peer.is_empty() {
        return Err(HttpError::internal("must provide PeerName"));
    }
    let query = |partition| query::ExportedToPeer { partition, peer: peer.into() };
    let (exported, meta) = read_exports(&call, query).await?;
    let rows: Vec<ServiceRow> = exported
        .iter()
        .map(|service| ServiceRow::from_exported(service, call.datacenter()))
        .collect();
    Ok(call.json(&rows)?.with_meta(&meta))
}

/// Reads the exports of the request's partition, limited to one namespace if `?ns=` is given.
async fn read_exports<Q: RpcQuery<Output = Vec<ResolvedExport>>>(
    call: &Call,
    query: impl FnOnce(Str) -> Q,
) -> Result<(Vec<ResolvedExport>, Meta), HttpError> {
    let Tenancy { partition, namespace } = call.scope().tenancy_or_all_namespaces()?;
    let (mut exported, meta) = call.read(&query(partition)).await?.into_parts();
    exported.retain(|service| namespace_matches(&namespace, &service.namespace));
    Ok((exported, meta))
}

/// `/v1/imported-services`: the services imported from all peers, excluding proxies and gateways,
/// sorted by service and peer. The format is the one that Consul's latest client expects.
pub(super) async fn list_imported(call: Call) -> Result<Reply, HttpError> {
    call.cluster().require_peering()?;
    let Tenancy { partition, namespace } = call.scope().tenancy_or_all_namespaces()?;
    let query = query::AllImportedInstances { partition: partition.clone(), namespace };
    let (instances, meta) = call.read(&query).await?.into_parts();
    let query = query::ImportSources { partition: partition.clone() };
    let (peers, _) = call.read_non_blocking(&query).await?.into_parts();
    let mut rows: BTreeSet<ImportedService> = BTreeSet::new();
    for instance in instances {
        let name = &instance.service.peer_name;
        let source = peers.iter().find(|(peer, _)| name.matches(peer));
        if let Some((peer, remote_partition)) =
            source.filter(|_| instance.service.kind.is_typical())
        {
            rows.insert(ImportedService {
                service: instance.service.service.clone(),
                partition: partition.clone(),
                namespace: instance.service.namespace.clone(),
                source_peer: peer.clone(),
                source_partition: remote_partition.clone(),
            });
        }
    }
    Ok(call.json(&rows)?.with_meta(&meta))
}
