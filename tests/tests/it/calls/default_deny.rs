//! Tests service calls under default-deny ACLs with the minimal tokens from docs/mesh/sidecars.md.
//! Also tests how a sidecar behaves when its token is no longer accepted.

use std::net::{Ipv4Addr, TcpStream};

use product_tests::agent::{self, Agent, AgentSpec};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::process::Process;
use product_tests::scratch::Scratch;
use product_tests::{peers, ports};
use serde_json::{Value, json};

use super::{Backend, call_upstream, check_echo};
use crate::consul_binary;

/// Management token, used only for test setup, token changes and reading state.
const MANAGEMENT_TOKEN: &str = "7e57f00d-0000-4000-8000-00000000c0de";

struct AclCluster<'s> {
    agent: Agent,
    scratch: &'s Scratch,
}

struct Token {
    accessor: String,
    secret: String,
}

impl<'s> AclCluster<'s> {
    fn start(scratch: &'s Scratch, node: &str) -> Self {
        let mut spec = AgentSpec::new(&consul_binary(), node, &format!("dc-{node}"));
        let tokens = format!("tokens {{ initial_management = \"{MANAGEMENT_TOKEN}\" }}");
        spec.extra_hcl = format!("acl {{ enabled = true default_policy = \"deny\" {tokens} }}");
        let cluster = Self { agent: Agent::start(scratch, spec).unwrap(), scratch };
        cluster.wait_for("/v1/acl/token/self?", |token| token["SecretID"] == MANAGEMENT_TOKEN);
        cluster.wait_for("/v1/connect/ca/roots?", |roots| roots["Roots"][0]["Active"] == true);
        cluster
    }

    fn request_json(&self, secret: &str, method: &str, path: &str, body: &Value) -> Value {
        self.agent
            .request_json(method, &format!("{path}?token={secret}"), &body.to_string())
            .unwrap()
    }

    /// Polls `path` until the predicate holds. `path` must have a query string, which may be empty.
    fn wait_for(&self, path: &str, predicate: impl FnMut(&Value) -> bool) {
        self.agent.wait_for(&format!("{path}&token={MANAGEMENT_TOKEN}"), path, predicate);
    }

    fn create_token(&self, grants: &Value) -> Token {
        let token = self.request_json(MANAGEMENT_TOKEN, "PUT", "/v1/acl/token", grants);
        let field = |name: &str| token[name].as_str().unwrap().to_owned();
        Token { accessor: field("AccessorID"), secret: field("SecretID") }
    }

    /// Creates a token with `rules` and returns its secret.
    fn create_token_with_rules(&self, name: &str, rules: &str) -> String {
        self.request_json(
            MANAGEMENT_TOKEN,
            "PUT",
            "/v1/acl/policy",
            &json!({"Name": name, "Rules": rules}),
        );
        self.create_token(&json!({"Policies": [{"Name": name}]})).secret
    }

    /// Creates a token with a service identity and writes it to the sidecar's token file.
    fn install_service_token(&self, service: &str) -> Token {
        let token = self.create_token(&service_identity_grants(service));
        self.scratch.write(&format!("{service}.token"), &token.secret).unwrap();
        token
    }

    fn modify_token(&self, method: &str, token: &Token, grants: &Value) {
        self.request_json(
            MANAGEMENT_TOKEN,
            method,
            &format!("/v1/acl/token/{}", token.accessor),
            grants,
        );
    }

    /// Registers a service and starts its sidecar, both with the service's token.
    fn start_sidecar(&self, service: &str, port: u16, upstreams: &Value) -> (Process, Token) {
        let (token, public_port) = (self.install_service_token(service), ports::free_port());
        // Use the sidecar's default TCP check, but with a shorter interval.
        let check = json!({"TCP": format!("127.0.0.1:{public_port}"), "Interval": "1s"});
        let sidecar =
            json!({"Port": public_port, "Check": check, "Proxy": {"Upstreams": upstreams}});
        let body = json!({"Name": service, "Port": port, "Connect": {"SidecarService": sidecar}});
        self.request_json(&token.secret, "PUT", "/v1/agent/service/register", &body);
        (self.start_proxy(service, &["-sidecar-for", service]), token)
    }

    fn start_proxy(&self, service: &str, args: &[&str]) -> Process {
        let mut command = agent::consul_command(&consul_binary());
        command.args(["connect", "proxy"]).args(args);
        command.arg("-token-file").arg(self.scratch.path(&format!("{service}.token")));
        command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", self.agent.spec.http_port));
        self.scratch.spawn(&format!("{service}-proxy"), command).unwrap()
    }

