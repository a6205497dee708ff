//! Envoy accepts every variant of a plan, and reads each field as it is meant.
//!
//! The protobuf definitions are written by hand, so a wrong field number would show only here.

use std::process::Command;
use std::time::Duration;

use mesh::plan::{
    ChainMatch, ClientCertHeader, Cluster, Direction, Discovery, DownstreamTls, EndpointsQuery,
    FilterChain, Forwarding, Health, Plan, Protocol, Route, UpstreamTls, WeightedCluster,
};
use mesh::{ApplicationAddress, BindAddress};
use product_tests::mesh::envoy;
use product_tests::ports;
use product_tests::scratch::Scratch;
use serde_json::{Value, from_value, json};

use super::envoy::{Envoy, STATIC_CLUSTER};
use super::plans::*;
use crate::test_ca::TestCa;

/// Lines of a resource's name, a JSON pointer into it, and a part of the JSON that is expected.
const EXPECTED: &str = include_str!("expected.txt");

fn add_clusters(plan: &mut Plan, scratch: &Scratch, ca: &TestCa) {
    let file = |name, text: &str| scratch.write(name, text).unwrap().to_str().unwrap().into();
    let ((certificate, key), port) = (ca.issue(&["DNS=client"]), ports::free_port());
    let files = UpstreamTls::Files {
        ca_file: file("ca.pem", &ca.root_pem),
        cert_file: file("cert.pem", &certificate),
        key_file: file("key.pem", &key),
        sni: "billing.example".into(),
    };
    let of = |discovery| Cluster::new("cluster".into(), discovery);
    let balanced =
        |settings: Value| Cluster { load_balancer: from_value(settings).unwrap(), ..fixed(&[]) };
    let limits =
        json!({"MaxConnections": 11, "MaxPendingRequests": 12, "MaxConcurrentRequests": 13});
    let check = json!({
        "Interval": 2_000_000_000, "MaxFailures": 3, "EnforcingConsecutive5xx": 40,
        "MaxEjectionPercent": 500, "BaseEjectionTime": 6_000_000_000_u64,
    });
    let local = Cluster {
        discovery: Discovery::Query(EndpointsQuery::Servers),
        protocol: Protocol::Grpc,
        has_http2_keepalive: true,
        connect_timeout: Duration::from_millis(1500),
        limits: from_value(limits).unwrap(),
        passive_health_check: from_value(check).unwrap(),
        ..verified(port, api(), "", "spiffe://local")
    };
    let names = [("localhost", port, Health::Healthy), ("127.0.0.2", port, Health::Unhealthy)];
    let socket = ApplicationAddress::Unix(scratch.path("app.sock").to_str().unwrap().into());
    let clusters = [
        ("local_app", Cluster { protocol: Protocol::Http2, ..application(port) }),
        ("socket", of(Discovery::Application(socket))),
        ("local", local),
        ("peered", verified(port, api(), "east", "spiffe://peered")),
        ("names", Cluster { tls: Some(files), ..fixed(&names) }),
        ("failover", of(Discovery::Failover(vec!["local".into(), "names".into()]))),
        ("original", of(Discovery::OriginalDestination)),
        ("no-roots", verified(port, api(), "west", "spiffe://peered")),
        (
            "ring",
            balanced(json!({"Policy": "ring_hash", "RingHashConfig": {"MaximumRingSize": 9}})),
        ),
        (
            "least",
            balanced(json!({"Policy": "least_request", "LeastRequestConfig": {"ChoiceCount": 3}})),
        ),
        ("maglev", balanced(json!({"Policy": "maglev"}))),
        ("random", balanced(json!({"Policy": "random"}))),
    ];
    plan.clusters.extend(clusters.map(|(name, cluster)| (name.into(), cluster)));
}

