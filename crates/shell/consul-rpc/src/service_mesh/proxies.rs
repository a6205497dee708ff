//! The reads from which an agent configures sidecars and gateways.

use std::collections::BTreeMap;

use consul_format::{GoValue, Value, encode, go};
use http_api::mesh_logic::require_connect;
use mesh::{
    DefaultPolicy,
    consul_agent::{CentralConfig, MeshServices},
};
use model::{
    PeerName, Scope, ServiceKind, ServiceName, Tenancy,
    mesh::{
        central_config::ServiceConfigRequest,
        discovery_chain::{ChainRequest, Overrides, ServiceId},
    },
    tenancy::{DEFAULT, default_name},
};
use serde_json::json;
use state::{Accepted, Command, ServiceQuery, query};

use super::{
    config_entries::without_null_items,
    request::{default_policy, require_default},
};
use crate::{
    call::Call,
    error::Error,
    reply::{Meta, Reply},
};

pub(super) async fn service_config(call: &Call) -> Result<Reply, Error> {
    let query = CentralConfig(service_config_request(&call.body()));
    let read = call.read(&query).await?;
    let config = read.result.value();
    let opaque =
        |config: &serde_json::Map<String, serde_json::Value>| without_null_items(json!(config));
    let mut fields = GoValue::new(json!(config.settings)).merged(go! {
        "ProxyConfig": opaque(&config.proxy_config),
        "AccessLogs": json!(config.access_logs),
        "EnvoyExtensions": json!(config.extensions),
        "Destination": json!(config.destination),
        "Meta": json!(config.meta),
    });
    // Tell the agent's version from the request, which has every field of that version. 1.14 lacks
    // `UpstreamServiceNames`, and cannot decode a list in `UpstreamConfigs`.
    if call.body().get("UpstreamServiceNames").is_some() {
        let upstreams = config.upstreams.iter().map(|(peer, name, config)| {
            go! { "Upstream": peered_name(peer, name), "Config": opaque(config) }
        });
        fields = fields.with("UpstreamConfigs", GoValue::list(upstreams));
    } else {
        let local = config.upstreams.iter().filter(|(peer, ..)| peer.is_local());
        let upstreams = local.map(|(_, name, config)| {
            go! { "Upstream": go! { "ID": name.as_str() }, "Config": opaque(config) }
        });
        fields = fields.with("UpstreamIDConfigs", GoValue::list(upstreams));
    }
    Ok(Reply::value(GoValue::packed([fields.merged(Meta::from(&read).fields())])))
}

fn service_config_request(body: &Value<'_>) -> ServiceConfigRequest {
    let named = body.field("UpstreamServiceNames").items().iter();
    let named = named.map(|it| (it.text("Peer"), it.field("ServiceName").text("Name")));
    let by_id = body.field("UpstreamIDs").items().iter().map(|it| ("", it.text("ID")));
    ServiceConfigRequest {
        service: body.text("Name").into(),
        is_transparent: body.text("Mode") == "transparent",
        mesh_gateway: body.field("MeshGateway").text("Mode").into(),
        upstreams: named.chain(by_id).map(|(peer, name)| (peer.into(), name.into())).collect(),
    }
}

pub(super) async fn discovery_chain(call: &Call) -> Result<Reply, Error> {
    require_connect(&call.agent)?;
    let query = chain_request(call)?;
    let read = call.read(&query).await?;
    read.result.value().as_ref().map_err(ToString::to_string)?;
    Ok(Reply::cached(&read, "Chain", "DiscoveryChain.Get", |chain| {
        GoValue::new(json!(chain.as_ref().ok()))
            .with_durations(&encode::ENTRY_DURATIONS)
            // Restore `ServiceMeta` unconverted: the user chooses its keys, which may match those
            // of durations.
            .with("ServiceMeta", json!(chain.as_ref().ok().map(|it| &it.service_meta)))
    }))
}

fn chain_request(call: &Call) -> Result<ChainRequest, Error> {
    let body = call.body();
    require_default("partition", body.text("EvaluateInPartition"))?;
    require_default("namespace", body.text("EvaluateInNamespace"))?;
    let overrides = Overrides {
        mesh_gateway: body.field("OverrideMeshGateway").text("Mode").into(),
        protocol: body.text("OverrideProtocol").into(),
        connect_timeout: body.unsigned("OverrideConnectTimeout").try_into().unwrap_or(i64::MAX),
    };
    overrides.validate()?;
    let datacenter = match body.text("EvaluateInDatacenter") {
        "" => call.datacenter().clone(),
        other => other.into(),
    };
    let service = ServiceId { tenancy: Tenancy::default(), name: required_name(call, "Name")? };
    Ok(ChainRequest { service, datacenter, overrides })
}

