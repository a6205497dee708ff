//! Upstreams and their endpoints: health, peers, ACL filtering, prepared queries and sockets.

use std::time::Duration;

use mesh::{
    BindAddress,
    plan::{EndpointsQuery, Health, Protocol, UpstreamError},
    planner::PlanError,
};
use serde_json::{Value, json};
use state::Reader;

use crate::{
    cluster::{Cluster, plan_query},
    sidecar::*,
};

const WEB_WRITE: &str = r#"service "web" { policy = "write" }"#;
const SERVICES_READ: &str = r#"service_prefix "" { policy = "read" }"#;
const NODES_READ: &str = r#"node_prefix "" { policy = "read" }"#;
const QUERY: &str = "prepared_query:best:";

fn with_query_upstream() -> Cluster {
    with_upstream(json!({"DestinationType": "prepared_query", "DestinationName": "best"}))
}

fn put_query(cluster: &mut Cluster, service: &Value) {
    let query =
        json!({"ID": "8f246b77-f3e1-ff88-5b48-8ec93abf3e05", "Name": "best", "Service": service});
    cluster.apply(&json!({"PreparedQueryPut": {"query": query, "create": true}}));
}

fn ports_with(cluster: &Cluster, rules: &[&str], prefix: &str) -> Result<Vec<u16>, UpstreamError> {
    let acl = authorizer(rules);
    let plan = plan_as(cluster, &acl).unwrap();
    ports_as(&Reader::with_authorizer(&cluster.store, &acl), &plan, prefix)
}

#[test]
fn endpoints_have_the_health_and_weight_of_their_instances() {
    let mut cluster = with_upstream(json!({"DestinationName": "db"}));
    register_db(&mut cluster, 3, "warning");
    register_db(&mut cluster, 4, "critical");
    cluster.register("node-0", &sidecar("db", 2), "critical");
    let found = endpoints(&cluster.reader(), &plan(&cluster), DB).endpoints;
    let found: Vec<_> = found.iter().map(|it| (it.port, it.weight, it.health)).collect();
    assert_eq!(
        found,
        [(2, 3, Health::Healthy), (3, 1, Health::Healthy), (4, 1, Health::Unhealthy)]
    );
    register_db(&mut cluster, 2, "critical");
    register_db(&mut cluster, 3, "critical");
    assert_eq!(ports(&cluster, "db:"), Err(UpstreamError::Unhealthy));
}

#[test]
fn external_service_is_reached_through_terminating_gateway() {
    let mut cluster = with_upstream(json!({"DestinationName": "mail"}));
    let gateway =
        json!({"ID": "out", "Service": "out", "Kind": "terminating-gateway", "Port": 8443});
    cluster.register("node-2", &gateway, "passing");
    assert_eq!(ports(&cluster, "mail:"), Err(UpstreamError::NoInstance));
    cluster.register("node-3", &json!({"ID": "m", "Service": "mail", "Port": 25}), "passing");
    for linked in ["mail", "*"] {
        cluster.write_config_entry(
            &json!({"Kind": "terminating-gateway", "Name": "out", "Services": [{"Name": linked}]}),
        );
        assert_eq!(ports(&cluster, "mail:"), Ok(vec![8443]), "{linked}");
    }
    cluster.write_config_entry(&json!({
        "Kind": "service-resolver", "Name": "mail", "DefaultSubset": "v1",
        "Subsets": {"v1": {"Filter": "Service.Meta.version == v1"}},
    }));
    assert_eq!(ports(&cluster, "mail:"), Err(UpstreamError::Unhealthy), "the subset is empty");
    let instance = json!({"ID": "m", "Service": "mail", "Port": 25, "Meta": {"version": "v1"}});
    cluster.register("node-3", &instance, "passing");
    assert_eq!(ports(&cluster, "mail:"), Ok(vec![8443]), "the gateway applies the filter");
    let name = "v1.mail.default.dc1.internal.home.consul";
    let id = "spiffe://home.consul/ns/default/dc/dc1/svc/mail";
    assert_eq!(tls(&plan(&cluster), name), ["", name, id]);
}

