//! Plants a marker in every secret setting and stored field, and searches the outputs that promise
//! to omit secrets.

use base64::{Engine, engine::general_purpose::STANDARD};
use product_tests::hosts::{self, Host};
use serde_json::{Value, json};

const MARKER: &str = "MARK";

const SETTINGS: &str = r#"
log_level = "trace"
enable_debug = true
acl { tokens {
  default = "MARK-default"
  agent_recovery = "MARK-recovery"
  replication = "MARK-replication"
  config_file_service_registration = "MARK-registration"
} }
telemetry { circonus_api_token = "MARK-circonus" }
cloud { client_secret = "MARK-cloud" }
backup { command = "true MARK-backup" }
ui_config {
  metrics_provider = "prometheus"
  metrics_proxy {
    base_url = "http://user:MARK-metrics-url@127.0.0.1:9"
    add_headers = [{ name = "a", value = "MARK-metrics-header" }]
  }
}
watches = [{
  type = "key" key = "a" token = "MARK-watch" handler_type = "http"
  http_handler_config { path = "http://127.0.0.1:9/MARK-hook" header { a = ["MARK-hook-header"] } }
}]
service {
  name = "configured"
  token = "MARK-service"
  check {
    http = "http://user:MARK-check-url@127.0.0.1:9/"
    interval = "1s"
    header { a = ["MARK-check-header"] }
    body = "MARK-check-body"
  }
}
"#;

/// Commands whose output, or the files that they write to `out`, must have no secret.
const REPORTS: &[&str] = &[
    "debug -duration 1s -capture agent -capture host -capture members -capture peerings \
     -capture metrics -capture logs -archive=false -output out",
    "snapshot decode native.snap",
    "snapshot decode consul.snap",
    "snapshot inspect -kvdetails native.snap",
    "peering read -name west -format json",
    "cluster token list -format json",
    "cluster hosts -format json",
    "connect ca get-config",
    "validate .config/consul/consul.d",
    "members -detailed",
    "info",
    "reload",
];
/// Diagnostic commands, with their exit codes.
const DIAGNOSES: [(&str, i32); 3] =
    [("doctor", 1), ("peering doctor", 1), ("troubleshoot proxies", 0)];

/// Commands that fail because a token, which is appended, is in the wrong place.
const MISTAKES: &[&str] =
    &["", "cluster", "join", "force-leave", "kv get", "connect run", "members -http-addr"];

#[test]
fn no_report_log_or_error_contains_a_secret() {
    hosts::test(|network| {
        let server = network.host("server");
        let audit = server.home.join("audit.json").display().to_string();
        let audit = format!("audit {{ enabled = true sink \"file\" {{ path = {audit:?} }} }}");
        server.extra_hcl(&format!("{SETTINGS}{audit}"));
        let join_token = server.init("").join_tokens().remove(0);
        let management = server.ok("cat .config/consul/tokens/management.token");
        let management = management.trim();
        let peering_token = server.ok("consul peering generate-token -name west");
        let peering_token = peering_token.trim();
        let mut secrets = store_secrets(&server, management);
        secrets.extend([MARKER, "PRIVATE KEY"].map(str::to_owned));
        // Errors shorten long names, so search for the start of each token.
        secrets.extend([&*join_token, peering_token].map(|token| token[..40].to_owned()));

        server.ok("consul snapshot save native.snap");
        server.ok("consul snapshot save -format=consul consul.snap");
        let mut outputs = Vec::new();
        for command in REPORTS {
            outputs.push((*command, server.ok(&format!("consul {command} 2>&1"))));
        }
        for (command, exit_code) in DIAGNOSES {
            let line = format!("consul {command} 2>&1");
            server.eventually_inspecting(&line, exit_code, "", |it| outputs.push((command, it)));
        }
        for token in [&*join_token, peering_token] {
            for command in MISTAKES {
                outputs.push((*command, server.fails(&format!("consul {command} {token}"))));
            }
        }
        let advice = server.fails(&format!("consul join {join_token}"));
        assert!(advice.contains("consul cluster join"), "{advice}");
        let path = format!("/v1/agent/join/{join_token}");
        let reply = server.api(Some(management), "PUT", &path, "").unwrap();
        assert_eq!(reply.status, 400, "{}", reply.body);
        outputs.push(("the debug archive", server.ok("cat out/*.*")));
        outputs.push(("the audit log", server.eventually("cat audit*.json", "join/pcj1_…")));
        let log = server.eventually("cat .local/state/consul/agent.log", "join/pcj1_…");
        outputs.push(("the agent's log", log));

        let mut leaks = Vec::new();
        for (source, text) in &outputs {
            let lines = text.lines().filter(|line| secrets.iter().any(|it| line.contains(it)));
            leaks.extend(lines.map(|line| format!("{source}: {line}")));
        }
        assert!(leaks.is_empty(), "{}", leaks.join("\n"));
    });
}