fn routes() -> Vec<Route> {
    let headers = |name: &str| {
        let modifiers = json!({"Add": {"add": name}, "Set": {"set": "5%"}, "Remove": [name]});
        from_value(modifiers).unwrap()
    };
    let target = |cluster: &str, weight| WeightedCluster {
        cluster: cluster.into(),
        weight,
        request_headers: headers("split-request"),
        response_headers: headers("split-response"),
    };
    let matching = json!({
        "PathPrefix": "/a", "CaseInsensitive": true, "Methods": ["GET", "PUT"],
        "Header": [
            {"Name": "a", "Present": true, "Invert": true}, {"Name": "b", "Exact": "1"},
            {"Name": "c", "Prefix": "2"}, {"Name": "d", "Suffix": "3"}, {"Name": "e", "Regex": r"\pL"},
        ],
        "QueryParam": [{"Name": "p", "Present": true}, {"Name": "q", "Exact": "1"}, {"Name": "r", "Regex": "."}],
    });
    let hash_policies = json!([
        {"Field": "header", "FieldValue": "h", "Terminal": true},
        {"Field": "cookie", "FieldValue": "c", "CookieConfig": {"Session": true, "Path": "/p"}},
        {"Field": "query_parameter", "FieldValue": "q"},
        {"SourceIP": true},
    ]);
    let everything = Route {
        failure: None,
        jwt: Default::default(),
        matching: from_value(matching).unwrap(),
        clusters: vec![target("ring", 7500), target("maglev", 2500), target("least", 0)],
        prefix_rewrite: "/b".into(),
        rewrites_host: true,
        timeout: Some(Duration::ZERO),
        idle_timeout: Some(Duration::MAX),
        retry_on: vec!["reset".into()],
        retry_status_codes: vec![503, 504],
        num_retries: 4,
        request_headers: headers("route-request"),
        response_headers: headers("route-response"),
        hash_policies: from_value(hash_policies).unwrap(),
    };
    let matches = [
        json!({"PathExact": "/x"}),
        json!({"PathRegex": "/y+"}),
        json!({"PathRegex": r"\p{Letter}"}),
    ];
    let simple = |matching| Route {
        matching: from_value(matching).unwrap(),
        ..Route::to_cluster("local".into())
    };
    [everything].into_iter().chain(matches.map(simple)).collect()
}

fn tracing() -> Value {
    let metadata = json!({"kind": {"request": {}}, "metadataKey": {"key": "k", "path": [{"key": "p"}]}, "default_value": "m"});
    json!({
        "@type": "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager.Tracing",
        "client_sampling": {"value": 1}, "randomSampling": {"value": 2.5}, "overall_sampling": {"value": 3},
        "verbose": true, "max_path_tag_length": 9, "spawn_upstream_span": true,
        "custom_tags": [
            {"tag": "a", "literal": {"value": "1"}},
            {"tag": "b", "environment": {"name": "E", "default_value": "e"}},
            {"tag": "c", "request_header": {"name": "h"}},
            {"tag": "d", "metadata": metadata},
        ],
        "provider": {"name": "envoy.tracers.zipkin", "typed_config": {
            "@type": "type.googleapis.com/envoy.config.trace.v3.ZipkinConfig",
            "collector_cluster": STATIC_CLUSTER, "collector_endpoint": "/api/v2/spans",
            "collector_endpoint_version": "HTTP_JSON", "shared_span_context": false,
        }},
    })
}

