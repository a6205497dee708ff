//! Tests for building service and proxy payloads from catalog rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::catalog::ServiceAddress;
use model::{HealthCheck, Node, NodeService};
use wire::Message;

use super::*;

static NO_PORTS: BTreeSet<Str> = BTreeSet::new();

fn node(name: &str) -> Node {
    Node {
        id: "".into(),
        node: name.into(),
        address: "10.0.0.1".into(),
        datacenter: "dc1".into(),
        partition: "default".into(),
        peer_name: "".into(),
        tagged_addresses: BTreeMap::from([("lan".into(), "10.0.0.1".into())]).into(),
        meta: BTreeMap::from([("consul-version".into(), "1.22.0".into())]).into(),
        locality: None,
        create_index: 7,
        modify_index: 9,
    }
}

fn instance_row(
    node_name: &str,
    service: NodeService,
    checks: &[(&str, &str)],
) -> CheckServiceNode {
    let checks = checks.iter().map(|(id, status)| {
        let mut check = HealthCheck::new(node_name.into(), (*id).into());
        check.status = (*status).into();
        check.output = "secret details".into();
        Arc::new(check)
    });
    CheckServiceNode {
        node: Arc::new(node(node_name)),
        checks: checks.collect(),
        service: Arc::new(service),
    }
}

fn web_service(id: &str) -> NodeService {
    NodeService { port: 8080, ..NodeService::new(id.into(), "web".into()) }
}

fn overall_status(checks: &[(&str, &str)]) -> Option<String> {
    let payload = service_payload(&[instance_row("n", web_service("w"), checks)]);
    payload.nodes[0].checks.first().map(|check| check.status.clone())
}

/// Covers `peering/T-25` and `peering/I-14` in `tests/inventory/peering.md`.
#[test]
fn checks_collapse_to_worst_status() {
    assert_eq!(overall_status(&[]), None);
    let cases: [(&[(&str, &str)], &str); 7] = [
        (&[("serfHealth", "passing"), ("web", "passing")], "passing"),
        (&[("a", "critical"), ("b", "warning"), ("c", "passing")], "critical"),
        (&[("a", "warning"), ("b", "passing")], "warning"),
        (&[("a", "critical"), ("b", "strange")], "strange"),
        (&[("_node_maintenance", "critical"), ("a", "passing")], "maintenance"),
        (&[("a", "strange"), ("_service_maintenance:w", "critical")], "maintenance"),
        (&[("a", "maintenance"), ("b", "critical")], "maintenance"),
    ];
    for (checks, expected) in cases {
        assert_eq!(overall_status(checks).as_deref(), Some(expected), "{checks:?}");
    }
}

#[test]
fn overall_check_names_instance_and_omits_output() {
    let payload = service_payload(&[instance_row("n", web_service("w-1"), &[("a", "passing")])]);
    let check = &payload.nodes[0].checks[0];
    assert_eq!((check.node.as_str(), check.check_id.as_str()), ("n", "w-1:overall-check"));
    assert_eq!(check.name, "overall-check");
    assert_eq!((check.service_id.as_str(), check.service_name.as_str()), ("w-1", "web"));
    assert_eq!(check.enterprise_meta, Some(EnterpriseMeta::default()));
    assert!(check.output.is_empty());
}

#[test]
fn instances_are_sorted_and_stripped() {
    let mut service = web_service("b");
    service.tagged_addresses = BTreeMap::from([
        ("lan".into(), ServiceAddress { address: "10.0.0.2".into(), port: 1 }),
        ("consul-virtual".into(), ServiceAddress { address: "240.0.0.1".into(), port: 1 }),
    ]);
    service.connect.native = true;
    service.proxy.destination_service_name = "x".into();
    let rows = [
        instance_row("z", web_service("a"), &[]),
        instance_row("y", service, &[]),
        instance_row("y", web_service("a"), &[]),
    ];
    let payload = service_payload(&rows);
    let keys: Vec<(&str, &str)> = payload
        .nodes
        .iter()
        .map(|entry| {
            let (node, service) = (entry.node.as_ref(), entry.service.as_ref());
            (node.expect("node").node.as_str(), service.expect("service").id.as_str())
        })
        .collect();
    assert_eq!(keys, [("y", "a"), ("y", "b"), ("z", "a")]);

    let exported = payload.nodes[1].service.as_ref().expect("service");
    assert_eq!(exported.tagged_addresses.keys().collect::<Vec<_>>(), ["lan"]);
    assert!(
        exported.connect.is_none() && exported.proxy.is_none() && exported.raft_index.is_none()
    );
    assert_eq!(exported.enterprise_meta, Some(EnterpriseMeta::default()));
    let node = payload.nodes[1].node.as_ref().expect("node");
    assert!(node.raft_index.is_none() && node.partition.is_empty());
    assert_eq!(node.meta["consul-version"], "1.22.0");
}

