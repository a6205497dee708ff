//! Tests the web UI at the HTTP level, without a browser.

use std::sync::Arc;

use http::{Request, Response};
use http_api::ReplyBody;
use http_body_util::{BodyExt, Full};
use product_tests::poll::WAIT_TIMEOUT;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::{acl::AclCluster, cluster::Cluster};

#[tokio::test(flavor = "multi_thread")]
async fn pages_set_csp_and_no_store_headers() {
    let cluster = Cluster::with_config("").await;
    let root = cluster.get("/").await;
    assert_eq!((root.status, &*root.headers["location"]), (301, "/ui/"));
    for address in ["/ui", "/ui/"] {
        let home = cluster.get(address).await;
        assert_eq!((home.status, &*home.headers["location"]), (307, "/ui/dc1/services"));
    }
    let page = cluster.get("/ui/dc1/services").await;
    assert_eq!((page.status, &*page.headers["content-type"]), (200, "text/html; charset=utf-8"));
    assert!(page.headers["content-security-policy"].starts_with("default-src 'none';"));
    assert_eq!(page.headers["x-content-type-options"], "nosniff");
    assert_eq!(page.headers["cache-control"], "no-store");
    for unknown_path in ["/ui/dc1/nosuch", "/ui/dc2/services", "/ui/dc1/services/nosuch", "/ui/%zz"]
    {
        let page = cluster.get(unknown_path).await;
        assert_eq!(page.status, 404, "{unknown_path}");
        assert!(page.body.contains("There is no"), "{unknown_path}: {}", page.body);
    }
    assert_eq!(cluster.put("/ui/dc1/services", "").await.status, 405);
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hashed_assets_are_cached_as_immutable() {
    let cluster = Cluster::with_config("").await;
    let page = cluster.get("/ui/dc1/nodes").await.body;
    let (_, link) = page.split_once("type=\"module\" src=\"").unwrap();
    let script = cluster.get(link.split('"').next().unwrap()).await;
    let kind = "text/javascript; charset=utf-8";
    assert_eq!((script.status, &*script.headers["content-type"]), (200, kind));
    assert!(script.headers["cache-control"].contains("immutable"));
    let plain = cluster.get("/ui/assets/live.js").await;
    assert_eq!((&*plain.headers["cache-control"], &plain.body), ("no-cache", &script.body));
    let request = Request::get("/ui/assets/live.js").header("accept-encoding", "gzip");
    let compressed = cluster.send(request.body(Full::default()).unwrap()).await;
    assert_eq!(compressed.headers["content-encoding"], "gzip");
    assert_eq!(cluster.get("/ui/assets/nosuch.css").await.status, 404);
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ui_honors_content_path_and_enabled() {
    let cluster = Cluster::with_config(r#"ui_config { content_path = "own/place" }"#).await;
    assert_eq!(cluster.get("/").await.headers["location"], "/own/place/");
    let page = cluster.get("/own/place/dc1/services").await;
    assert!(page.status == 200 && page.body.contains("href=\"/own/place/dc1/peers\""));
    assert!(!page.body.contains("\"/ui/"), "{}", page.body);
    assert_eq!(cluster.get("/ui/dc1/services").await.status, 404);
    cluster.agent.shutdown().await;

    let cluster = Cluster::with_config("ui_config { enabled = false }").await;
    assert!(cluster.get("/").await.body.contains("set ui_config.enabled=true"));
    let page = cluster.get("/ui/dc1/services").await;
    assert!(page.status == 404 && page.body.contains("set ui_config.enabled=true"), "{page:?}");
    cluster.agent.shutdown().await;
}

/// Opens a page's update stream without a content fingerprint, so that the first update contains
/// the whole page.
async fn subscribe(cluster: &Cluster, page: &str) -> Response<ReplyBody> {
    subscribe_as("", cluster, page).await
}

/// Like [`subscribe`], with a token.
async fn subscribe_as(secret: &str, cluster: &Cluster, page: &str) -> Response<ReplyBody> {
    let request = Request::get(format!("/ui/live?page={page}&mark="));
    let request = request.header("x-consul-token", secret).body(Full::default());
    cluster.api.respond(request.unwrap()).await
}

/// Reads events until one contains `text`. Returns `None` if the stream ends.
async fn read_until(stream: &mut Response<ReplyBody>, text: &str) -> Option<String> {
    let reading = async {
        loop {
            let frame = stream.body_mut().frame().await?.unwrap().into_data().unwrap();
            let events = String::from_utf8(frame.to_vec()).unwrap();
            if events.contains(text) {
                return Some(events);
            }
        }
    };
    timeout(WAIT_TIMEOUT, reading).await.unwrap_or_else(|_| panic!("timed out waiting for {text}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_page_updates_until_shutdown() {
    let cluster = Cluster::with_config("").await;
    let mut stream = subscribe(&cluster, "dc1%2Fkv%2F%3Ffilter%3Dgree").await;
    assert_eq!(stream.headers()["content-type"], "text/event-stream");
    let first = read_until(&mut stream, "id=\"list\"").await.unwrap();
    assert!(!first.contains("greeting"));
    read_until(&mut stream, "event: beat").await.unwrap();
    cluster.put("/v1/kv/other", "1").await;
    cluster.put("/v1/kv/greeting", "hello").await;
    let events = read_until(&mut stream, "greeting").await.unwrap();
    assert!(events.starts_with("event: part\ndata: <") && !events.contains("other"), "{events}");
    assert_eq!(subscribe(&cluster, "dc2%2Fkv%2F").await.status(), 404);
    cluster.agent.shutdown().await;
    assert_eq!(read_until(&mut stream, "never").await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn open_pages_share_one_fresh_result() {
    let cluster = Cluster::with_config("").await;
    let query = || ui::Page::parse("dc1/kv/", "").unwrap();
    let server = cluster.agent.server().unwrap();
    let first = server.cached_result(&query()).unwrap();
    for _ in 0..10 {
        assert!(Arc::ptr_eq(&first, &server.cached_result(&query()).unwrap()));
    }
    for number in 0..50 {
        let key = format!("key-{number}-");
        cluster.put(&format!("/v1/kv/{key}"), "1").await;
        assert!(cluster.get("/ui/dc1/kv/").await.body.contains(&key));
    }
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn page_uses_header_token_and_ignores_query_token() {
    let acl = AclCluster::start().await;
    acl.put("/v1/kv/greeting", json!("hello")).await;
    let page = "/ui/dc1/kv/greeting/edit";
    let full = acl.get(page).await;
    assert!(full.status == 200 && full.body.contains("hello"), "{full:?}");
    assert!(full.body.contains("Bootstrap Token (Global Management)"), "{}", full.body);
    let rules = json!({"Name": "p", "Rules": "key \"greeting\" { policy = \"read\" }"});
    acl.put("/v1/acl/policy", rules).await;
    let token = acl.put("/v1/acl/token", json!({"Policies": [{"Name": "p"}]})).await;
    let secret = token["SecretID"].as_str().unwrap();
    let limited = acl.call_as(secret, "GET", page, &Value::Null).await;
    assert!(limited.body.contains("Needs <code>key:write on &#34;greeting&#34;</code>"));
    for address in [page.to_owned(), format!("{page}?token={secret}")] {
        let rejected = acl.cluster.get(&address).await;
        assert_eq!((rejected.status, &*rejected.headers["cache-control"]), (403, "no-store"));
        assert!(rejected.body.contains("This page cannot be shown"), "{}", rejected.body);
        assert!(!rejected.body.contains("hello") && !rejected.body.contains(secret));
    }
    let unknown = acl.call_as("unknown", "GET", "/ui/dc1/services", &Value::Null).await;
    assert_eq!(unknown.status, 200);
    assert!(unknown.body.contains("Your token is no longer valid."), "{}", unknown.body);
    acl.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn update_stream_ends_when_token_is_deleted() {
    let acl = AclCluster::start().await;
    let rules = json!({"Name": "p", "Rules": "key_prefix \"\" { policy = \"read\" }"});
    acl.put("/v1/acl/policy", rules).await;
    let token = acl.put("/v1/acl/token", json!({"Policies": [{"Name": "p"}]})).await;
    let (secret, accessor) = (token["SecretID"].as_str().unwrap(), &token["AccessorID"]);
    let mut stream = subscribe_as(secret, &acl.cluster, "dc1%2Fkv%2F").await;
    acl.put("/v1/kv/greeting", json!("hello")).await;
    read_until(&mut stream, "greeting").await.unwrap();
    let path = format!("/v1/acl/token/{}", accessor.as_str().unwrap());
    acl.put(&path, json!({"Description": "without rights"})).await;
    let hidden = read_until(&mut stream, "This page needs key:read.").await.unwrap();
    assert!(!hidden.contains("greeting"), "{hidden}");
    acl.call("DELETE", &path, Value::Null).await;
    assert_eq!(read_until(&mut stream, "never").await, None);
    assert_eq!(subscribe_as(secret, &acl.cluster, "dc1%2Fkv%2F").await.status(), 403);
    acl.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn serves_oidc_callback_at_consul_path() {
    let acl = AclCluster::start().await;
    let page = acl.cluster.get("/ui/oidc/callback?code=only-once&state=s").await;
    assert!(page.status == 200 && page.body.contains("data-login"), "{page:?}");
    assert!(!page.body.contains("only-once"), "{}", page.body);
    acl.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn start_page_is_in_a_tenancy_that_the_token_can_read() {
    let acl = AclCluster::start().await;
    acl.put("/v1/partition", json!({"Name": "finance"})).await;
    acl.put("/v1/namespace?partition=finance", json!({"Name": "billing"})).await;
    let provisional = "/ui/dc1/services?start";
    assert_eq!(acl.cluster.get("/ui/").await.headers["location"], provisional);
    assert_eq!(acl.cluster.get(provisional).await.status, 200);
    let billing = "/ui/_finance/~billing/dc1/services";
    let read = r#"service "api" { policy = "read" }"#;
    let nested = format!(r#"partition "finance" {{ namespace "billing" {{ {read} }} }}"#);
    for (tenancy, rules, home) in [
        ("partition=finance", read, "/ui/_finance/dc1/services"),
        ("partition=finance&ns=billing", read, billing),
        ("partition=default", nested.as_str(), billing),
    ] {
        let policy = json!({"Name": "p", "Rules": rules});
        let policy = acl.put(&format!("/v1/acl/policy?{tenancy}"), policy).await;
        let token = json!({"Policies": [{"ID": policy["ID"]}]});
        let token = acl.put(&format!("/v1/acl/token?{tenancy}"), token).await;
        let secret = token["SecretID"].as_str().unwrap();
        for path in ["/ui/", provisional] {
            let response = acl.call_as(secret, "GET", path, &Value::Null).await;
            assert_eq!(response.headers["location"], home, "{tenancy}");
        }
    }
    assert_eq!(acl.get("/ui/").await.headers["location"], "/ui/dc1/services");
    assert_eq!(acl.get(&format!("{billing}?start")).await.headers["location"], billing);
    acl.cluster.agent.shutdown().await;
}
