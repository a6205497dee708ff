//! Tests the web UI's diagnostic reports, search and tenancy checks at the HTTP level.

use serde_json::{Value, json};

use crate::{acl::AclCluster, cluster::Cluster};

#[tokio::test(flavor = "multi_thread")]
async fn consul_bookmarks_open_and_unknown_tenancies_do_not() {
    let cluster = Cluster::with_config("").await;
    for (path, status, text) in [
        ("/ui/dc1/overview/server-status", 200, "<h1>Overview</h1>"),
        ("/ui/dc1/changes", 200, "<h1>Changes</h1>"),
        ("/ui/settings", 200, "<h1>Settings</h1>"),
        ("/ui/_nosuch/dc1/services", 404, "There is no partition"),
        ("/ui/~nosuch/dc1/services", 404, "There is no namespace"),
    ] {
        let page = cluster.get(path).await;
        assert!(page.status == status && page.body.contains(text), "{path}: {page:?}");
    }
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_need_the_permissions_of_their_endpoints() {
    let acl = AclCluster::start().await;
    let token = acl.put("/v1/acl/token", json!({})).await;
    let secret = token["SecretID"].as_str().unwrap();
    for kind in ["servers", "doctor"] {
        let path = format!("/ui/dc1/overview?report={kind}");
        assert!(acl.cluster.get(&path).await.body.contains("<title>Log in"));
        let denied = acl.call_as(secret, "GET", &path, &Value::Null).await.body;
        assert!(denied.contains("could not run") && denied.contains("operator:read"), "{denied}");
        let allowed = acl.get(&path).await.body;
        assert!(allowed.contains(&format!("report-{kind}-age")), "{allowed}");
        assert!(!allowed.contains("could not run"), "{allowed}");
    }
    let start =
        acl.call_as(secret, "GET", "/ui/dc1/services?report=doctor", &Value::Null).await.body;
    assert!(start.contains("Not checked: access") && !start.contains("could not run"), "{start}");
    acl.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_and_search_honor_blocked_endpoints() {
    let config = r#"http_config { block_endpoints = ["/v1/operator/doctor", "/v1/kv",
        "/v1/operator/changes"] }"#;
    let cluster = Cluster::with_config(config).await;
    let doctor = cluster.get("/ui/dc1/overview?report=doctor").await.body;
    assert!(doctor.contains("could not run: Endpoint is blocked"), "{doctor}");
    assert_eq!(cluster.get("/ui/dc1/changes").await.status, 403);
    let search = cluster.get("/ui/dc1/search?filter=a").await;
    assert!(search.status == 200 && search.body.contains("Keys were not searched"), "{search:?}");
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_page_omits_the_differences_of_blocked_entries() {
    let config = r#"http_config { block_endpoints = ["/v1/config/service-defaults/vault"] }"#;
    let cluster = Cluster::with_config(config).await;
    for name in ["vault", "web"] {
        let meta = json!({"owner": format!("team-{name}")});
        let entry = json!({"Kind": "service-defaults", "Name": name, "Meta": meta});
        assert_eq!(cluster.put("/v1/config", &entry.to_string()).await.status, 200);
    }
    let page = cluster.get("/ui/dc1/changes").await.body;
    assert!(page.contains("team-web") && !page.contains("team-vault"), "{page}");
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn call_report_is_not_served_from_the_page_cache() {
    let acl = AclCluster::start().await;
    let page = "/ui/dc1/call?source=web&destination=api";
    let checked = format!("{page}&report=call");
    assert!(acl.get(page).await.body.contains("Waiting for the checks"));
    let report = acl.get(&checked).await.body;
    assert!(report.contains("No. The call fails"), "{report}");
    assert!(acl.get(page).await.body.contains("Waiting for the checks"));
    acl.cluster.agent.shutdown().await;
}