/// A Consul importer crashes on some malformed instances, such as one without a node name, and
/// rejects the whole service if an instance has invalid metadata (`peering/T-10` in
/// `tests/inventory/peering.md`).
#[test]
fn omits_data_that_breaks_consul_importer() {
    let mut imported = web_service("i");
    imported.peer_name = "other".into();
    let mut proxy = NodeService::new("p".into(), "web".into());
    proxy.kind = "connect-proxy".into();
    let mut meta = web_service("");
    meta.meta.insert("consul-reserved".into(), "x".into());
    meta.meta.insert("long".into(), "x".repeat(513).into());
    for number in 0..70 {
        meta.meta.insert(format!("k{number:02}").into(), "v".into());
    }
    let rows = [
        instance_row("", web_service("a"), &[]),
        instance_row("n", NodeService::new("s".into(), "web-sidecar-proxy".into()), &[]),
        instance_row("n", imported, &[]),
        instance_row("n", proxy, &[]),
        instance_row("n", meta, &[("c", "passing")]),
    ];
    let payload = service_payload(&rows);
    assert_eq!(payload.nodes.len(), 1);
    let exported = payload.nodes[0].service.as_ref().expect("service");
    assert_eq!(exported.id, "web", "the id defaults to the name");
    assert_eq!(payload.nodes[0].checks[0].check_id, "web:overall-check");
    assert_eq!(exported.meta.len(), 64);
    assert!(!exported.meta.contains_key("consul-reserved") && !exported.meta.contains_key("long"));
}

#[test]
fn payload_carries_non_default_tenancy() {
    let mut service = web_service("a");
    service.namespace = "team".into();
    service.partition = "east".into();
    let payload = service_payload(&[instance_row("n", service, &[])]);
    let exported = payload.nodes[0].service.as_ref().expect("service");
    let meta = EnterpriseMeta { namespace: "team".into(), partition: "east".into() };
    assert_eq!(exported.enterprise_meta, Some(meta));
}

fn gateway(node: &str, id: &str) -> CheckServiceNode {
    let mut service = NodeService::new(id.into(), "mesh-gateway".into());
    service.kind = "mesh-gateway".into();
    service.port = 8443;
    service.tags = ["x".into()].into();
    service.meta.insert("k".into(), "v".into());
    service
        .tagged_addresses
        .insert("wan".into(), ServiceAddress { address: "203.0.113.7".into(), port: 443 });
    instance_row(node, service, &[("serfHealth", "passing"), ("tcp", "warning")])
}

fn identity() -> ClusterIdentity {
    ClusterIdentity {
        trust_domain: "td.consul".into(),
        datacenter: "dc1".into(),
        partition: "default".into(),
    }
}

fn proxy_plan<'a>(
    identity: &'a ClusterIdentity,
    service: &'a str,
    protocol: &'a str,
    other_targets: &'a [ChainTarget],
) -> ProxyPlan<'a> {
    let target_health = CheckStatus::Passing;
    ProxyPlan {
        service,
        identity,
        peer_name: "cluster-02",
        protocol,
        other_targets,
        target_health,
        gateway_ports: &NO_PORTS,
    }
}

/// Covers `peering/T-27` in `tests/inventory/peering.md`.
#[test]
fn proxy_has_one_instance_per_gateway() {
    let identity = identity();
    let gateways = [gateway("z", "gw"), gateway("a", "gw"), gateway("m", "")];
    let payload = proxy_payload(&proxy_plan(&identity, "web", "", &[]), &gateways);
    let ids: Vec<&str> = payload
        .nodes
        .iter()
        .map(|entry| entry.service.as_ref().expect("service").id.as_str())
        .collect();
    assert_eq!(
        ids,
        ["web-sidecar-proxy-instance-0", "web-sidecar-proxy", "web-sidecar-proxy-instance-2"]
    );

    let exported = payload.nodes[0].service.as_ref().expect("service");
    assert_eq!(
        (exported.kind.as_str(), exported.service.as_str()),
        ("connect-proxy", "web-sidecar-proxy")
    );
    let proxy = exported.proxy.as_ref().expect("proxy");
    assert_eq!(proxy.destination_service_name, "web");
    assert_eq!(proxy.destination_service_id, "web-instance-0");
    assert_eq!(exported.port, 8443);
    assert_eq!(exported.tagged_addresses["wan"].port, 443);
    assert!(exported.tags.is_empty() && exported.meta.is_empty());
    let check = &payload.nodes[0].checks[0];
    assert_eq!(check.check_id, "web-sidecar-proxy-instance-0:overall-check");
    assert_eq!(
        (check.status.as_str(), check.service_name.as_str()),
        ("warning", "web-sidecar-proxy")
    );
    let plain = payload.nodes[1].service.as_ref().and_then(|service| service.proxy.as_ref());
    assert_eq!(plain.expect("proxy").destination_service_id, "web");
}

