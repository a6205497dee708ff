//! Tests result sharing and update stream quotas for UI pages under ACLs.

use std::sync::Arc;

use http::Request;
use http_body_util::Full;
use model::{Caller, Secret};
use serde_json::{Value, json};
use server::{CachedResult, ReadOptions};

use crate::{acl::Guarded, cluster::Cluster};

/// Creates a token with the policy `prefix`, which reads the keys of that prefix.
async fn token(guarded: &Guarded, prefix: &str) -> String {
    let token = guarded.put("/v1/acl/token", json!({"Policies": [{"Name": prefix}]})).await;
    token["SecretID"].as_str().unwrap().to_owned()
}

async fn allow(guarded: &Guarded, prefix: &str) {
    let rules = format!("key_prefix {prefix:?} {{ policy = \"read\" }}");
    guarded.put("/v1/acl/policy", json!({"Name": prefix, "Rules": rules})).await;
    guarded.put(&format!("/v1/kv/{prefix}-key"), json!(1)).await;
}

async fn open(guarded: &Guarded, secret: Option<&str>) -> Arc<CachedResult<ui::Facts>> {
    let caller = Caller::Client(secret.map(|secret| Secret::new(secret.to_owned())));
    let page = ui::Page::parse("dc1/kv/", "").unwrap();
    let client = guarded.cluster.agent.cluster();
    client.query_local(&caller, &page, ReadOptions::default()).await.unwrap().result
}

fn shows(page: &CachedResult<ui::Facts>, key: &str) -> bool {
    page.value().html(&ui::Shell::new("dc1", "1")).contains(key)
}

#[tokio::test(flavor = "multi_thread")]
async fn page_is_shared_only_between_equal_permissions() {
    let guarded = Guarded::start().await;
    allow(&guarded, "red").await;
    allow(&guarded, "blue").await;
    let (red, twin) = (token(&guarded, "red").await, token(&guarded, "red").await);
    let blue = token(&guarded, "blue").await;
    let of_red = open(&guarded, Some(&red)).await;
    let of_blue = open(&guarded, Some(&blue)).await;
    let anonymous = open(&guarded, None).await;
    assert!(Arc::ptr_eq(&of_red, &open(&guarded, Some(&twin)).await));
    assert!(Arc::ptr_eq(&anonymous, &open(&guarded, None).await));
    let keys = |page: &CachedResult<ui::Facts>| (shows(page, "red-key"), shows(page, "blue-key"));
    assert_eq!(keys(&of_red), (true, false));
    assert_eq!(keys(&of_blue), (false, true));
    assert_eq!(keys(&anonymous), (false, false));

    guarded.put("/v1/kv/red-later", json!(1)).await;
    let later = open(&guarded, Some(&twin)).await;
    assert!(shows(&later, "red-later"));
    let policy = guarded.get("/v1/acl/policy/name/red").await.json();
    let path = format!("/v1/acl/policy/{}", policy["ID"].as_str().unwrap());
    guarded.put(&path, json!({"Name": "red", "Rules": "operator = \"read\""})).await;
    assert_eq!(keys(&*open(&guarded, Some(&red)).await), (false, false));
    guarded.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn anonymous_clients_cannot_exhaust_token_stream_quota() {
    let guarded = Guarded::start().await;
    allow(&guarded, "red").await;
    let secret = token(&guarded, "red").await;
    let follow = |secret: &str| {
        let request = Request::get("/ui/live?page=dc1%2Fkv%2F&mark=");
        let request = request.header("x-consul-token", secret).body(Full::default());
        guarded.cluster.api.answer(request.unwrap())
    };
    let mut streams = Vec::new();
    for _ in 0..200 {
        streams.push(follow("").await);
    }
    assert!(streams.iter().all(|stream| stream.status() == 200));
    assert_eq!(follow("").await.status(), 429);
    assert_eq!(follow("anonymous").await.status(), 429);
    assert_eq!(follow(&secret).await.status(), 200);
    streams.pop();
    assert_eq!(follow("").await.status(), 200);
    guarded.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn service_page_shows_default_intention_policy() {
    let default_of = |html: &str| {
        let row = html.split_once("id=\"default-local\"").unwrap().1.split_once("</tr>").unwrap().0;
        (row.contains("Allow"), row.contains("Deny"))
    };
    let service = json!({"Node": "n", "Address": "127.0.0.1", "Service": {"Service": "db"}});
    for (settings, allows) in [("", true), ("default_intention_policy = \"deny\"", false)] {
        let cluster = Cluster::with(settings).await;
        cluster.put("/v1/catalog/register", &service.to_string()).await;
        assert_eq!(default_of(&cluster.get("/ui/dc1/services/db").await.body), (allows, !allows));
        cluster.agent.shutdown().await;
    }
    let guarded = Guarded::start().await;
    guarded.put("/v1/catalog/register", service).await;
    let page = guarded.call("GET", "/ui/dc1/services/db", Value::Null).await;
    assert_eq!(default_of(&page.body), (false, true));
    guarded.cluster.agent.shutdown().await;
}
