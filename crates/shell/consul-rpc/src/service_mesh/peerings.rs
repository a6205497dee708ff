//! `PeeringService` and `ConfigEntryService`. The numbers are those of the protobuf fields.

use std::collections::{BTreeMap, BTreeSet};

use consul_format::{Message, MessageWriter, encode};
use mesh::consul_agent::TrustBundles;
use model::{
    NodeService, Secret, ServiceKind, Str,
    peering::{StoredPeering, requested_group},
    tenancy::{DEFAULT, default_name},
};
use server::{DeletePeering, Establish, GenerateToken, RequirePeerGroups, RpcError};
use state::query;
use tonic::Status;

use super::request::{malformed, message, require_default};
use crate::{
    call::Call,
    error::Error,
    reply::{GrpcReply, Meta},
};

fn peering_request(call: &Call, partition_field: u64) -> Result<Message<'_>, Status> {
    // With this code, an agent configures its proxies without peers instead of waiting.
    call.cluster().require_peering().map_err(|it| Status::failed_precondition(it.to_string()))?;
    let request = message(call)?;
    require_default("partition", request.text(partition_field))
        .map_err(Status::invalid_argument)?;
    Ok(request)
}

/// Returns the group that `meta` names. Fails unless the leader will honour it.
async fn group_of(call: &Call, meta: &BTreeMap<Str, Str>) -> Result<Option<Str>, RpcError> {
    let group =
        requested_group(None, meta).map_err(|it| RpcError::InvalidRequest(it.to_string()))?;
    if group.is_some() {
        let check = RequirePeerGroups { partition: default_name() };
        call.cluster().operate(&call.caller, check).await.map_err(RequirePeerGroups::explain)?;
    }
    Ok(group)
}

/// Sets the code of a denial explicitly, because the text for a rejected secret would not make the
/// agent respond with 403.
fn to_status(error: RpcError) -> Status {
    match error {
        RpcError::PermissionDenied(_) => Status::permission_denied(error.to_string()),
        error => Error::from(error).into(),
    }
}

pub(super) async fn token(call: Call) -> Result<GrpcReply, Status> {
    let request = peering_request(&call, 2)?;
    let meta = request.string_map(5).map_err(malformed)?;
    let group = group_of(&call, &meta).await.map_err(to_status)?;
    let operation = GenerateToken {
        peer_name: request.text(1).into(),
        partition: default_name(),
        meta,
        server_external_addresses: request.texts(6).map(str::to_owned).collect(),
        expires_in: None,
        group,
    };
    let token = call.operate(operation).await?.token;
    Ok(GrpcReply::unary(None, MessageWriter::default().text(1, token.expose()).finish()))
}

pub(super) async fn establish(call: Call) -> Result<GrpcReply, Status> {
    let request = peering_request(&call, 3)?;
    let meta = request.string_map(4).map_err(malformed)?;
    let group = group_of(&call, &meta).await.map_err(to_status)?;
    let operation = Establish {
        peer_name: request.text(1).into(),
        partition: default_name(),
        peering_token: Secret::new(request.text(2).to_owned()),
        meta,
        one_way: false,
        group,
    };
    call.cluster().operate(&call.caller, operation).await.map_err(to_status)?;
    Ok(GrpcReply::unary(None, Vec::new()))
}

pub(super) async fn delete(call: Call) -> Result<GrpcReply, Status> {
    let name = peering_request(&call, 2)?.text(1).into();
    call.operate(DeletePeering { partition: default_name(), name }).await?;
    Ok(GrpcReply::unary(None, Vec::new()))
}

pub(super) async fn read(call: Call) -> Result<GrpcReply, Status> {
    let name = peering_request(&call, 2)?.text(1).into();
    let read = call.read(&query::PeeringGet { partition: default_name(), name }).await?;
    let response = repeated(1, read.result.value().as_deref().map(encode_peering));
    Ok(GrpcReply::unary(Some(Meta::from(&read)), response.finish()))
}

pub(super) async fn list(call: Call) -> Result<GrpcReply, Status> {
    peering_request(&call, 1)?;
    let read = call.read(&query::PeeringList { partition: default_name() }).await?;
    let response = repeated(1, read.result.value().iter().map(|row| encode_peering(row)));
    // Early releases of 1.14 read the index from the message.
    Ok(GrpcReply::unary(Some(Meta::from(&read)), response.number(2, read.index.max(1)).finish()))
}

