//! Tests behaviour common to all endpoints.

use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use serde_json::json;

use crate::cluster::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn methods_paths_and_redirects() {
    let cluster = Cluster::with_config("").await;
    let options = cluster.call("OPTIONS", "/v1/kv/a", "").await;
    assert_eq!((options.status, &*options.body), (200, ""));
    assert_eq!(options.headers["allow"], "OPTIONS,GET,PUT,DELETE");
    let head = cluster.call("HEAD", "/v1/kv/a", "").await;
    assert_eq!(head.status_and_body(), (405, "method HEAD not allowed"));

    for (path, location) in [
        ("/v1//catalog/nodes?x=1", "/v1/catalog/nodes?x=1"),
        ("/v1/kv", "/v1/kv/"),
        ("//evil.example/", "/evil.example/"),
        // Browsers treat a slash followed by a backslash as `//`, and the rest as a host name.
        ("//\\evil.example/", "/%5Cevil.example/"),
    ] {
        let response = cluster.get(path).await;
        assert_eq!((response.status, &*response.headers["location"]), (307, location), "{path}");
    }
    let unknown = cluster.get("/v1/nosuch").await;
    assert_eq!(
        unknown.status_and_body(),
        (404, "Invalid URL path: not a recognized HTTP API endpoint\n")
    );
    assert!(!unknown.headers.contains_key("x-consul-default-acl-policy"));
    assert!(cluster.get("/nosuch").await.body.contains("ensure the path starts with '/v1/'"));
    assert_eq!(cluster.get("/v1/kv/a%00b").await.status, 400);
    assert_eq!(cluster.get("/v1/kv/a%zz").await.status, 400);
    assert_eq!(cluster.get("/v1/catalog/nodes?x=%zz").await.status, 500);
    assert_eq!(
        cluster.get("/v1/acl/tokens").await.status_and_body(),
        (401, "ACL support disabled")
    );
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn json_formatting_headers_and_tenancy() {
    let cluster = Cluster::with_config(
        r#"http_config { response_headers { "Access-Control-Allow-Origin" = "*" "Bad Name" = "x" } }"#,
    )
    .await;
    // Dev mode indents; `?pretty` adds a newline.
    assert_eq!(cluster.get("/v1/catalog/datacenters").await.body, "[\n    \"dc1\"\n]");
    assert_eq!(cluster.get("/v1/catalog/datacenters?pretty").await.body, "[\n    \"dc1\"\n]\n");
    let response = cluster.get("/v1/nosuch").await;
    assert_eq!(response.headers["access-control-allow-origin"], "*");
    assert!(!response.headers.contains_key("bad name"));

    for path in ["/v1/catalog/nodes?ns=a", "/v1/kv/a?partition=b", "/v1/peerings?partition=b"] {
        let response = cluster.get(path).await;
        assert_eq!(response.status, 400, "{path}: {response:?}");
        assert!(response.body.contains("create it with: consul "), "{path}: {response:?}");
    }
    assert_eq!(cluster.get("/v1/catalog/nodes?ns=default&partition=default").await.status, 200);
    let body = r#"{"Name":"web","Partition":"b"}"#;
    assert_eq!(cluster.put("/v1/agent/service/register", body).await.status, 400);
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_body_size_and_never_echoes_tokens() {
    let cluster = Cluster::with_config("limits { kv_max_value_size = 16 }").await;
    let large = cluster.put("/v1/kv/a", &"x".repeat(17)).await;
    let text = "Request body(17 bytes) too large, max size: 16 bytes. See https://developer.hashicorp.com/docs/agent/config/config-files#kv_max_value_size.";
    assert_eq!(large.status_and_body(), (413, text));
    let large = cluster.put("/v1/config", &"x".repeat(2 << 20)).await;
    assert_eq!(large.status, 413);

    let secret = "2f5e5f9d-hunter2";
    let body = format!(r#"{{"PeerName": "a", "PeeringToken": ["{secret}"]}}"#);
    let request = Request::builder()
        .method("POST")
        .uri(format!("/v1/peering/establish?token={secret}"))
        .header("X-Consul-Token", secret);
    let response = cluster.send(request.body(Full::new(Bytes::from(body))).unwrap()).await;
    assert_eq!(response.status, 400);
    assert!(!format!("{response:?}").contains("hunter2"), "{response:?}");
    let malformed = cluster.put("/v1/agent/service/register", "{\"Name\":").await;
    let text = "Request decode failed: EOF while parsing a value at line 1 column 8";
    assert_eq!(malformed.status_and_body(), (400, text));
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bodies_are_strictly_typed_except_config_entries() {
    let cluster = Cluster::with_config("").await;
    let service = "/v1/agent/service/register";
    let check = "/v1/agent/check/register";
    let catalog = "/v1/catalog/register";
    for (method, path, body, message) in [
        ("PUT", service, r#"{"Name":7}"#, r#""Name" expected a string, got a number"#),
        ("PUT", service, r#"{"Name":["a"]}"#, r#""Name" expected a string, got a list"#),
        (
            "PUT",
            service,
            r#"{"Port":"80"}"#,
            r#""Port" expected a number from 0 to 65535, got a string"#,
        ),
        (
            "PUT",
            service,
            r#"{"Port":70000}"#,
            r#""Port" expected a number from 0 to 65535, got 70000"#,
        ),
        ("PUT", service, r#"{"Tags":"a"}"#, r#""Tags" expected a list, got a string"#),
        ("PUT", service, r#"{"Meta":{"a":7}}"#, r#""Meta.a" expected a string, got a number"#),
        ("PUT", service, r#"{"Check":[{}]}"#, r#""Check" expected an object, got a list"#),
        ("PUT", check, r#"{"Notes":true}"#, r#""Notes" expected a string, got a boolean"#),
        (
            "PUT",
            check,
            r#"{"TLSSkipVerify":1}"#,
            r#""TLSSkipVerify" expected a boolean, got a number"#,
        ),
        ("PUT", check, r#"{"Header":{"a":"b"}}"#, r#""Header.a" expected a list, got a string"#),
        (
            "PUT",
            check,
            r#"{"TTL":true}"#,
            r#""TTL" expected a duration such as "10s", got a boolean"#,
        ),
        ("PUT", check, r#"{"TTL":"1m"} x"#, "trailing characters at line 1 column 14"),
        ("PUT", catalog, r#"{"Node":7}"#, r#""Node" expected a string, got a number"#),
        ("PUT", catalog, r#"{"NodeMeta":[]}"#, r#""NodeMeta" expected an object, got a list"#),
        (
            "PUT",
            catalog,
            r#"{"Service":{"Proxy":{"Config":7}}}"#,
            r#""Service.Proxy.Config" expected an object, got a number"#,
        ),
        (
            "POST",
            "/v1/peering/token",
            r#"{"PeerName":7}"#,
            r#""PeerName" expected a string, got a number"#,
        ),
    ] {
        let prefix =
            if method == "PUT" { "Request decode failed: " } else { "Body decoding failed: " };
        let response = cluster.call(method, path, body).await;
        assert_eq!(
            response.status_and_body(),
            (400, &*format!("{prefix}{message}")),
            "{path}: {body}"
        );
    }
    let nulls = r#"{"Name":"a","ID":null,"Tags":[null],"Port":null,"Check":null,"Meta":null}"#;
    assert_eq!(cluster.put(service, nulls).await.status, 200);

    let entry =
        r#"{"Kind":"service-defaults","Name":[7],"MaxInboundConnections":"5","Expose":[{}]}"#;
    assert_eq!(cluster.put("/v1/config", entry).await.status, 200);
    let stored = cluster.get("/v1/config/service-defaults/7").await.json();
    assert_eq!(stored["MaxInboundConnections"], 5);
    let malformed = r#"{"Kind":"service-defaults","Name":"a","Meta":7}"#;
    let response = cluster.put("/v1/config", malformed).await;
    assert!(
        response.status == 400 && response.body.contains(r#""Meta" expected an object"#),
        "{response:?}"
    );
    cluster.agent.shutdown().await;
}

#[tokio::test]
async fn catalog_accepts_service_meta_that_txn_rejects() {
    let cluster = Cluster::with_config("").await;
    let meta = json!({"app.version": "1", "consul-own": "x".repeat(600)});
    let service = json!({"Service": "web", "Meta": meta});
    let node = json!({"Node": "n", "Address": "10.0.0.1", "Service": service});
    assert_eq!(cluster.put("/v1/catalog/register", &node.to_string()).await.body.trim(), "true");
    assert_eq!(cluster.get("/v1/catalog/service/web").await.json()[0]["ServiceMeta"], meta);
    let set = json!([{"Service": {"Verb": "set", "Node": "n", "Service": service}}]);
    let rejected = cluster.put("/v1/txn", &set.to_string()).await;
    assert!(rejected.body.contains("Meta for node n and serviceID web: "), "{rejected:?}");
}
