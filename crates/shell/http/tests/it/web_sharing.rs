//! Tests the sharing of query results between UI clients, and update stream quotas, with ACLs
//! enabled.

use std::sync::Arc;

use http::Request;
use http_body_util::Full;
use model::{Caller, Secret};
use serde_json::{Value, json};
use server::{CachedResult, ReadOptions};

use crate::{acl::AclCluster, cluster::Cluster};

/// Creates a token linked to the policy named `prefix`, which grants read access to that key
/// prefix. Returns its secret.
async fn create_token(acl: &AclCluster, prefix: &str) -> String {
    let token = acl.put("/v1/acl/token", json!({"Policies": [{"Name": prefix}]})).await;
    token["SecretID"].as_str().unwrap().to_owned()
}

async fn create_policy_and_key(acl: &AclCluster, prefix: &str) {
    let rules = format!("key_prefix {prefix:?} {{ policy = \"read\" }}");
    acl.put("/v1/acl/policy", json!({"Name": prefix, "Rules": rules})).await;
    acl.put(&format!("/v1/kv/{prefix}-key"), json!(1)).await;
}

async fn query_kv_page(acl: &AclCluster, secret: Option<&str>) -> Arc<CachedResult<ui::PageData>> {
    let caller = Caller::Client(secret.map(|secret| Secret::new(secret.to_owned())));
    let page = ui::Page::parse("dc1/kv/", "").unwrap();
    let client = acl.cluster.agent.cluster();
    client.query_page(&caller, &page, ReadOptions::default()).await.unwrap().result
}

fn page_contains(page: &CachedResult<ui::PageData>, key: &str) -> bool {
    page.value().html(&ui::Shell::new("dc1", "1")).contains(key)
}

#[tokio::test(flavor = "multi_thread")]
async fn page_is_shared_only_between_equal_permissions() {
    let acl = AclCluster::start().await;
    create_policy_and_key(&acl, "red").await;
    create_policy_and_key(&acl, "blue").await;
    let (red, twin) = (create_token(&acl, "red").await, create_token(&acl, "red").await);
    let blue = create_token(&acl, "blue").await;
    let red_page = query_kv_page(&acl, Some(&red)).await;
    let blue_page = query_kv_page(&acl, Some(&blue)).await;
    let anonymous = query_kv_page(&acl, None).await;
    assert!(Arc::ptr_eq(&red_page, &query_kv_page(&acl, Some(&twin)).await));
    assert!(Arc::ptr_eq(&anonymous, &query_kv_page(&acl, None).await));
    let keys = |page: &CachedResult<ui::PageData>| {
        (page_contains(page, "red-key"), page_contains(page, "blue-key"))
    };
    assert_eq!(keys(&red_page), (true, false));
    assert_eq!(keys(&blue_page), (false, true));
    assert_eq!(keys(&anonymous), (false, false));

    acl.put("/v1/kv/red-later", json!(1)).await;
    let later = query_kv_page(&acl, Some(&twin)).await;
    assert!(page_contains(&later, "red-later"));
    let policy = acl.get("/v1/acl/policy/name/red").await.json();
    let path = format!("/v1/acl/policy/{}", policy["ID"].as_str().unwrap());
    acl.put(&path, json!({"Name": "red", "Rules": "operator = \"read\""})).await;
    assert_eq!(keys(&*query_kv_page(&acl, Some(&red)).await), (false, false));
    acl.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn anonymous_clients_cannot_exhaust_token_stream_quota() {
    let acl = AclCluster::start().await;
    create_policy_and_key(&acl, "red").await;
    let secret = create_token(&acl, "red").await;
    let subscribe = |secret: &str| {
        let request = Request::get("/ui/live?page=dc1%2Fkv%2F&mark=");
        let request = request.header("x-consul-token", secret).body(Full::default());
        acl.cluster.api.respond(request.unwrap())
    };
    let mut streams = Vec::new();
    for _ in 0..200 {
        streams.push(subscribe("").await);
    }
    assert!(streams.iter().all(|stream| stream.status() == 200));
    assert_eq!(subscribe("").await.status(), 429);
    assert_eq!(subscribe("anonymous").await.status(), 429);
    assert_eq!(subscribe(&secret).await.status(), 200);
    streams.pop();
    assert_eq!(subscribe("").await.status(), 200);
    acl.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn service_page_shows_default_intention_policy() {
    let default_policy = |html: &str| {
        let row = html.split_once("id=\"default-local\"").unwrap().1.split_once("</tr>").unwrap().0;
        (row.contains("Allow"), row.contains("Deny"))
    };
    let service = json!({"Node": "n", "Address": "127.0.0.1", "Service": {"Service": "db"}});
    for (settings, allows) in [("", true), ("default_intention_policy = \"deny\"", false)] {
        let cluster = Cluster::with_config(settings).await;
        cluster.put("/v1/catalog/register", &service.to_string()).await;
        assert_eq!(
            default_policy(&cluster.get("/ui/dc1/services/db").await.body),
            (allows, !allows)
        );
        cluster.agent.shutdown().await;
    }
    let acl = AclCluster::start().await;
    acl.put("/v1/catalog/register", service).await;
    let page = acl.call("GET", "/ui/dc1/services/db", Value::Null).await;
    assert_eq!(default_policy(&page.body), (false, true));
    acl.cluster.agent.shutdown().await;
}
