//! The plans of terminating and ingress gateways.

use std::time::Duration;

use mesh::plan::{
    ChainMatch, ClientCertHeader, Discovery, DownstreamTls, EndpointsQuery, FilterChain,
    Forwarding, Identity, UpstreamTls,
};
use model::{Tenancy, config_entry::MeshDirectionalTls, intention::Service};
use serde_json::{Value, json};

use crate::{cluster::Cluster, gateway_fixture::*};

fn local(name: &str) -> String {
    format!("{name}.default.dc1.internal.home.consul")
}

fn service(name: &str) -> Service {
    Service { name: name.into(), tenancy: Tenancy::default() }
}

fn terminating(services: &Value) -> Cluster {
    let mut cluster = cluster_with("terminating-gateway");
    let entry = json!({"Kind": "terminating-gateway", "Name": "gw", "Services": services});
    cluster.write_config_entry(&entry);
    cluster
}

/// Returns a cluster with `api` and `docs` (HTTP) and `db` (TCP), and an entry with `fields`.
fn ingress(mut fields: Value) -> Cluster {
    let mut cluster = cluster_with("ingress-gateway");
    for (name, protocol) in [("api", "http"), ("docs", "http"), ("db", "tcp")] {
        set_protocol(&mut cluster, name, protocol);
        cluster.register("node-2", &json!({"ID": name, "Service": name}), "passing");
        cluster.register("node-2", &sidecar(name), "passing");
    }
    fields["Kind"] = json!("ingress-gateway");
    fields["Name"] = json!("gw");
    cluster.write_config_entry(&fields);
    cluster
}

fn domains(chain: &FilterChain) -> Vec<&str> {
    http(chain).virtual_hosts.iter().flat_map(|host| &host.domains).map(|it| &**it).collect()
}

#[test]
fn terminating_gateway_applies_the_limits_of_its_service_defaults() {
    let mut cluster = terminating(&json!([{"Name": "ext"}]));
    cluster.write_config_entry(&json!({
        "Kind": "service-defaults", "Name": "gw",
        "UpstreamConfig": {"Defaults": {"Limits": {"MaxConnections": 4000}}},
    }));
    let found = plan(&cluster);
    assert_eq!(found.clusters[&*local("ext")].limits.as_ref().unwrap().max_connections, Some(4000));
}

#[test]
fn terminating_gateway_is_as_healthy_as_the_best_instance_of_the_subset() {
    let mut cluster = terminating(&json!([{"Name": "ext"}, {"Name": "far"}]));
    let query = |name: &str, filter: &str, only_passing| EndpointsQuery::Connect {
        scope: model::Scope::local("default"),
        namespace: "default".into(),
        name: name.into(),
        filter: filter.into(),
        only_passing,
    };
    let instance = |id| json!({"ID": id, "Service": "ext", "Address": id, "Port": 80});
    cluster.register("node-2", &instance("b"), "critical");
    for (status, filter, only_passing, is_healthy) in [
        ("passing", "", true, true),
        ("passing", "Service.ID == b", false, false),
        ("warning", "", false, true),
        ("warning", "", true, false),
        ("critical", "", false, false),
    ] {
        cluster.register("node-2", &instance("a"), status);
        let found = query("ext", filter, only_passing).read(&cluster.reader());
        assert_eq!((found.endpoints.len(), found.error.is_none()), (1, is_healthy), "{status}");
    }
    assert!(query("far", "", false).read(&cluster.reader()).error.is_some());
    let destination = json!({"Addresses": ["a.example"], "Port": 443});
    cluster.write_config_entry(
        &json!({"Kind": "service-defaults", "Name": "far", "Destination": destination}),
    );
    assert_eq!(query("far", "", false).read(&cluster.reader()).error, None);
}

