//! Tests for the output and API requests of `consul acl`, `login` and `logout`.

use serde_json::{Value, json};

use crate::run::{CliRunner, failure, success};
use crate::server::{MockResponse, MockServer};

const ACCESSOR_ID: &str = "94b12e1e-29fe-3f7b-ce97-cf4014fcc1d8";
const POLICY_ID: &str = "36e57907-f5e9-7ffe-863d-de8ee3532842";

fn policy_json() -> Value {
    json!({
        "ID": POLICY_ID,
        "Name": "cli-p",
        "Description": "d",
        "Rules": "key_prefix \"app/\" {\n  policy = \"read\"\n}\n",
        "Datacenters": ["dc1"],
        "Hash": "8p9WFmK8kWbneIFUQVUnmCLnaVJ2TDNUh7yhINEyLX0=",
        "CreateIndex": 828,
        "ModifyIndex": 828,
    })
}

fn token_json() -> Value {
    json!({
        "AccessorID": ACCESSOR_ID,
        "SecretID": "66fa7136-e69b-5281-be8c-b239b795a6e8",
        "Description": "cli",
        "Policies": [{"ID": POLICY_ID, "Name": "cli-p"}],
        "ServiceIdentities": [{"ServiceName": "web"}],
        "NodeIdentities": [{"NodeName": "n1", "Datacenter": "dc1"}],
        "TemplatedPolicies": [{"TemplateID": "x", "TemplateName": "builtin/dns"}],
        "Local": true,
        "ExpirationTime": "2026-12-18T16:32:49.066349608Z",
        "CreateTime": "2026-12-18T15:32:49.066349608Z",
        "Hash": "AA==",
        "CreateIndex": 5,
        "ModifyIndex": 5,
    })
}

const TOKEN_OUTPUT: &str = "\
AccessorID:       94b12e1e-29fe-3f7b-ce97-cf4014fcc1d8
SecretID:         66fa7136-e69b-5281-be8c-b239b795a6e8
Description:      cli
Local:            true
Create Time:      2026-12-18 15:32:49.066349608 +0000 UTC
Expiration Time:  2026-12-18 16:32:49.066349608 +0000 UTC
Policies:
   36e57907-f5e9-7ffe-863d-de8ee3532842 - cli-p
Service Identities:
   web (Datacenters: all)
Node Identities:
   n1 (Datacenter: dc1)
Templated Policies:
   builtin/dns
      Datacenters: all

";

#[test]
fn policy_read_by_name_prints_hex_hash() {
    let server = MockServer::start(vec![
        MockResponse::get("/v1/acl/policy/name/cli-p", policy_json()),
        MockResponse::new("GET", "/v1/acl/policy/name/absent", 404, "no"),
    ]);
    let run = CliRunner::against(&server);
    let expected = "\
ID:           36e57907-f5e9-7ffe-863d-de8ee3532842
Name:         cli-p
Description:  d
Datacenters:  dc1
Hash:         f29f561662bc9166e77881544155279822e76952764c335487bca120d1322d7d
Create Index: 828
Modify Index: 828
Rules:
key_prefix \"app/\" {
  policy = \"read\"
}

";
    let read = run.consul(&["acl", "policy", "read", "-name", "cli-p", "-meta"]);
    assert_eq!(read, success(expected));
    let absent = run.consul(&["acl", "policy", "read", "-name", "absent"]);
    assert_eq!(absent, failure(1, "Error policy not found: absent\n"));
}

#[test]
fn token_create_sends_flag_values() {
    let server = MockServer::start(vec![MockResponse::put("/v1/acl/token", token_json())]);
    let line = "acl token create -description cli -policy-name cli-p -service-identity web \
                -service-identity api:dc1,dc2 -node-identity n1:dc1 -templated-policy builtin/node \
                -var name:n2 -expires-ttl 1h -local";
    let outcome = CliRunner::against(&server).consul(&line.split_whitespace().collect::<Vec<_>>());
    assert_eq!(outcome, success(TOKEN_OUTPUT));
    let request = server.requests()[0].json();
    let services = json!([
        {"ServiceName": "web"},
        {"ServiceName": "api", "Datacenters": ["dc1", "dc2"]},
    ]);
    assert_eq!(request["ServiceIdentities"], services);
    let templates = json!([{"TemplateName": "builtin/node", "TemplateVariables": {"name": "n2"}}]);
    assert_eq!(request["TemplatedPolicies"], templates);
    assert_eq!(request["ExpirationTTL"], json!(3_600_000_000_000_i64));
    let without_grants = CliRunner::against(&server).consul(&["acl", "token", "create"]);
    assert!(
        without_grants.exit == 1 && without_grants.stderr.contains("at least once"),
        "{without_grants:?}"
    );
}

/// An update must preserve the token fields that no flag changes. This is a known pitfall (acl/A-38
/// in `tests/inventory/acl.md`).
#[test]
fn token_update_appends_and_keeps_other_fields() {
    let path = format!("/v1/acl/token/{ACCESSOR_ID}");
    let server = MockServer::start(vec![
        MockResponse::get("/v1/acl/tokens", json!([token_json()])),
        MockResponse::get(&path, token_json()),
        MockResponse::put(&path, token_json()),
    ]);
    let line = ["acl", "token", "update", "-accessor-id", "94b1", "-append-policy-name", "more"];
    assert_eq!(CliRunner::against(&server).consul(&line), success(TOKEN_OUTPUT));
    let request = server.requests().last().unwrap().json();
    assert_eq!(request["Policies"], json!([{"ID": POLICY_ID, "Name": "cli-p"}, {"Name": "more"}]));
    for field in ["ServiceIdentities", "NodeIdentities", "TemplatedPolicies"] {
        assert_eq!(request[field], token_json()[field]);
    }
}

