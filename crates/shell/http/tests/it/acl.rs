//! Tests the ACL endpoints against responses and errors recorded from Consul.

mod login;
mod partitions;
mod rules;

use http::Request;
use http_body_util::Full;
use serde_json::{Value, json};

use crate::cluster::{Cluster, TestResponse};

/// A cluster with ACLs enabled, and the secret of its management token.
pub(super) struct AclCluster {
    pub(super) cluster: Cluster,
    secret: String,
}

impl AclCluster {
    pub(super) async fn start() -> Self {
        let cluster = Cluster::with_acls().await;
        let first = cluster.put("/v1/acl/bootstrap", "").await;
        let first = first.json();
        assert_eq!(first["ID"], first["SecretID"]);
        Self { cluster, secret: first["SecretID"].as_str().unwrap().to_owned() }
    }

    /// Sends a request with the given token secret.
    pub(super) async fn call_as(
        &self,
        secret: &str,
        method: &str,
        path: &str,
        body: &Value,
    ) -> TestResponse {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = Request::builder().method(method).uri(path);
        let request = request.header("X-Consul-Token", secret).body(Full::from(body));
        self.cluster.send(request.unwrap()).await
    }

    pub(super) async fn call(&self, method: &str, path: &str, body: Value) -> TestResponse {
        self.call_as(&self.secret, method, path, &body).await
    }

    /// Sends a `PUT` and asserts that it succeeds.
    pub(super) async fn put(&self, path: &str, body: Value) -> Value {
        let response = self.call("PUT", path, body).await;
        assert_eq!(response.status, 200, "{path}: {response:?}");
        response.json()
    }

