//! Proxies without an agent, through the client library of `consul-dataplane` and real Envoy.

pub(crate) mod issuer;
mod pod;
mod servers;

use std::path::{Path, PathBuf};

use product_tests::{
    binary::{self, Build},
    clients,
    mesh::{self, MANAGEMENT_TOKEN, Traffic},
    ports,
};
use serde_json::{Value, json};
use wire::{
    acl::{LOGIN, LOGOUT},
    dataplane::{BOOTSTRAP_PARAMS, FEATURES},
    dns::QUERY,
    serverdiscovery::WATCH_SERVERS,
};
use xds::traffic::EXPORT_PATH;

use self::{
    issuer::{AUTH_METHOD, Issuer, claims},
    pod::{MARKER, Pod, wait_for_log, wait_for_log_after},
    servers::Servers,
};
use crate::{
    backend::{HttpBackend, TcpBackend},
    call::{self, TcpConnection},
};

const XDS: &str = "/envoy.service.discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources";

/// Returns the binary under test. Skips the test without Envoy or the Go client.
fn prepare() -> PathBuf {
    mesh::envoy::binary();
    clients::dataplane();
    binary::path(Build::Plain).unwrap()
}

/// `web`, which calls `db`.
struct Workloads {
    backend: TcpBackend,
    db: Pod,
    web: Pod,
    upstream: u16,
}

impl Workloads {
    fn start(servers: &Servers) -> Self {
        let sources = json!([{"Name": "web", "Action": "allow"}]);
        servers.put(
            "/v1/config",
            &json!({"Kind": "service-intentions", "Name": "db", "Sources": sources}),
        );
        let backend = TcpBackend::start("db");
        let upstream = ports::free_port();
        let db = Pod::start(servers, "db", backend.port, &[]);
        let web = Pod::start(servers, "web", ports::free_port(), &[("db", upstream)]);
        let workloads = Self { backend, db, web, upstream };
        workloads.wait_for_update(servers);
        call::wait_for_tcp(upstream, "db");
        workloads
    }

    /// Changes the catalog, and waits until both Envoys have the change.
    fn wait_for_update(&self, servers: &Servers) {
        let port = pod::register(servers, MARKER, self.backend.port, &[]);
        for pod in [&self.db, &self.web] {
            mesh::wait_eq("Envoy has the new endpoint", true, || {
                let is_ready = pod.admin("/ready")?.contains("LIVE");
                Ok(is_ready && pod.admin("/clusters")?.contains(&format!("127.0.0.1:{port}")))
            });
        }
    }

    /// Asserts that `disturb` fails no call, ends no connection and replaces no listener.
    fn assert_unaffected_by(&self, disturb: impl FnOnce()) {
        let replaced = || {
            [&self.db, &self.web]
                .map(|pod| pod.admin("/stats?filter=listener_(modified|removed)").unwrap())
        };
        let before = replaced();
        assert!(before[0].contains("listener_modified"), "{before:?}");
        let port = self.upstream;
        let mut connection = TcpConnection::open(port).unwrap();
        let traffic = Traffic::start(move || connection.call().and_then(|_| call::tcp(port)));
        traffic.wait_for_calls(1);
        disturb();
        traffic.assert_no_failures();
        assert_eq!(replaced(), before);
    }
}

fn login_tokens(servers: &Servers) -> Vec<Value> {
    let tokens = servers.get(&format!("/v1/acl/tokens?authmethod={AUTH_METHOD}"));
    tokens.as_array().cloned().unwrap_or_default()
}

#[test]
fn no_call_fails_while_servers_die_move_restart_and_leave() {
    let consul = prepare();
    let mut servers = Servers::start(&consul, 3, Some(Issuer::new()));
    let workloads = Workloads::start(&servers);
    let web = &workloads.web;
    workloads.assert_unaffected_by(|| {
        let killed = web.server(&servers);
        servers.stop(killed, "KILL");
        workloads.wait_for_update(&servers);
        web.server(&servers);

        // The killed server lacks this token, and cannot catch up while it is alone.
        let token = servers.put("/v1/acl/token", &json!({"Description": "late"}));
        let token = token["SecretID"].as_str().unwrap();
        servers.renumber();
        servers.launch(killed);
        let expected =
            "Unavailable: this server has not caught up with a leader yet; try another server\n";
        assert_eq!(servers.probe(killed, token, &[FEATURES, WATCH_SERVERS]), expected.repeat(2));
        servers.launch_all();
        mesh::wait_eq("the server accepts the token", "OK: \n", || {
            let status = servers.probe(killed, token, &[FEATURES]);
            assert!(!status.contains("ACL not found"), "{status}");
            Ok(status)
        });
        workloads.wait_for_update(&servers);

        servers.stop(web.server(&servers), "TERM");
        servers.launch_all();
        workloads.wait_for_update(&servers);

        let leaving = web.server(&servers);
        let offset = web.client.log().len();
        servers.stop(leaving, "INT");
        wait_for_log_after(&web.client, offset, "desc = this server is shutting down");
        workloads.wait_for_update(&servers);
        web.server(&servers);
    });
}