pub(super) async fn bundle(call: Call) -> Result<GrpcReply, Status> {
    let peer = peering_request(&call, 2)?.text(1).into();
    read_bundles(&call, &TrustBundles::Upstream(peer)).await
}

pub(super) async fn caller_bundles(call: Call) -> Result<GrpcReply, Status> {
    let request = peering_request(&call, 3)?;
    require_default("namespace", request.text(2)).map_err(Status::invalid_argument)?;
    let query = match request.text(1) {
        "" => return Err(Status::invalid_argument("missing service name")),
        name if request.text(4) == ServiceKind::MeshGateway.as_str() => {
            TrustBundles::MeshGateway(name.into())
        }
        name => TrustBundles::Callers(name.into()),
    };
    drop(request);
    read_bundles(&call, &query).await
}

async fn read_bundles(call: &Call, query: &TrustBundles) -> Result<GrpcReply, Status> {
    let read = call.read(query).await?;
    let response = repeated(2, read.result.value().iter().map(encode::trust_bundle));
    Ok(GrpcReply::unary(Some(Meta::from(&read)), response.number(1, read.index.max(1)).finish()))
}

pub(super) async fn exported_services(call: Call) -> Result<GrpcReply, Status> {
    require_default("partition", message(&call)?.text(1)).map_err(Status::invalid_argument)?;
    let read = call.read(&query::ExportedServices { partition: default_name() }).await?;
    let exports = read.result.value().iter().filter(|it| &*it.namespace == DEFAULT).map(|export| {
        let consumers = MessageWriter::default()
            .texts(1, export.consumers.peers.iter().map(|peer| peer.as_str()))
            .texts(2, &export.consumers.partitions);
        MessageWriter::default().text(1, &export.service).message(3, &consumers.finish()).finish()
    });
    Ok(GrpcReply::unary(Some(Meta::from(&read)), repeated(1, exports).finish()))
}

pub(super) async fn imported_services(call: Call) -> Result<GrpcReply, Status> {
    peering_request(&call, 1)?;
    let query =
        query::AllImportedInstances { partition: default_name(), namespace: default_name() };
    let read = call.read(&query).await?;
    let services = read.result.value().iter().map(|instance| &*instance.service);
    Ok(GrpcReply::unary(Some(Meta::from(&read)), encode_imports(services)))
}

/// Lists each imported service once for each of its peers, without proxies and gateways.
fn encode_imports<'s>(services: impl Iterator<Item = &'s NodeService>) -> Vec<u8> {
    let imports: BTreeSet<_> =
        services.filter(|it| it.kind.is_typical()).map(|it| (&it.service, &it.peer_name)).collect();
    let rows = imports.into_iter().map(|(service, peer)| {
        MessageWriter::default().text(1, service.as_str()).text(3, peer.as_str()).finish()
    });
    repeated(1, rows).finish()
}

fn encode_peering(row: &StoredPeering) -> Vec<u8> {
    encode::peering(&row.peering, &row.manual_addresses)
}

pub(super) fn repeated(field: u32, messages: impl IntoIterator<Item = Vec<u8>>) -> MessageWriter {
    messages.into_iter().fold(MessageWriter::default(), |writer, it| writer.message(field, &it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn imports_name_each_service_once_for_each_peer() {
        let imported = |name: &str, peer: &str, kind: ServiceKind| -> NodeService {
            let row = serde_json::json!({"Service": name, "PeerName": peer, "Kind": kind});
            serde_json::from_value(row).unwrap()
        };
        let services = [
            imported("web", "west", ServiceKind::Typical),
            imported("web", "east", ServiceKind::Typical),
            imported("web", "east", ServiceKind::Typical),
            imported("web-sidecar-proxy", "east", ServiceKind::ConnectProxy),
        ];
        let expected = b"\x0a\x0b\x0a\x03web\x1a\x04east\x0a\x0b\x0a\x03web\x1a\x04west";
        assert_eq!(encode_imports(services.iter()), expected);
    }
}
