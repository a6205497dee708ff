//! `FederationState.*`, for the only datacenter. The state is computed from the catalog.

use consul_format::{GoValue, encode, go};
use model::{
    Scope, ServiceKind, Tenancy,
    acl::{Access, Permission, Resource},
};
use state::query::InstancesOfKind;

use crate::{
    call::Call,
    error::Error,
    reply::{Meta, Reply},
};

pub(super) async fn mesh_gateways(call: &Call) -> Result<Reply, Error> {
    let (meta, gateways) = read_gateways(call).await?;
    let local = (!gateways.is_empty()).then_some((call.datacenter(), gateways));
    Ok(Reply::read(meta, go! { "DatacenterNodes": GoValue::map(local) }))
}

pub(super) async fn list(call: &Call) -> Result<Reply, Error> {
    let (meta, state) = local_state(call).await?;
    Ok(Reply::read(meta, go! { "States": vec![state] }))
}

pub(super) async fn get(call: &Call) -> Result<Reply, Error> {
    let (meta, state) = local_state(call).await?;
    let is_local = call.body().text("Datacenter").eq_ignore_ascii_case(call.datacenter());
    Ok(Reply::read(meta, go! { "State": is_local.then_some(state) }))
}

async fn local_state(call: &Call) -> Result<(Meta, GoValue), Error> {
    let permission = Permission::unnamed(Resource::Operator, Access::Read, &Tenancy::default());
    call.cluster().require(&call.caller, &permission)?;
    let (meta, gateways) = read_gateways(call).await?;
    let state = go! {
        "Datacenter": call.datacenter(),
        "MeshGateways": gateways,
        "UpdatedAt": call.cluster().now(),
        "PrimaryModifyIndex": meta.index,
        "CreateIndex": meta.index,
        "ModifyIndex": meta.index,
    };
    Ok((meta, state))
}

async fn read_gateways(call: &Call) -> Result<(Meta, Vec<GoValue>), Error> {
    let query = InstancesOfKind { scope: Scope::default(), kind: ServiceKind::MeshGateway };
    let read = call.read(&query).await?;
    Ok((Meta::from(&read), read.result.value().iter().map(encode::check_service_node).collect()))
}
