//! Tests the ACL endpoints against responses and errors recorded from Consul.

mod login;
mod rules;

use http::Request;
use http_body_util::Full;
use serde_json::{Value, json};

use crate::cluster::{Answer, Cluster};

/// A cluster with ACLs enabled, and the secret of its management token.
pub(super) struct Guarded {
    pub(super) cluster: Cluster,
    secret: String,
}

impl Guarded {
    pub(super) async fn start() -> Self {
        let cluster = Cluster::guarded().await;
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
    ) -> Answer {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = Request::builder().method(method).uri(path);
        let request = request.header("X-Consul-Token", secret).body(Full::from(body));
        self.cluster.send(request.unwrap()).await
    }

    pub(super) async fn call(&self, method: &str, path: &str, body: Value) -> Answer {
        self.call_as(&self.secret, method, path, &body).await
    }

    /// Sends a `PUT` and asserts that it succeeds.
    pub(super) async fn put(&self, path: &str, body: Value) -> Value {
        let answer = self.call("PUT", path, body).await;
        assert_eq!(answer.status, 200, "{path}: {answer:?}");
        answer.json()
    }

    pub(super) async fn get(&self, path: &str) -> Answer {
        self.call("GET", path, Value::Null).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bootstrap_succeeds_only_once() {
    let guarded = Guarded::start().await;
    let again = guarded.cluster.put("/v1/acl/bootstrap", "").await;
    assert_eq!(again.status, 403);
    let text = "Permission denied: ACL bootstrap no longer allowed (reset index: ";
    assert!(again.body.starts_with(text), "{again:?}");
    let mut tokens = guarded.get("/v1/acl/tokens").await;
    // The leader creates the anonymous token after its election, so it may not exist yet.
    for _ in 0..10 {
        if !tokens.body.contains("Anonymous Token") {
            let path = format!("/v1/acl/tokens?index={}&wait=1m", tokens.index());
            tokens = guarded.get(&path).await;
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
    let own = guarded.get("/v1/acl/token/self").await.json();
    assert_eq!(own["Description"], "Bootstrap Token (Global Management)");
    guarded.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_and_role_crud() {
    let guarded = Guarded::start().await;
    let rules = "node_prefix \"\" { policy = \"read\" }";
    let body =
        json!({"Name": "p1", "Description": "first", "Rules": rules, "Datacenters": ["dc1"]});
    let policy = guarded.put("/v1/acl/policy", body).await;
    assert_eq!((&policy["Rules"], &policy["CreateIndex"]), (&json!(rules), &policy["ModifyIndex"]));
    let id = policy["ID"].as_str().unwrap();
    let path = format!("/v1/acl/policy/{id}");
    assert_eq!(guarded.get(&path).await.json(), policy);
    assert_eq!(guarded.get("/v1/acl/policy/name/p1").await.json(), policy);
    let listed = guarded.get("/v1/acl/policies").await.json();
    let names: Vec<&Value> = listed.as_array().unwrap().iter().map(|one| &one["Name"]).collect();
    assert_eq!(names, ["builtin/global-read-only", "global-management", "p1"]);
    assert_eq!((listed[2].get("Rules"), &listed[0]["Datacenters"]), (None, &Value::Null));

    for (body, status, text) in [
        (json!({"Name": "p1"}), 500, "Invalid Policy: A Policy with Name \"p1\" already exists"),
        (json!({}), 500, "Invalid Policy: no Name is set"),
        (json!({"Name": "x", "Rules": "acl = \"list\""}), 500, "Invalid acl policy: \"list\""),
        (json!({"ID": id, "Name": "x"}), 400, "Cannot specify the ID when creating a new policy"),
    ] {
        let refused = guarded.call("PUT", "/v1/acl/policy", body).await;
        assert_eq!(refused.error(), (status, text));
    }
    let builtin = "/v1/acl/policy/00000000-0000-0000-0000-000000000001";
    let refused = guarded.call("PUT", builtin, json!({"Name": "renamed", "Rules": ""})).await;
    let text = "Changing the Rules for the builtin global-management policy is not permitted";
    assert_eq!(refused.error(), (500, text));
    let refused = guarded.call("DELETE", builtin, Value::Null).await;
    let text = "Delete operation not permitted on the builtin global-management policy";
    assert_eq!(refused.error(), (500, text));

    let role = json!({
        "Name": "r1",
        "Policies": [{"Name": "p1"}],
        "NodeIdentities": [{"NodeName": "n1", "Datacenter": "dc1"}],
        "TemplatedPolicies": [{"TemplateName": "builtin/dns"}],
    });
    let role = guarded.put("/v1/acl/role", role).await;
    assert_eq!(role["Policies"], json!([{"ID": id, "Name": "p1"}]));
    let template = json!([{
        "TemplateID": "00000000-0000-0000-0000-000000000005",
        "TemplateName": "builtin/dns",
    }]);
    assert_eq!(role["TemplatedPolicies"], template);
    let by_policy = guarded.get(&format!("/v1/acl/roles?policy={id}")).await.json();
    assert_eq!(by_policy.as_array().unwrap().len(), 1);

    assert_eq!(guarded.call("DELETE", &path, Value::Null).await.body, "true");
    assert_eq!(guarded.get("/v1/acl/role/name/r1").await.json().get("Policies"), None);
    let absent = guarded.get(&path).await;
    assert_eq!(absent.error(), (404, "Requested policy does not exist: ACL not found"));
    let absent = guarded.call("DELETE", &path, Value::Null).await;
    assert_eq!(absent.error(), (404, "Cannot find policy to delete"));
    guarded.cluster.agent.shutdown().await;
}

/// acl/A-38
#[tokio::test(flavor = "multi_thread")]
async fn token_crud_and_clone() {
    let guarded = Guarded::start().await;
    let body = json!({
        "Description": "all",
        "ServiceIdentities": [{"ServiceName": "web"}],
        "TemplatedPolicies": [
            {"TemplateName": "builtin/service", "TemplateVariables": {"Name": "api"}}
        ],
        "ExpirationTTL": "1h",
    });
    let token = guarded.put("/v1/acl/token", body).await;
    assert_eq!(token["TemplatedPolicies"][0]["TemplateVariables"], json!({"name": "api"}));
    assert!(token["ExpirationTime"].is_string() && token["Local"] == false);
    let accessor = token["AccessorID"].as_str().unwrap();
    let path = format!("/v1/acl/token/{accessor}");
    let own = guarded.call_as(
        token["SecretID"].as_str().unwrap(),
        "GET",
        "/v1/acl/token/self",
        &Value::Null,
    );
    assert_eq!(own.await.json(), token);
    let both = guarded.call("GET", "/v1/acl/tokens?servicename=api&role=r", Value::Null).await;
    assert!(both.error().1.starts_with("can only filter by one of"), "{both:?}");
    let named = guarded.get("/v1/acl/tokens?servicename=api").await.json();
    assert_eq!(named.as_array().unwrap().len(), 1);

    let refused = |body: Value| guarded.call("PUT", &path, body);
    for (body, text) in [
        (json!({"Local": true}), format!("Cannot toggle local mode of {accessor}")),
        (json!({"ExpirationTTL": "2h"}), format!("Cannot change expiration time of {accessor}")),
        (json!({"AuthMethod": "x"}), format!("Cannot change AuthMethod of {accessor}")),
        (
            json!({"SecretID": "ee8b8e42-6dce-41be-ba61-93bc2a8822e6"}),
            "Changing a token's SecretID is not permitted".to_owned(),
        ),
    ] {
        assert_eq!(refused(body).await.error(), (500, &*text));
    }
    let changed = guarded.put(&path, json!({"Description": "changed"})).await;
    assert_eq!(
        (&changed["Description"], changed.get("ServiceIdentities")),
        (&json!("changed"), None)
    );
    assert_eq!(changed["ExpirationTime"], token["ExpirationTime"]);
    let copy = guarded.put(&format!("{path}/clone"), json!({})).await;
    assert_eq!(copy["Description"], "changed");
    assert!(copy["SecretID"] != token["SecretID"] && copy["AccessorID"] != token["AccessorID"]);

    let expanded = guarded.get(&format!("{path}?expanded=true")).await.json();
    assert_eq!(expanded["AgentACLDefaultPolicy"], "deny");
    assert_eq!(guarded.call("DELETE", &path, Value::Null).await.body, "true");
    let absent = guarded.get(&path).await;
    assert_eq!(absent.error(), (403, "token does not exist: ACL not found"));
    let own = guarded.get("/v1/acl/token/self").await.json();
    let own = format!("/v1/acl/token/{}", own["AccessorID"].as_str().unwrap());
    let refused = guarded.call("DELETE", &own, Value::Null).await;
    let text = "Deletion of the request's authorization token is not permitted";
    assert_eq!(refused.error(), (500, text));
    guarded.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_and_previews_templated_policies() {
    let guarded = Guarded::start().await;
    let all = guarded.get("/v1/acl/templated-policies").await.json();
    assert_eq!(all.as_object().unwrap().len(), 6);
    let one = guarded.get("/v1/acl/templated-policy/name/builtin/service").await.json();
    assert!(one["Template"].as_str().unwrap().contains("service \"{{.Name}}-sidecar-proxy\""));
    let preview = "/v1/acl/templated-policy/preview/builtin/service";
    let policy = guarded.call("POST", preview, json!({"Name": "web"})).await.json();
    assert!(policy["Rules"].as_str().unwrap().contains("service \"web-sidecar-proxy\""));
    let refused = guarded.call("POST", preview, json!({"Name": "Web"})).await;
    assert!(refused.status == 400 && refused.body.contains("identity \"Web\""), "{refused:?}");
    let unknown = guarded.get("/v1/acl/templated-policy/name/nope").await;
    assert_eq!(unknown.error(), (400, "Invalid templated policy Name: nope"));
    guarded.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_stats_report_acls_enabled() {
    let guarded = Guarded::start().await;
    assert_eq!(guarded.get("/v1/agent/self").await.json()["Stats"]["consul"]["acl"], "enabled");
    guarded.cluster.agent.shutdown().await;
}
