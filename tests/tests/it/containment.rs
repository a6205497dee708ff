//! A bad member of a collection, or a request without permission, affects nothing else.

use std::path::Path;

use product_tests::mesh::{self, ClusterSpec, GatewaySpec, MANAGEMENT_TOKEN, MeshCluster, Proxy};
use product_tests::peers::{self, Cluster};
use product_tests::scratch::Scratch;
use product_tests::{binary, http, ports};
use serde_json::{Value, json};

use crate::consul_binary;

const ABSENT: &str = "11111111-2222-3333-4444-555555555555";

fn log_index(cluster: &MeshCluster) -> u64 {
    let stats = cluster.get("/v1/agent/self");
    stats["Stats"]["raft"]["last_log_index"].as_str().unwrap().parse().unwrap()
}

#[test]
fn request_without_permission_adds_no_log_entry() {
    let scratch = Scratch::new("unprivileged").unwrap();
    let cluster = ClusterSpec::new("dc1").with_acls().start(&scratch);
    let port = cluster.agent().spec.http_port;
    let node = json!({"Node": "db", "Address": "192.0.2.1"});
    cluster.request("PUT", "/v1/catalog/register", &node);
    let reader = cluster.create_token(&[], r#"key_prefix "" { policy = "read" }"#);
    let query = |session: &str| json!({"Session": session, "Service": {"Service": "web"}});
    let destroy = json!({"Session": {"Verb": "delete", "Session": {"ID": ABSENT}}});
    let check = json!({"KV": {"Verb": "check-index", "Key": "absent", "Index": 1}});
    let unnamed = |verb| json!([{"Service": {"Verb": verb, "Node": "db", "Service": {"ID": "x"}}}]);
    for (token, method, path, body, status) in [
        (None, "PUT", format!("/v1/session/destroy/{ABSENT}"), Value::Null, 200),
        (None, "DELETE", format!("/v1/query/{ABSENT}"), Value::Null, 500),
        (None, "POST", "/v1/query".to_owned(), query(ABSENT), 500),
        (None, "PUT", "/v1/catalog/register".to_owned(), node, 200),
        (None, "PUT", "/v1/txn".to_owned(), json!([destroy]), 200),
        (None, "PUT", "/v1/txn".to_owned(), unnamed("delete"), 200),
        (None, "PUT", "/v1/txn".to_owned(), unnamed("set"), 409),
        (None, "PUT", "/v1/acl/bootstrap".to_owned(), Value::Null, 403),
        (Some(&*reader.secret), "PUT", "/v1/txn".to_owned(), json!([check, destroy]), 409),
        (Some(&*reader.secret), "POST", "/v1/acl/logout".to_owned(), Value::Null, 403),
    ] {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        // The leader's own tasks write too, so repeat the request until none has interfered.
        mesh::wait_eq(&format!("{method} {path} {body} adds no entry"), 0, || {
            let before = log_index(&cluster);
            let reply = http::request_with_token(token, port, method, &path, &body)?;
            assert_eq!(reply.status, status, "{path} {body}: {}", reply.body);
            Ok(log_index(&cluster) - before)
        });
    }

    // The ID of a session, and then that of its unnamed query, take the place of a permission.
    let session = json!({"Node": "db", "NodeChecks": []});
    let session = cluster.request("PUT", "/v1/session/create", &session);
    let body = query(session["ID"].as_str().unwrap()).to_string();
    let created = http::request(port, "POST", "/v1/query", &body).unwrap().json();
    let path = format!("/v1/query/{}", created["ID"].as_str().unwrap());
    let status = || http::request_with_token(Some(MANAGEMENT_TOKEN), port, "GET", &path, "");
    assert_eq!(status().unwrap().status, 200);
    assert_eq!(http::request(port, "DELETE", &path, "").unwrap().status, 200);
    assert_eq!(status().unwrap().status, 404);
}

/// `reporters` tells whether the exporter and the importer name the long service.
fn assert_long_name_affects_no_other_export(
    exporter: &Path,
    importer: &Path,
    reporters: [bool; 2],
) {
    let scratch = Scratch::new("long-name").unwrap();
    let alpha = Cluster::start(&scratch, exporter, "alpha", "west");
    let beta = Cluster::start(&scratch, importer, "beta", "east");
    peers::connect(&alpha, &beta);
    let long = "x".repeat(1_100);
    alpha.register("web", 80);
    alpha.register("db", 81);
    alpha.export(&["web", &long]);
    beta.wait_for_imported("web", "passing");
    alpha.export(&["db", &long]);
    beta.wait_for_imported("db", "passing");
    beta.wait_for_removed("web");
    for (cluster, is_reporter) in [&alpha, &beta].into_iter().zip(reporters) {
        if is_reporter {
            let path = format!("/v1/peering/{}?details", cluster.peer);
            cluster.wait_for(&path, "the long name is reported", |peering| {
                peering["Trouble"].as_str().is_some_and(|text| text.contains("1024 bytes"))
            });
        }
    }
}

#[test]
fn long_name_affects_no_other_export() {
    assert_long_name_affects_no_other_export(&consul_binary(), &consul_binary(), [true, false]);
}

#[test]
#[ignore = "release: upgrade"]
fn long_name_affects_no_other_export_to_or_from_the_last_release() {
    let last = binary::last_release();
    assert_long_name_affects_no_other_export(&consul_binary(), &last, [true, false]);
    assert_long_name_affects_no_other_export(&last, &consul_binary(), [true, true]);
}

#[test]
#[ignore = "release: consul"]
fn long_name_affects_no_other_export_from_consul() {
    assert_long_name_affects_no_other_export(&binary::oracle(), &consul_binary(), [false, true]);
}

/// Returns the routes of a `service-router` with values at or beyond Envoy's limits.
fn odd_routes() -> Vec<Value> {
    let long = "a".repeat(1_100);
    let huge = "a".repeat(17_000);
    let many: serde_json::Map<_, _> = (0..1_001).map(|n| (format!("h{n}"), json!("1"))).collect();
    let matches = [
        json!({"QueryParam": [{"Name": long, "Present": true}]}),
        json!({"QueryParam": [{"Name": "a\n\0", "Regex": "(?=a)"}], "PathExact": "/a\n"}),
        json!({"Header": [{"Name": "a\n", "Exact": "1"}], "PathPrefix": "/a"}),
        json!({"Header": [{"Name": huge, "Exact": huge}, {"Name": ":a é", "Prefix": "\0"}]}),
        json!({"PathRegex": "/(?:a{30}){30}"}),
        json!({"PathPrefix": "/a", "Header": [{"Name": "a", "Regex": r"\x{4e2d}"}]}),
    ];
    let destinations = [
        json!({"PrefixRewrite": "/\r"}),
        json!({"RequestHeaders": {"Set": {"a": huge}}}),
        json!({"RequestHeaders": {"Add": many}}),
        json!({"ResponseHeaders": {"Remove": ["", ":status", "host"]}}),
        json!({"ResponseHeaders": {"Set": {"a": "%NOPE%", "b": "%REQ()%", "c": ""}}}),
        json!({"RequestTimeout": "2562047h", "IdleTimeout": "1ns"}),
        json!({"NumRetries": u32::MAX, "RetryOnStatusCodes": [0, u32::MAX]}),
    ];
    let matching = matches.into_iter().map(|http| json!({"Match": {"HTTP": http}}));
    let path = json!({"HTTP": {"PathPrefix": "/a"}});
    matching.chain(destinations.map(|it| json!({"Match": path, "Destination": it}))).collect()
}

#[test]
fn odd_entries_of_one_service_leave_a_shared_ingress_listener_working() {
    let scratch = Scratch::new("odd-routes").unwrap();
    let cluster = ClusterSpec::new("dc1").start(&scratch);
    cluster.set_protocol("odd", "http");
    cluster.write_config(&json!({"Kind": "service-router", "Name": "odd", "Routes": odd_routes()}));
    cluster.write_config(&json!({
        "Kind": "service-resolver", "Name": "odd", "ConnectTimeout": "2562047h",
        "LoadBalancer": {
            "Policy": "ring_hash", "RingHashConfig": {"MinimumRingSize": 1 << 30},
            "HashPolicies": [{"Field": "query_parameter", "FieldValue": "a".repeat(1_100)}],
        },
    }));
    let port = ports::free_port();
    let services = json!([{"Name": "odd", "Hosts": ["127.0.0.1"]}]);
    let listeners = json!([{"Port": port, "Protocol": "http", "Services": services}]);
    cluster
        .write_config(&json!({"Kind": "ingress-gateway", "Name": "edge", "Listeners": listeners}));
    let gateway = cluster.start_gateway(&GatewaySpec::ingress("edge"), Proxy::Envoy);

    // The service has no instance, so that is Envoy's response on a route that forwards.
    let body = |path: &str| http::request(port, "GET", path, "").map(|reply| reply.body);
    mesh::wait_eq("the default route forwards", "no healthy upstream", || body("/"));
    let mentioning = body(&format!("/?{}", "a".repeat(1_100))).unwrap();
    assert!(mentioning.contains("configuration is invalid"), "{mentioning}");
    gateway.assert_no_rejections();
}
