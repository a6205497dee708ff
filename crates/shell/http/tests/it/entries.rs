//! Tests config entries that are not yet implemented or are read-only to clients.

use std::time::Duration;

use serde_json::json;

use crate::cluster::Cluster;

#[tokio::test]
async fn stores_ineffective_entry_with_warning() {
    let cluster = Cluster::with_config("").await;
    assert_eq!(cluster.put("/v1/agent/service/register", r#"{"Name":"db"}"#).await.status, 200);
    let entry = json!({"Kind": "tcp-route", "Name": "edge", "Services": [{"Name": "db"}],
        "Parents": [{"Name": "gateway", "Partition": "other"}]});
    let written = cluster.put("/v1/config", &entry.to_string()).await;
    assert_eq!((written.status, &*written.body), (200, "true"));
    assert_eq!(
        written.headers["x-consul-warning"],
        "tcp-route \"edge\" has no effect on a gateway in another partition; write it in the gateway's partition"
    );
    let listed = cluster.get("/v1/config/tcp-route").await.json();
    assert_eq!(listed[0]["Services"][0]["Name"], "db");
    assert_eq!(cluster.get("/v1/config/tcp-route/edge").await.json(), listed[0]);
}

#[tokio::test]
async fn reports_stray_whitespace() {
    let cluster = Cluster::with_config("").await;
    let written = cluster.put("/v1/config", r#"{"Kind": "service-defaults", "Name": "e "}"#).await;
    assert!(
        written.headers["x-consul-warning"]
            .starts_with("Name \"e \" has leading or trailing whitespace")
    );
    let entry = r#"{"Kind": "service-defaults", "Name": "e", "Protocol": "http "}"#;
    assert!(
        cluster
            .put("/v1/config", entry)
            .await
            .body
            .contains("(with leading or trailing whitespace)")
    );
}

#[tokio::test]
async fn rejects_unwritable_kinds_like_consul() {
    let cluster = Cluster::with_config("").await;
    for (kind, status, text) in [
        ("bound-api-gateway", 403, "Permission denied: only writeable by controller"),
        (
            "control-plane-request-limit",
            400,
            "Request decoding failed: invalid config entry kind: control-plane-request-limit",
        ),
    ] {
        let entry = json!({"Kind": kind, "Name": "x"});
        let rejected = cluster.put("/v1/config", &entry.to_string()).await;
        assert_eq!(rejected.status_and_body(), (status, text));
        assert_eq!(cluster.get(&format!("/v1/config/{kind}")).await.json(), json!([]));
    }
}

#[tokio::test]
async fn rejects_inline_certificate_with_mismatched_key() {
    let cluster = Cluster::with_config("").await;
    let pair = || {
        let params = pki::AgentCaParams {
            common_name: "a.example".to_owned(),
            lifetime: Duration::from_secs(3600),
            permitted_domains: Vec::new(),
            uri: None,
        };
        let authority = pki::new_agent_ca(&params, 1_800_000_000).unwrap();
        (authority.certificate, authority.private_key.expose().clone())
    };
    let ((certificate, key), (_, other)) = (pair(), pair());
    let entry = |key: &str| {
        let entry = json!({"Kind": "inline-certificate", "Name": "web", "Certificate": certificate,
            "PrivateKey": key});
        entry.to_string()
    };
    let rejected = cluster.put("/v1/config", &entry(&other)).await;
    assert_eq!(rejected.status_and_body(), (500, "tls: private key does not match public key"));
    assert_eq!(cluster.get("/v1/config/inline-certificate/web").await.status, 404);
    assert_eq!(cluster.put("/v1/config", &entry(&key)).await.status, 200);
}

#[tokio::test]
async fn gateways_and_routes_report_status_conditions() {
    let cluster = Cluster::with_config("").await;
    let status = async |path: &str| {
        let entry = cluster.get(&format!("/v1/config/{path}")).await.json();
        let conditions = entry["Status"]["Conditions"].as_array().cloned().unwrap_or_default();
        let summaries = conditions.iter().map(|condition| {
            assert!(
                condition["LastTransitionTime"].as_str().is_some_and(|time| time.ends_with('Z'))
            );
            let part = condition["Resource"]["SectionName"].as_str().unwrap();
            format!("{}={} {} {part}", condition["Type"], condition["Status"], condition["Reason"])
                .replace('"', "")
        });
        summaries.collect::<Vec<_>>()
    };
    let route = json!({"Kind": "tcp-route", "Name": "db", "Services": [{"Name": "db"}],
        "Parents": [{"Name": "edge", "SectionName": "main"}]});
    assert_eq!(cluster.put("/v1/config", &route.to_string()).await.status, 200);
    assert_eq!(
        status("tcp-route/db").await,
        ["Accepted=True Accepted ", "Bound=False GatewayNotFound main"]
    );
    let gateway = json!({"Kind": "api-gateway", "Name": "edge",
        "Listeners": [{"Name": "main", "Port": 8080, "Protocol": "tcp"}]});
    assert_eq!(cluster.put("/v1/config", &gateway.to_string()).await.status, 200);
    assert_eq!(status("tcp-route/db").await, ["Accepted=True Accepted ", "Bound=True Bound main"]);
    assert_eq!(
        status("api-gateway/edge").await,
        [
            "Accepted=True Accepted ",
            "Conflicted=False NoConflict main",
            "ResolvedRefs=True ResolvedRefs main"
        ]
    );
    // Reading an entry and writing it back leaves it unchanged.
    let read = cluster.get("/v1/config/api-gateway/edge").await.json();
    assert_eq!(cluster.put("/v1/config", &read.to_string()).await.status, 200);
    assert_eq!(cluster.get("/v1/config/api-gateway/edge").await.json(), read);
}

#[tokio::test(flavor = "multi_thread")]
async fn change_that_fails_a_gateway_rule_warns_once() {
    let cluster = Cluster::with_config("").await;
    let write = async |entry: serde_json::Value| {
        let written = cluster.put("/v1/config", &entry.to_string()).await;
        assert_eq!(written.status, 200, "{}", written.body);
        written.headers.get("x-consul-warning").cloned().unwrap_or_default()
    };
    let defaults = |name: &str, protocol: &str| json!({"Kind": "service-defaults", "Name": name, "Protocol": protocol});
    let route =
        |rules: serde_json::Value| json!({"Kind": "http-route", "Name": "all", "Rules": rules});
    for name in ["rpc", "shop"] {
        assert_eq!(write(defaults(name, "http")).await, "");
        let service = json!({"Name": name}).to_string();
        assert_eq!(cluster.put("/v1/agent/service/register", &service).await.status, 200);
    }
    let shop = json!([{"Name": "shop"}]);
    for (mut rule, expected) in [
        (json!({"Matches": [{"Path": {"Match": "regex", "Value": "("}}]}), "regular expression"),
        (json!({"Filters": {"JWT": {"Providers": [{"Name": "sso"}]}}}), "no jwt-provider"),
        (json!({"Filters": {"RetryFilter": {"NumRetries": 2}}}), "retries nothing"),
    ] {
        rule["Services"] = shop.clone();
        let warning = write(route(json!([rule]))).await;
        assert!(warning.contains(expected), "{warning}");
    }
    let rules = json!([{"Services": [{"Name": "rpc"}]}, {"Services": shop}]);
    assert_eq!(write(route(rules)).await, "");
    let warning = write(defaults("rpc", "grpc")).await;
    assert!(warning.contains("calls through http-route") && warning.contains("rpc"), "{warning}");
    assert_eq!(write(defaults("other", "grpc")).await, "");
    let deleted = cluster.call("DELETE", "/v1/config/service-defaults/shop", "").await;
    assert!(deleted.headers.contains_key("x-consul-warning"));
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_write_warns_of_a_missing_object() {
    let cluster = Cluster::with_config("").await;
    let warning = async |method: &str, path: &str, body: serde_json::Value| {
        let written = cluster.call(method, path, &body.to_string()).await;
        assert_eq!(written.status, 200, "{}", written.body);
        written.headers.get("x-consul-warning").cloned().unwrap_or_default()
    };
    let no_peer = "there is no peering \"east\"";
    let resolver = json!({"Kind": "service-resolver", "Name": "db",
        "Failover": {"*": {"Targets": [{"Peer": "east"}]}}});
    assert_eq!(warning("PUT", "/v1/config", resolver).await, no_peer);
    let query = json!({"Name": "db", "Service": {"Service": "db", "Peer": "east"}});
    assert_eq!(warning("POST", "/v1/query", query).await, no_peer);
    for (peer, expected) in [("east", no_peer), ("", "")] {
        let upstream = json!({"DestinationName": "later", "DestinationPeer": peer,
            "LocalBindPort": 9191});
        let sidecar = json!({"Name": "web-proxy", "Kind": "connect-proxy", "Port": 21000,
            "Proxy": {"DestinationServiceName": "web", "Upstreams": [upstream]}});
        assert_eq!(warning("PUT", "/v1/agent/service/register", sidecar).await, expected);
    }
    let gateway = json!({"Kind": "api-gateway", "Name": "edge",
        "Listeners": [{"Name": "main", "Port": 8080, "Protocol": "tcp"}]});
    let route = json!({"Kind": "tcp-route", "Name": "db", "Services": [{"Name": "db"}],
        "Parents": [{"Name": "edge"}]});
    for entry in [gateway, route] {
        assert_eq!(warning("PUT", "/v1/config", entry).await, "");
    }
    let deleted = cluster.call("DELETE", "/v1/config/api-gateway/edge", "").await;
    assert_eq!(
        deleted.headers["x-consul-warning"],
        "tcp-route \"db\": there is no api-gateway \"edge\""
    );
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn trace_follows_every_kind_of_dns_name_to_its_service() {
    let cluster = Cluster::with_config("").await;
    let query = json!({"Name": "geo", "Service": {"Service": "db"}}).to_string();
    assert_eq!(cluster.call("POST", "/v1/query", &query).await.status, 200);
    let group = json!({"Kind": "sameness-group", "Name": "all", "IncludeLocal": true}).to_string();
    assert_eq!(cluster.put("/v1/config", &group).await.status, 200);
    for (name, cause) in [
        ("db.service.consul", "db is not registered"),
        ("v2.db.service.consul.", "db is not registered"),
        ("_db._tcp.consul", "db is not registered"),
        ("db.service.all.sg.consul", "db is not registered"),
        ("geo.query.consul", "db is not registered"),
        ("db.service.none.sg.consul", "there is no sameness group none"),
        ("gone.query.consul", "the prepared query gone cannot be executed"),
        ("db.service.east.peer.consul", "east"),
        ("db.service.far.dc.consul", "another datacenter"),
    ] {
        let path = format!("/v1/agent/troubleshoot/call?source=web&destination={name}");
        let report = cluster.get(&path).await.json();
        let last = report["Findings"].as_array().and_then(|all| all.last()).unwrap();
        assert_eq!(report["Status"], "broken", "{report}");
        assert!(last["Summary"].as_str().unwrap().contains(cause), "{report}");
    }
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_inline_certificate_is_named_on_write_and_in_the_gateways_status() {
    let cluster = Cluster::with_config("").await;
    let params = pki::AgentCaParams {
        common_name: "a.example".to_owned(),
        lifetime: Duration::from_secs(3600),
        permitted_domains: Vec::new(),
        uri: None,
    };
    let expired = pki::new_agent_ca(&params, 1_600_000_000).unwrap();
    let entry = json!({"Kind": "inline-certificate", "Name": "site",
        "Certificate": expired.certificate, "PrivateKey": expired.private_key.expose()});
    let written = cluster.put("/v1/config", &entry.to_string()).await;
    assert!(written.headers["x-consul-warning"].contains("expired on 2020-09-13"), "{written:?}");
    let gateway = json!({"Kind": "api-gateway", "Name": "edge", "Listeners": [{"Name": "main",
        "Port": 8080, "Protocol": "tcp", "TLS": {"Certificates": [{"Name": "site"}]}}]});
    assert_eq!(cluster.put("/v1/config", &gateway.to_string()).await.status, 200);
    let instance = json!({"Kind": "api-gateway", "Name": "edge"}).to_string();
    assert_eq!(cluster.put("/v1/agent/service/register", &instance).await.status, 200);
    let proxies = cluster.get("/v1/connect/proxy-status").await;
    assert!(proxies.body.contains("certificate.invalid"), "{proxies:?}");
    cluster.agent.shutdown().await;
}