#[test]
fn only_a_valid_login_gets_and_keeps_a_configuration() {
    let consul = prepare();
    let mut servers = Servers::start(&consul, 1, Some(Issuer::new()));
    check_bad_logins(&servers);
    check_unreachable_key_set(&servers);
    check_peering_certificate(&servers);

    let mut workloads = Workloads::start(&servers);
    wait_for_log(&workloads.web.client, "db.service.consul. RCodeSuccess, 1 answers");
    workloads.db.server(&servers);
    // The client relays only xDS, so Envoy reports to the server itself. No token replaces its key.
    mesh::wait_eq("the call is reported", true, || {
        call::tcp(workloads.upstream)?;
        let proxies = servers.get("/v1/connect/proxy-status?service=db");
        Ok(proxies[0]["Traffic"].to_string().contains("web\""))
    });
    assert!(servers.probe(0, MANAGEMENT_TOKEN, &[EXPORT_PATH]).starts_with("Unauthenticated"));
    let token = format!("/v1/acl/token/{}", workloads.db.accessor());
    assert_eq!(
        servers.get(&token)["Description"],
        r#"token created via login: {"pod":"db-proxy"}"#
    );
    servers.request("DELETE", &token, "");
    wait_for_log(&workloads.db.client, "code = Unauthenticated desc = ACL not found");
    wait_for_log(&workloads.db.client, "xDS ended: Unauthenticated");
    call::wait_for_tcp_denial(workloads.upstream, &workloads.backend);
    workloads.db.restart_client(&servers);
    call::wait_for_tcp(workloads.upstream, "db");

    // The token is deleted while the client has no stream.
    workloads.db.client.send_signal("STOP").unwrap();
    servers.stop(0, "KILL");
    servers.launch_all();
    servers.request("DELETE", &format!("/v1/acl/token/{}", workloads.db.accessor()), "");
    workloads.db.client.send_signal("CONT").unwrap();
    call::wait_for_tcp_denial(workloads.upstream, &workloads.backend);
    workloads.db.restart_client(&servers);
    workloads.wait_for_update(&servers);
    call::wait_for_tcp(workloads.upstream, "db");

    let accessor = workloads.web.accessor();
    workloads.web.client.send_signal("TERM").unwrap();
    mesh::wait_eq("the logout deletes the token", false, || {
        Ok(login_tokens(&servers).iter().any(|token| token["AccessorID"] == accessor))
    });
}

fn check_bad_logins(servers: &Servers) {
    let issuer = servers.issuer.as_ref().unwrap();
    let changed = |name: &str, value: Value| {
        let mut claims = claims("web");
        claims[name] = value;
        issuer.sign(&claims)
    };
    let log_in = |name: &str, jwt: &str| {
        servers.scratch.spawn(name, pod::client_command(servers, name, Some(jwt))).unwrap()
    };
    for (name, jwt, cause) in [
        ("malformed", "text".to_owned(), "error parsing token"),
        ("other-key", Issuer::new().sign(&claims("web")), "signature"),
        ("algorithm", issuer.sign_as("HS256", &claims("web")), "signature"),
        ("expired", changed("exp", 1_000.into()), "expired"),
        ("audience", changed("aud", "vault".into()), "aud"),
    ] {
        let client = log_in(name, &jwt);
        wait_for_log(&client, "code = Unauthenticated");
        wait_for_log(&client, cause);
    }
    let client = log_in("unbound", &issuer.sign(&claims("unbound")));
    wait_for_log(&client, "code = PermissionDenied");
    assert!(login_tokens(servers).is_empty());
    servers.bind("value.service == unbound");
    // The same client now gets as far as its missing registration.
    wait_for_log(&client, "code = NotFound desc = node not found");
}

