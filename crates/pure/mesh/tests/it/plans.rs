//! A sidecar's inbound listeners, the ways to name a proxy, and the writes that change a plan.

use std::time::Duration;

use mesh::{
    ApplicationAddress, HostPort, Sidecar, UpstreamSpec,
    plan::{ChainMatch, ClientCertHeader, Discovery, DownstreamTls, Forwarding, Plan, Protocol},
    planner::{self, PlanError, PlanQuery, ProxyRef},
};
use model::Tenancy;
use serde_json::{Value, json};

use crate::{
    cluster::{Cluster, plan_query},
    sidecar::*,
};

fn plan_of(cluster: &Cluster, proxy: ProxyRef) -> Result<Plan, PlanError> {
    planner::plan(&cluster.reader(), &PlanQuery { proxy, ..plan_query("") })
}

fn local(service: &Value, checks: &Value) -> ProxyRef {
    let node = json!({"Node": "node-1", "Address": "10.0.0.1"});
    ProxyRef::local(
        &serde_json::from_value(node).unwrap(),
        &serde_json::from_value(service.clone()).unwrap(),
        serde_json::from_value(checks.clone()).unwrap(),
    )
}

fn listener_names(plan: &Plan) -> Vec<&str> {
    plan.listeners.iter().map(|listener| &*listener.name).collect()
}

/// Covers mesh/M-24.
#[test]
fn plan_of_registered_proxy_is_complete() {
    let cluster = with_proxy(json!({
        "Config": {"local_connect_timeout_ms": "250", "bind_address": "127.0.0.1"},
        "Upstreams": [{"DestinationName": "DB", "LocalBindPort": 9191}],
    }));
    let plan = plan(&cluster);
    assert_eq!(listener_names(&plan), ["public_listener:127.0.0.1:21000", "DB:127.0.0.1:9191"]);
    let public = chain(&plan, "public_listener");
    assert!(matches!(public.tls, Some(DownstreamTls::Mutual { .. })));
    assert_eq!(&*public.authorization.as_ref().unwrap().destination.name, "web");
    assert_eq!(cluster_names(public), ["local_app"]);
    let application = &plan.clusters["local_app"];
    let Discovery::Application(address) = &application.discovery else { panic!() };
    assert_eq!(address.to_string(), "127.0.0.1:8080");
    assert_eq!(application.connect_timeout.as_millis(), 250);

    assert_eq!(&*chain(&plan, "DB:").stat_prefix, "upstream.DB.default.default.dc1");
    assert_eq!(
        tls(&plan, "DB.default.dc1.internal.home.consul"),
        ["", DB, "spiffe://home.consul/ns/default/dc/dc1/svc/DB"]
    );
    assert_eq!(ports(&cluster, "DB:"), Ok(vec![2, 3]));
    assert_eq!(plan.trust.upstream_bundle("").unwrap().root_pems, ["home root"]);
    assert_eq!((plan.identities().len(), plan.warnings), (1, vec![]));
}