fn add_listeners(plan: &mut Plan, scratch: &Scratch) {
    let forwarding = http("routes", |http| {
        let host = &mut http.virtual_hosts[0];
        host.routes = routes();
        host.request_headers =
            from_value(json!({"Add": {"a": "%PROTOCOL%"}, "Remove": ["b"]})).unwrap();
        host.response_headers = from_value(json!({"Set": {"c": "d"}, "Remove": ["e"]})).unwrap();
        http.virtual_hosts.push(http.virtual_hosts[0].clone());
        (http.protocol, http.client_cert_header) =
            (Protocol::Grpc, ClientCertHeader::AppendForward);
        http.tracing_json = Some(tracing().to_string().into());
        http.max_request_headers_kb = Some(u32::MAX);
        http.normalization = from_value(json!({
            "MergeSlashes": true, "PathWithEscapedSlashesAction": "UNESCAPE_AND_FORWARD",
            "HeadersWithUnderscoresAction": "DROP_HEADER",
        }))
        .unwrap();
    });
    let headers = json!([{"Name": "x", "Contains": "y", "IgnoreCase": true}]);
    let permissions = json!([
        {"Action": "deny", "HTTP": {"PathPrefix": "/admin", "Header": headers}},
        {"Action": "allow", "HTTP": {"Methods": ["GET"]}},
    ]);
    let authorization = intentions(json!([
        {"Name": "web", "Permissions": permissions},
        {"Name": "é,k", "Peer": "east", "Action": "deny"},
        {"Name": "*", "Peer": "east", "Action": "allow"},
    ]));
    let tls = mutual(api());
    let inbound =
        FilterChain { tls, authorization, max_connections: Some(7), ..chain("a:b", forwarding) };
    listen(plan, "inbound", vec![inbound]);
    (plan.listeners[0].direction, plan.listeners[0].balances_connections) =
        (Direction::Inbound, true);

    let on = |matching, cluster| FilterChain { matching, ..chain("tcp", tcp(cluster)) };
    let addresses = vec!["240.0.0.1".parse().unwrap(), "fd00::1".parse().unwrap()];
    let idle = Forwarding::Tcp { cluster: "failover".into(), idle_timeout: Some(Duration::ZERO) };
    listen(
        plan,
        "outbound",
        vec![
            FilterChain {
                forwarding: idle,
                ..on(ChainMatch::Destination { addresses, port: None }, "")
            },
            on(ChainMatch::Destination { addresses: Vec::new(), port: Some(80) }, "socket"),
            on(ChainMatch::ServerNameAndPort { name: "a.example".into(), port: 443 }, "peered"),
            on(ChainMatch::ServerNameAndPort { name: "*.example".into(), port: 8443 }, "peered"),
            on(ChainMatch::Any, "original"),
        ],
    );
    plan.listeners[1].direction = Direction::Outbound;

    let parameters = from_value(json!({"TLSMinVersion": "TLSv1_3"})).unwrap();
    let tls = Some(DownstreamTls::Server { identity: api(), parameters });
    let no_hosts = http("empty", |http| http.virtual_hosts.clear());
    let sources = vec![("127.0.0.1".parse().unwrap(), 8), ("::1".parse().unwrap(), 128)];
    listen(
        plan,
        "edge",
        vec![
            FilterChain {
                tls,
                forwarding: no_hosts,
                ..on(ChainMatch::ServerNames(vec!["b".into()]), "")
            },
            on(ChainMatch::Source(sources), "random"),
        ],
    );
    listen(plan, "unix", Vec::new());
    let path = scratch.path("listener.sock").to_str().unwrap().into();
    plan.listeners[3].address = BindAddress::Unix { path, mode: "0640".into() };
    let (cluster, parameters) = (STATIC_CLUSTER.into(), Default::default());
    let tls = Some(DownstreamTls::Sds { cluster, resource: "certificate".into(), parameters });
    listen(plan, "operator", vec![FilterChain { tls, ..chain("sds", tcp("local")) }]);
}

fn envoy_minor_version() -> u32 {
    let output = Command::new(envoy::binary()).arg("--version").output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let (_, version) = text.rsplit_once("/1.").unwrap();
    version.split('.').next().unwrap().parse().unwrap()
}

/// Returns every variable that the renderer accepts in a format.
fn all_variables() -> String {
    let source = include_str!("../../../../crates/pure/xds/src/render/format.rs");
    let list = |name: &str| {
        let list = source.split(&format!("const {name}: &str =")).nth(1).unwrap();
        list.split('"').nth(1).unwrap().split([' ', '\\', '\n']).filter(|word| !word.is_empty())
    };
    let lists = [
        ("PLAIN", ""),
        ("PLAIN_NEWER", ""),
        ("TIMES", "(%s)"),
        ("HEADERS", "(a?b):3"),
        ("HEADERS_NEWER", "(:path)"),
        ("KEYS", "(consul:service)"),
    ];
    // An older Envoy, which `ENVOY_BINARY` may name, rejects the newer variables.
    let is_recent = envoy_minor_version() >= 40;
    let variables = lists
        .into_iter()
        .filter(|(name, _)| is_recent || !name.ends_with("_NEWER"))
        .flat_map(|(name, argument)| list(name).map(move |word| format!("%{word}{argument}%")));
    variables.collect::<String>()
        + "%GRPC_STATUS(NUMBER)% %FILTER_STATE(a:TYPED)% %UPSTREAM_FILTER_STATE(a)% %%"
}