fn check_unreachable_key_set(servers: &Servers) {
    let issuer = servers.issuer.as_ref().unwrap();
    let path = format!("/v1/acl/auth-method/{AUTH_METHOD}");
    let mut method = issuer.auth_method();
    method["Config"]["JWTValidationPubKeys"] = json!([]);
    let key_server = HttpBackend::start(&issuer.jwks());
    let port = key_server.port;
    method["Config"]["JWKSURL"] = json!(format!("http://127.0.0.1:{port}/keys"));
    servers.put(&path, &method);
    drop(key_server);
    let tokens = login_tokens(servers).len();
    let command = pod::client_command(servers, "web", Some(&issuer.sign(&claims("web"))));
    let client = servers.scratch.spawn("no-keys", command).unwrap();
    wait_for_log(&client, "code = Unauthenticated");
    wait_for_log(&client, "Connection refused");
    assert_eq!(login_tokens(servers).len(), tokens);
    let _key_server = HttpBackend::start_on(&issuer.jwks(), port);
    wait_for_log(&client, "login succeeded");
    servers.put(&path, &issuer.auth_method());
}

fn check_peering_certificate(servers: &Servers) {
    let name = mesh::wait("the CA is initialized", || {
        let roots = servers.get("/v1/connect/ca/roots");
        let root = roots["Roots"][0]["RootCert"].as_str().ok_or("no root")?;
        servers.scratch.write("mesh-ca.pem", root).unwrap();
        Ok(format!("-server-name=server.dc1.peering.{}", roots["TrustDomain"].as_str().unwrap()))
    });
    for method in
        [LOGIN, LOGOUT, FEATURES, WATCH_SERVERS, BOOTSTRAP_PARAMS, QUERY, XDS, EXPORT_PATH]
    {
        let status = servers.probe(0, MANAGEMENT_TOKEN, &["-ca=mesh-ca.pem", &name, method]);
        assert!(status.starts_with("FailedPrecondition"), "{method}: {status}");
        assert!(status.contains("not served with the peering certificate"), "{method}: {status}");
    }
}

fn start_without_acls_and_tls(binary: &Path) -> (Servers, Workloads) {
    let servers = Servers::start(binary, 1, None);
    let defaults = json!({"Kind": "proxy-defaults", "Name": "global",
        "Config": {"note": [1, "two"]}, "AccessLogs": {"Enabled": true}});
    servers.put("/v1/config", &defaults);
    let workloads = Workloads::start(&servers);
    let lines = workloads.web.client.log();
    for expected in [
        "bootstrap: web in dc1/default/default, map[note:[1 two]], 1 loggers",
        "db.service.consul. RCodeSuccess, 1 answers",
        "db.svc.cluster.local. RCodeRefused, 0 answers",
    ] {
        assert!(lines.contains(expected), "{lines}");
    }
    let disabled = "FailedPrecondition: ACL support disabled\n";
    assert_eq!(servers.probe(0, "", &[LOGIN, LOGOUT]), disabled.repeat(2));
    (servers, workloads)
}

#[test]
fn one_server_without_acls_and_tls_returns_at_a_new_address() {
    let consul = prepare();
    let (mut servers, workloads) = start_without_acls_and_tls(&consul);
    workloads.assert_unaffected_by(|| {
        servers.renumber();
        servers.launch_all();
        workloads.wait_for_update(&servers);
        workloads.web.server(&servers);
    });
}

#[test]
#[ignore = "release: consul"]
fn consul_gives_the_same_responses() {
    check_bad_logins(&Servers::start(&binary::oracle(), 1, Some(Issuer::new())));
    drop(start_without_acls_and_tls(&binary::oracle()));
}

mod ecosystem {
    use product_tests::poll;

    use super::*;

    /// Too slow for the gate: balancing moves only streams that are three minutes old.
    #[test]
    #[ignore = "release: ecosystem"]
    fn no_call_fails_while_balancing_moves_a_stream() {
        let consul = prepare();
        let servers = Servers::start(&consul, 3, None);
        let workloads = Workloads::start(&servers);
        let web = &workloads.web;
        workloads.assert_unaffected_by(|| {
            let overloaded = web.server(&servers);
            web.client.send_signal("USR1").unwrap();
            let drained = || {
                let lines = web.client.log();
                if lines.contains("xDS ended: ResourceExhausted") { Ok(()) } else { Err(lines) }
            };
            poll::until(poll::WAIT_TIMEOUT, drained).unwrap();
            workloads.wait_for_update(&servers);
            assert_ne!(web.server(&servers), overloaded);
        });
    }
}
