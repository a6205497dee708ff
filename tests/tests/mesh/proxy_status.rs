//! The status of proxies as every agent reports it, and `consul troubleshoot` for proxies.

use std::net::{Ipv4Addr, TcpListener};

use product_tests::agent::{Agent, Role};
use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, ServiceSpec,
};
use product_tests::ports;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::backend::TcpBackend;
use crate::call;

/// Returns a command's exit code and standard output.
fn run(agent: &Agent, args: &[&str]) -> Result<(Option<i32>, String), String> {
    let output = agent.cli(&[&["troubleshoot"], args].concat())?;
    Ok((output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned()))
}

#[track_caller]
fn wait_for_output(agent: &Agent, args: &[&str], exit: i32, parts: &[&str]) -> String {
    mesh::wait(&format!("{args:?} prints {parts:?}"), || match run(agent, args)? {
        (code, text) if code == Some(exit) && parts.iter().all(|part| text.contains(part)) => {
            Ok(text)
        }
        other => Err(format!("{other:?}")),
    })
}

/// Waits until `code` is the most severe finding of a proxy, and returns the proxy's entry.
#[track_caller]
fn wait_for_code(agent: &Agent, id: &str, code: &str) -> Value {
    mesh::wait(&format!("{} reports {code} for {id}", agent.spec.node), || {
        let list = agent.request_json("GET", "/v1/connect/proxy-status", "")?;
        let is_match = |one: &&Value| one["ID"] == id && one["Findings"][0]["Code"] == code;
        list.as_array()
            .into_iter()
            .flatten()
            .find(is_match)
            .cloned()
            .ok_or_else(|| list.to_string())
    })
}

/// Returns the flag that selects a proxy: Consul's for Envoy, and the ID for the built-in proxy.
fn selector(proxy: &RunningProxy) -> String {
    match proxy.admin_port {
        Some(port) => format!("-envoy-admin-endpoint=127.0.0.1:{port}"),
        None => format!("-proxy-id={}", proxy.id),
    }
}

fn start_client(cluster: &MeshCluster, name: &str, proxy: Proxy) -> RunningProxy {
    cluster.start_sidecar(&cluster.register(ServiceSpec::client(name)), proxy)
}

#[test]
fn every_agent_knows_every_proxy_also_after_an_election() {
    let scratch = Scratch::new("proxy-status").unwrap();
    let mut cluster = ClusterSpec::new("east").with_servers(3).with_client_agent().start(&scratch);
    let envoy = start_client(&cluster, "web", Proxy::Envoy);
    let mut built_in = start_client(&cluster, "job", Proxy::BuiltIn);
    let gateway = cluster.start_gateway(&GatewaySpec::mesh(), Proxy::Envoy);
    for agent in cluster.datacenter.agents() {
        for (proxy, software) in
            [(&envoy, "envoy 1."), (&built_in, "built-in "), (&gateway, "envoy")]
        {
            let entry = wait_for_code(agent, &proxy.id, "proxy");
            let report = &entry["LastReport"];
            assert!(report["Software"].as_str().unwrap().starts_with(software), "{entry}");
            assert!(report["State"] == "current" && entry["AgeSeconds"].is_u64(), "{entry}");
            assert!(proxy.id == gateway.id || report["Leaf"]["ValidBefore"].is_string(), "{entry}");
        }
        wait_for_output(agent, &["proxies"], 0, &[&envoy.id, &built_in.id, &gateway.id]);
    }
    let only_web = wait_for_output(cluster.agent(), &["proxies", "-service=web"], 0, &[&envoy.id]);
    assert!(!only_web.contains(&built_in.id), "{only_web}");
    wait_for_output(cluster.agent(), &["proxies", "-service=wbe"], 1, &["no sidecar or gateway"]);

    cluster.datacenter.kill_leader();
    built_in.process.kill().unwrap();
    for agent in cluster.datacenter.agents() {
        wait_for_code(agent, &built_in.id, "proxy.disconnected");
        wait_for_code(agent, &envoy.id, "proxy");
    }
    let remedy = "consul connect proxy -proxy-id job-sidecar-proxy";
    wait_for_output(cluster.agent(), &["proxies"], 1, &["BROKEN", remedy]);
}