    pub(super) async fn get(&self, path: &str) -> TestResponse {
        self.call("GET", path, Value::Null).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bootstrap_succeeds_only_once() {
    let acl = AclCluster::start().await;
    let again = acl.cluster.put("/v1/acl/bootstrap", "").await;
    assert_eq!(again.status, 403);
    let text = "Permission denied: ACL bootstrap no longer allowed (reset index: ";
    assert!(again.body.starts_with(text), "{again:?}");
    let mut tokens = acl.get("/v1/acl/tokens").await;
    // The leader creates the anonymous token after its election, so wait until the token exists.
    for _ in 0..10 {
        if !tokens.body.contains("Anonymous Token") {
            let path = format!("/v1/acl/tokens?index={}&wait=1m", tokens.index());
            tokens = acl.get(&path).await;
        }
    }
    let tokens = tokens.json();
    let links =
        json!([{"ID": "00000000-0000-0000-0000-000000000001", "Name": "global-management"}]);
    let names: Vec<&str> = tokens
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|token| token["Description"].as_str())
        .collect();
    assert!(names.contains(&"Anonymous Token"), "{names:?}");
    assert!(tokens.as_array().unwrap().iter().any(|token| token["Policies"] == links));
    let self_token = acl.get("/v1/acl/token/self").await.json();
    assert_eq!(self_token["Description"], "Bootstrap Token (Global Management)");
    acl.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_and_role_crud() {
    let acl = AclCluster::start().await;
    let rules = "node_prefix \"\" { policy = \"read\" }";
    let body =
        json!({"Name": "p1", "Description": "first", "Rules": rules, "Datacenters": ["dc1"]});
    let policy = acl.put("/v1/acl/policy", body).await;
    assert_eq!((&policy["Rules"], &policy["CreateIndex"]), (&json!(rules), &policy["ModifyIndex"]));
    let id = policy["ID"].as_str().unwrap();
    let path = format!("/v1/acl/policy/{id}");
    assert_eq!(acl.get(&path).await.json(), policy);
    assert_eq!(acl.get("/v1/acl/policy/name/p1").await.json(), policy);
    let listed = acl.get("/v1/acl/policies").await.json();
    let names: Vec<&Value> =
        listed.as_array().unwrap().iter().map(|entry| &entry["Name"]).collect();
    assert_eq!(names, ["builtin/global-read-only", "global-management", "p1"]);
    assert_eq!((listed[2].get("Rules"), &listed[0]["Datacenters"]), (None, &Value::Null));

    for (body, status, text) in [
        (json!({"Name": "p1"}), 500, "Invalid Policy: A Policy with Name \"p1\" already exists"),
        (json!({}), 500, "Invalid Policy: no Name is set"),
        (json!({"Name": "x", "Rules": "acl = \"list\""}), 500, "Invalid acl policy: \"list\""),
        (json!({"ID": id, "Name": "x"}), 400, "Cannot specify the ID when creating a new policy"),
    ] {
        let rejected = acl.call("PUT", "/v1/acl/policy", body).await;
        assert_eq!(rejected.status_and_body(), (status, text));
    }
    let builtin = "/v1/acl/policy/00000000-0000-0000-0000-000000000001";
    let rejected = acl.call("PUT", builtin, json!({"Name": "renamed", "Rules": ""})).await;
    let text = "Changing the Rules for the builtin global-management policy is not permitted";
    assert_eq!(rejected.status_and_body(), (500, text));
    let rejected = acl.call("DELETE", builtin, Value::Null).await;
    let text = "Delete operation not permitted on the builtin global-management policy";
    assert_eq!(rejected.status_and_body(), (500, text));

    let role = json!({
        "Name": "r1",
        "Policies": [{"Name": "p1"}],
        "NodeIdentities": [{"NodeName": "n1", "Datacenter": "dc1"}],
        "TemplatedPolicies": [{"TemplateName": "builtin/dns"}],
    });
    let role = acl.put("/v1/acl/role", role).await;
    assert_eq!(role["Policies"], json!([{"ID": id, "Name": "p1"}]));
    let template = json!([{
        "TemplateID": "00000000-0000-0000-0000-000000000005",
        "TemplateName": "builtin/dns",
    }]);
    assert_eq!(role["TemplatedPolicies"], template);
    let by_policy = acl.get(&format!("/v1/acl/roles?policy={id}")).await.json();
    assert_eq!(by_policy.as_array().unwrap().len(), 1);

    assert_eq!(acl.call("DELETE", &path, Value::Null).await.body, "true");
    assert_eq!(acl.get("/v1/acl/role/name/r1").await.json().get("Policies"), None);
    let absent = acl.get(&path).await;
    assert_eq!(absent.status_and_body(), (404, "Requested policy does not exist: ACL not found"));
    let absent = acl.call("DELETE", &path, Value::Null).await;
    assert_eq!(absent.status_and_body(), (404, "Cannot find policy to delete"));
    acl.cluster.agent.shutdown().await;
}

/// Covers acl/A-38 in `tests/inventory/acl.md`.
#[tokio::test(flavor = "multi_thread")]
async fn token_crud_and_clone() {
    let acl = AclCluster::start().await;
    let body = json!({
        "Description": "all",
        "ServiceIdentities": [{"ServiceName": "web"}],
        "TemplatedPolicies": [
            {"TemplateName": "builtin/service", "TemplateVariables": {"Name": "api"}}
        ],
        "ExpirationTTL": "1h",
    });
    let token = acl.put("/v1/acl/token", body).await;
    assert_eq!(token["TemplatedPolicies"][0]["TemplateVariables"], json!({"name": "api"}));
    assert!(token["ExpirationTime"].is_string() && token["Local"] == false);
    let accessor = token["AccessorID"].as_str().unwrap();
    let path = format!("/v1/acl/token/{accessor}");
    let self_token =
        acl.call_as(token["SecretID"].as_str().unwrap(), "GET", "/v1/acl/token/self", &Value::Null);
    assert_eq!(self_token.await.json(), token);
    let both = acl.call("GET", "/v1/acl/tokens?servicename=api&role=r", Value::Null).await;
    assert!(both.status_and_body().1.starts_with("can only filter by one of"), "{both:?}");
    let filtered = acl.get("/v1/acl/tokens?servicename=api").await.json();
    assert_eq!(filtered.as_array().unwrap().len(), 1);

    let rejected = |body: Value| acl.call("PUT", &path, body);
    for (body, text) in [
        (json!({"Local": true}), format!("Cannot toggle local mode of {accessor}")),
        (json!({"ExpirationTTL": "2h"}), format!("Cannot change expiration time of {accessor}")),
        (json!({"AuthMethod": "x"}), format!("Cannot change AuthMethod of {accessor}")),
        (
            json!({"SecretID": "ee8b8e42-6dce-41be-ba61-93bc2a8822e6"}),
            "Changing a token's SecretID is not permitted".to_owned(),
        ),
    ] {
        assert_eq!(rejected(body).await.status_and_body(), (500, &*text));
    }
    let changed = acl.put(&path, json!({"Description": "changed"})).await;
    assert_eq!(
        (&changed["Description"], changed.get("ServiceIdentities")),
        (&json!("changed"), None)
    );
    assert_eq!(changed["ExpirationTime"], token["ExpirationTime"]);
    let copy = acl.put(&format!("{path}/clone"), json!({})).await;
    assert_eq!(copy["Description"], "changed");
    assert!(copy["SecretID"] != token["SecretID"] && copy["AccessorID"] != token["AccessorID"]);

    let expanded = acl.get(&format!("{path}?expanded=true")).await.json();
    assert_eq!(expanded["AgentACLDefaultPolicy"], "deny");
    assert_eq!(acl.call("DELETE", &path, Value::Null).await.body, "true");
    let absent = acl.get(&path).await;
    assert_eq!(absent.status_and_body(), (403, "token does not exist: ACL not found"));
    let self_token = acl.get("/v1/acl/token/self").await.json();
    let self_token = format!("/v1/acl/token/{}", self_token["AccessorID"].as_str().unwrap());
    let rejected = acl.call("DELETE", &self_token, Value::Null).await;
    let text = "Deletion of the request's authorization token is not permitted";
    assert_eq!(rejected.status_and_body(), (500, text));
    acl.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_and_previews_templated_policies() {
    let acl = AclCluster::start().await;
    let all = acl.get("/v1/acl/templated-policies").await.json();
    assert_eq!(all.as_object().unwrap().len(), 6);
    let entry = acl.get("/v1/acl/templated-policy/name/builtin/service").await.json();
    assert!(entry["Template"].as_str().unwrap().contains("service \"{{.Name}}-sidecar-proxy\""));
    let preview = "/v1/acl/templated-policy/preview/builtin/service";
    let policy = acl.call("POST", preview, json!({"Name": "web"})).await.json();
    assert!(policy["Rules"].as_str().unwrap().contains("service \"web-sidecar-proxy\""));
    let rejected = acl.call("POST", preview, json!({"Name": "Web"})).await;
    assert!(rejected.status == 400 && rejected.body.contains("identity \"Web\""), "{rejected:?}");
    let unknown = acl.get("/v1/acl/templated-policy/name/nope").await;
    assert_eq!(unknown.status_and_body(), (400, "Invalid templated policy Name: nope"));
    acl.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_stats_report_acls_enabled() {
    let acl = AclCluster::start().await;
    assert_eq!(acl.get("/v1/agent/self").await.json()["Stats"]["consul"]["acl"], "enabled");
    acl.cluster.agent.shutdown().await;
}
