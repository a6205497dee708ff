//! Upstreams in a plan: ACL filtering, prepared queries, Unix sockets and warnings.

use mesh::{BindAddress, Plan, PlanError, UpstreamError};
use model::acl::{Authorizer, DefaultPolicy, Rules};
use serde_json::{Value, json};
use state::Reader;

use crate::cluster::{Cluster, plan_query};

const WEB_WRITE_RULE: &str = r#"service "web" { policy = "write" }"#;
const SERVICES_READ_RULE: &str = r#"service_prefix "" { policy = "read" }"#;

/// Builds a cluster with a sidecar for `web`, and sidecars for `db` on `node-2` (port 2) and
/// `node-3` (port 3).
fn cluster(mut proxy: Value) -> Cluster {
    let mut cluster = Cluster::new();
    proxy["DestinationServiceName"] = json!("web");
    let web = json!({
        "ID": "web-sidecar-proxy", "Service": "web-sidecar-proxy", "Kind": "connect-proxy",
        "Port": 21000, "Proxy": proxy,
    });
    cluster.register("node-1", &web, "passing");
    for (port, tag) in [(2, "primary"), (3, "replica")] {
        cluster.register(&format!("node-{port}"), &db_sidecar(port, tag), "passing");
    }
    cluster
}

fn db_sidecar(port: u16, tag: &str) -> Value {
    json!({
        "ID": "db-sidecar-proxy", "Service": "db-sidecar-proxy", "Kind": "connect-proxy",
        "Port": port, "Tags": [tag], "Proxy": {"DestinationServiceName": "db"},
    })
}

fn cluster_with_upstream(kind: &str, name: &str) -> Cluster {
    let upstream = json!({"DestinationType": kind, "DestinationName": name, "LocalBindPort": 1});
    cluster(json!({"Upstreams": [upstream]}))
}

fn put_query(cluster: &mut Cluster, service: &Value) {
    let query =
        json!({"ID": "8f246b77-f3e1-ff88-5b48-8ec93abf3e05", "Name": "best", "Service": service});
    cluster.apply(&json!({"PreparedQueryPut": {"query": query, "create": true}}));
}

fn plan(cluster: &Cluster) -> Plan {
    mesh::plan(&cluster.reader(), &plan_query("web-sidecar-proxy")).unwrap()
}

fn plan_with_rules(cluster: &Cluster, rules: &[&str]) -> Result<Plan, PlanError> {
    let acl = Authorizer::new(Rules::parse(&rules.join("\n")).unwrap(), DefaultPolicy::Deny);
    mesh::plan(&Reader::with_authorizer(&cluster.store, &acl), &plan_query("web-sidecar-proxy"))
}

fn ports(plan: &Plan) -> Result<Vec<u16>, UpstreamError> {
    let upstream = &plan.upstreams[0];
    let endpoints = upstream.endpoint_groups.iter().flat_map(|group| &group.endpoints);
    upstream.error.map_or_else(|| Ok(endpoints.map(|endpoint| endpoint.port).collect()), Err)
}