#[test]
fn a_proxy_is_not_current_without_a_server_or_without_its_agent() {
    let scratch = Scratch::new("proxy-status-silent").unwrap();
    let mut cluster = ClusterSpec::new("east").with_client_agent().start(&scratch);
    let web = start_client(&cluster, "web", Proxy::Envoy);
    wait_for_code(cluster.datacenter.leader(), &web.id, "proxy");
    let args = ["proxy", &selector(&web), "-upstream-envoy-id=db"];
    let server = cluster.datacenter.kill_leader();
    wait_for_output(cluster.agent(), &args, 0, &[" ? proxy web-sidecar-proxy may not run"]);
    cluster.datacenter.launch(&server);
    wait_for_output(cluster.agent(), &args, 0, &[" ✓ proxy web-sidecar-proxy runs its current"]);
    wait_for_code(cluster.datacenter.leader(), &web.id, "proxy");

    let node = cluster.node.clone();
    cluster.datacenter.kill(&node);
    let server = cluster.datacenter.leader();
    wait_for_output(server, &args, 0, &[" ! Envoy is not connected to its agent"]);
    assert_eq!(wait_for_code(server, &web.id, "proxy.agent-failed")["Status"], "unknown");
    wait_for_output(server, &["proxies"], 3, &["its agent has failed", "Last reported"]);
}

#[test]
fn a_status_does_not_pass_to_a_successor_that_another_agent_configures() {
    let scratch = Scratch::new("proxy-status-elsewhere").unwrap();
    let mut cluster = ClusterSpec::new("east").with_client_agent().start(&scratch);
    let first = start_client(&cluster, "web", Proxy::BuiltIn);
    wait_for_code(cluster.agent(), &first.id, "proxy");
    cluster.deregister("web");
    wait_for_output(cluster.agent(), &["proxies"], 0, &["No sidecars or gateways"]);
    drop(first);
    let web = cluster.register(ServiceSpec::client("web"));
    cluster.set_check(&web, "fail");

    // A server would report the stream itself.
    cluster.datacenter.define("other", Role::Client).grpc_port = Some(ports::free_port());
    cluster.datacenter.launch("other");
    cluster.datacenter.leader();
    let node = std::mem::replace(&mut cluster.node, "other".to_owned());
    let flags = ["-proxy-id", &web.proxy_id, "-node-name", &node];
    cluster.wait_for("/v1/catalog/service/web-sidecar-proxy", |rows| rows[0].is_object());
    let _envoy = cluster.start_proxy(&web.proxy_id, web.public_port, Proxy::Envoy, &flags, None);
    wait_for_output(cluster.agent(), &["proxies"], 3, &["Another agent configures it"]);
}

#[test]
fn a_proxy_whose_acknowledgements_are_blocked_is_not_unresponsive() {
    let scratch = Scratch::new("proxy-status-blocked").unwrap();
    let blocked = r#"http_config { block_endpoints = ["/v1/agent/connect/proxy-ack"] }"#;
    let cluster = ClusterSpec::new("east").with_hcl(blocked).start(&scratch);
    let web = start_client(&cluster, "web", Proxy::BuiltIn);
    assert_eq!(wait_for_code(cluster.agent(), &web.id, "proxy.unconfirmed")["Status"], "unknown");
}

#[test]
fn a_listener_whose_port_is_in_use_is_reported_until_it_opens() {
    let scratch = Scratch::new("proxy-status-rejected").unwrap();
    let cluster = ClusterSpec::new("east").start(&scratch);
    for (name, proxy) in [("web", Proxy::Envoy), ("job", Proxy::BuiltIn)] {
        let service = cluster.register(ServiceSpec::client(name).upstream("db"));
        wait_for_code(cluster.agent(), &service.proxy_id, "proxy.never-connected");
        let occupant = TcpListener::bind((Ipv4Addr::LOCALHOST, service.upstream("db"))).unwrap();
        let sidecar = cluster.start_sidecar(&service, proxy);
        let entry = wait_for_code(cluster.agent(), &sidecar.id, "proxy.rejected");
        assert_eq!(entry["Status"], "broken", "{entry}");
        assert!(entry["Findings"][0]["Details"].to_string().contains("in use"), "{entry}");
        let args = ["proxy", &selector(&sidecar), "-upstream-envoy-id=db"];
        let text = wait_for_output(cluster.agent(), &args, 0, &["in use"]);
        assert!(!text.contains("Upstream resources are valid"), "{text}");
        drop(occupant);
        let entry = wait_for_code(cluster.agent(), &sidecar.id, "proxy");
        assert!(entry["LastReport"]["LastRejection"]["Message"].is_string(), "{entry}");
    }
}