#[test]
fn terminating_gateway_represents_each_service_subset_and_destination() {
    let mut cluster = terminating(&json!([
        {"Name": "Api", "CAFile": "/ca.pem", "SNI": "api.example"}, {"Name": "far", "CAFile": "/ca.pem"},
    ]));
    set_protocol(&mut cluster, "Api", "http");
    cluster.write_config_entry(&json!({
        "Kind": "service-resolver", "Name": "Api", "RequestTimeout": "40s",
        "Subsets": {"v1": {"Filter": "v1 in Service.Tags", "OnlyPassing": true}},
    }));
    cluster.write_config_entry(&json!({
        "Kind": "service-defaults", "Name": "far", "Destination": {"Addresses": ["a.example"], "Port": 443},
    }));
    cluster.write_config_entry(&json!({
        "Kind": "service-intentions", "Name": "Api", "Sources": [{"Name": "web", "Action": "deny"}],
    }));
    let found = plan(&cluster);
    let names = ["api", "destination.a-example.far", "far", "v1.api"].map(local);
    assert_eq!(server_names(&found.listeners[0]), names);
    let v1 = chain(&found, &local("v1.api"));
    let identity = Identity::Service(service("Api"));
    assert_eq!(v1.tls, Some(DownstreamTls::Mutual { identity, peers: [].into() }));
    assert_eq!(v1.authorization.as_ref().unwrap().rules.len(), 1);
    assert_eq!(&*v1.stat_prefix, "upstream.Api.default.default.dc1");
    assert!(http(v1).normalization.is_some());
    let route = &http(v1).virtual_hosts[0].routes[0];
    assert_eq!((route.rewrites_host, route.timeout), (true, Some(Duration::from_secs(40))));
    let subset = &found.clusters[&*local("v1.Api")];
    let query = EndpointsQuery::Service {
        tenancy: Tenancy::default(),
        name: "Api".into(),
        filter: "v1 in Service.Tags".into(),
        only_passing: true,
    };
    assert_eq!(subset.discovery, Discovery::Query(query));
    assert!(matches!(&subset.tls, Some(UpstreamTls::Files { sni, .. }) if &**sni == "api.example"));
    let Discovery::Static(far) = &found.clusters[&*names[1]].discovery else { panic!() };
    let first = far.endpoints.first().unwrap();
    assert_eq!((&*first.address, first.port), ("a.example", 443));
    assert!(warns(&found, "\"far\" may present any certificate"));
}

#[test]
fn terminating_gateway_serves_only_what_its_token_may_represent() {
    let mut cluster = terminating(&json!([{"Name": "*"}, {"Name": "named"}]));
    for name in ["open", "secret"] {
        cluster.register("node-2", &json!({"ID": name, "Service": name}), "passing");
    }
    let found = plan_with_rules(&cluster, "service \"open\" { policy = \"write\" }");
    assert_eq!(server_names(&found.listeners[0]), [local("open")]);
    assert!(warns(&found, "named is not served") && warns(&found, "that * links"));
    assert!(!format!("{found:?}").contains("secret"));
}

#[test]
fn terminating_gateway_accepts_a_peer_under_the_exported_name() {
    let mut cluster = terminating(&json!([{"Name": "db"}, {"Name": "spare"}, {"Name": "private"}]));
    cluster.add_peer("west", "west.consul");
    cluster.write_config_entry(&json!({
        "Kind": "service-resolver", "Name": "spare", "DefaultSubset": "v1", "Subsets": {"v1": {}},
        "Failover": {"*": {"Targets": [{"Service": "db"}]}},
    }));
    cluster.write_config_entry(&json!({
        "Kind": "service-resolver", "Name": "alias", "Redirect": {"Service": "spare"},
    }));
    export(&mut cluster, &["alias"], &["west"]);
    let gateway = json!({"ID": "mesh", "Service": "mesh", "Kind": "mesh-gateway", "Port": 1});
    cluster.register("node-2", &gateway, "passing");
    let found = plan(&cluster);
    let alias = chain(&found, "alias.default.default.west.external.home.consul");
    assert_eq!(clusters(alias), [local("v1.spare")]);
    let peers = |chain: &FilterChain| match &chain.tls {
        Some(DownstreamTls::Mutual { peers, .. }) => peers.len(),
        other => panic!("{other:?}"),
    };
    assert_eq!((peers(alias), peers(chain(&found, &local("private")))), (1, 0));
}

#[test]
fn protective_extension_closes_a_gateway_or_its_service() {
    let extension = json!([{"Name": "builtin/lua", "Required": true, "Arguments": {
        "ProxyType": "connect-proxy", "Listener": "inbound", "Script": "--",
    }}]);
    let defaults =
        |name| json!({"Kind": "service-defaults", "Name": name, "EnvoyExtensions": extension});
    let is_closed = |chain: &FilterChain| matches!(chain.forwarding, Forwarding::Closed { .. });
    let mut cluster = terminating(&json!([{"Name": "a"}, {"Name": "b"}]));
    cluster.write_config_entry(&defaults("a"));
    let found = plan(&cluster);
    assert!(is_closed(chain(&found, &local("a"))) && !is_closed(chain(&found, &local("b"))));
    cluster.write_config_entry(&defaults("gw"));
    assert!(is_closed(chain(&plan(&cluster), &local("b"))));
}

