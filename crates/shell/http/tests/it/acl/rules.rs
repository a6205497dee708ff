//! Tests that mistakes in policies and tokens cause an error or a warning, and never grant extra
//! permissions.

use http::Request;
use http_body_util::{BodyExt, Full};
use serde_json::{Value, json};

use super::AclCluster;

#[tokio::test(flavor = "multi_thread")]
async fn rejects_unlabelled_rule_and_warns_on_misspelled_rule() {
    let acl = AclCluster::start().await;
    let policy = |rules: &str| json!({"Name": "p", "Rules": rules});
    let unlabelled = policy(r#"service_prefix { name = "web" policy = "write" }"#);
    let rejected = acl.call("PUT", "/v1/acl/policy", unlabelled).await;
    assert_ne!(rejected.status, 200);
    assert!(rejected.body.contains("At 1:1: service_prefix has no label"), "{rejected:?}");

    let misspelt = policy(r#"key_prefx "secret/" { policy = "deny" }"#);
    let created = acl.call("PUT", "/v1/acl/policy", misspelt).await;
    let path = format!("/v1/acl/policy/{}", created.json()["ID"].as_str().unwrap());
    for response in [created, acl.get(&path).await, acl.get("/v1/acl/policy/name/p").await] {
        assert!(response.headers["x-consul-warning"].contains("\"key_prefx\""), "{response:?}");
    }
    let fixed = acl.call("PUT", &path, policy(r#"key_prefix "" { policy = "deny" }"#)).await;
    assert_eq!((fixed.status, fixed.headers.get("x-consul-warning")), (200, None));
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_empty_token_expiration() {
    let acl = AclCluster::start().await;
    for field in ["ExpirationTTL", "ExpirationTime"] {
        let empty = acl.call("PUT", "/v1/acl/token", json!({field: ""})).await;
        assert!(empty.status == 400 && empty.body.contains(field), "{empty:?}");
        let token = acl.put("/v1/acl/token", json!({field: null})).await;
        assert_eq!(token["ExpirationTime"], Value::Null);
    }
    let method = json!({"Name": "m", "Type": "jwt", "MaxTokenTTL": ""});
    let empty = acl.call("PUT", "/v1/acl/auth-method", method).await;
    assert!(empty.status == 400 && empty.body.contains("MaxTokenTTL"), "{empty:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn warns_when_intention_write_ignores_jwt() {
    let acl = AclCluster::start().await;
    let path = "/v1/connect/intentions/exact?source=web&destination=db";
    let body = json!({"Action": "allow", "JWT": {"Providers": [{"Name": "okta"}]}});
    let written = acl.call("PUT", path, body).await;
    assert!(written.headers["x-consul-warning"].starts_with("JWT is ignored"), "{written:?}");
    let written = acl.call("PUT", path, json!({"Action": "allow", "JWT": null})).await;
    assert_eq!((written.status, written.headers.get("x-consul-warning")), (200, None));
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_intention_source_with_empty_peer() {
    let acl = AclCluster::start().await;
    let path = "/v1/connect/intentions/exact?source=peer:/web&destination=db";
    assert_eq!(acl.call("PUT", path, json!({"Action": "allow"})).await.status, 400);
    assert_eq!(acl.get("/v1/connect/intentions").await.json(), json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_malformed_namespace_defaults() {
    let acl = AclCluster::start().await;
    for acls in [
        json!({"PolicyDefault": [{"Name": "denies"}]}),
        json!({"PolicyDefaults": {"Name": "denies"}}),
        json!({"PolicyDefaults": ["denies"]}),
        json!({"RoleDefaults": [{"Nmae": "denies"}]}),
    ] {
        let body = json!({"Name": "team", "ACLs": acls});
        let rejected = acl.call("PUT", "/v1/namespace", body).await;
        assert!(rejected.status == 400 && rejected.body.contains("ACLs."), "{rejected:?}");
    }
    let acls = json!({"PolicyDefaults": [{"ID": "", "Name": "denies"}], "RoleDefaults": null});
    acl.put("/v1/namespace", json!({"Name": "team", "ACLs": acls})).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_restore_warns_about_invalid_policies() {
    let acl = AclCluster::start().await;
    acl.put("/v1/acl/policy", json!({"Name": "typo", "Rules": "peerings = \"deny\""})).await;
    let request = |method: &str| {
        let request = Request::builder().method(method).uri("/v1/snapshot");
        request.header("x-consul-token", &acl.secret)
    };
    let saved = acl.cluster.api.respond(request("GET").body(Full::default()).unwrap()).await;
    let archive = saved.into_body().collect().await.unwrap().to_bytes();
    let restored = acl.cluster.send(request("PUT").body(Full::from(archive)).unwrap()).await;
    assert!(restored.headers["x-consul-warning"].contains("the policy \"typo\""), "{restored:?}");
}