/// Covers mesh/M-1, mesh/M-10, mesh/M-15, mesh/M-16.
#[test]
fn imported_upstream_uses_exporter_sni_address_protocol_and_timeout() {
    let upstream = |peer: &str, port: u16| {
        json!({
            "DestinationName": "db", "DestinationPeer": peer, "LocalBindPort": port,
            "Config": {"protocol": "tcp"}, "MeshGateway": {"Mode": "none"},
        })
    };
    let mut cluster = with_proxy(json!({"Upstreams": [upstream("East", 1), upstream("liar", 2)]}));
    assert_eq!(ports(&cluster, "db?peer=East:"), Err(UpstreamError::UnknownPeer));
    let epoch = cluster.add_peer("east", "east.consul");
    cluster.add_peer("liar", "home.consul");
    assert_eq!(ports(&cluster, "db?peer=East:"), Err(UpstreamError::NoInstance));
    assert_eq!(ports(&cluster, "db?peer=liar:"), Err(UpstreamError::TrustDomainConflict));

    let unverifiable = |id: &str, meta: Value| {
        let mut instance = imported_db("grpc", "passing");
        instance["Service"]["ID"] = json!(id);
        instance["Service"]["TaggedAddresses"] = json!({});
        instance["Service"]["Connect"]["PeerMeta"] = meta;
        instance["Checks"] = json!([]);
        instance
    };
    let instances = [
        unverifiable("a", json!({"SNI": ["db"]})),
        unverifiable(
            "b",
            json!({"SNI": ["x".repeat(256)], "SpiffeID": ["spiffe://east.consul/a"]}),
        ),
        imported_db("grpc", "passing"),
    ];
    import(&mut cluster, epoch, &instances);
    let plan = plan(&cluster);
    let east = chain(&plan, "db?peer=East:127.0.0.1:1");
    assert_eq!(&*east.stat_prefix, "upstream_peered.db.default.East");
    assert_eq!(tls(&plan, EAST_DB), ["east", "db.sni", "spiffe://east.consul/db"]);
    assert_eq!(
        (http(east).protocol, plan.clusters[EAST_DB].protocol),
        (Protocol::Grpc, Protocol::Grpc)
    );
    assert_eq!(routes(east)[0].timeout, Some(Duration::ZERO));
    let found = endpoints(&cluster.reader(), &plan, EAST_DB).endpoints;
    assert_eq!(Vec::from_iter(found.iter().map(|it| (&*it.address, it.port))), [("192.0.2.1", 9)]);
    assert_eq!(plan.trust.upstream_bundle("east").unwrap().root_pems, ["east root"]);
    assert_eq!(plan.trust.inbound_bundles().len(), 1, "an upstream peer may not call");
}