pub(super) async fn gateway_services(call: &Call) -> Result<Reply, Error> {
    let gateway = required_name(call, "ServiceName")?;
    let read = call.read(&query::GatewayServices { tenancy: Tenancy::default(), gateway }).await?;
    // Omit links to other tenancies. The agent ignores tenancy, and would expose the service of the
    // same name in the default one.
    let links =
        read.result.value().iter().filter(|link| {
            &*link.service.partition == DEFAULT && &*link.service.namespace == DEFAULT
        });
    Ok(Reply::read(&read, go! { "Services": GoValue::list(links.map(GoValue::of)) }))
}

pub(super) async fn service_gateways(call: &Call) -> Result<Reply, Error> {
    let kind = ServiceKind::TerminatingGateway;
    if call.body().text("ServiceKind") != kind.as_str() {
        return Err("unsupported ServiceKind; use terminating-gateway".into());
    }
    let name = required_name(call, "ServiceName")?;
    let query = ServiceQuery {
        scope: Scope::default(),
        namespace: default_name(),
        name,
        connect: true,
        tags: Vec::new(),
    };
    let read = call.read(&query).await?;
    let gateways = read.result.value().iter().filter(|it| it.service.kind == kind);
    Ok(Reply::read(&read, go! { "Nodes": GoValue::list(gateways.map(encode::check_service_node)) }))
}

pub(super) async fn virtual_ip(call: &Call) -> Result<Reply, Error> {
    let scope = Scope::peer(DEFAULT, call.body().text("PeerName"));
    let service = required_name(call, "ServiceName")?;
    let query = query::VirtualAddressGet { scope, namespace: default_name(), service };
    let row = call.read_now(&query).await?.result.into_value();
    Ok(Reply::value(row.map(|row| row.address().to_string()).unwrap_or_default()))
}

pub(super) async fn assign_virtual_ips(call: &Call) -> Result<Reply, Error> {
    let service = call.body().text("Service").into();
    let addresses = call.body().strings("ManualVIPs");
    let command = Command::VirtualAddressesPut { tenancy: Tenancy::default(), service, addresses };
    let Accepted::Reassigned(others) = call.command(command).await? else {
        return Err("unexpected result type from the state store".into());
    };
    let unassigned = others.as_ref().filter(|others| !others.is_empty());
    Ok(Reply::value(go! { "Found": others.is_some(), "UnassignedFrom": json!(unassigned) }))
}

pub(super) async fn upstreams(call: &Call) -> Result<Reply, Error> {
    permitted_services(call, MeshServices::Upstreams).await
}

pub(super) async fn destinations(call: &Call) -> Result<Reply, Error> {
    permitted_services(call, MeshServices::Destinations).await
}

async fn permitted_services(
    call: &Call,
    query: fn(ServiceName, DefaultPolicy) -> MeshServices,
) -> Result<Reply, Error> {
    require_connect(&call.agent)?;
    let query = query(required_name(call, "ServiceName")?, default_policy(call));
    let read = call.read(&query).await?;
    let services = read.result.value().iter().map(|(_, name)| service_name(name));
    Ok(Reply::read(&read, go! { "Services": GoValue::list(services) }))
}

pub(super) async fn imports(call: &Call) -> Result<Reply, Error> {
    require_connect(&call.agent)?;
    let read = call.read(&MeshServices::Imported).await?;
    let services = read.result.value().iter().map(|(peer, name)| peered_name(peer, name));
    Ok(Reply::read(&read, go! { "Services": GoValue::list(services) }))
}

pub(super) async fn exports(call: &Call) -> Result<Reply, Error> {
    let read = call.read(&MeshServices::Exported).await?;
    let mut by_peer = BTreeMap::<&str, Vec<GoValue>>::new();
    for (peer, name) in read.result.value() {
        by_peer.entry(peer.as_str()).or_default().push(service_name(name));
    }
    Ok(Reply::read(&read, go! { "Services": GoValue::map(by_peer) }))
}

pub(super) async fn exports_to_peer(call: &Call) -> Result<Reply, Error> {
    let peer = PeerName::from(call.body().text("PeerName"));
    if peer.is_local() {
        return Err("must provide PeerName".into());
    }
    let read = call.read(&query::ExportedToPeer { partition: default_name(), peer }).await?;
    let exports = read.result.value().iter().filter(|it| &*it.namespace == DEFAULT);
    let services = GoValue::list(exports.map(|it| service_name(&it.service)));
    Ok(Reply::read(&read, go! { "Services": services }))
}

fn required_name(call: &Call, field: &str) -> Result<ServiceName, Error> {
    let name = call.body().text(field);
    if name.is_empty() { Err("Must provide service name".into()) } else { Ok(name.into()) }
}

fn service_name(name: &str) -> GoValue {
    go! { "Name": name }
}

fn peered_name(peer: &str, name: &str) -> GoValue {
    go! { "ServiceName": service_name(name), "Peer": peer }
}
