//! Tests KV, catalog, config and agent endpoints, including blocking queries and filters.

use std::io::Read;

use flate2::read::GzDecoder;
use http::Request;
use http_body_util::Full;
use model::{Caller, Scope};
use serde_json::{Value, json};
use server::ReadOptions;
use state::ServiceQuery;

use crate::cluster::Cluster;

fn field_values(json: &Value, key: &str) -> Vec<String> {
    let rows = json.as_array().unwrap().iter();
    rows.map(|row| row[key].as_str().unwrap().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn kv_keys_round_trip_verbatim() {
    let cluster = Cluster::with_config("").await;
    for key in ["a/b", "a%2Fc", "a%2F%2Fd", "a/%2E%2E/e", "a/gr%C3%BCn", "100%25"] {
        let put = cluster.put(&format!("/v1/kv/{key}?flags=7"), key).await;
        assert_eq!((put.status, put.json()), (200, json!(true)), "{key}");
        assert_eq!(cluster.get(&format!("/v1/kv/{key}?raw")).await.body, key);
    }
    let all = cluster.get("/v1/kv/?keys").await.json();
    assert_eq!(all, json!(["100%", "a/../e", "a//d", "a/b", "a/c", "a/grün"]));
    assert_eq!(cluster.get("/v1/kv/?keys&separator=/").await.json(), json!(["100%", "a/"]));
    let item = cluster.get("/v1/kv/a/c").await.json();
    assert_eq!((&item[0]["Key"], &item[0]["Value"]), (&json!("a/c"), &json!("YSUyRmM=")));
    assert_eq!(item[0]["Flags"], 7);

    let index = &item[0]["ModifyIndex"];
    let stale = cluster.put("/v1/kv/a/c?cas=1", "x").await;
    assert_eq!(stale.json(), json!(false));
    assert_eq!(cluster.put(&format!("/v1/kv/a/c?cas={index}"), "x").await.json(), json!(true));
    assert_eq!(cluster.call("DELETE", "/v1/kv/a/?recurse", "").await.json(), json!(true));
    assert_eq!(cluster.get("/v1/kv/?keys").await.json(), json!(["100%"]));

    let missing = cluster.get("/v1/kv/").await;
    assert_eq!(missing.status_and_body(), (400, "Missing key name"));
    let conflict = cluster.put("/v1/kv/a?cas=1&acquire=x", "1").await;
    assert_eq!(conflict.status_and_body(), (400, "Conflicting flags: acquire=x&cas=1\n"));
    let lock = cluster.put("/v1/kv/a?acquire=x", "1").await;
    assert_eq!((lock.status, cluster.get("/v1/kv/a").await.status), (500, 404));
    assert_eq!(cluster.put("/v1/kv/a?cas=x", "1").await.status, 500);
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn redirects_unclean_kv_path_unless_key_exists() {
    let cluster = Cluster::with_config("").await;
    for (path, to) in [
        ("/v1/kv//app/name?cas=0", "/v1/kv/app/name?cas=0"),
        ("/v1/kv/a/./b//c", "/v1/kv/a/b/c"),
        ("/v1/kv//?recurse", "/v1/kv/?recurse"),
    ] {
        for method in ["GET", "PUT", "DELETE"] {
            let response = cluster.call(method, path, "x").await;
            assert_eq!(
                (response.status, &*response.headers["location"]),
                (307, to),
                "{method} {path}"
            );
        }
    }
    assert_eq!(cluster.get("/v1/kv/?keys").await.json(), json!([]), "nothing was written");

    // Earlier releases did not normalize the path, so stored keys may have a leading slash.
    assert_eq!(cluster.put("/v1/kv/%2Fapp/name", "old").await.json(), json!(true));
    assert_eq!(cluster.get("/v1/kv//app/name?raw").await.body, "old");
    assert_eq!(cluster.get("/v1/kv//app?keys").await.json(), json!(["/app/name"]));
    assert_eq!(cluster.put("/v1/kv//app/name", "new").await.json(), json!(true));
    assert_eq!(cluster.get("/v1/kv/%2Fapp/name?raw").await.body, "new");
    assert_eq!(cluster.call("DELETE", "/v1/kv//app/name", "").await.json(), json!(true));
    assert_eq!(cluster.get("/v1/kv//app/name").await.status, 307);
    cluster.agent.shutdown().await;
}

/// Compressed responses are cached because compression dominates the cost of a read, and Go clients
/// always request it.
#[tokio::test(flavor = "multi_thread")]
async fn caches_compressed_response() {
    let cluster = Cluster::with_config("").await;
    for number in 0..20 {
        let service = json!({"ID": format!("web-{number}"), "Name": "web", "Port": 8000 + number});
        cluster.put("/v1/agent/service/register", &service.to_string()).await;
    }
    let plain = cluster.get("/v1/health/service/web").await;
    assert_eq!(plain.headers["vary"], "Accept-Encoding");
    let request = Request::get("/v1/health/service/web").header("accept-encoding", "gzip");
    let compressed = cluster.send(request.body(Full::default()).unwrap()).await;
    assert_eq!((compressed.status, &*compressed.headers["content-encoding"]), (200, "gzip"));
    assert_eq!(compressed.headers["vary"], "Accept-Encoding");

    let query = ServiceQuery {
        scope: Scope::local("default"),
        namespace: "default".into(),
        name: "web".into(),
        connect: false,
        tags: Vec::new(),
    };
    let query = state::query::ServiceInstances(query);
    let client = cluster.agent.cluster();
    let read = client.query(&Caller::Client(None), &query, ReadOptions::default()).await;
    let cached = read.unwrap().result.encoded("gzip health", |_| Err("not cached")).unwrap();
    let mut text = String::new();
    GzDecoder::new(&*cached).read_to_string(&mut text).unwrap();
    assert_eq!(text, plain.body);
    assert!(cached.len() * 10 < text.len(), "{} of {} bytes", cached.len(), text.len());
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn blocking_query_wakes_only_for_watched_key() {
    let cluster = Cluster::with_config("").await;
    let first = cluster.get("/v1/kv/watched").await;
    assert_eq!((first.status, &*first.body), (404, ""));
    let path = format!("/v1/kv/watched?index={}&wait=60s", first.index());
    let (woken, _) = tokio::join!(cluster.get(&path), async {
        cluster.put("/v1/kv/other", "1").await;
        cluster.put("/v1/kv/watched", "2").await
    });
    assert_eq!(woken.json()[0]["Value"], "Mg==");
    assert!(woken.index() > first.index());

    let path = format!("/v1/kv/watched?index={}&wait=10ms", woken.index());
    let timed_out = cluster.get(&path).await;
    assert_eq!((timed_out.status, timed_out.index()), (200, woken.index()));
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn catalog_register_filter_and_deregister() {
    let cluster = Cluster::with_config(r#"node_name = "own""#).await;
    for (node, rack, status) in [("n1", "7", "passing"), ("n2", "8", "critical")] {
        let body = json!({
            "Node": node, "Address": "10.0.0.1", "NodeMeta": {"rack": rack},
            "Service": {"Service": "web", "Tags": ["t", rack], "Port": 80},
            "check": {"Name": "alive", "ServiceID": "web", "Status": status},
        });
        let put = cluster.put("/v1/catalog/register", &body.to_string()).await;
        assert_eq!((put.status, put.json()), (200, json!(true)), "{put:?}");
    }
    let get = |path: &'static str| async { cluster.get(path).await.json() };
    assert_eq!(field_values(&get("/v1/catalog/nodes?node-meta=rack:7").await, "Node"), ["n1"]);
    assert_eq!(
        field_values(&get("/v1/catalog/nodes?filter=Meta.rack!=7").await, "Node"),
        ["n2", "own"]
    );
    assert_eq!(field_values(&get("/v1/catalog/service/web?tag=8").await, "Node"), ["n2"]);
    let services = get("/v1/catalog/services?node-meta=rack:7").await;
    assert_eq!(services, json!({"web": ["7", "t"]}));
    let services = get("/v1/catalog/services?filter=ServiceName==web").await;
    assert_eq!(services, json!({"web": ["7", "8", "t"]}));
    let passing = get("/v1/health/service/web?passing=1").await;
    assert_eq!(passing.as_array().unwrap().len(), 1);
    let filtered = get("/v1/health/service/web?filter=Checks.Status==critical").await;
    assert_eq!(filtered[0]["Node"]["Node"], "n2");
    assert_eq!(field_values(&get("/v1/health/state/critical").await, "Node"), ["n2"]);
    assert_eq!(field_values(&get("/v1/health/checks/web?node-meta=rack:7").await, "Node"), ["n1"]);
    assert_eq!(get("/v1/catalog/node/none").await, json!(null));
    let none = get("/v1/catalog/node-services/none").await;
    assert_eq!(none, json!({"Node": null, "Services": null}));
    let bad = cluster.get("/v1/catalog/nodes?filter=Nope==1").await;
    assert_eq!(bad.status, 500);
    assert!(bad.body.starts_with("Failed to create boolean expression evaluator: "), "{bad:?}");

    let gone = cluster.put("/v1/catalog/deregister", r#"{"Node":"n1","Address":"x"}"#).await;
    assert_eq!(gone.json(), json!(true));
    assert_eq!(field_values(&get("/v1/catalog/service/web").await, "Node"), ["n2"]);
    let peers = cluster.put("/v1/catalog/deregister", r#"{"Node":"n2","PeerName":"east"}"#).await;
    assert_eq!(peers.status_and_body(), (500, "cannot deregister requests with PeerName in them"));
    cluster.agent.shutdown().await;
}

/// Asserts that every key in Consul's response is also present in `actual`, with the same JSON
/// type.
fn assert_has_consul_keys(consul: &Value, actual: &Value, path: &str) {
    let kind = |value: &Value| match value {
        Value::Null | Value::Object(_) => "object",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
    };
    assert_eq!(kind(consul), kind(actual), "{path}: {actual}");
    for (name, value) in consul.as_object().into_iter().flatten() {
        let field = actual.get(name).unwrap_or_else(|| panic!("{path}.{name} is missing"));
        assert_has_consul_keys(value, field, &format!("{path}.{name}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn debug_config_has_all_consul_keys_and_no_secrets() {
    let cluster = Cluster::with_config(
        r#"log_json = true retry_join = ["provider=azure secret_access_key=hunter2"]
           acl { tokens { default = "hunter2" } } service { name = "web" token = "hunter2" }"#,
    )
    .await;
    let agent_self = cluster.get("/v1/agent/self").await;
    assert!(!agent_self.body.contains("hunter2"), "{}", agent_self.body);
    let agent_self = &agent_self.json()["DebugConfig"];
    assert_eq!(agent_self["Logging"]["LogJSON"], true);
    assert_eq!(agent_self["Services"][0]["Name"], "web");

    let recorded = include_str!("../../../../../tests/data/golden/1.22/01-fresh-server.txt");
    let (_, recorded) = recorded.split_once("\"DebugConfig\":").unwrap();
    let consul = serde_json::Deserializer::from_str(recorded).into_iter::<Value>().next();
    assert_has_consul_keys(&consul.unwrap().unwrap(), agent_self, "DebugConfig");
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_endpoints_describe_local_agent() {
    let cluster = Cluster::with_config(r#"node_name = "own""#).await;
    let agent_self = cluster.get("/v1/agent/self").await.json();
    assert_eq!(agent_self["Config"]["NodeName"], "own");
    assert_eq!(agent_self["Config"]["Version"], "1.22.0");
    assert_eq!(agent_self["DebugConfig"]["SerfAdvertiseAddrLAN"], "tcp://127.0.0.1:18301");
    assert!(agent_self["DebugConfig"]["GRPCPort"].as_i64() > Some(0));
    assert_eq!(agent_self["Member"]["Tags"]["role"], "consul");
    assert_eq!(agent_self["Stats"]["consul"]["leader"], "true");
    assert!(agent_self["xDS"]["Ports"]["TLS"].as_i64() > Some(0));
    assert!(cluster.get("/v1/agent/host").await.json()["CollectionTime"].as_u64() > Some(0));
    let members = cluster.get("/v1/agent/members?filter=Name==nobody").await;
    assert_eq!(members.json(), json!([]));
    let reload = cluster.put("/v1/agent/reload", "").await;
    assert_eq!((reload.status, &*reload.body), (200, ""));
    let raft = cluster.get("/v1/operator/raft/configuration").await.json();
    assert_eq!(raft["Servers"][0]["Voter"], true);
    let pem = cluster.get("/v1/connect/ca/roots?pem=true").await;
    assert!(pem.body.starts_with("-----BEGIN CERTIFICATE-----"), "{pem:?}");
    assert_eq!(cluster.get("/v1/agent/connect/ca/roots").await.headers["x-cache"], "HIT");
    let unknown_dc = cluster.get("/v1/catalog/nodes?dc=dc9").await;
    assert_eq!(unknown_dc.status_and_body(), (500, "No path to datacenter"));
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cached_reads_hit_after_first_and_are_never_stale() {
    let cluster = Cluster::with_config("").await;
    let body = |port: u16| {
        json!({"Node": "n", "Address": "10.0.0.1", "Locality": {"Region": "r", "Zone": "z"},
               "Service": {"Service": "a", "Port": port, "Locality": {"Region": "s"}}})
    };
    for (port, found) in [(1, "MISS"), (2, "HIT")] {
        let written = cluster.put("/v1/catalog/register", &body(port).to_string()).await;
        assert_eq!(written.status, 200, "{written:?}");
        let read = cluster.get("/v1/catalog/service/a?cached").await;
        assert_eq!(read.headers["x-cache"], found);
        let age = read.headers.get("age").map(String::as_str);
        assert_eq!(age, (found == "HIT").then_some("0"));
        assert_eq!(read.json()[0]["ServicePort"], port);
        assert_eq!(read.json()[0]["ServiceLocality"], json!({"Region": "s"}));
    }
    for path in ["/v1/catalog/datacenters", "/v1/connect/intentions/match?by=source&name=a"] {
        let join = if path.contains('?') { '&' } else { '?' };
        let cached = format!("{path}{join}cached");
        assert_eq!(cluster.get(&cached).await.headers["x-cache"], "MISS");
        assert_eq!(cluster.get(&cached).await.headers["x-cache"], "HIT");
        assert_eq!(cluster.get(path).await.headers.get("x-cache"), None);
    }
    let row = cluster.get("/v1/health/service/a").await.json();
    assert_eq!(row[0]["Node"]["Locality"], json!({"Region": "r", "Zone": "z"}));
    assert_eq!(row[0]["Service"]["Locality"], json!({"Region": "s"}));
    let missing_region =
        r#"{"Node":"n","Address":"1.1.1.1","Service":{"Service":"b","Locality":{"Zone":"z"}}}"#;
    let rejected = cluster.put("/v1/catalog/register", missing_region).await;
    assert!(rejected.body.contains("zone cannot be set without region"), "{rejected:?}");
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_service_lifecycle_and_hash_blocking() {
    let cluster = Cluster::with_config("").await;
    let body = r#"{"Name":"web","Port":80,"Check":{"TTL":"10m","Status":"passing"}}"#;
    assert_eq!(cluster.put("/v1/agent/service/register", body).await.status, 200);
    // A registration is immediately visible in the catalog.
    assert_eq!(cluster.get("/v1/catalog/service/web").await.json().as_array().unwrap().len(), 1);

    let hash = cluster.get("/v1/agent/service/web").await.headers["x-consul-contenthash"].clone();
    let path = format!("/v1/agent/service/web?hash={hash}&wait=60s");
    let changed = body.replace("80", "81");
    let (woken, _) =
        tokio::join!(cluster.get(&path), cluster.put("/v1/agent/service/register", &changed));
    assert_eq!(woken.json()["Port"], 81);
    assert_ne!(woken.headers["x-consul-contenthash"], hash);

    let health = cluster.get("/v1/agent/health/service/id/web?format=text").await;
    assert_eq!((health.status, &*health.body), (200, "passing"));
    assert_eq!(cluster.put("/v1/agent/check/warn/service:web?note=hm", "").await.status, 200);
    let health = cluster.get("/v1/agent/health/service/name/web").await;
    assert_eq!((health.status, &*health.headers["x-consul-reason"]), (429, "warning"));
    let report = r#"{"Status":"critical","Output":"gone"}"#;
    assert_eq!(cluster.put("/v1/agent/check/update/service:web", report).await.status, 200);
    let checks = cluster.get("/v1/health/checks/web").await.json();
    assert_eq!((&checks[0]["Status"], &checks[0]["Output"]), (&json!("critical"), &json!("gone")));
    let put = cluster.put("/v1/agent/service/maintenance/web?enable=true&reason=why", "").await;
    assert_eq!(put.status, 200);
    assert_eq!(
        cluster.get("/v1/agent/health/service/id/web?format=text").await.body,
        "maintenance"
    );
    let unknown = cluster.get("/v1/agent/health/service/id/none").await;
    assert_eq!(unknown.status, 404);
    assert_eq!(
        unknown.json(),
        json!({"AggregatedStatus": "critical", "Service": null, "Checks": null})
    );

    for (path, body, status, text) in [
        ("/v1/agent/service/maintenance/web", "", 400, "Missing value for enable"),
        ("/v1/agent/maintenance?enable=x", "", 400, "Invalid value for enable: \"x\""),
        (
            "/v1/agent/check/update/service:web",
            "{\"Status\":\"x\"}",
            400,
            "Invalid check status: 'x'",
        ),
        ("/v1/agent/service/register", "", 400, "Request decode failed: EOF"),
        (
            "/v1/agent/service/register",
            "{\"Nope\":1}",
            400,
            "Request decode failed: json: unknown field \"Nope\"",
        ),
        (
            "/v1/agent/check/pass/none",
            "",
            404,
            "Unknown check ID \"none\". Ensure that the check ID is passed, not the check name.",
        ),
    ] {
        assert_eq!(cluster.put(path, body).await.status_and_body(), (status, text), "{path}");
    }
    assert_eq!(cluster.put("/v1/agent/service/deregister/web", "").await.status, 200);
    assert_eq!(cluster.get("/v1/catalog/service/web").await.json(), json!([]));
    let gone = cluster.get("/v1/agent/service/web").await;
    assert_eq!(gone.status_and_body(), (404, "unknown service ID: web"));
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn config_entries_and_intentions() {
    let cluster = Cluster::with_config("").await;
    let entry = json!({"Kind": "service-intentions", "Name": "db",
        "Sources": [{"Name": "web", "Action": "allow"}, {"Name": "*", "Action": "deny"}]});
    assert_eq!(cluster.put("/v1/config?cas=0", &entry.to_string()).await.json(), json!(true));
    // With `cas=0`, rewriting an identical entry succeeds, but writing a different entry under the
    // same name fails.
    assert_eq!(cluster.put("/v1/config?cas=0", &entry.to_string()).await.json(), json!(true));
    let other = json!({"Kind": "service-intentions", "Name": "db", "Sources": [{"Name": "x", "Action": "deny"}]});
    assert_eq!(cluster.put("/v1/config?cas=0", &other.to_string()).await.json(), json!(false));
    assert_eq!(field_values(&cluster.get("/v1/config/").await.json(), "Name"), ["db"]);
    let absent = cluster.get("/v1/config/exported-services/x").await;
    let text = r#"Config entry not found for "exported-services" / "x""#;
    assert_eq!((absent.status_and_body(), absent.index() > 0), ((404, text), true));

    let list = cluster.get("/v1/connect/intentions?filter=Action==deny").await.json();
    assert_eq!(field_values(&list, "SourceName"), ["*"]);
    let allowed = |source| {
        let path = format!("/v1/connect/intentions/check?source={source}&destination=db");
        let cluster = &cluster;
        async move { cluster.get(&path).await.json()["Allowed"].as_bool().unwrap() }
    };
    assert!(allowed("web").await && !allowed("api").await);
    let by = cluster.get("/v1/connect/intentions/match?by=source&name=web&name=x").await.json();
    assert_eq!(
        (field_values(&by["web"], "SourceName").len(), field_values(&by["x"], "SourceName").len()),
        (2, 1)
    );
    let missing = cluster.get("/v1/connect/intentions/match").await;
    assert_eq!(missing.status_and_body(), (500, "required query parameter 'by' not set"));

    let delete = |path| cluster.call("DELETE", path, "");
    assert_eq!(delete("/v1/config/service-intentions/db?cas=1").await.json(), json!(false));
    assert_eq!(delete("/v1/config/service-intentions/db").await.json(), json!({}));
    assert_eq!(delete("/v1/config/service-intentions").await.status, 404);
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bootstrap_config_entries_are_written_once() {
    let entry = |protocol| {
        format!(
            "config_entries {{ bootstrap {{ kind = \"service-defaults\" name = \"web\" protocol = \"{protocol}\" }} }}"
        )
    };
    let cluster = Cluster::with_config(&entry("http")).await;
    let path = "/v1/config/service-defaults/web";
    let written = cluster.poll_until(path, |response| response.status == 200).await.json();
    assert_eq!(written["Protocol"], "http");
    let changed = r#"{"Kind": "service-defaults", "Name": "web", "Protocol": "grpc"}"#;
    assert_eq!(cluster.put("/v1/config", changed).await.json(), json!(true));
    cluster.agent.reload().await.unwrap();
    // This KV write is applied after any bootstrap config entries that the reload wrote, so it acts
    // as a barrier.
    cluster.put("/v1/kv/a", "").await;
    assert_eq!(cluster.get(path).await.json()["Protocol"], "grpc");
    cluster.agent.shutdown().await;
}
