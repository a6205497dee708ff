//! Services in the mesh, for the sample cluster.

use std::time::Duration;

use model::{
    HealthCheck, NodeService, Scope,
    catalog::Registration,
    mesh::proxy_status::{ConfigState, ProxyStatus},
    mesh::traffic::{Counts, Direction, Flow, FlowEnd, FlowKey, Latency, Reason},
};
use serde_json::{Value, json};
use state::Command;

use super::{sample::SampleCluster, text::rows};

pub(crate) fn register(sample: &mut SampleCluster, service: Value, status: &str) {
    let service: NodeService = serde_json::from_value(service).unwrap();
    let scope = match &*service.peer_name {
        "" => Scope::default(),
        peer => Scope::peer("default", peer),
    };
    let mut check = HealthCheck::new("n1".into(), service.id.clone());
    (check.service_id, check.service_name) = (service.id.clone(), service.service.clone());
    (check.status, check.notes) = (status.into(), "Page the shop team".into());
    check.output = "first line\nsecond line".into();
    sample.apply(Command::Register(Registration {
        scope,
        node: serde_json::from_value(json!({"Node": "n1", "Address": "10.1.4.21"})).unwrap(),
        skip_node_update: false,
        service: Some(service),
        checks: vec![check],
    }));
}

/// Registers the instance `NAME-1`, and its running sidecar with the given status and upstreams.
pub(crate) fn mesh_service(
    sample: &mut SampleCluster,
    name: &str,
    status: &str,
    upstreams: &Value,
) {
    let (id, meta) = (format!("{name}-1"), json!({"version": "1"}));
    register(sample, json!({"ID": id, "Service": name, "Port": 80, "Meta": meta}), "passing");
    let proxy = json!({"DestinationServiceName": name, "DestinationServiceID": id,
        "LocalServicePort": 80, "Upstreams": upstreams});
    let id = format!("{name}-sidecar-proxy");
    let sidecar = json!({"ID": id, "Service": id, "Kind": "connect-proxy", "Port": 21_000,
        "Meta": meta, "Proxy": proxy});
    register(sample, sidecar, status);
    sample.proxies.insert(id, running());
}

pub(crate) fn running() -> ProxyStatus {
    ProxyStatus {
        software: "envoy 1.40.0".to_owned(),
        state: ConfigState::Current,
        connected: true,
        ..ProxyStatus::default()
    }
}

pub(crate) fn upstream(name: &str, peer: &str) -> Value {
    json!({"DestinationName": name, "DestinationPeer": peer, "LocalBindPort": 9_191})
}

/// Returns a cluster in which `web` calls `api` and a peer's `stock`. `api` routes `/admin` to
/// `admin`, and splits the rest between two subsets, of which only `v1` has an instance.
pub(crate) fn shop() -> SampleCluster {
    let mut sample = SampleCluster::new();
    let upstreams = json!([upstream("api", ""), upstream("stock", "ams1")]);
    mesh_service(&mut sample, "web", "passing", &upstreams);
    let imported = json!({"ID": "stock-proxy", "Service": "stock-proxy", "Kind": "connect-proxy",
        "PeerName": "ams1", "Port": 21_000, "Proxy": {"DestinationServiceName": "stock"},
        "Connect": {"PeerMeta": {"SNI": ["stock.external"], "SpiffeID": ["spiffe://far/stock"]}}});
    register(&mut sample, imported, "passing");
    for name in ["api", "admin"] {
        mesh_service(&mut sample, name, "passing", &json!([]));
        let defaults = json!({"Kind": "service-defaults", "Name": name, "Protocol": "http"});
        sample.write_config_entry(&defaults);
    }
    for entry in [
        json!({"Kind": "service-resolver", "Name": "api", "Subsets": {
            "v1": {"Filter": "Service.Meta.version == \"1\""},
            "v2": {"Filter": "Service.Meta.version == \"2\""}}}),
        json!({"Kind": "service-splitter", "Name": "api", "Splits": [
            {"Weight": 90, "ServiceSubset": "v1"}, {"Weight": 10, "ServiceSubset": "v2"}]}),
        json!({"Kind": "service-router", "Name": "api", "Routes": [{
            "Match": {"HTTP": {"PathPrefix": "/admin"}}, "Destination": {"Service": "admin"}}]}),
        json!({"Kind": "service-intentions", "Name": "*",
            "Sources": [{"Name": "web", "Action": "allow"}]}),
        json!({"Kind": "service-intentions", "Name": "admin",
            "Sources": [{"Name": "*", "Action": "deny"}]}),
    ] {
        sample.write_config_entry(&entry);
    }
    sample
}

/// Returns 100 requests of the last 10 seconds between two services, each named `[PEER/]NAME`.
pub(crate) fn flow(direction: Direction, ends: [&str; 2], failures: &[(Reason, u64)]) -> Flow {
    let [source, destination] = ends.map(|end| {
        let (peer, name) = end.split_once('/').unwrap_or(("", end));
        Some(FlowEnd::new(&peer.into(), "default", "default", name))
    });
    let counts =
        Counts { calls: 100, failures: failures.iter().copied().collect(), ..Counts::default() };
    Flow {
        recent: counts.clone(),
        period: Duration::from_secs(10),
        latest: counts,
        latency: Some(Latency { p50: 2_000, p95: 12_000, p99: 40_000 }),
        ..Flow::new(FlowKey { direction, source, destination, port: None }, true)
    }
}

/// Returns the rest of the row of a call, such as `web → calls api`.
pub(crate) fn call(html: &str, start: &str) -> String {
    let found = rows(html).into_iter().find_map(|row| Some(row.strip_prefix(start)?.to_owned()));
    found.unwrap_or_else(|| panic!("no row {start} in {:#?}", rows(html))).trim().to_owned()
}