#[test]
fn public_listener_follows_central_configuration() {
    let mut cluster = with_proxy(json!({"Config": {"local_idle_timeout_ms": 0}}));
    cluster.write_config_entry(&json!({
        "Kind": "proxy-defaults", "Name": "global", "AccessLogs": {"Enabled": true},
        "Config": {"protocol": "http", "envoy_listener_tracing_json": "{}"},
    }));
    cluster.write_config_entry(&json!({
        "Kind": "service-defaults", "Name": "web", "Protocol": "grpc", "MaxInboundConnections": 7,
        "LocalRequestTimeoutMs": 900, "BalanceInboundConnections": "exact_balance",
        "MaxRequestHeadersKB": 96,
    }));
    let found = plan(&cluster);
    let public = chain(&found, "public_listener");
    assert!(found.access_logs.enabled && found.listeners[0].balances_connections);
    assert_eq!((public.max_connections, http(public).protocol), (Some(7), Protocol::Grpc));
    assert_eq!(http(public).client_cert_header, ClientCertHeader::AppendForward, "as for http2");
    assert_eq!(http(public).normalization, Some(Default::default()));
    assert_eq!(http(public).tracing_json.as_deref(), Some("{}"));
    assert_eq!(http(public).max_request_headers_kb, Some(96));
    let route = &routes(public)[0];
    assert_eq!(route.timeout, Some(Duration::from_millis(900)));
    assert_eq!(route.idle_timeout, Some(Duration::ZERO));
    assert_eq!(found.clusters["local_app"].protocol, Protocol::Grpc);

    cluster.write_config_entry(&json!({
        "Kind": "mesh", "TLS": {"Incoming": {"TLSMinVersion": "TLSv1_3"}},
        "HTTP": {
            "SanitizeXForwardedClientCert": true,
            "Incoming": {"RequestNormalization": {"MergeSlashes": true}},
        },
    }));
    let found = plan(&cluster);
    let public = http(chain(&found, "public_listener"));
    assert_eq!(public.client_cert_header, ClientCertHeader::Sanitize);
    assert!(public.normalization.as_ref().unwrap().merge_slashes);
    assert_eq!(&*found.tls.incoming.unwrap().tls_min_version, "TLSv1_3");
}

#[test]
fn unenforced_protection_closes_the_public_listener_only() {
    let defaults = |extension: Value| json!({"Kind": "service-defaults", "Name": "web", "EnvoyExtensions": [extension]});
    let custom = json!({"envoy_public_listener_json": "{}"});
    let jwt = json!({
        "Kind": "service-intentions", "Name": "web", "JWT": {"Providers": [{"Name": "okta"}]},
        "Sources": [{"Name": "db", "Action": "allow"}],
    });
    for (entry, reason) in [
        (defaults(json!({"Name": "builtin/ext-authz"})), Some("builtin/ext-authz")),
        (defaults(json!({"Name": "builtin/lua", "Required": true})), Some("builtin/lua")),
        (json!({"Kind": "proxy-defaults", "Name": "global", "Config": custom}), Some("_json")),
        (jwt, Some("JWT")),
        (defaults(json!({"Name": "builtin/lua"})), None),
    ] {
        let mut cluster = with_upstream(json!({"DestinationName": "db"}));
        cluster.write_config_entry(&json!({
            "Kind": "jwt-provider", "Name": "okta",
            "JSONWebKeySet": {"Local": {"Filename": "keys.json"}},
        }));
        cluster.write_config_entry(&entry);
        let plan = plan(&cluster);
        match (&chain(&plan, "public_listener").forwarding, reason) {
            (Forwarding::Closed { reason }, Some(part)) => assert!(reason.contains(part)),
            (Forwarding::Tcp { .. }, None) => assert!(plan.warnings[0].contains("builtin/lua")),
            (other, _) => panic!("{entry}: {other:?}"),
        }
        assert_eq!(ports(&cluster, "db:"), Ok(vec![2, 3]));
    }
}

#[test]
fn permissive_mode_opens_only_the_redirected_application_port() {
    for (mode, extensions, is_open) in [
        ("transparent", json!([]), true),
        ("direct", json!([]), false),
        ("transparent", json!([{"Name": "builtin/ext-authz"}]), false),
    ] {
        let mut cluster = with_proxy(json!({"Mode": mode}));
        let mesh = json!({"Kind": "mesh", "AllowEnablingPermissiveMutualTLS": true});
        cluster.write_config_entry(&mesh);
        cluster.write_config_entry(&json!({
            "Kind": "service-defaults", "Name": "web", "MutualTLSMode": "permissive",
            "EnvoyExtensions": extensions,
        }));
        let plan = plan(&cluster);
        let plain = plan.listeners[0].filter_chains.iter().filter(|chain| chain.tls.is_none());
        let plain: Vec<_> = plain.map(|chain| chain.matching.clone()).collect();
        let expected = ChainMatch::Destination { addresses: vec![], port: Some(8080) };
        assert_eq!(plain, Vec::from_iter(is_open.then_some(expected)), "{mode}");
        assert_eq!(plan.warnings.len(), usize::from(mode == "direct"));
    }
}