/// Covers mesh/M-25.
#[test]
fn local_mode_uses_local_gateways_while_the_import_is_healthy() {
    let mut cluster = with_upstream(json!({"DestinationName": "db", "DestinationPeer": "east"}));
    cluster.write_config_entry(
        &json!({"Kind": "proxy-defaults", "Name": "global", "MeshGateway": {"Mode": "local"}}),
    );
    let epoch = cluster.add_peer("east", "east.consul");
    import(&mut cluster, epoch, &[imported_db("tcp", "passing")]);
    assert_eq!(ports(&cluster, "db?"), Ok(vec![9]), "no gateway is registered");
    assert!(plan(&cluster).warnings[0].starts_with("calls to peers bypass the local mesh gateway"));
    let gateway = json!({
        "ID": "g", "Service": "g", "Kind": "mesh-gateway", "Port": 8443,
        "TaggedAddresses": {"wan": {"Address": "192.0.2.7", "Port": 443}},
    });
    let index = |cluster: &Cluster| {
        let reader = cluster.reader();
        mesh::planner::plan(&reader, &plan_query(WEB)).unwrap();
        reader.finish().0
    };
    let without_gateway = index(&cluster);
    cluster.register("node-2", &gateway, "critical");
    let with_gateway = index(&cluster);
    assert!(with_gateway > without_gateway && plan(&cluster).warnings.is_empty());
    assert_eq!(ports(&cluster, "db?"), Err(UpstreamError::NoLocalGateway));
    cluster.register("node-2", &gateway, "passing");
    assert_eq!(index(&cluster), with_gateway);
    assert_eq!(ports(&cluster, "db?"), Ok(vec![8443]));
    assert_eq!(ports_with(&cluster, &[WEB_WRITE], "db?"), Ok(vec![8443]));
    for denial in [r#"service "g" { policy = "deny" }"#, r#"node "node-2" { policy = "deny" }"#] {
        let found = ports_with(&cluster, &[WEB_WRITE, denial], "db?");
        assert_eq!(found, Err(UpstreamError::FilteredByAcls), "{denial}");
    }
    assert_eq!(tls(&plan(&cluster), EAST_DB)[..2], ["east", "db.sni"]);
    import(&mut cluster, epoch, &[imported_db("tcp", "critical")]);
    assert_eq!(ports(&cluster, "db?"), Err(UpstreamError::Unhealthy));
    import(&mut cluster, epoch, &[]);
    assert_eq!(ports(&cluster, "db?"), Err(UpstreamError::NoInstance), "no unverified server");
}

#[test]
fn implied_access_plans_an_upstream_unless_a_rule_denies_it() {
    let cluster = with_upstream(json!({"DestinationName": "db"}));
    let denial = r#"service "db" { policy = "deny" }"#;
    for (partition, rule, expected) in
        [("default", "", true), ("default", denial, false), ("other", "", false)]
    {
        let implied = json!({"partition": partition, "dials_services": true});
        let implied = serde_json::from_value(implied).unwrap();
        let found = plan_as(&cluster, &authorizer(&[WEB_WRITE, rule]).with_implied(implied));
        assert_eq!(
            found.unwrap().clusters == plan(&cluster).clusters,
            expected,
            "{partition} {rule}"
        );
    }
}

#[test]
fn upstream_that_the_token_may_not_read_is_empty() {
    let service = with_upstream(json!({"DestinationName": "db"}));
    for (mut cluster, prefix) in [(service, "db:"), (with_query_upstream(), QUERY)] {
        put_query(&mut cluster, &json!({"Service": "db"}));
        cluster.write_config_entry(&json!({
            "Kind": "service-intentions", "Name": "*", "Sources": [{"Name": "x", "Action": "deny"}],
        }));
        let hidden = Err(UpstreamError::FilteredByAcls);
        let one_node = r#"node "node-3" { policy = "read" }"#;
        assert_eq!(ports_with(&cluster, &[WEB_WRITE, NODES_READ], prefix), hidden);
        assert_eq!(ports_with(&cluster, &[WEB_WRITE, SERVICES_READ], prefix), hidden);
        assert_eq!(
            ports_with(&cluster, &[WEB_WRITE, SERVICES_READ, one_node], prefix),
            Ok(vec![3])
        );
        let plan_for = |rules: &[&str]| plan_as(&cluster, &authorizer(rules));
        assert_eq!(plan_for(&[WEB_WRITE, SERVICES_READ]), Ok(plan(&cluster)));
        let public = plan_for(&[WEB_WRITE]).unwrap().listeners.remove(0);
        assert_eq!(public, plan(&cluster).listeners[0], "intentions are never hidden");
        let denial = plan_for(&[SERVICES_READ]).unwrap_err();
        assert!(matches!(denial, PlanError::Denied(_)));
        assert!(!format!("{denial:?}").contains("db"), "the error names no upstream: {denial:?}");
    }
}