#[test]
fn a_frozen_proxy_is_broken_even_if_its_configuration_does_not_change() {
    let scratch = Scratch::new("proxy-status-frozen").unwrap();
    let keepalive = r#"performance { grpc_keepalive_interval = "5s" }"#;
    let cluster = ClusterSpec::new("east").with_hcl(keepalive).start(&scratch);
    let proxies = [
        start_client(&cluster, "web", Proxy::BuiltIn),
        start_client(&cluster, "job", Proxy::Envoy),
    ];
    let idle = start_client(&cluster, "idle", Proxy::BuiltIn);
    let acknowledged_at = || {
        cluster.get("/v1/agent/connect/proxy-status/idle-sidecar-proxy")["LastAcknowledgedAt"]
            .take()
    };
    wait_for_code(cluster.agent(), &idle.id, "proxy");
    for proxy in &proxies {
        wait_for_code(cluster.agent(), &proxy.id, "proxy");
        proxy.process.send_signal("STOP").unwrap();
    }
    let before = acknowledged_at();
    wait_for_code(cluster.agent(), &proxies[0].id, "proxy.unresponsive");
    wait_for_code(cluster.agent(), &proxies[1].id, "proxy.disconnected");
    assert_ne!(acknowledged_at(), before, "an idle proxy repeats its acknowledgement");
    for proxy in &proxies {
        proxy.process.send_signal("CONT").unwrap();
        wait_for_code(cluster.agent(), &proxy.id, "proxy");
    }

    let logs = json!({"Enabled": true, "TextFormat": "%ROUTE_NAME%"});
    let config = json!({"Kind": "proxy-defaults", "Name": "global", "AccessLogs": logs});
    cluster.write_config(&config);
    wait_for_output(cluster.agent(), &["proxies"], 0, &["WARNING", "AccessLogs"]);
}

#[test]
fn the_list_is_filtered_by_acls_and_names_a_rejected_token() {
    let scratch = Scratch::new("proxy-status-acls").unwrap();
    let cluster = ClusterSpec::new("east").with_acls().with_client_agent().start(&scratch);
    let web = start_client(&cluster, "web", Proxy::Envoy);
    let secret = start_client(&cluster, "payroll", Proxy::BuiltIn);
    for proxy in [&web, &secret] {
        wait_for_code(cluster.agent(), &proxy.id, "proxy");
    }
    let rules = r#"service_prefix "web" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let token = format!("-token={}", cluster.create_token(&[], rules).secret);
    let args = ["proxies", &token];
    let text = wait_for_output(cluster.agent(), &args, 3, &[&web.id, "needs service:read"]);
    assert!(!text.contains("payroll"), "{text}");
    let missing = ["proxies", "-service=wbe"];
    wait_for_output(cluster.agent(), &missing, 1, &["no sidecar or gateway"]);
    let policy = json!({"Name": "anonymous-web", "Rules": rules});
    cluster.request("PUT", "/v1/acl/policy", &policy);
    let path = "/v1/acl/token/00000000-0000-0000-0000-000000000002";
    cluster.request("PUT", path, &json!({"Policies": [{"Name": "anonymous-web"}]}));
    let anonymous = cluster.command().args(["troubleshoot", "proxies"]).output().unwrap();
    assert_eq!(anonymous.status.code(), Some(3), "{anonymous:?}");
    let args = ["upstreams", "-proxy-id", &web.id, &token];
    assert_eq!(run(cluster.agent(), &args), Ok((Some(1), String::new())));

    for proxy in [&web, &secret] {
        cluster.delete_token(proxy.token.as_ref().unwrap());
        wait_for_code(cluster.datacenter.leader(), &proxy.id, "proxy.token-rejected");
    }

    // Without the token that registered it, the agent can only take the proxy out of the catalog.
    let own = cluster.create_token(&["audit"], "");
    let (port, secret) = (ports::free_port(), format!("-token={}", own.secret));
    let service = json!({"Service": {"Name": "audit", "Port": ports::free_port(),
        "Connect": {"SidecarService": {"Port": port}}}});
    let file = scratch.path("audit.json");
    std::fs::write(&file, service.to_string()).unwrap();
    let registered =
        cluster.agent().cli(&["services", "register", &secret, file.to_str().unwrap()]);
    assert!(registered.as_ref().unwrap().status.success(), "{registered:?}");
    let (id, flags) = ("audit-sidecar-proxy", ["-sidecar-for=audit"]);
    let _audit = cluster.start_proxy(id, port, Proxy::BuiltIn, &flags, Some(own.clone()));
    wait_for_code(cluster.agent(), id, "proxy");
    cluster.delete_token(&own);
    cluster.wait_for(&format!("/v1/catalog/service/{id}"), |rows| *rows == json!([]));
    let (server, args) = (cluster.datacenter.leader(), ["proxies", "-service=audit"]);
    wait_for_output(server, &args, 1, &["token rejected", "Register it again"]);
    let text = wait_for_output(server, &["proxies", &token], 1, &["needs service:read"]);
    assert!(!text.contains("audit"), "{text}");
    cluster.deregister("audit");
    wait_for_output(server, &args, 1, &["no sidecar or gateway"]);
}