/// Covers mesh/M-6.
#[test]
fn trusts_the_peers_of_every_exported_chain_that_reaches_the_service() {
    let mut cluster = with_proxy(json!({}));
    cluster.add_peer("east", "east.consul");
    cluster.add_peer("west", "west.consul");
    // Only an HTTP export may gain a target.
    set_global_protocol(&mut cluster, "http");
    let peers = |cluster: &Cluster| {
        let plan = plan(cluster);
        let Some(DownstreamTls::Mutual { peers, .. }) = &chain(&plan, "public").tls else {
            panic!()
        };
        assert_eq!(plan.trust_for(peers).inbound_bundles().len(), peers.len() + 1);
        Vec::from_iter(peers.iter().map(ToString::to_string))
    };
    cluster.export_db_to("east");
    assert_eq!(peers(&cluster), [""; 0]);
    cluster.write_config_entry(
        &json!({"Kind": "service-resolver", "Name": "db", "Redirect": {"Service": "web"}}),
    );
    assert_eq!(peers(&cluster), [""; 0], "only a mesh gateway follows the redirect");
    let gateway = json!({"ID": "mesh", "Service": "mesh", "Kind": "mesh-gateway", "Port": 1});
    cluster.register("node-2", &gateway, "passing");
    assert_eq!(peers(&cluster), ["east"]);
    cluster.export_db_to("west");
    assert_eq!(peers(&cluster), ["west"]);
    cluster.export_db_to("unknown");
    assert_eq!(peers(&cluster), [""; 0], "the last export takes its trust along");
}

#[test]
fn exposes_paths_to_all_and_checks_to_the_agent() {
    let mut cluster = Cluster::new();
    let mut web = sidecar("web", 21_000);
    web["Proxy"]["LocalServicePort"] = json!(8080);
    web["Proxy"]["Expose"] = json!({"Paths": [
        {"Path": "/a-b", "ListenerPort": 1, "LocalPathPort": 8080},
        {"Path": "/taken", "ListenerPort": 21_000, "LocalPathPort": 8080},
        {"Path": "", "ListenerPort": 3, "LocalPathPort": 8080},
    ]});
    let checks =
        json!([{"Path": "/up", "ListenerPort": 2, "LocalPathPort": 9, "Protocol": "http2"}]);
    let plan = plan_of(&cluster, local(&web, &checks)).unwrap();
    assert_eq!(listener_names(&plan)[1..], ["exposed_path_ab:0.0.0.0:1"]);
    assert_eq!(plan.warnings.len(), 2, "{:?}", plan.warnings);
    let path = chain(&plan, "exposed_path_ab");
    assert_eq!((&path.matching, cluster_names(path)), (&ChainMatch::Any, vec!["local_app"]));
    assert_eq!((routes(path).len(), &*routes(path)[0].matching.path_exact), (1, "/a-b"));

    cluster.write_config_entry(
        &json!({"Kind": "service-defaults", "Name": "web", "Expose": {"Checks": true}}),
    );
    let plan = plan_of(&cluster, local(&web, &checks)).unwrap();
    let check = chain(&plan, "exposed_path_up:0.0.0.0:2");
    let ChainMatch::Source(sources) = &check.matching else { panic!("{check:?}") };
    let sources: Vec<_> = sources.iter().map(|(ip, length)| format!("{ip}/{length}")).collect();
    assert_eq!(sources, ["127.0.0.1/8", "::1/128", "10.0.0.1/32"]);
    assert_eq!(cluster_names(check), ["exposed_cluster_9"]);
    assert_eq!(plan.clusters["exposed_cluster_9"].protocol, Protocol::Http2);
}

