//! Tests snapshot save and restore.

use std::{collections::BTreeMap, net::TcpListener};

use futures_util::future::join_all;
use http::Request;
use http_body_util::{BodyExt, Full};
use product_tests::poll::{self, WAIT_TIMEOUT};
use serde_json::{Value, json};

use crate::{acl::AclCluster, cluster::Cluster};

async fn save_snapshot(cluster: &Cluster, token: &str) -> Vec<u8> {
    let request = Request::get("/v1/snapshot").header("x-consul-token", token);
    let response = cluster.api.respond(request.body(Full::default()).unwrap()).await;
    assert_eq!(response.status(), 200);
    assert_eq!(response.headers()["x-consul-knownleader"], "true");
    assert!(response.headers().contains_key("x-consul-index"));
    response.into_body().collect().await.unwrap().to_bytes().to_vec()
}

async fn restore(cluster: &Cluster, token: &str, archive: Vec<u8>) -> crate::cluster::TestResponse {
    let request = Request::put("/v1/snapshot").header("x-consul-token", token);
    cluster.send(request.body(Full::from(archive)).unwrap()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restores_snapshot_into_another_cluster() {
    let old = Cluster::with_config("node_name = \"old\"").await;
    old.put("/v1/kv/a", "kept").await;
    old.put(
        "/v1/catalog/register",
        r#"{"Node": "n", "Address": "10.0.0.1", "Service": {"Service": "web"}}"#,
    )
    .await;
    let roots = old.get("/v1/connect/ca/roots").await.json();
    let archive = save_snapshot(&old, "").await;

    let new = Cluster::with_config("node_name = \"new\"").await;
    new.put("/v1/kv/b", "goes").await;
    let keys = new.get("/v1/kv/?keys").await;
    let path = format!("/v1/kv/?keys&index={}&wait=60s", keys.index());
    let (woken, restored) = tokio::join!(new.get(&path), async {
        tokio::task::yield_now().await;
        restore(&new, "", archive).await
    });
    let warning = "the consul service is deregistered from former servers, and their nodes are removed \
         unless they have other services, checks or sessions: old\n";
    assert_eq!((restored.status, &*restored.body), (200, warning));
    assert_eq!(woken.json(), json!(["a"]), "the blocking query wakes");
    assert!(woken.index() > keys.index().max(old.get("/v1/kv/a").await.index()));
    assert_eq!(new.get("/v1/kv/a?raw").await.body, "kept");
    assert_eq!(new.get("/v1/connect/ca/roots").await.json()["Roots"], roots["Roots"]);
    let nodes = new.get("/v1/catalog/nodes").await.json();
    let names: Vec<&str> =
        nodes.as_array().unwrap().iter().map(|n| n["Node"].as_str().unwrap()).collect();
    assert_eq!(names, ["n", "new"], "the new server replaces the old one");
    let servers = new.get("/v1/catalog/service/consul").await.json();
    assert_eq!((servers.as_array().unwrap().len(), &servers[0]["Node"]), (1, &json!("new")));
}

/// Paths that support blocking queries, for resources that exist before the restore and for
/// resources that do not.
const BLOCKING_PATHS: [&str; 16] = [
    "/v1/kv/gone",
    "/v1/kv/absent",
    "/v1/kv/?recurse",
    "/v1/catalog/nodes",
    "/v1/catalog/services",
    "/v1/catalog/service/gone",
    "/v1/catalog/node/gone",
    "/v1/health/service/gone?passing",
    "/v1/health/service/absent",
    "/v1/health/node/gone",
    "/v1/health/state/critical",
    "/v1/session/list",
    "/v1/config/service-defaults",
    "/v1/config/service-defaults/gone",
    "/v1/connect/ca/roots",
    "/v1/coordinate/nodes",
];

#[tokio::test(flavor = "multi_thread")]
async fn restore_wakes_blocking_queries_with_higher_index() {
    let old = Cluster::with_config("node_name = \"own\"").await;
    let archive = save_snapshot(&old, "").await;
    let new = Cluster::with_config("node_name = \"own\"").await;
    let service = json!({"Node": "gone", "Address": "10.0.0.1", "Service": {"Service": "gone"}});
    for number in 0..30 {
        new.put("/v1/kv/gone", &number.to_string()).await;
    }
    new.put("/v1/catalog/register", &service.to_string()).await;
    new.put("/v1/config", r#"{"Kind": "service-defaults", "Name": "gone"}"#).await;
    let before = join_all(BLOCKING_PATHS.map(|path| new.get(path))).await;
    assert!(before[0].index() > old.get("/v1/kv/?keys").await.index());
    let queries = BLOCKING_PATHS.iter().zip(&before).map(async |(path, before)| {
        let separator = if path.contains('?') { '&' } else { '?' };
        let path = format!("{path}{separator}index={}&wait=9m", before.index());
        tokio::time::timeout(WAIT_TIMEOUT, new.get(&path)).await.map_err(|_| path)
    });
    let (woken, restored) = tokio::join!(join_all(queries), async {
        tokio::task::yield_now().await;
        restore(&new, "", archive).await
    });
    assert_eq!(restored.status, 200);
    for ((path, before), woken) in BLOCKING_PATHS.iter().zip(&before).zip(woken) {
        let woken =
            woken.unwrap_or_else(|path| panic!("the blocking query on {path} did not wake"));
        assert!(woken.index() > before.index(), "{path}: {woken:?} after {before:?}");
        assert!(new.get(path).await.index() >= woken.index(), "{path}");
    }
    new.agent.shutdown().await;
    old.agent.shutdown().await;
}

/// Covers cluster/C-29.
#[tokio::test(flavor = "multi_thread")]
async fn restored_agents_are_failed_members_until_force_leave() {
    let old = Cluster::with_config("node_name = \"old\"").await;
    for name in ["one", "two"] {
        let service = json!({"Service": "web", "Port": 80});
        let check = json!({"CheckID": "serfHealth", "Status": "passing"});
        let node = json!({"Node": name, "Address": "10.0.0.1", "Service": service, "Check": check});
        assert_eq!(old.put("/v1/catalog/register", &node.to_string()).await.status, 200);
    }
    let archive = save_snapshot(&old, "").await;

    let new = Cluster::with_config("node_name = \"new\"").await;
    let restore = async |grace: &str| {
        let request = Request::put(format!("/v1/snapshot?node-grace={grace}"));
        new.send(request.body(Full::from(archive.clone())).unwrap()).await
    };
    let text = "Invalid node-grace \"soon\": expected a duration such as 24h";
    assert_eq!(restore("soon").await.status_and_body(), (400, text));
    let restored = restore("72h").await;
    let warning = &restored.headers["x-consul-warning"];
    assert!(warning.starts_with("2 nodes of other agents: kept with all services"), "{warning}");
    let members = async || {
        let members = new.get("/v1/agent/members").await.json();
        let summary = |row: &Value| json!([row["Name"], row["Status"], row["Tags"]["role"]]);
        members.as_array().unwrap().iter().map(summary).collect::<Vec<_>>()
    };
    let local = json!(["new", 1, "consul"]);
    assert_eq!(
        members().await,
        [local.clone(), json!(["one", 4, "node"]), json!(["two", 4, "node"])]
    );

    assert_eq!(new.put("/v1/agent/force-leave/one", "").await.status, 200);
    assert_eq!(members().await, [local.clone(), json!(["two", 4, "node"])]);
    let instances = new.get("/v1/health/service/web?passing").await.json();
    assert_eq!(
        (instances.as_array().unwrap().len(), &instances[0]["Node"]["Node"]),
        (1, &json!("two"))
    );
    let alive = json!({"Node": "two", "SkipNodeUpdate": true,
        "Check": {"CheckID": "serfHealth", "Status": "passing"}});
    let registered = new.put("/v1/catalog/register", &alive.to_string()).await;
    assert_eq!(registered.status, 200, "{registered:?}");
    assert_eq!(members().await, [local]);
    let instances = new.get("/v1/health/service/web?passing").await.json();
    assert_eq!(instances.as_array().unwrap().len(), 1);
    let again = new.put("/v1/agent/force-leave/one", "").await;
    assert_eq!(again.status_and_body(), (500, "agent: No node found with name 'one'"));
    new.agent.shutdown().await;
    old.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_warns_about_services_missing_from_local_agent() {
    let old = Cluster::with_config("node_name = \"own\"").await;
    for name in ["web", "db"] {
        let service = json!({"Name": name}).to_string();
        assert_eq!(old.put("/v1/agent/service/register", &service).await.status, 200);
    }
    old.poll_until("/v1/catalog/services", |response| response.json().get("db").is_some()).await;
    let archive = save_snapshot(&old, "").await;
    let same_agent = restore(&old, "", archive.clone()).await;
    assert_eq!(same_agent.headers.get("x-consul-warning"), None, "the agent has both services");

    let new = Cluster::with_config("node_name = \"own\"").await;
    new.put("/v1/agent/service/register", r#"{"Name": "WEB"}"#).await;
    let restored = restore(&new, "", archive).await;
    let warning = &restored.headers["x-consul-warning"];
    assert!(
        warning.starts_with("1 of this node's restored services are not registered"),
        "{warning}"
    );
    new.agent.shutdown().await;
    old.agent.shutdown().await;
}

/// Covers acl/A-42, cluster/C-36 and cluster/C-37.
#[tokio::test(flavor = "multi_thread")]
async fn restore_replaces_acl_tokens() {
    let (old, new) = (AclCluster::start().await, AclCluster::start().await);
    let local = async |acl: &AclCluster| {
        let local = acl.get("/v1/acl/token/self").await.json();
        local["SecretID"].as_str().unwrap().to_owned()
    };
    let (old_secret, new_secret) = (local(&old).await, local(&new).await);
    let key =
        rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().public_key_pem();
    for name in ["first", "second"] {
        let config = json!({"JWTValidationPubKeys": [key]});
        old.put("/v1/acl/auth-method", json!({"Name": name, "Type": "jwt", "Config": config}))
            .await;
    }
    let archive = save_snapshot(&old.cluster, &old_secret).await;
    let restored = restore(&new.cluster, &new_secret, archive).await;
    assert_eq!((restored.status, &*restored.body), (200, ""));

    assert_eq!(new.get("/v1/acl/auth-methods").await.status_and_body(), (403, "ACL not found"));
    let methods = new.call_as(&old_secret, "GET", "/v1/acl/auth-methods", &Value::Null).await;
    let methods = methods.json();
    assert_eq!([&methods[0]["Name"], &methods[1]["Name"]], ["first", "second"]);
    let again = new.cluster.put("/v1/acl/bootstrap", "").await;
    assert!(again.status == 403 && again.body.contains("no longer allowed"), "{again:?}");
    old.cluster.agent.shutdown().await;
    new.cluster.agent.shutdown().await;
}

/// Covers cluster/C-30.
#[tokio::test(flavor = "multi_thread")]
async fn rejects_corrupt_snapshot_without_changes() {
    let cluster = Cluster::with_config("").await;
    cluster.put("/v1/kv/a", "x").await;
    let intact = save_snapshot(&cluster, "").await;
    let mut damaged = intact.clone();
    damaged[intact.len() / 2] ^= 1;
    let before = cluster.get("/v1/kv/a").await;
    for (archive, text) in [
        (Vec::new(), "not a snapshot archive: it is empty"),
        (b"nope".to_vec(), "not a snapshot archive: it is not compressed with gzip"),
        (intact[..intact.len() - 9].to_vec(), "the archive is truncated: copy or save it again"),
        (damaged, "the archive is damaged: it cannot be unpacked; copy or save it again"),
    ] {
        let rejected = restore(&cluster, "", archive).await;
        assert_eq!(rejected.status_and_body(), (500, &*format!("nothing was restored: {text}")));
    }
    let stale = cluster.put("/v1/snapshot?stale", "").await;
    assert_eq!(stale.status_and_body(), (500, "stale not allowed for restore"));
    let after = cluster.get("/v1/kv/a").await;
    assert_eq!((after.index(), after.json()), (before.index(), before.json()));
}

/// Secret of the management token in the recorded snapshots.
const TOKEN: &str = "5e11f00d-0000-4000-8000-00000000c0de";

/// Path prefixes that are excluded from the comparison with Consul's recorded responses, because
/// their data is unsupported or specific to the agent.
const SKIPPED_PATHS: [&str; 7] = [
    "/v1/operator/",
    "/v1/status/peers",
    "/v1/agent/services",
    "/v1/config/bound-api-gateway",
    "/v1/internal/ui/nodes",
    "/v1/catalog/gateway-services/",
    "/v1/peerings",
];

/// Fields excluded from comparison: runtime state and implementation-specific values.
const VOLATILE_FIELDS: [&str; 5] = ["State", "StreamStatus", "Hash", "Locality", "SkipNodeUpdate"];

/// Normalizes a response by dropping volatile data and sorting lists.
fn normalize(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            let retained = fields.iter().filter(|(name, _)| !VOLATILE_FIELDS.contains(&&***name));
            let retained: BTreeMap<_, _> =
                retained.map(|(name, value)| (name, normalize(value))).collect();
            json!(retained)
        }
        Value::Array(items) => {
            // Exclude the new server's own node. Also exclude expiring tokens and inactive CA
            // roots, because their presence depends on the current date.
            let expires =
                |item: &Value| item.get("ExpirationTime").is_some() || item["Active"] == false;
            let is_compared = |item: &&Value| item["Node"] != "own" && !expires(item);
            let mut items: Vec<Value> = items.iter().filter(is_compared).map(normalize).collect();
            items.sort_by_key(Value::to_string);
            items.into()
        }
        other => other.clone(),
    }
}

/// Covers cluster/C-40.
#[tokio::test(flavor = "multi_thread")]
async fn consul_snapshot_reproduces_recorded_responses() {
    let archives = project::path("crates/pure/state/tests/archives").display().to_string();
    let recordings = project::path("crates/shell/http/tests/data/archives").display().to_string();
    let mut mismatches = Vec::new();
    // Two of the snapshots contain peerings that dial these ports. Bind the ports, so that the
    // restored cluster does not contact another process.
    let hold = |port: u16| poll::until(WAIT_TIMEOUT, || TcpListener::bind(("127.0.0.1", port)));
    let _peers = product_tests::ports::ARCHIVE_PORTS.map(|port| hold(port).unwrap());
    for name in ["1.16-accepts", "1.16-dials", "1.22-accepts", "1.22-dials"] {
        let datacenter = if name.ends_with("accepts") { "amber" } else { "basalt" };
        let cluster = Cluster::with_token(datacenter, TOKEN).await;
        let send = async |method: &str, path: &str, body: Vec<u8>| {
            let request = Request::builder().method(method).uri(path);
            let request = request.header("x-consul-token", TOKEN).body(Full::from(body)).unwrap();
            cluster.send(request).await
        };
        let archive = std::fs::read(format!("{archives}/{name}.snap")).unwrap();
        let restored = send("PUT", "/v1/snapshot", archive).await;
        assert_eq!(restored.status, 200, "{restored:?}");
        let before = std::fs::read_to_string(format!("{recordings}/{name}.json")).unwrap();
        let before: Value = serde_json::from_str(&before).unwrap();
        for (path, before) in before["answers"].as_object().unwrap() {
            let is_skipped = SKIPPED_PATHS.iter().any(|part| path.starts_with(part));
            if is_skipped || before["status"] != 200 {
                continue;
            }
            let now = send("GET", path, Vec::new()).await;
            let mut body = if now.status == 200 { now.json() } else { json!(now.body) };
            // The CA configuration's index may be higher than recorded, because pruning an old root
            // increments it.
            if now.status == 200 && path == "/v1/connect/ca/configuration" {
                assert!(body["ModifyIndex"].as_u64() >= before["body"]["ModifyIndex"].as_u64());
                body["ModifyIndex"] = before["body"]["ModifyIndex"].clone();
            }
            if normalize(&body) != normalize(&before["body"]) {
                mismatches.push(format!(
                    "{name} {path}: {} instead of {}",
                    normalize(&body),
                    before["body"]
                ));
            }
        }
        cluster.agent.shutdown().await;
    }
    assert!(
        mismatches.is_empty(),
        "{} responses differ:\n{}",
        mismatches.len(),
        mismatches.join("\n")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_acceptor_is_failing_and_unused_token_is_pending() {
    let cluster = Cluster::with_token("amber", TOKEN).await;
    let archive = include_bytes!("../../../../pure/state/tests/archives/1.22-accepts.snap");
    assert_eq!(restore(&cluster, TOKEN, archive.to_vec()).await.status, 200);
    for (name, state, verdict) in
        [("basalt", "FAILING", "broken"), ("unused", "PENDING", "waiting")]
    {
        let read = cluster.get(&format!("/v1/peering/{name}?token={TOKEN}")).await;
        assert_eq!(read.json()["State"], state, "{name}");
        let diagnosis = cluster.get(&format!("/v1/peering/doctor/{name}?token={TOKEN}")).await;
        assert!(diagnosis.body.to_lowercase().contains(&format!("\"{verdict}\"")), "{diagnosis:?}");
    }
    cluster.agent.shutdown().await;
}
