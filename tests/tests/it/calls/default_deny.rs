//! Calls under default-deny ACLs with the minimal tokens of docs/guides/mesh.md, and what happens
//! when a sidecar's token stops being accepted.

use std::net::{Ipv4Addr, TcpStream};

use product_tests::agent::{self, Agent, AgentSpec};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::process::Process;
use product_tests::scratch::Scratch;
use product_tests::{peers, ports};
use serde_json::{Value, json};

use super::{Backend, call, echo};
use crate::consul;

/// Management token, used only for test setup, token changes and reading state.
const MANAGEMENT: &str = "7e57f00d-0000-4000-8000-00000000c0de";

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
        let mut plan = AgentSpec::new(&consul(), node, &format!("dc-{node}"));
        let tokens = format!("tokens {{ initial_management = \"{MANAGEMENT}\" }}");
        plan.extra_hcl = format!("acl {{ enabled = true default_policy = \"deny\" {tokens} }}");
        let cluster = Self { agent: Agent::start(scratch, plan).unwrap(), scratch };
        cluster.wait_for("/v1/acl/token/self?", |token| token["SecretID"] == MANAGEMENT);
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
        self.agent
            .await_json(&format!("{path}&token={MANAGEMENT}"), WAIT_TIMEOUT, path, predicate)
            .unwrap();
    }

    fn token(&self, grants: &Value) -> Token {
        let token = self.request_json(MANAGEMENT, "PUT", "/v1/acl/token", grants);
        let field = |name: &str| token[name].as_str().unwrap().to_owned();
        Token { accessor: field("AccessorID"), secret: field("SecretID") }
    }

    /// Creates a token with `rules` and returns its secret.
    fn token_with_rules(&self, name: &str, rules: &str) -> String {
        self.request_json(
            MANAGEMENT,
            "PUT",
            "/v1/acl/policy",
            &json!({"Name": name, "Rules": rules}),
        );
        self.token(&json!({"Policies": [{"Name": name}]})).secret
    }

    /// Creates a token with a service identity and writes it to the sidecar's token file.
    fn identity(&self, service: &str) -> Token {
        let token = self.token(&identity(service));
        self.scratch.write(&format!("{service}.token"), &token.secret).unwrap();
        token
    }

    fn modify_token(&self, method: &str, token: &Token, grants: &Value) {
        self.request_json(MANAGEMENT, method, &format!("/v1/acl/token/{}", token.accessor), grants);
    }

    /// Registers a service and starts its sidecar, both with the service's token.
    fn sidecar(&self, service: &str, port: u16, upstreams: &Value) -> (Process, Token) {
        let (token, public) = (self.identity(service), ports::free_port());
        // The same TCP check as the default, with a shorter interval.
        let check = json!({"TCP": format!("127.0.0.1:{public}"), "Interval": "1s"});
        let sidecar = json!({"Port": public, "Check": check, "Proxy": {"Upstreams": upstreams}});
        let body = json!({"Name": service, "Port": port, "Connect": {"SidecarService": sidecar}});
        self.request_json(&token.secret, "PUT", "/v1/agent/service/register", &body);
        (self.proxy(service, &["-sidecar-for", service]), token)
    }

    fn proxy(&self, service: &str, args: &[&str]) -> Process {
        let mut command = agent::consul(&consul());
        command.args(["connect", "proxy"]).args(args);
        command.arg("-token-file").arg(self.scratch.path(&format!("{service}.token")));
        command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", self.agent.plan.http));
        self.scratch.spawn(&format!("{service}-proxy"), command).unwrap()
    }

    /// Waits until the sidecar of `db` has this status.
    fn wait_for_db_status(&self, query: &str, status: &str) {
        self.wait_for(&format!("/v1/health/connect/db?{query}"), |rows| {
            let Some(checks) = rows[0]["Checks"].as_array() else { return false };
            checks.iter().any(|check| check["Status"] == "critical") == (status == "critical")
        });
    }
}

fn identity(service: &str) -> Value {
    json!({"ServiceIdentities": [{"ServiceName": service}]})
}

