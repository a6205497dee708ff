//! Tests the in-process parts of `/debug/pprof/`. Profiles that need the observer process are
//! covered by the end-to-end tests.

use std::{
    fs,
    time::{Duration, SystemTime},
};

use agent::LogFeed;
use http::Request;
use http_body_util::{BodyExt, Full};
use log_lines::Line;
use serde_json::{Value, json};
use tracing::Level;

use crate::cluster::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn serves_profiles_only_with_enable_debug() {
    let cluster = Cluster::with_config("enable_debug = false").await;
    for path in ["/debug/pprof/", "/debug/pprof/heap", "/debug/pprof/nothing"] {
        assert_eq!(cluster.get(path).await.status_and_body(), (404, ""), "{path}");
    }
    cluster.agent.shutdown().await;

    let cluster = Cluster::with_config("enable_debug = true").await;
    let index = cluster.get("/debug/pprof/").await;
    assert!(index.status == 200 && index.body.contains("href=\"heap?debug=1\""), "{index:?}");
    assert_eq!(cluster.get("/debug/pprof/nothing").await.status, 404);
    assert!(!cluster.get("/debug/pprof/cmdline").await.body.is_empty());
    assert_eq!(cluster.get("/debug/pprof/symbol").await.body, "num_symbols: 1\n");
    cluster.put("/v1/kv/a", "1").await;
    let heap = cluster.get("/debug/pprof/heap?debug=1").await.body;
    assert!(heap.contains("bytes  resident memory: data: heap and thread stacks"), "{heap}");
    assert!(heap.contains("           1 rows   store: keys\n"), "{heap}");
    for name in ["heap", "allocs", "block", "mutex"] {
        let profile = cluster.get(&format!("/debug/pprof/{name}")).await;
        assert_eq!(profile.status, 200, "{profile:?}");
        assert_eq!(profile.headers["content-type"], "application/octet-stream");
    }
    for seconds in ["x", "-1", "NaN", "1e300", "3601"] {
        let rejected = cluster.get(&format!("/debug/pprof/profile?seconds={seconds}")).await;
        let text = format!("invalid ?seconds={seconds}: expected a number up to 3600");
        assert_eq!(rejected.status_and_body(), (400, &*text));
    }
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reload_disables_profiles() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("debug.hcl");
    let write = |on: bool| fs::write(&file, format!("enable_debug = {on}")).unwrap();
    write(true);
    let cluster = Cluster::from_file(&file).await;
    assert_eq!(cluster.get("/debug/pprof/").await.status, 200);
    write(false);
    cluster.agent.reload().await.unwrap();
    assert_eq!(cluster.get("/debug/pprof/").await.status, 404);
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn trace_contains_threads_requests_and_logs() {
    let cluster = Cluster::with_config("").await;
    let feed = LogFeed::default();
    cluster.agent.set_log_feed(feed.clone());
    let request = Request::get("/debug/pprof/trace?seconds=0.2").body(Full::default()).unwrap();
    let mut response = cluster.api.respond(request).await;
    let head = response.body_mut().frame().await.unwrap().unwrap().into_data().unwrap();
    let line = |message: &str, fields: Vec<(&'static str, Value)>| Line {
        timestamp: SystemTime::now() + Duration::from_millis(5),
        level: Level::TRACE,
        module: "agent.http".to_owned(),
        message: message.to_owned(),
        fields,
    };
    feed.publish(line("hello", Vec::new()));
    let fields = [("method", json!("GET")), ("endpoint", json!("/v1/kv/")), ("micros", json!(2))];
    feed.publish(line("request measured", fields.to_vec()));
    let rest = response.into_body().collect().await.unwrap().to_bytes();
    let trace: Value = serde_json::from_slice(&[head, rest].concat()).unwrap();
    let events = trace["traceEvents"].as_array().unwrap();
    let count_events = |phase: &str, name: &str| {
        events.iter().filter(|event| event["ph"] == phase && event["name"] == name).count()
    };
    assert_eq!(count_events("i", "agent.http: hello"), 1, "{trace}");
    assert_eq!(
        (count_events("b", "GET /v1/kv/"), count_events("e", "GET /v1/kv/")),
        (1, 1),
        "{trace}"
    );
    assert!(count_events("M", "thread_name") > 1 && count_events("X", "runs") > 0, "{trace}");
    cluster.agent.shutdown().await;
}