/// Stores a record of each kind that can hold a secret. Returns the secrets without the marker.
fn store_secrets(server: &Host, management: &str) -> Vec<String> {
    let request = |method: &str, path: &str, body: Value| {
        let reply = server.api(Some(management), method, path, &body.to_string()).unwrap();
        assert_eq!(reply.status, 200, "{path}: {}", reply.body);
        reply
    };
    let pair = rcgen::generate_simple_self_signed(["example.com".to_owned()]).unwrap();
    let certificate = pair.cert.pem();
    let key = pair.signing_key.serialize_pem();
    let entry = json!({
        "Kind": "inline-certificate", "Name": "edge", "Certificate": certificate, "PrivateKey": key,
    });
    request("PUT", "/v1/config", entry);

    let symmetric = json!({"keys": [{"kty": "oct", "alg": "HS256", "k": "A".repeat(43)}]});
    let symmetric = STANDARD.encode(symmetric.to_string());
    let remote = json!({"Remote": {"URI": "https://user:MARK-keys@127.0.0.1:9/keys"}});
    for (name, keys) in [("local", json!({"Local": {"JWKS": symmetric}})), ("remote", remote)] {
        let entry = json!({"Kind": "jwt-provider", "Name": name, "JSONWebKeySet": keys});
        request("PUT", "/v1/config", entry);
    }

    let config = json!({
        "Host": "https://127.0.0.1:9", "CACert": certificate,
        "ServiceAccountJWT": "eyJhbGciOiJSUzI1NiJ9.e30.MARK",
    });
    let method = json!({"Name": "pods", "Type": "kubernetes", "Config": config});
    request("PUT", "/v1/acl/auth-method", method);
    let query = json!({"Name": "query", "Token": "MARK-query", "Service": {"Service": "api"}});
    request("POST", "/v1/query", query);

    let check = json!({
        "HTTP": "http://user:MARK-url@127.0.0.1:9", "Interval": "1s",
        "Header": {"a": ["MARK-header"]}, "Body": "MARK-body",
    });
    request("PUT", "/v1/agent/service/register", json!({"Name": "api", "Check": check}));
    for field in ["HTTP", "Header", "Body"] {
        let check = json!({"Name": field, "Definition": {field: check[field]}});
        let node = json!({"Node": "external", "Address": "127.0.0.2", "Check": check});
        request("PUT", "/v1/catalog/register", node);
    }

    let mut secrets = vec![symmetric];
    let keyrings = request("GET", "/v1/operator/keyring", Value::Null).json();
    secrets.extend(keyrings[0]["Keys"].as_object().unwrap().keys().cloned());
    let tokens = request("GET", "/v1/acl/tokens", Value::Null).json();
    let tokens = tokens.as_array().unwrap().iter().map(|it| it["SecretID"].as_str().unwrap());
    secrets.extend(tokens.filter(|secret| *secret != "anonymous").map(str::to_owned));
    assert!(secrets.iter().any(|secret| secret == management));
    secrets
}