    /// Waits until the health of `db`'s sidecar is `status`. `query` is the query string of the
    /// health request.
    fn wait_for_db_status(&self, query: &str, status: &str) {
        self.wait_for(&format!("/v1/health/connect/db?{query}"), |rows| {
            let Some(checks) = rows[0]["Checks"].as_array() else { return false };
            checks.iter().any(|check| check["Status"] == "critical") == (status == "critical")
        });
    }
}

fn service_identity_grants(service: &str) -> Value {
    json!({"ServiceIdentities": [{"ServiceName": service}]})
}

fn db_intentions_entry(source: &Value) -> Value {
    json!({"Kind": "service-intentions", "Name": "db", "Sources": [source]})
}

fn wait_for_successful_call(port: u16, proxies: [&Process; 2]) -> TcpStream {
    poll::until(WAIT_TIMEOUT, || call_upstream(port))
        .unwrap_or_else(|error| panic!("{error}\n{}\n{}", proxies[0].log(), proxies[1].log()))
}

fn assert_denied(port: u16, backend: &Backend, context: &str) {
    let before = backend.accepted_connections();
    assert!(call_upstream(port).is_err(), "{context}: the call succeeded");
    assert_eq!(backend.accepted_connections(), before, "{context}: the backend was called");
}

#[test]
fn minimal_tokens_cover_peering_calls_and_revocation() {
    let scratch = Scratch::new("default-deny").unwrap();
    let (alpha, beta) = (AclCluster::start(&scratch, "alpha"), AclCluster::start(&scratch, "beta"));
    let [acceptor_token, dialer_token] = [&alpha, &beta]
        .map(|cluster| cluster.create_token_with_rules("peer", r#"peering = "write""#));
    let token = alpha.request_json(
        &acceptor_token,
        "POST",
        "/v1/peering/token",
        &json!({"PeerName": "west"}),
    );
    let body = json!({"PeerName": "east", "PeeringToken": token["PeeringToken"]});
    beta.request_json(&dialer_token, "POST", "/v1/peering/establish", &body);

    let (backend, upstream_port) = (Backend::start(), ports::free_port());
    let (db, db_token) = alpha.start_sidecar("db", backend.port, &json!([]));
    let upstream =
        json!({"DestinationName": "db", "DestinationPeer": "east", "LocalBindPort": upstream_port});
    let (web, web_token) = beta.start_sidecar("web", ports::free_port(), &json!([upstream]));
    let exports =
        serde_json::from_str(&peers::exported_services_entry(&["db"], &["west"])).unwrap();
    alpha.request_json(
        &alpha.create_token_with_rules("export", r#"mesh = "write""#),
        "PUT",
        "/v1/config",
        &exports,
    );
    beta.wait_for_db_status("peer=east", "passing");
    assert_denied(upstream_port, &backend, "without an intention");

    let owner = alpha.create_token_with_rules(
        "owner",
        r#"service "db" { policy = "read" intentions = "write" }"#,
    );
    let set_intention = |action: &str| {
        let source = json!({"Name": "web", "Peer": "west", "Action": action});
        alpha.request_json(&owner, "PUT", "/v1/config", &db_intentions_entry(&source));
    };
    set_intention("allow");
    let mut open_connection = wait_for_successful_call(upstream_port, [&db, &web]);
    set_intention("deny");
    assert_denied(upstream_port, &backend, "denied");
    poll::until(WAIT_TIMEOUT, || {
        check_echo(&mut open_connection, b"x").err().ok_or("the connection is still open")
    })
    .unwrap();
    set_intention("allow");
    wait_for_successful_call(upstream_port, [&db, &web]);

    alpha.modify_token("DELETE", &db_token, &Value::Null);
    assert_denied(upstream_port, &backend, "the callee's token is deleted");
    db.wait_for_log("ACL not found); the token is missing, deleted or expired", 1);
    alpha.wait_for_db_status("", "critical");
    beta.wait_for_db_status("peer=east", "critical");

    // The sidecar is suspended because its token was deleted. An intention changed during the
    // suspension must apply to the first connection after the sidecar resumes.
    set_intention("deny");
    alpha.install_service_token("db");
    beta.wait_for_db_status("peer=east", "passing");
    assert_denied(upstream_port, &backend, "denied during the suspension");
    set_intention("allow");
    wait_for_successful_call(upstream_port, [&db, &web]);

    beta.modify_token("DELETE", &web_token, &Value::Null);
    let check_listener_closed =
        || TcpStream::connect((Ipv4Addr::LOCALHOST, upstream_port)).err().ok_or("still listening");
    poll::until(WAIT_TIMEOUT, check_listener_closed).unwrap();
    let logs = db.log() + &web.log();
    assert!(!logs.contains(&db_token.secret) && !logs.contains(&web_token.secret), "{logs}");
}

#[test]
fn sidecar_suspends_without_permission_and_survives_token_rotation() {
    let scratch = Scratch::new("lost-permission").unwrap();
    let mut alpha = AclCluster::start(&scratch, "alpha");
    let (backend, upstream_port) = (Backend::start(), ports::free_port());
    let (db, token) = alpha.start_sidecar("db", backend.port, &json!([]));
    let web_token = alpha.install_service_token("web");
    let query = json!({"Name": "best", "Service": {"Service": "db"}});
    alpha.request_json(MANAGEMENT_TOKEN, "POST", "/v1/query", &query);
    let web = alpha
        .start_proxy("web", &["-service=web", &format!("-upstream=best.query:{upstream_port}")]);
    alpha.wait_for_db_status("", "passing");
    assert_denied(upstream_port, &backend, "a local caller without an intention");
    alpha.request_json(
        MANAGEMENT_TOKEN,
        "PUT",
        "/v1/config",
        &db_intentions_entry(&json!({"Name": "web", "Action": "allow"})),
    );
    wait_for_successful_call(upstream_port, [&db, &web]);

    // Rotate the token: the token file is replaced before the old token is deleted.
    let (old, token) = (token, alpha.install_service_token("db"));
    alpha.modify_token("DELETE", &old, &Value::Null);
    call_upstream(upstream_port).unwrap();
    assert!(!db.log().contains("rejects"), "{}", db.log());

    alpha.modify_token("PUT", &token, &service_identity_grants("other"));
    assert_denied(upstream_port, &backend, "without service:write");
    db.wait_for_log("lacks permission 'service:write' on \"db\"); grant that permission", 1);

    // A sidecar that is suspended for lack of permissions must not fall back to its cached
    // intentions when the agent becomes unreachable.
    alpha.agent.process.kill().unwrap();
    db.wait_for_log("check that the agent is running", 1);
    assert_denied(upstream_port, &backend, "rejected, and then without an agent");
    alpha.agent = Agent::start(&scratch, alpha.agent.spec.clone()).unwrap();
    alpha.modify_token("PUT", &token, &service_identity_grants("db"));
    wait_for_successful_call(upstream_port, [&db, &web]);

    // Without `node:read`, the caller's sidecar cannot discover `db`.
    let rules = r#"service "web" { policy = "write" } service_prefix "" { policy = "read" }"#;
    alpha.create_token_with_rules("no-nodes", rules);
    alpha.modify_token("PUT", &web_token, &json!({"Policies": [{"Name": "no-nodes"}]}));
    let check_instances_filtered = || {
        if call_upstream(upstream_port).is_err()
            && web.log().contains("its instances are filtered by ACLs")
        {
            Ok(())
        } else {
            Err(web.log())
        }
    };
    poll::until(WAIT_TIMEOUT, check_instances_filtered).unwrap();
}

#[test]
fn self_registered_proxy_fails_check_while_suspended() {
    let scratch = Scratch::new("suspended-register").unwrap();
    let alpha = AclCluster::start(&scratch, "alpha");
    alpha.create_token_with_rules("own", r#"service "db-proxy" { policy = "write" }"#);
    let (token, proxy_only) =
        (alpha.install_service_token("db"), json!({"Policies": [{"Name": "own"}]}));
    let mut full_grants = service_identity_grants("db");
    full_grants["Policies"] = proxy_only["Policies"].clone();
    alpha.modify_token("PUT", &token, &full_grants);
    let listen = format!("-listen=127.0.0.1:{}", ports::free_port());
    let application = format!("-service-addr=127.0.0.1:{}", ports::free_port());
    let _db = alpha.start_proxy("db", &["-service=db", "-register", &listen, &application]);
    alpha.wait_for_db_status("", "passing");
    alpha.modify_token("PUT", &token, &proxy_only);
    alpha.wait_for("/v1/health/checks/db-proxy?", |checks| {
        checks[0]["Output"].as_str().is_some_and(|output| output.contains("rejects"))
    });
    alpha.wait_for_db_status("", "critical");
    alpha.modify_token("PUT", &token, &full_grants);
    alpha.wait_for_db_status("", "passing");
}