#[test]
fn exports_sidecars_when_no_gateway_exists() {
    let sidecar = |node: &str, destination: &str, port| {
        let mut service = NodeService::new("s".into(), "web-sidecar-proxy".into());
        service.kind = "connect-proxy".into();
        service.proxy.destination_service_name = destination.into();
        service.port = port;
        instance_row(node, service, &[("listening", "critical")])
    };
    let identity = identity();
    let sidecars = [sidecar("b", "Web", 21001), sidecar("a", "web", 21000)];
    let payload = proxy_payload(&proxy_plan(&identity, "web", "", &[]), &sidecars);
    let actual = payload.nodes.iter().map(|entry| {
        let service = entry.service.as_ref().expect("service");
        let meta = service.connect.as_ref().and_then(|connect| connect.peer_meta.as_ref());
        let meta = meta.expect("peer meta");
        assert_eq!(meta.sni, ["web.default.default.cluster-02.external.td.consul"]);
        (service.port, meta.spiffe_id[0].as_str(), entry.checks[0].status.as_str())
    });
    // Each sidecar's SPIFFE ID uses the name in its own certificate.
    assert_eq!(
        actual.collect::<Vec<_>>(),
        [
            (21000, "spiffe://td.consul/ns/default/dc/dc1/svc/web", "critical"),
            (21001, "spiffe://td.consul/ns/default/dc/dc1/svc/Web", "critical"),
        ]
    );
}

fn peer_meta(payload: &ExportedService) -> PeeringServiceMeta {
    let service = payload.nodes[0].service.as_ref().expect("service");
    service.connect.as_ref().and_then(|connect| connect.peer_meta.clone()).expect("peer meta")
}

fn target(name: &str, subset: &str, datacenter: &str) -> ChainTarget {
    ChainTarget {
        subset: subset.into(),
        service: WireName::parse(name, "default"),
        datacenter: datacenter.into(),
    }
}

/// Mesh gateways do not terminate TCP traffic, so the importer sees the SPIFFE ID of each discovery
/// chain target (`peering/T-26` in `tests/inventory/peering.md`).
#[test]
fn tcp_lists_the_identities_of_all_targets() {
    let identity = identity();
    let targets = [
        target("z", "", "dc1"),
        target("web", "", "dc1"),
        target("a", "", "dc2"),
        target("a", "v2", "dc1"),
        target("far", "", ""),
    ];
    let gateways = [gateway("a", "gw")];
    let meta = peer_meta(&proxy_payload(&proxy_plan(&identity, "web", "tcp", &targets), &gateways));
    assert_eq!(meta.sni, ["web.default.default.cluster-02.external.td.consul"]);
    assert_eq!(
        meta.spiffe_id,
        [
            "spiffe://td.consul/ns/default/dc/dc1/svc/web",
            "spiffe://td.consul/gateway/mesh/dc/dc1",
            "spiffe://td.consul/ns/default/dc/dc2/svc/a",
            "spiffe://td.consul/ns/default/dc/dc1/svc/a",
            "spiffe://td.consul/ns/default/dc/dc1/svc/z",
        ]
    );
    let http =
        peer_meta(&proxy_payload(&proxy_plan(&identity, "web", "http", &targets), &gateways));
    assert_eq!((http.spiffe_id.len(), http.protocol.as_str()), (2, "http"));
}

#[test]
fn qualified_name_is_split_into_tenancy() {
    let identity = identity();
    let payload =
        proxy_payload(&proxy_plan(&identity, "east/team/web", "tcp", &[]), &[gateway("a", "gw")]);
    assert_eq!(peer_meta(&payload).sni, ["web.team.east.cluster-02.external.td.consul"]);
    let exported = payload.nodes[0].service.as_ref().expect("service");
    assert_eq!(exported.service, "web-sidecar-proxy");
}

/// Covers `peering/T-41` in `tests/inventory/peering.md`.
#[test]
fn encoding_is_independent_of_row_order() {
    let rows = [
        instance_row("b", web_service("1"), &[("c", "passing")]),
        instance_row("a", web_service("2"), &[("c", "passing")]),
    ];
    let reversed: Vec<CheckServiceNode> = rows.iter().rev().cloned().collect();
    assert_eq!(service_payload(&rows).encode_to_vec(), service_payload(&reversed).encode_to_vec());
}

#[test]
fn named_ports_are_exported_in_the_form_of_each_release() {
    let body = serde_json::json!({"Name": "web", "Ports": [
        {"Name": "metrics", "Port": 9102}, {"Name": "http", "Port": 8080, "Default": true}]});
    let service = model::agent::ServiceDefinition::decode(&body).unwrap().instance();
    let exported =
        service_payload(&[instance_row("n", service, &[])]).nodes.remove(0).service.unwrap();
    assert_eq!(exported.port, 8080);
    let bytes = exported.encode_to_vec();
    let fields = wire::fields::fields(&bytes).map(Result::unwrap);
    let ports: Vec<_> = fields.filter(|(number, _)| *number > 19).collect();
    let expected: [(u32, &[u8]); 4] = [
        (20, b"\x08\x8e\x47\x12\x07metrics"),
        (20, b"\x08\x90\x3f\x12\x04http\x18\x01"),
        (20_000, b"\x0a\x07metrics\x10\x8e\x47"),
        (20_000, b"\x0a\x04http\x10\x90\x3f\x18\x01"),
    ];
    assert_eq!(ports, expected);
}