#[test]
fn instances_on_nodes_without_node_read_are_hidden() {
    for (kind, name) in [("service", "db"), ("prepared_query", "best")] {
        let mut cluster = cluster_with_upstream(kind, name);
        put_query(&mut cluster, &json!({"Service": "db"}));
        cluster.write_config_entry(&json!({
            "Kind": "service-intentions", "Name": "*", "Sources": [{"Name": "x", "Action": "deny"}],
        }));
        let plan_for = |nodes| {
            plan_with_rules(&cluster, &[WEB_WRITE_RULE, SERVICES_READ_RULE, nodes]).unwrap()
        };
        assert_eq!(ports(&plan_for("")), Err(UpstreamError::FilteredByAcls), "{kind}");
        assert_eq!(ports(&plan_for(r#"node "node-3" { policy = "read" }"#)), Ok(vec![3]), "{kind}");
        assert_eq!(plan_for(r#"node_prefix "" { policy = "read" }"#), plan(&cluster), "{kind}");
        assert_eq!(plan_for("").inbound, plan(&cluster).inbound, "intentions are never hidden");
        let denial = plan_with_rules(&cluster, &[SERVICES_READ_RULE]).unwrap_err();
        assert!(matches!(denial, PlanError::Denied(_)), "{kind}");
        assert!(!format!("{denial:?}").contains(name), "the error names no upstream: {denial:?}");
    }
}

#[test]
fn a_prepared_query_selects_by_tag_and_health() {
    let mut cluster = cluster_with_upstream("prepared_query", "best");
    assert_eq!(ports(&plan(&cluster)), Err(UpstreamError::UnknownQuery));
    put_query(&mut cluster, &json!({"Service": "db", "Tags": ["replica"], "OnlyPassing": true}));
    let found = plan(&cluster);
    assert_eq!(ports(&found), Ok(vec![3]));
    let id = &found.upstreams[0].endpoint_groups[0].spiffe_ids[0];
    assert_eq!(&**id, "spiffe://home.consul/ns/default/dc/dc1/svc/db");
    cluster.register("node-3", &db_sidecar(3, "replica"), "warning");
    assert_eq!(ports(&plan(&cluster)), Err(UpstreamError::EmptyQueryResult));
}

#[test]
fn a_prepared_query_fails_over_to_a_peer() {
    let mut cluster = cluster_with_upstream("prepared_query", "best");
    put_query(&mut cluster, &json!({"Service": "db", "Failover": {"Targets": [{"Peer": "east"}]}}));
    let epoch = cluster.add_peer("east", "east.consul");
    let mut imported = db_sidecar(9, "far");
    imported["Connect"] =
        json!({"PeerMeta": {"SNI": ["db.sni"], "SpiffeID": ["spiffe://east.consul/db"]}});
    let node = json!({"Node": "far", "Address": "192.0.2.1", "Datacenter": "dc2"});
    cluster.apply(&json!({"ReplaceImported": {"id": "east", "epoch": epoch, "services": [{
        "name": "db-sidecar-proxy", "instances": [{"Node": node, "Service": imported, "Checks": []}],
    }]}}));
    assert_eq!(ports(&plan(&cluster)), Ok(vec![2, 3]));
    for port in [2, 3] {
        cluster.register(&format!("node-{port}"), &db_sidecar(port, "down"), "critical");
    }
    let plan = plan_with_rules(&cluster, &[WEB_WRITE_RULE]).unwrap();
    assert_eq!(ports(&plan), Ok(vec![9]));
    let roots = plan.trust.upstream_bundle(&plan.upstreams[0].spec.peer).unwrap();
    assert_eq!(roots.root_pems, ["east root"]);
    assert_eq!(
        plan.trust.inbound_bundles().len(),
        1,
        "an upstream peer is not trusted for inbound connections"
    );
}

#[test]
fn binds_unix_socket_and_warns_of_unsupported_settings() {
    let plan = plan(&cluster(json!({
        "Mode": "transparent", "MeshGateway": {"Mode": "none"},
        "Upstreams": [
            {"DestinationName": "db", "LocalBindSocketPath": "/run/db", "LocalBindSocketMode": "0600"},
            {"DestinationName": "db", "Datacenter": "dc2", "LocalBindPort": 1, "MeshGateway": {"Mode": "local"}},
            {"DestinationName": "ledger"},
        ],
    })));
    assert_eq!(
        plan.upstreams[0].spec.listen,
        BindAddress::Unix { path: "/run/db".into(), mode: "0600".into() }
    );
    assert_eq!(ports(&plan), Ok(vec![2, 3]));
    assert_eq!(plan.upstreams[1].error, Some(UpstreamError::OtherDatacenter));
    let warnings = [
        "the built-in proxy does not support Mode",
        "the built-in proxy does not support Upstreams.MeshGateway.Mode",
        "upstream \"ledger\" is ignored: set local_bind_port or local_bind_socket_path",
    ];
    assert_eq!(plan.warnings, warnings);
    assert_eq!(serde_json::from_value::<Plan>(json!(plan)).unwrap(), plan);
}

#[test]
fn config_entry_warns_of_ignored_settings() {
    let warning = |raw: Value| {
        let mut entry = model::ConfigEntry::decode(&raw).unwrap();
        entry.set_tenancy(&model::Tenancy::default());
        entry.normalize().unwrap();
        entry.no_effect_warning()
    };
    let limits = json!({"Overrides": [{"Name": "x", "Limits": {"MaxConnections": 3}}]});
    for (kind, field, value, expected_field) in [
        (
            "service-resolver",
            "Failover",
            json!({"*": {"Targets": [{"Peer": "e"}]}}),
            Some("Failover"),
        ),
        ("service-resolver", "Redirect", json!({"Service": "x", "Peer": "e"}), Some("Redirect")),
        ("service-resolver", "Meta", json!({"a": "b"}), None),
        (
            "mesh",
            "Peering",
            json!({"PeerThroughMeshGateways": true}),
            Some("Peering.PeerThroughMeshGateways"),
        ),
        ("mesh", "Peering", json!({"PeerThroughMeshGateways": false}), None),
        ("mesh", "TLS", json!({"Incoming": {"TLSMinVersion": "TLSv1_3"}}), Some("TLS")),
        ("proxy-defaults", "MeshGateway", json!({"Mode": "local"}), Some("MeshGateway.Mode")),
        ("proxy-defaults", "Mode", json!("direct"), None),
        ("service-defaults", "MaxInboundConnections", json!(5), Some("MaxInboundConnections")),
        ("service-defaults", "UpstreamConfig", limits, Some("UpstreamConfig.Overrides.Limits")),
        ("service-defaults", "Protocol", json!("http"), None),
    ] {
        let mut raw = json!({"Kind": kind, field: value});
        if kind != "mesh" {
            raw["Name"] = json!(if kind == "proxy-defaults" { "global" } else { "db" });
        }
        let warning = warning(raw);
        let found = warning.as_deref().map(|text| {
            let (_, rest) = text.split_once(" is stored, but ").unwrap();
            rest.split_once(" has no effect: ").unwrap().0
        });
        assert_eq!(found, expected_field, "{kind} {field}");
    }
}