/// Returns the innermost resource in the dump whose `name` or `cluster_name` is `name`.
fn find<'v>(dump: &'v Value, kind: &str, name: &str) -> Option<&'v Value> {
    let is_kind = dump["@type"].as_str().is_some_and(|url| url.ends_with(&format!(".{kind}")));
    match dump {
        _ if is_kind && (dump["name"] == name || dump["cluster_name"] == name) => Some(dump),
        Value::Array(items) => items.iter().find_map(|item| find(item, kind, name)),
        Value::Object(fields) => fields.values().find_map(|field| find(field, kind, name)),
        _ => None,
    }
}

/// Returns `true` if `actual` has every field of `expected`. Arrays must have the same length.
fn includes(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(_), Value::Object(fields)) => {
            fields.iter().all(|(key, field)| includes(&actual[key], field))
        }
        (Value::Array(all), Value::Array(items)) => {
            all.len() == items.len() && all.iter().zip(items).all(|(a, b)| includes(a, b))
        }
        _ => actual == expected,
    }
}

/// Covers mesh/M-9, mesh/M-12.
#[test]
fn envoy_reads_every_variant_as_intended() {
    let scratch = Scratch::new("variants").unwrap();
    let (home, east) = (TestCa::new("home"), TestCa::new("east"));
    let mut plan = empty_plan(&home, &east);
    let suites =
        ["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"];
    plan.tls = from_value(json!({
        "Incoming": {"TLSMinVersion": "TLSv1_1", "TLSMaxVersion": "TLSv1_2", "CipherSuites": suites},
        "Outgoing": {"TLSMaxVersion": "TLSv1_3"},
    }))
    .unwrap();
    (plan.access_logs.enabled, plan.access_logs.sink) = (true, "file".into());
    plan.access_logs.path = scratch.path("access.log").to_str().unwrap().into();
    plan.access_logs.text_format = all_variables().into();
    add_clusters(&mut plan, &scratch, &home);
    add_listeners(&mut plan, &scratch);
    // Envoy would wait for the operator's SDS server before it starts its workers.
    let operator = plan.listeners.pop().unwrap();
    let mut first = update(&plan, &home);
    let found = endpoints(&[("127.0.0.1", 9, Health::Unhealthy)]);
    first.endpoints.push((EndpointsQuery::Servers, found.into()));
    let mut envoy = Envoy::start(&scratch, &first);
    // The invalid pattern, the literal header, the repeated virtual host and the missing CA root.
    assert_eq!(envoy.warnings().len(), 4, "{:#?}", envoy.warnings());
    let mut dumps = vec![envoy.proxy.config_dump().unwrap()];

    plan.listeners = vec![operator];
    for (sink, format) in
        [("stderr", r#"{"a": ["%PROTOCOL%", 1], "b": {"c": "d"}}"#), ("", r#"{"a": "%NOPE%"}"#)]
    {
        (plan.access_logs.sink, plan.access_logs.json_format) = (sink.into(), format.into());
        plan.listeners[0].name = format!("operator-{sink}").into();
        plan.listeners[0].address = BindAddress::Tcp(loopback(ports::free_port()));
        envoy.offer(&update(&plan, &home));
        dumps.push(envoy.proxy.config_dump().unwrap());
    }

    let dumps = Value::from(dumps);
    let mismatches: Vec<String> = (EXPECTED
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#')))
    .filter_map(|line| {
        let [kind, name, pointer, expected] = line.splitn(4, ' ').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let resource = find(&dumps, kind, name).unwrap_or(&Value::Null);
        let actual = resource.pointer(pointer.trim_end_matches('/')).unwrap_or(&Value::Null);
        let is_included = includes(actual, &serde_json::from_str(expected).expect(line));
        (!is_included).then(|| format!("{line}\n  found {actual}"))
    })
    .collect();
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    envoy.proxy.assert_no_rejections();
    let log = envoy.proxy.log().to_lowercase();
    assert!(!log.contains("deprecated") && !log.contains("unknown field"), "{log}");
}