#[test]
fn plan_does_not_reveal_the_chain_of_an_unreadable_upstream() {
    let mut cluster = with_upstream(json!({"DestinationName": "db"}));
    cluster.write_config_entry(
        &json!({"Kind": "service-resolver", "Name": "db", "Redirect": {"Service": "vault"}}),
    );
    assert!(json!(plan(&cluster)).to_string().contains("vault"));
    let plan = plan_as(&cluster, &authorizer(&[WEB_WRITE])).unwrap();
    assert!(!json!(plan).to_string().contains("vault"));
}

#[test]
fn a_prepared_query_selects_by_tag_and_health() {
    let mut cluster = with_query_upstream();
    assert_eq!(ports(&cluster, QUERY), Err(UpstreamError::UnknownQuery));
    put_query(&mut cluster, &json!({"Service": "db", "Tags": ["replica"], "OnlyPassing": true}));
    assert_eq!(ports(&cluster, QUERY), Ok(vec![3]));
    assert_eq!(
        tls(&plan(&cluster), "best.default.dc1.query.home.consul"),
        ["", DB, "spiffe://home.consul/ns/default/dc/dc1/svc/db"]
    );
    register_db(&mut cluster, 3, "warning");
    assert_eq!(ports(&cluster, QUERY), Err(UpstreamError::EmptyQueryResult));
}

#[test]
fn a_prepared_query_fails_over_to_a_peer() {
    let mut cluster = with_query_upstream();
    put_query(&mut cluster, &json!({"Service": "db", "Failover": {"Targets": [{"Peer": "east"}]}}));
    let epoch = cluster.add_peer("east", "east.consul");
    import(&mut cluster, epoch, &[imported_db("tcp", "passing")]);
    assert_eq!(ports(&cluster, QUERY), Ok(vec![2, 3]));
    assert_eq!(ports_with(&cluster, &[WEB_WRITE], QUERY), Ok(vec![9]));
    let before = plan(&cluster);
    register_db(&mut cluster, 2, "critical");
    register_db(&mut cluster, 3, "critical");
    assert_eq!(ports(&cluster, QUERY), Ok(vec![9]));
    assert_eq!(plan(&cluster), before);
    assert_eq!(tls(&before, "failover-target~1~best.default.dc1.query.home.consul")[0], "east");
    assert_eq!(before.trust.inbound_bundles().len(), 1, "an upstream peer may not call");
}

#[test]
fn binds_unix_socket_and_warns_of_unsupported_settings() {
    let config = json!({"envoy_cluster_json": "{}", "limits": {"max_connections": -1}});
    let cluster = with_proxy(json!({
        "EnvoyExtensions": [{"Name": "builtin/lua"}],
        "Upstreams": [
            {"DestinationName": "db", "LocalBindSocketPath": "/run/db", "LocalBindSocketMode": "0600"},
            {"DestinationName": "db", "Datacenter": "dc2", "LocalBindPort": 1, "Config": config},
            {"DestinationName": "ledger"},
        ],
    }));
    let plan = plan(&cluster);
    let socket = BindAddress::Unix { path: "/run/db".into(), mode: "0600".into() };
    assert_eq!(plan.listeners[1].address, socket);
    assert_eq!(ports(&cluster, "db:/run/db"), Ok(vec![2, 3]));
    assert_eq!(ports(&cluster, "db?dc=dc2:"), Err(UpstreamError::OtherDatacenter));
    let warnings = [
        "envoy_cluster_json of upstream \"db?dc=dc2\" has no effect: it is not supported",
        "limits of upstream \"db?dc=dc2\" has no effect: max connections cannot be negative",
        "upstream \"ledger\" is ignored: set local_bind_port or local_bind_socket_path",
        "Envoy extension \"builtin/lua\" is skipped: a registration cannot run code; move the \
         extension to service-defaults",
    ];
    assert_eq!(plan.warnings, warnings);
}