#[test]
fn flags_name_every_listener_of_an_unregistered_proxy() {
    let mut cluster = with_proxy(json!({}));
    cluster.write_config_entry(&json!({
        "Kind": "proxy-defaults", "Name": "global", "Mode": "transparent",
        "Expose": {"Paths": [{"Path": "/up", "ListenerPort": 1, "LocalPathPort": 2}]},
        "Config": {"bind_address": "0.0.0.0", "bind_port": 3, "local_connect_timeout_ms": 4},
    }));
    let loopback = |port| HostPort { address: "127.0.0.1".into(), port };
    let mut flags = Sidecar {
        service: "web".into(),
        tenancy: Tenancy::default(),
        listen: None,
        application: ApplicationAddress::Unix("/run/web".into()),
        application_timeout: Duration::from_secs(1),
        handshake_timeout: Duration::from_secs(2),
        upstreams: vec![UpstreamSpec::local("db", loopback(9191))],
    };
    let plan = plan_of(&cluster, ProxyRef::Inline(flags.clone())).unwrap();
    assert_eq!(listener_names(&plan), ["db:127.0.0.1:9191"]);
    assert_eq!(cluster_names(chain(&plan, "db:")), [DB]);
    flags.listen = Some(loopback(7));
    let plan = plan_of(&cluster, ProxyRef::Inline(flags.clone())).unwrap();
    assert_eq!(listener_names(&plan), ["public_listener:127.0.0.1:7", "db:127.0.0.1:9191"]);
    assert_eq!(plan.listeners[0].handshake_timeout, flags.handshake_timeout);
    assert_eq!(plan.clusters["local_app"].discovery, Discovery::Application(flags.application));
    assert_eq!(plan.clusters["local_app"].connect_timeout.as_millis(), 4);
}

#[test]
fn missing_proxy_registers_a_watch() {
    let mut cluster = Cluster::new();
    let reader = cluster.reader();
    let missing = planner::plan(&reader, &plan_query(WEB));
    assert!(matches!(missing, Err(PlanError::ProxyNotRegistered { .. })));
    assert!(!reader.finish().1.is_empty());
    cluster.register("node-1", &json!({"ID": WEB, "Service": "plain", "Port": 1}), "passing");
    assert_eq!(planner::plan(&cluster.reader(), &plan_query(WEB)), missing);
}

#[test]
fn plan_index_changes_only_for_relevant_writes() {
    for mode in ["direct", "transparent"] {
        let mut cluster = with_proxy(json!({"Mode": mode, "Upstreams": [
            {"DestinationName": "db", "LocalBindPort": 1},
            {"DestinationName": "db", "DestinationPeer": "east", "LocalBindPort": 2},
            {"DestinationName": "best", "DestinationType": "prepared_query", "LocalBindPort": 3},
        ]}));
        cluster.apply(&json!({"PreparedQueryPut": {"create": true, "query": {
            "ID": "8f246b77-f3e1-ff88-5b48-8ec93abf3e05", "Name": "best",
            "Service": {"Service": "db"},
        }}}));
        let epoch = cluster.add_peer("east", "east.consul");
        import(&mut cluster, epoch, &[imported_db("tcp", "passing")]);
        cluster.export_db_to("east");
        let index = |cluster: &Cluster| {
            let reader = cluster.reader();
            planner::plan(&reader, &plan_query(WEB)).unwrap();
            reader.finish().0
        };
        let before = index(&cluster);
        register_db(&mut cluster, 2, "critical");
        import(&mut cluster, epoch, &[imported_db("tcp", "critical")]);
        cluster.register("node-4", &json!({"ID": "x", "Service": "x", "Port": 1}), "passing");
        cluster.register("node-1", &json!({"ID": "y", "Service": "y", "Port": 1}), "passing");
        assert_eq!(index(&cluster), before, "{mode}");
        let deny = |name: &str| {
            let sources = json!([{"Name": "y", "Action": "deny"}]);
            json!({"Kind": "service-intentions", "Name": name, "Sources": sources})
        };
        if mode == "direct" {
            register_db(&mut cluster, 4, "passing");
            cluster.write_config_entry(&deny("x"));
            assert_eq!(index(&cluster), before);
        }
        cluster.write_config_entry(&deny("web"));
        assert!(index(&cluster) > before);
    }
}