fn intentions(source: &Value) -> Value {
    json!({"Kind": "service-intentions", "Name": "db", "Sources": [source]})
}

fn wait_for_successful_call(port: u16, proxies: [&Process; 2]) -> TcpStream {
    poll::until(WAIT_TIMEOUT, || call(port))
        .unwrap_or_else(|error| panic!("{error}\n{}\n{}", proxies[0].log(), proxies[1].log()))
}

fn assert_denied(port: u16, backend: &Backend, context: &str) {
    let before = backend.accepted();
    assert!(call(port).is_err(), "{context}: the call succeeded");
    assert_eq!(backend.accepted(), before, "{context}: the backend was called");
}

fn logs(proxy: &Process, text: &str) {
    let found = || Some(proxy.log()).filter(|log| !log.contains(text)).map_or(Ok(()), Err);
    poll::until(WAIT_TIMEOUT, found).unwrap_or_else(|log| panic!("{text:?} not found in the log:\n{log}"));
}

#[test]
fn minimal_tokens_cover_peering_calls_and_revocation() {
    let scratch = Scratch::new("default-deny").unwrap();
    let (alpha, beta) = (AclCluster::start(&scratch, "alpha"), AclCluster::start(&scratch, "beta"));
    let [acceptor_token, dialer_token] =
        [&alpha, &beta].map(|cluster| cluster.token_with_rules("peer", r#"peering = "write""#));
    let token = alpha.request_json(
        &acceptor_token,
        "POST",
        "/v1/peering/token",
        &json!({"PeerName": "west"}),
    );
    let body = json!({"PeerName": "east", "PeeringToken": token["PeeringToken"]});
    beta.request_json(&dialer_token, "POST", "/v1/peering/establish", &body);

    let (backend, local) = (Backend::start(), ports::free_port());
    let (db, db_token) = alpha.sidecar("db", backend.port, &json!([]));
    let upstream =
        json!({"DestinationName": "db", "DestinationPeer": "east", "LocalBindPort": local});
    let (web, web_token) = beta.sidecar("web", ports::free_port(), &json!([upstream]));
    let exports = serde_json::from_str(&peers::exports(&["db"], &["west"])).unwrap();
    alpha.request_json(
        &alpha.token_with_rules("export", r#"mesh = "write""#),
        "PUT",
        "/v1/config",
        &exports,
    );
    beta.wait_for_db_status("peer=east", "passing");
    assert_denied(local, &backend, "without an intention");

    let owner =
        alpha.token_with_rules("owner", r#"service "db" { policy = "read" intentions = "write" }"#);
    let set = |action: &str| {
        let source = json!({"Name": "web", "Peer": "west", "Action": action});
        alpha.request_json(&owner, "PUT", "/v1/config", &intentions(&source));
    };
    set("allow");
    let mut open = wait_for_successful_call(local, [&db, &web]);
    set("deny");
    assert_denied(local, &backend, "denied");
    poll::until(WAIT_TIMEOUT, || echo(&mut open, b"x").err().ok_or("the connection is still open"))
        .unwrap();
    set("allow");
    wait_for_successful_call(local, [&db, &web]);

    alpha.modify_token("DELETE", &db_token, &Value::Null);
    assert_denied(local, &backend, "the callee's token is deleted");
    logs(&db, "ACL not found); the token is missing, deleted or expired");
    alpha.wait_for_db_status("", "critical");
    beta.wait_for_db_status("peer=east", "critical");

    // An intention that changes while the sidecar is suspended applies to the first connection
    // after it resumes.
    set("deny");
    alpha.identity("db");
    beta.wait_for_db_status("peer=east", "passing");
    assert_denied(local, &backend, "denied during the suspension");
    set("allow");
    wait_for_successful_call(local, [&db, &web]);

    beta.modify_token("DELETE", &web_token, &Value::Null);
    let is_closed =
        || TcpStream::connect((Ipv4Addr::LOCALHOST, local)).err().ok_or("still listening");
    poll::until(WAIT_TIMEOUT, is_closed).unwrap();
    let logs = db.log() + &web.log();
    assert!(!logs.contains(&db_token.secret) && !logs.contains(&web_token.secret), "{logs}");
}

#[test]
fn sidecar_suspends_without_permission_and_survives_token_rotation() {
    let scratch = Scratch::new("lost-permission").unwrap();
    let mut alpha = AclCluster::start(&scratch, "alpha");
    let (backend, local) = (Backend::start(), ports::free_port());
    let (db, token) = alpha.sidecar("db", backend.port, &json!([]));
    let web_token = alpha.identity("web");
    let query = json!({"Name": "best", "Service": {"Service": "db"}});
    alpha.request_json(MANAGEMENT, "POST", "/v1/query", &query);
    let web = alpha.proxy("web", &["-service=web", &format!("-upstream=best.query:{local}")]);
    alpha.wait_for_db_status("", "passing");
    assert_denied(local, &backend, "a local caller without an intention");
    alpha.request_json(
        MANAGEMENT,
        "PUT",
        "/v1/config",
        &intentions(&json!({"Name": "web", "Action": "allow"})),
    );
    wait_for_successful_call(local, [&db, &web]);

    // Rotate the token: the token file is replaced before the old token is deleted.
    let (old, token) = (token, alpha.identity("db"));
    alpha.modify_token("DELETE", &old, &Value::Null);
    call(local).unwrap();
    assert!(!db.log().contains("rejects"), "{}", db.log());

    alpha.modify_token("PUT", &token, &identity("other"));
    assert_denied(local, &backend, "without service:write");
    logs(&db, "lacks permission 'service:write' on \"db\"); grant that permission");

    // A suspended sidecar does not fall back to its cached intentions when the agent becomes
    // unreachable.
    alpha.agent.process.kill().unwrap();
    logs(&db, "check that the agent is running");
    assert_denied(local, &backend, "rejected, and then without an agent");
    alpha.agent = Agent::start(&scratch, alpha.agent.plan.clone()).unwrap();
    alpha.modify_token("PUT", &token, &identity("db"));
    wait_for_successful_call(local, [&db, &web]);

    // Without `node:read`, the caller's sidecar cannot discover `db`.
    let rules = r#"service "web" { policy = "write" } service_prefix "" { policy = "read" }"#;
    alpha.token_with_rules("no-nodes", rules);
    alpha.modify_token("PUT", &web_token, &json!({"Policies": [{"Name": "no-nodes"}]}));
    let is_hidden = || match call(local).is_err() && web.log().contains("its instances are filtered by ACLs") {
        true => Ok(()),
        false => Err(web.log()),
    };
    poll::until(WAIT_TIMEOUT, is_hidden).unwrap();
}

#[test]
fn self_registered_proxy_fails_check_while_suspended() {
    let scratch = Scratch::new("suspended-register").unwrap();
    let alpha = AclCluster::start(&scratch, "alpha");
    alpha.token_with_rules("own", r#"service "db-proxy" { policy = "write" }"#);
    let (token, proxy_only) = (alpha.identity("db"), json!({"Policies": [{"Name": "own"}]}));
    let mut both = identity("db");
    both["Policies"] = proxy_only["Policies"].clone();
    alpha.modify_token("PUT", &token, &both);
    let listen = format!("-listen=127.0.0.1:{}", ports::free_port());
    let application = format!("-service-addr=127.0.0.1:{}", ports::free_port());
    let _db = alpha.proxy("db", &["-service=db", "-register", &listen, &application]);
    alpha.wait_for_db_status("", "passing");
    alpha.modify_token("PUT", &token, &proxy_only);
    alpha.wait_for("/v1/health/checks/db-proxy?", |checks| {
        checks[0]["Output"].as_str().is_some_and(|output| output.contains("rejects"))
    });
    alpha.wait_for_db_status("", "critical");
    alpha.modify_token("PUT", &token, &both);
    alpha.wait_for_db_status("", "passing");
}
