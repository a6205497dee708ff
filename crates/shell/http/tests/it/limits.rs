//! Tests request limits (docs/reference/limits.md) and compatibility with Go's decoders.

use std::fs;

use product_tests::{dns::query_udp, scratch::Scratch};
use serde_json::{Value, json};

use crate::cluster::Cluster;

/// A rate limit low enough that the bucket holds one token and does not refill during a test.
const ONE_SHOT_RATE: f64 = 0.000_01;

fn limits_json(mode: &str, read_rate: f64, write_rate: f64) -> String {
    let limits = json!({"mode": mode, "read_rate": read_rate, "write_rate": write_rate});
    json!({"limits": {"request_limits": limits}}).to_string()
}

fn exceeded_counters(cluster: &Cluster) -> Vec<String> {
    let (_, readings) = cluster.agent.metrics().read();
    let matching =
        readings.iter().filter(|reading| reading.series.name == "rpc.rate_limit.exceeded");
    matching
        .map(|reading| {
            let labels = reading.series.display_labels().into_iter();
            let labels: Vec<String> =
                labels.map(|(name, value)| format!("{name}={value}")).collect();
            format!("{} {}", labels.join(","), reading.total.count())
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn request_limits_are_enforced_counted_and_reloaded() {
    let scratch = Scratch::new("request-limits").unwrap();
    let file = scratch.path("limits.json");
    fs::write(&file, limits_json("disabled", 0.0, 0.0)).unwrap();
    let cluster = Cluster::from_file(&file).await;
    let reload = async |settings: String| {
        fs::write(&file, settings).unwrap();
        cluster.put("/v1/agent/reload", "").await
    };
    let txn = |verb: &str| json!([{"KV": {"Verb": verb, "Key": "a"}}]).to_string();
    assert_eq!(cluster.put("/v1/kv/a", "0").await.status, 200);

    assert_eq!(reload(limits_json("enforcing", -1.0, ONE_SHOT_RATE)).await.status, 200);
    assert_eq!(cluster.put("/v1/kv/a", "1").await.status, 200);
    let write = cluster.put("/v1/kv/a", "2").await;
    assert!(write.status == 503 && write.body.starts_with("rate limit exceeded for"), "{write:?}");
    assert_eq!(cluster.put("/v1/txn", &txn("delete")).await.status, 503);
    assert_eq!(cluster.put("/v1/txn", &txn("get")).await.status, 200);
    assert_eq!(cluster.get("/v1/kv/a?raw").await.body, "1");

    reload(limits_json("enforcing", 0.0, ONE_SHOT_RATE)).await;
    assert_eq!(
        cluster.put("/v1/kv/a", "2").await.status,
        503,
        "a reload must not refill the bucket"
    );
    let read = cluster.get("/v1/kv/a").await;
    assert!(read.status == 429 && read.body.starts_with("rate limit exceeded, try"), "{read:?}");
    assert_eq!(cluster.get("/ui/dc1/services").await.status, 429);
    for exempt in ["/v1/status/leader", "/v1/operator/raft/configuration", "/v1/agent/services"] {
        assert_eq!(cluster.get(exempt).await.status, 200, "{exempt}");
    }
    let debug_config = cluster.get("/v1/agent/self").await.json()["DebugConfig"].take();
    assert_eq!(debug_config["RequestLimitsMode"], 2);
    assert_eq!(debug_config["RequestLimitsWriteRate"].as_f64(), Some(ONE_SHOT_RATE));

    reload(limits_json("permissive", 0.0, ONE_SHOT_RATE)).await;
    assert_eq!(cluster.put("/v1/kv/a", "3").await.status, 200);
    assert_eq!(
        exceeded_counters(&cluster),
        [
            "limit_type=global/read,op=Internal.UIPage,mode=enforcing 1",
            "limit_type=global/read,op=KVS.Get,mode=enforcing 1",
            "limit_type=global/write,op=KVS.Apply,mode=enforcing 2",
            "limit_type=global/write,op=Txn.Apply,mode=enforcing 1",
            "limit_type=global/write,op=KVS.Apply,mode=permissive 1",
        ]
    );
    let misspelt = reload(limits_json("enforce", 0.0, 0.0)).await;
    assert!(misspelt.body.contains("limits.request_limits.mode must be"), "{misspelt:?}");
    assert_eq!(cluster.get("/v1/kv/a?raw").await.body, "3");
}

#[tokio::test(flavor = "multi_thread")]
async fn dns_query_counts_as_one_read_and_servfails_over_limit() {
    const NO_ERROR: u8 = 0;
    const SERVFAIL: u8 = 2;
    let scratch = Scratch::new("dns-limits").unwrap();
    let (file, port) = (scratch.path("limits.json"), product_tests::ports::free_port());
    fs::write(&file, "{}").unwrap();
    let ports = format!("ports {{ http = -1 grpc = -1 grpc_tls = -1 dns = {port} }}");
    let args = ["-dev", "-bind=127.0.0.1", "-hcl", &ports, "-config-file", file.to_str().unwrap()];
    let args = config::parse_args(&args).unwrap();
    let (mut config, _) = agent::load(&args).unwrap();
    product_tests::ports::use_ephemeral([
        &mut config.cluster.rpc_bind,
        &mut config.cluster.serf_lan_bind,
    ]);
    let (agent, _) = agent::Agent::start(args, config).await.unwrap();
    let dns_query = b"\0\x01\0\0\0\x01\0\0\0\0\0\0\x06consul\x07service\x06consul\0\0\x21\0\x01";
    let code = || query_udp(port, dns_query).unwrap()[3] & 0xf;
    let is_registered = || (code() == NO_ERROR).then_some(()).ok_or("not registered");
    product_tests::poll::until(product_tests::poll::WAIT_TIMEOUT, is_registered).unwrap();
    fs::write(&file, limits_json("enforcing", ONE_SHOT_RATE, -1.0)).unwrap();
    agent.reload().await.unwrap();
    assert_eq!([code(), code()], [NO_ERROR, SERVFAIL]);
    agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn filters_and_templates_accept_go_regexes_within_limits() {
    let cluster = Cluster::with_config("").await;
    let node = json!({"Node": "n", "Address": "192.0.2.1", "Service": {"Service": "web"}});
    assert_eq!(cluster.put("/v1/catalog/register", &node.to_string()).await.status, 200);
    let filtered = async |filter: String| {
        let escaped: Vec<String> = filter.bytes().map(|byte| format!("%{byte:02X}")).collect();
        cluster.get(&format!("/v1/catalog/service/web?filter={}", escaped.concat())).await
    };
    for pattern in [r"^[\w-.]+$", r"^\pL{1,12}$"] {
        let found = filtered(format!("ServiceName matches `{pattern}`")).await;
        assert_eq!(found.json()[0]["Node"], "n", "{pattern}");
    }
    let large = filtered(vec![r"Node matches `\pL{18}`"; 32].join(" or ")).await;
    assert!(large.status == 500 && large.body.contains("size limit"), "{large:?}");

    let template = json!({"Name": "t-", "Service": {"Service": "${match(1)}"},
        "Template": {"Type": "name_prefix_match", "Regexp": r"^t-([\w-.]+)$"}});
    assert_eq!(cluster.call("POST", "/v1/query", &template.to_string()).await.status, 200);
    assert_eq!(cluster.get("/v1/query/t-web/execute").await.json()["Service"], "web");
    let long = cluster.get(&format!("/v1/query/t-{}/execute", "a".repeat(2_000))).await;
    assert!(long.body.ends_with("the maximum is 1024 bytes"), "{long:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn lone_surrogate_becomes_replacement_character() {
    let cluster = Cluster::with_config("").await;
    cluster.put("/v1/agent/check/register", r#"{"Name": "disk", "TTL": "10m"}"#).await;
    let report = r#"{"Status": "passing", "Output": "\ud83d\ude00 \ud83d"}"#;
    assert_eq!(cluster.put("/v1/agent/check/update/disk", report).await.status, 200);
    assert_eq!(cluster.get("/v1/agent/checks").await.json()["disk"]["Output"], "😀 \u{fffd}");
}

#[tokio::test(flavor = "multi_thread")]
async fn undecodable_txn_returns_400() {
    let cluster = Cluster::with_config("").await;
    let set = |value: &str| json!({"KV": {"Verb": "set", "Key": "a", "Value": value}});
    let bad = cluster.put("/v1/txn", &json!([set("YQ=="), set("plain text")]).to_string()).await;
    let start = "Failed to parse body: the Value of operation 1 is not valid base64";
    assert!(bad.status == 400 && bad.body.starts_with(start), "{bad:?}");
    assert_eq!(cluster.get("/v1/kv/a").await.status, 404);
    assert_eq!(cluster.put("/v1/txn", &json!([set("YWJj\nZA==\n")]).to_string()).await.status, 200);
    assert_eq!(cluster.get("/v1/kv/a?raw").await.body, "abcd");
    let many = format!("\u{feff}{}", Value::from(vec![set(""); 129]));
    assert_eq!(cluster.put("/v1/txn", &many).await.status, 413);
}