#[test]
fn upstreams_are_listed_and_validated_for_both_proxies() {
    let scratch = Scratch::new("troubleshoot-proxy").unwrap();
    let cluster = ClusterSpec::new("east").start(&scratch);
    let (agent, backend) = (cluster.agent(), TcpBackend::start("db"));
    let db = cluster.register(ServiceSpec::new("db", backend.port));
    let _db_sidecar = cluster.start_sidecar(&db, Proxy::BuiltIn);
    cluster.set_protocol("api", "http");
    for (name, proxy) in [("web", Proxy::Envoy), ("job", Proxy::BuiltIn)] {
        let service = cluster.register(ServiceSpec::client(name).upstream("db").upstream("api"));
        let sidecar = cluster.start_sidecar(&service, proxy);
        call::wait_for_tcp(service.upstream("db"), "db");
        for selector in [selector(&sidecar), format!("-sidecar-for={name}")] {
            let listing = "==> Upstreams (explicit upstreams only) (2)\n\n  api\n  db\n";
            wait_for_output(agent, &["upstreams", &selector], 0, &[listing]);
            let check = |upstream: &str, parts: &[&str]| {
                let args = ["proxy", &selector, "-upstream-envoy-id", upstream];
                wait_for_output(agent, &args, 0, parts)
            };
            let valid = [" ✓ Certificates are valid", "current", " ✓ Upstream resources are valid"];
            let text = check("db", &valid);
            assert!(text.starts_with("==> Validation\n") && !text.contains(" ! "), "{text}");
            check("api", &[" ✓ Route for upstream \"api\" found", " ! No healthy endpoints"]);
            check("cache", &[" ! No listener for upstream \"cache\""]);
            cluster.set_check(&db, "fail");
            check("db", &[" ! No healthy endpoints"]);
            cluster.set_check(&db, "pass");
        }
    }
}

#[test]
fn a_transparent_upstream_is_found_by_its_address() {
    let scratch = Scratch::new("troubleshoot-transparent").unwrap();
    let cluster = ClusterSpec::new("east").start(&scratch);
    let _db = start_client(&cluster, "db", Proxy::BuiltIn);
    cluster.allow("db", &["web"]);
    let listener = json!({"OutboundListenerPort": ports::free_port()});
    let web = ServiceSpec::client("web").proxy("Mode", json!("transparent"));
    let web = cluster.register(web.proxy("TransparentProxy", listener));
    let sidecar = cluster.start_sidecar(&web, Proxy::Envoy);
    for selector in [selector(&sidecar), "-sidecar-for=web".to_owned()] {
        let row = "240.0.0.1  false    db.default.east.internal.";
        wait_for_output(cluster.agent(), &["upstreams", &selector], 0, &[row]);
        for (ip, line) in [("240.0.0.1", " ✓ Upstream resources"), ("240.0.0.9", " ! No listener")]
        {
            wait_for_output(cluster.agent(), &["proxy", &selector, "-upstream-ip", ip], 0, &[line]);
        }
    }
}

#[test]
fn ports_tells_open_from_closed_and_an_absent_envoy_is_an_error() {
    let scratch = Scratch::new("troubleshoot-ports").unwrap();
    let cluster = ClusterSpec::new("east").start(&scratch);
    let (open, closed) = (cluster.agent().spec.http_port, ports::free_port());
    let expected = format!(
        "TCP: Port {open} on 127.0.0.1 is open.\n\
         TCP: Port {closed} on 127.0.0.1 is closed, unreachable, or the connection timed out.\n"
    );
    let listed = run(cluster.agent(), &["ports", &format!("-ports={open},{closed}")]);
    assert_eq!(listed, Ok((Some(0), expected)));

    for port in [open, closed] {
        let admin = format!("-envoy-admin-endpoint=127.0.0.1:{port}");
        let output = cluster.agent().cli(&["troubleshoot", "upstreams", &admin]).unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(1) && error.contains("-sidecar-for"), "{error}");
    }
}