#[test]
fn servers_are_reached_at_their_grpc_tls_ports() {
    let mut cluster = Cluster::new();
    for (node, meta) in [
        ("s1", json!({"grpc_tls_port": "8503"})),
        ("s2", json!({"grpc_tls_port": "8504", "read_replica": "true"})),
        ("s3", json!({})),
    ] {
        let server = json!({"ID": "consul", "Service": "consul", "Port": 8300, "Meta": meta});
        cluster.register(node, &server, "passing");
    }
    let found = EndpointsQuery::Servers.read(&cluster.reader()).endpoints;
    assert_eq!(Vec::from_iter(found.iter().map(|endpoint| endpoint.port)), [8503]);
}

#[test]
fn peer_without_an_export_does_not_pass_for_another_with_the_same_ca() {
    let mut cluster = with_proxy(json!({}));
    for (name, domain) in [("east", "far.consul"), ("west", "far.consul"), ("split", "home.consul")]
    {
        cluster.add_peer(name, domain);
        cluster.apply(
            &json!({"PeeringExchange": {"id": name, "establishment": "none", "pending": "p"}}),
        );
        let remote = json!({"Datacenter": name});
        cluster.apply(&json!({"PeeringPromote": {"id": name, "pending": "p", "remote": remote}}));
    }
    let trust = plan(&cluster).trust_for(&Default::default());
    let names: Vec<&str> = trust.datacenters.values().map(|name| &**name).collect();
    assert_eq!(names, ["dc1", "east", "split", "west"]);
    assert!(trust.callers("spiffe://home.consul/ns/default/dc/split/svc/web").is_err());
}

fn pinged(cluster: &Cluster) -> Vec<String> {
    let clusters = plan(cluster).clusters.into_values();
    clusters.filter(|it| it.has_http2_keepalive).map(|it| it.description.to_string()).collect()
}

fn with_keepalive(mut upstream: Value) -> Cluster {
    upstream["LocalBindPort"] = json!(9191);
    with_proxy(json!({"Config": {"envoy_http2_keepalive": true}, "Upstreams": [upstream]}))
}

#[test]
fn envoy_pings_only_if_configured() {
    for upstream in [
        json!({"DestinationName": "db"}),
        json!({"DestinationName": "db", "DestinationPeer": "east"}),
    ] {
        let clusters = [with_upstream(upstream.clone()), with_keepalive(upstream)];
        let counts = clusters.map(|mut cluster| {
            set_global_protocol(&mut cluster, "grpc");
            let epoch = cluster.add_peer("east", "east.consul");
            import(&mut cluster, epoch, &[imported_db("grpc", "passing")]);
            pinged(&cluster).len()
        });
        assert_eq!(counts, [0, 1]);
    }
}

#[test]
fn pings_of_a_local_service_depend_on_its_protocol_and_not_on_its_instances() {
    let mut cluster =
        with_keepalive(json!({"DestinationName": "db", "Config": {"protocol": "grpc"}}));
    assert!(pinged(&cluster).is_empty(), "only the caller declares gRPC");
    set_global_protocol(&mut cluster, "grpc");
    assert_eq!(pinged(&cluster), ["db"]);

    let reader = cluster.reader();
    mesh::planner::plan(&reader, &plan_query(WEB)).unwrap();
    let dependencies = reader.finish().1;
    assert!(dependencies.iter().all(|it| it.table != state::TableId::MeshRegistrations));
}

#[test]
fn envoy_pings_a_failover_target_only_if_its_peer_declares_http() {
    let mut cluster = with_keepalive(json!({"DestinationName": "db"}));
    set_global_protocol(&mut cluster, "grpc");
    let epoch = cluster.add_peer("east", "east.consul");
    cluster.write_config_entry(&json!({
        "Kind": "service-resolver", "Name": "db", "Failover": {"*": {"Targets": [{"Peer": "east"}]}},
    }));
    import(&mut cluster, epoch, &[imported_db("tcp", "passing")]);
    assert_eq!(pinged(&cluster), ["db"]);
    import(&mut cluster, epoch, &[imported_db("grpc", "passing")]);
    assert_eq!(pinged(&cluster), ["db", "db at peer east"]);
}