#[test]
fn prints_agent_warnings_for_auth_methods() {
    let stored = json!({"Name": "m", "Type": "jwt", "Config": {}});
    let path = "/v1/acl/auth-method";
    let server = MockServer::start(vec![
        MockResponse::put(path, stored.clone()).warning("set MaxTokenTTL"),
        MockResponse::get(&format!("{path}/m"), stored.clone()),
        MockResponse::put(&format!("{path}/m"), stored).warning("set MaxTokenTTL"),
    ]);
    for line in ["create -type jwt", "update"] {
        let line = format!("acl auth-method {line} -name m");
        let outcome = CliRunner::against(&server).consul(&line.split(' ').collect::<Vec<_>>());
        assert_eq!((outcome.exit, &*outcome.stderr), (0, "Warning: set MaxTokenTTL\n"), "{line}");
    }
}

#[test]
fn json_uses_consul_field_order() {
    let server = MockServer::start(vec![MockResponse::get("/v1/acl/token/self", token_json())]);
    let outcome =
        CliRunner::against(&server).consul(&["acl", "token", "read", "-self", "-format=json"]);
    let expected_start =
        "{\n    \"CreateIndex\": 5,\n    \"ModifyIndex\": 5,\n    \"AccessorID\": ";
    assert!(outcome.exit == 0 && outcome.stdout.starts_with(expected_start), "{outcome:?}");
}

#[test]
fn login_writes_secret_to_owner_only_file() {
    let server = MockServer::start(vec![
        MockResponse::post("/v1/acl/login", token_json()),
        MockResponse::new("POST", "/v1/acl/logout", 200, ""),
    ]);
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("bearer"), "jwt\n").unwrap();
    let run = CliRunner::against(&server)
        .directory(directory.path().to_owned())
        .variable("CONSUL_HTTP_TOKEN", "old");
    let line = "login -method m -bearer-token-file bearer -token-sink-file sink -meta a=b";
    assert_eq!(run.consul(&line.split(' ').collect::<Vec<_>>()), success(""));
    let sink = directory.path().join("sink");
    assert_eq!(std::fs::read_to_string(&sink).unwrap(), token_json()["SecretID"].as_str().unwrap());
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt;
        assert_eq!(std::fs::metadata(&sink).unwrap().permissions().mode() & 0o777, 0o600);
    }
    let request = &server.requests()[0];
    assert_eq!(
        request.json(),
        json!({"AuthMethod": "m", "BearerToken": "jwt", "Meta": {"a": "b"}})
    );
    assert_eq!(request.headers.get("x-consul-token"), None);
    assert_eq!(run.consul(&["logout", "-token-file", "sink"]), success(""));
    let missing = run.consul(&["login", "-method", "m", "-token-sink-file", "sink"]);
    assert_eq!(missing, failure(1, "Missing required '-bearer-token-file' flag\n"));
}

#[test]
fn previews_templated_policy_from_file() {
    let preview = "/v1/acl/templated-policy/preview/builtin/service";
    let server = MockServer::start(vec![MockResponse::post(preview, policy_json())]);
    let directory = tempfile::tempdir().unwrap();
    let text = "TemplatedPolicy \"builtin/service\" {\n  Name = \"api\"\n}\n";
    std::fs::write(directory.path().join("t.hcl"), text).unwrap();
    let run = CliRunner::against(&server).directory(directory.path().to_owned());
    let outcome = run.consul(&["acl", "templated-policy", "preview", "-file", "t.hcl"]);
    assert_eq!(outcome.exit, 0, "{outcome:?}");
    assert_eq!(server.requests()[0].json(), json!({"Name": "api"}));
}

#[test]
fn missing_flag_error_omits_help_page() {
    let server = MockServer::start(Vec::new());
    let outcome = CliRunner::against(&server).consul(&["acl", "policy", "create"]);
    assert_eq!((outcome.exit, &*outcome.stderr), (1, "Missing required '-name' flag\n"));
}

#[test]
fn accepts_builtin_policy_name_as_id() {
    let server = MockServer::start(vec![MockResponse::put("/v1/acl/role", json!({"Name": "r"}))]);
    let ids = ["-policy-id=global-management", "-policy-id=builtin/global-read-only"];
    let outcome =
        CliRunner::against(&server).consul(&["acl", "role", "create", "-name=r", ids[0], ids[1]]);
    assert_eq!(outcome.exit, 0, "{outcome:?}");
    let link = |last: u8| json!({"ID": format!("00000000-0000-0000-0000-00000000000{last}")});
    assert_eq!(server.requests()[0].json()["Policies"], json!([link(1), link(2)]));
}

#[test]
fn auth_method_create_sends_and_prints_a_namespace_rule() {
    let rules = json!([{"Selector": "value.a==b", "BindNamespace": "team"}]);
    let method = json!({"Name": "m", "Type": "jwt", "NamespaceRules": rules, "Config": {}});
    let server = MockServer::start(vec![MockResponse::put("/v1/acl/auth-method", method)]);
    let line = "acl auth-method create -name m -type jwt -namespace-rule-selector value.a==b";
    let mut args: Vec<_> = line.split(' ').collect();
    let error = "'-namespace-rule-selector' requires '-namespace-rule-bind-namespace'\n";
    assert_eq!(CliRunner::against(&server).consul(&args), failure(1, error));
    args.push("-namespace-rule-bind-namespace=team");
    let outcome = CliRunner::against(&server).consul(&args);
    assert!(outcome.stdout.contains("   BindNamespace: team\n"), "{outcome:?}");
    assert_eq!(server.requests()[0].json()["NamespaceRules"], rules);
}