#[test]
fn ingress_listeners_have_consuls_names_hosts_and_limits() {
    let cluster = ingress(json!({
        "Defaults": {"MaxConnections": 7, "MaxPendingRequests": 8, "PassiveHealthCheck": {"MaxFailures": 3}},
        "Listeners": [
            {"Port": 1, "Services": [{
                "Name": "db", "MaxConnections": 9, "PassiveHealthCheck": {"MaxEjectionPercent": 50},
            }]},
            {"Port": 2, "Protocol": "http", "Services": [
                {"Name": "api", "Hosts": ["a.example", "A.example", "b.example:80"]},
                {"Name": "*", "ResponseHeaders": {"Set": {"x": "y"}}},
            ]},
            {"Port": 70000, "Services": [{"Name": "db"}]},
        ],
    }));
    let found = plan(&cluster);
    assert_eq!(listener_names(&found), ["db:10.0.0.5:1", "http:10.0.0.5:2"]);
    assert!(warns(&found, "no valid port"));
    let [tcp, web] = [0, 1].map(|index| &found.listeners[index].filter_chains[0]);
    let db = &found.clusters[clusters(tcp)[0]];
    let limits = db.limits.clone().unwrap();
    let ejection = db.passive_health_check.clone().unwrap();
    assert_eq!((limits.max_connections, limits.max_pending_requests), (Some(9), Some(8)));
    assert_eq!((ejection.max_failures, ejection.max_ejection_percent), (3, Some(50)));
    assert_eq!(found.identities(), [&Identity::Service(service("gw"))].into());

    assert_eq!((&*web.stat_prefix, &*http(web).route_name), ("ingress_upstream_2", "2"));
    let hosts = ["a.example", "b.example:80", "a.example:2"];
    assert_eq!(domains(web), [&hosts[..], &["docs.ingress.*", "docs.ingress.*:2"]].concat());
    assert_eq!(clusters(web), ["api", "docs"].map(local));
    assert_eq!(http(web).client_cert_header, ClientCertHeader::Sanitize);
    let modifies = http(web).virtual_hosts.iter().map(|it| it.response_headers != <_>::default());
    assert_eq!(modifies.collect::<Vec<_>>(), [false, true]);

    let found = plan_with_rules(&cluster, "service \"api\" { policy = \"read\" }");
    assert_eq!(domains(&found.listeners[0].filter_chains[0]), hosts);
    assert!(warns(&found, "db is not served") && !warns(&found, "docs"));
}

#[test]
fn ingress_tls_is_inherited_and_comes_from_the_mesh_ca_or_sds() {
    let cluster = ingress(
        json!({"TLS": {"Enabled": true, "TLSMinVersion": "TLSv1_2"}, "Listeners": [
            {"Port": 1, "Protocol": "http", "TLS": {"TLSMaxVersion": "TLSv1_3"},
             "Services": [{"Name": "api", "Hosts": ["A.example:8443", "server.dc1.consul", "a;b"]}]},
            {"Port": 2, "Protocol": "http", "TLS": {"SDS": {"ClusterName": "sds", "CertResource": "all"}},
             "Services": [
                {"Name": "api", "Hosts": ["*.b.example"], "TLS": {"SDS": {"CertResource": "own"}}},
                {"Name": "docs"},
            ]},
        ]}),
    );
    let found = plan(&cluster);
    let mut parameters =
        MeshDirectionalTls { tls_min_version: "TLSv1_2".into(), ..MeshDirectionalTls::default() };
    let sds = |resource: &str| {
        let parameters = parameters.clone();
        Some(DownstreamTls::Sds { cluster: "sds".into(), resource: resource.into(), parameters })
    };
    let [own, shared] = &found.listeners[1].filter_chains[..] else { panic!("{found:?}") };
    assert_eq!(own.matching, ChainMatch::ServerNames(vec!["*.b.example".into()]));
    assert_eq!((&own.tls, &*http(own).route_name), (&sds("own"), "2_api"));
    assert_eq!((&shared.tls, &shared.matching), (&sds("all"), &ChainMatch::Any));
    assert_eq!(clusters(shared), [local("docs")]);

    parameters.tls_max_version = "TLSv1_3".into();
    let names = ["*.b.example", "*.ingress.consul", "*.ingress.dc1.consul", "a.example"];
    let identity =
        Identity::Ingress { service: service("gw"), dns_names: names.map(Into::into).into() };
    let expected = DownstreamTls::Server { identity, parameters };
    assert_eq!(found.listeners[0].filter_chains[0].tls, Some(expected));
    assert!(warns(&found, "does not certify the host \"server.dc1.consul\""));
    assert!(warns(&found, "does not certify the host \"a;b\""));
}

#[test]
fn edge_gateway_trusts_only_the_configured_proxies() {
    let listener = json!({"Port": 8080, "Protocol": "http", "Services": [{"Name": "api"}]});
    let (switch, hops) = ("envoy_gateway_use_remote_address", "envoy_gateway_xff_num_trusted_hops");
    for (config, expected, is_invalid) in [
        (json!({}), Some(0), false),
        (json!({hops: "2"}), Some(2), false),
        (json!({hops: -1}), Some(0), true),
        (json!({switch: false}), None, false),
        (json!({switch: "no"}), Some(0), true),
    ] {
        let mut cluster = ingress(json!({"Listeners": [listener]}));
        register_gateway(&mut cluster, "ingress-gateway", &json!({"Proxy": {"Config": config}}));
        let found = plan(&cluster);
        assert_eq!(http(&found.listeners[0].filter_chains[0]).trusted_hops, expected, "{config}");
        assert_eq!(warns(&found, "has no effect"), is_invalid, "{config}");
    }
}
