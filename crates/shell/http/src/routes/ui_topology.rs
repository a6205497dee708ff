//! `/v1/internal/ui/service-topology/NAME?kind=`: the upstreams and downstreams of a service.

use agent::Agent;
use model::{
    CheckServiceNode, ConfigEntry, Protocol, Scope, ServiceKind, Tenancy,
    intention::sorted_by_precedence, mesh::discovery_chain,
};
use server::TopologyQuery;
use state::query::{self, CatalogTables, Query};

use super::ui_rows::with_meta_headers;
use crate::{
    call::Call,
    error::HttpError,
    intention_policy::effective_default,
    response::reply::Reply,
    shape::ui_topology::{ServiceTopology, TopologyInputs},
};

/// Returns a service's upstreams and downstreams. With `?peer=`, returns the local downstreams of
/// an imported service.
pub(super) async fn service(call: Call) -> Result<Reply, HttpError> {
    let name = call.required_suffix("Missing service name")?;
    if !call.params.has("kind") {
        return Err(HttpError::bad_request("Missing service kind"));
    }
    match call.params.get("kind").into() {
        ServiceKind::Typical | ServiceKind::IngressGateway | ServiceKind::ApiGateway => {}
        kind => return Err(HttpError::bad_request(format!("Unsupported service kind {kind:?}"))),
    }
    let (request, tenancy) = (call.read_options()?, call.tenancy()?);
    let read = call.query(&topology_query(&tenancy, &name, call.peer()), request).await?;
    let (rows, meta) = read.into_parts();
    let (mut topology, _) = service_topology(call.api.agent(), rows, &tenancy, &name, call.peer());
    topology.filtered_by_acls = meta.filtered_by_acls;
    with_meta_headers(&call, call.json(&topology)?, &meta).await
}

/// Computes a topology from the result of [`topology_query`]. Also returns all instances.
pub fn service_topology(
    agent: &Agent,
    rows: <TopologyQuery as Query>::Output,
    tenancy: &Tenancy,
    name: &str,
    peer: &str,
) -> (ServiceTopology, Vec<CheckServiceNode>) {
    let ((intentions, service, global), (gateways, local, catalogs)) = rows;
    let instances: Vec<_> = local.into_iter().flatten().chain(catalogs.instances).collect();
    let gateways = gateways.unwrap_or_default();
    let protocol = match peer {
        "" => local_protocol(service.as_deref(), global.as_deref()),
        peer => imported_protocol(&instances, name, &tenancy.namespace, peer),
    };
    let inputs = TopologyInputs {
        instances: &instances,
        intentions: &sorted_by_precedence(intentions.iter().map(|entry| &**entry)),
        default_allows: effective_default(agent).allows(),
        gateways: &gateways,
        datacenter: &agent.local().node().datacenter,
        partition: &tenancy.partition,
    };
    let topology = inputs.topology([name, &tenancy.namespace, peer], protocol);
    (topology, instances)
}

/// Builds a combined query for the intentions, the config entries that set the service's protocol,
/// and the service instances. Downstreams are always local, so local instances are read even with
/// `?peer=`.
pub fn topology_query(tenancy: &Tenancy, name: &str, peer: &str) -> TopologyQuery {
    let entry = |tenancy: &Tenancy, kind: &str, name: &str| query::ConfigEntryGet {
        tenancy: tenancy.clone(),
        kind: kind.into(),
        name: name.into(),
    };
    // Downstreams may be in other namespaces.
    let partition = &tenancy.partition;
    let wildcard = Tenancy::all_namespaces(partition);
    let global = entry(&Tenancy::of_partition(partition), "proxy-defaults", "global");
    let service = match peer {
        "" => entry(tenancy, "service-defaults", name),
        // An imported service carries its own protocol, so skip `service-defaults`. A local entry
        // with the same name, and its ACL check, would apply to a different service.
        _ => global.clone(),
    };
    let is_local = peer.is_empty();
    let gateways = is_local.then(|| query::AllGatewayServices { partition: partition.clone() });
    let local = (!is_local).then(|| query::InstanceList {
        scope: Scope::local(partition),
        namespace: wildcard.namespace.clone(),
    });
    let catalogs = query::CatalogDump {
        partition: partition.clone(),
        peer: peer.into(),
        namespace: wildcard.namespace.clone(),
        tables: CatalogTables::Instances,
    };
    (
        (query::IntentionList { tenancy: wildcard, keep_groups: false }, service, global),
        (gateways, local, catalogs),
    )
}

/// Returns the protocol of a local service from its config entries.
fn local_protocol(service: Option<&ConfigEntry>, global: Option<&ConfigEntry>) -> Protocol {
    let service_defaults = match service {
        Some(ConfigEntry::ServiceDefaults(entry)) => Some(entry),
        _ => None,
    };
    let proxy_defaults = match global {
        Some(ConfigEntry::ProxyDefaults(entry)) => Some(entry),
        _ => None,
    };
    discovery_chain::protocol(service_defaults, proxy_defaults)
}

/// Returns the protocol of an imported service from its instances' peer metadata.
fn imported_protocol(
    instances: &[CheckServiceNode],
    name: &str,
    namespace: &str,
    peer: &str,
) -> Protocol {
    let protocol = |instance: &CheckServiceNode| {
        let service = &instance.service;
        let is_match = (&*service.service, &*service.namespace) == (name, namespace)
            && service.peer_name.matches(peer);
        let meta = service.connect.peer_meta.as_ref().filter(|_| is_match)?;
        Some(meta.protocol.clone()).filter(|protocol| !protocol.is_empty())
    };
    instances.iter().find_map(protocol).unwrap_or(Protocol::Tcp)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn service_defaults_override_proxy_defaults_protocol() {
        let entry = |json: Value| ConfigEntry::decode(&json).unwrap();
        let service = |protocol: &str| {
            entry(json!({"Kind": "service-defaults", "Name": "web", "Protocol": protocol}))
        };
        let global = entry(json!({"Kind": "proxy-defaults", "Name": "global",
            "Config": {"protocol": "http"}}));
        assert_eq!(local_protocol(None, None).as_str(), "tcp");
        assert_eq!(local_protocol(None, Some(&global)).as_str(), "http");
        assert_eq!(local_protocol(Some(&service("")), Some(&global)).as_str(), "tcp");
        assert_eq!(local_protocol(Some(&service("grpc")), Some(&global)).as_str(), "grpc");
    }

    #[test]
    fn imported_protocol_comes_from_peer_meta() {
        let instance: CheckServiceNode = serde_json::from_value(json!({
            "Node": {"Node": "n"},
            "Service": {"ID": "db", "Service": "db", "PeerName": "east",
                "Connect": {"PeerMeta": {"Protocol": "http2"}}},
            "Checks": [],
        }))
        .unwrap();
        let instances = [instance];
        assert_eq!(imported_protocol(&instances, "db", "default", "East").as_str(), "http2");
        assert_eq!(imported_protocol(&instances, "db", "default", "west").as_str(), "tcp");
    }
}
