//! `/v1/internal/federation-state…`: the mesh gateways of each datacenter. Consul replicates this
//! state between federated datacenters. Proconsul has a single datacenter, so it computes the state
//! from the current catalog.

use std::collections::BTreeMap;

use http::StatusCode;
use model::{
    CheckServiceNode, Scope, ServiceKind, Str, Tenancy, Timestamp,
    acl::{Access, Permission, Resource},
};
use serde::Serialize;
use serde_json::json;
use state::query;

use crate::{
    call::Call,
    error::HttpError,
    response::{meta::Meta, reply::Reply},
};

/// The federation state of one datacenter.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct FederationState {
    datacenter: Str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    mesh_gateways: Vec<CheckServiceNode>,
    updated_at: Timestamp,
    primary_modify_index: u64,
    create_index: u64,
    modify_index: u64,
}

/// `GET /v1/internal/federation-states`
pub(super) async fn list(call: Call) -> Result<Reply, HttpError> {
    let (state, meta) = local_state(&call).await?;
    Ok(call.json(&[state])?.with_meta(&meta))
}

/// `GET /v1/internal/federation-state/DATACENTER`
pub(super) async fn get(call: Call) -> Result<Reply, HttpError> {
    let name = call.required_suffix("Missing datacenter name")?;
    let (state, meta) = local_state(&call).await?;
    let reply = if name.eq_ignore_ascii_case(call.datacenter()) {
        call.json(&json!({"State": state}))?
    } else {
        Reply::from_status(StatusCode::NOT_FOUND)
    };
    Ok(reply.with_meta(&meta))
}

/// `GET /v1/internal/federation-states/mesh-gateways`: gateways by datacenter, omitting datacenters
/// that have none.
pub(super) async fn gateways(call: Call) -> Result<Reply, HttpError> {
    let (gateways, meta) = read_mesh_gateways(&call).await?;
    let by_datacenter: BTreeMap<&Str, Vec<CheckServiceNode>> = [(call.datacenter(), gateways)]
        .into_iter()
        .filter(|(_, instances)| !instances.is_empty())
        .collect();
    Ok(call.json(&by_datacenter)?.with_meta(&meta))
}

async fn local_state(call: &Call) -> Result<(FederationState, Meta), HttpError> {
    let permission = Permission::unnamed(Resource::Operator, Access::Read, &Tenancy::default());
    call.cluster().require(&call.caller, &permission)?;
    let (mesh_gateways, meta) = read_mesh_gateways(call).await?;
    let state = FederationState {
        datacenter: call.datacenter().clone(),
        mesh_gateways,
        updated_at: meta.read_at,
        primary_modify_index: meta.index,
        create_index: meta.index,
        modify_index: meta.index,
    };
    Ok((state, meta))
}

async fn read_mesh_gateways(call: &Call) -> Result<(Vec<CheckServiceNode>, Meta), HttpError> {
    let query = query::InstancesOfKind { scope: Scope::default(), kind: ServiceKind::MeshGateway };
    Ok(call.read(&query).await?.into_parts())
}
