//! Calls keep working while the control plane changes or fails, and stop when a token is revoked.

use product_tests::cluster::WAIT_TIMEOUT;
use product_tests::http;
use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, Service, ServiceSpec, Traffic,
};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::backend::{HttpBackend, TcpBackend};
use crate::call::{self, HttpCall, HttpConnection, TcpConnection, marker};

const TCP: [(&str, Proxy); 2] = [("db-envoy", Proxy::Envoy), ("db-builtin", Proxy::BuiltIn)];
const HTTP: [(&str, Proxy); 2] = [("api-envoy", Proxy::Envoy), ("api-builtin", Proxy::BuiltIn)];
/// On a loaded machine, a restart can outlast the failure detection of the fast test timers.
const SLOW_SUSPICION: &str = "gossip_lan { suspicion_mult = 60 }";

fn status_path(proxy: &str) -> String {
    format!("/v1/agent/connect/proxy-status/{proxy}")
}

/// Starts calls on new connections, and on one connection that is never reopened.
fn start_traffic(port: u16, is_http: bool) -> [Traffic; 2] {
    if !is_http {
        let mut open = TcpConnection::open(port).unwrap();
        return [Traffic::start(move || call::tcp(port)), Traffic::start(move || open.call())];
    }
    let mut open = HttpConnection::http1(port).unwrap();
    let pooled = move || match open.send(&HttpCall::get("/"))? {
        response if response.status == 200 => Ok(()),
        response => Err(format!("{response:?}")),
    };
    [Traffic::start(move || call::http(port, "/")), Traffic::start(pooled)]
}

/// Rotates the root, and waits until each Envoy sidecar has a leaf from the new one.
fn rotate_root(cluster: &MeshCluster, sidecars: &mut [(Service, RunningProxy)]) {
    let config = json!({"PrivateKeyType": "ec", "PrivateKeyBits": 384});
    let body = json!({"Provider": "consul", "Config": config});
    cluster.request("PUT", "/v1/connect/ca/configuration", &body);
    cluster.wait_for("/v1/agent/connect/ca/roots", |roots| !roots["Roots"][1].is_null());
    for (service, sidecar) in sidecars {
        // A request renews the leaf at once, instead of at a random time within 30 seconds.
        let path = format!("/v1/agent/connect/ca/leaf/{}", service.name);
        let is_cross_signed = |leaf: &Value| {
            leaf["CertPEM"].as_str().is_some_and(|pem| pem.matches("BEGIN").count() > 1)
        };
        let leaf = cluster.wait_for(&path, is_cross_signed);
        let serial = leaf["SerialNumber"].as_str().unwrap().replace(':', "");
        let serial = format!("{}\"", serial.trim_start_matches('0'));
        if sidecar.proxy == Proxy::Envoy {
            sidecar.wait("it has the new leaf", |envoy| {
                let certs = envoy.admin("/certs")?;
                certs.contains(&serial).then_some(()).ok_or(certs)
            });
        }
    }
}

/// Stops the agent of the proxies with a signal, starts it again, and waits until they have
/// reconnected.
fn restart_agent<'p>(
    cluster: &mut MeshCluster,
    signal: &str,
    proxies: impl Iterator<Item = &'p RunningProxy>,
) {
    let node = cluster.node.clone();
    let mut agent = cluster.datacenter.take(&node);
    agent.process.send_signal(signal).unwrap();
    agent.process.wait(WAIT_TIMEOUT).unwrap();
    drop(agent);
    cluster.datacenter.launch(&node);
    for proxy in proxies {
        let is_current = |status: &Value| {
            status["Connected"] == true && status["LastAcknowledgedAt"].is_string()
        };
        cluster.wait_for(&status_path(&proxy.id), is_current);
    }
}

fn listener_updates(proxies: &[&RunningProxy]) -> Vec<u64> {
    let envoys = proxies.iter().filter(|proxy| proxy.proxy == Proxy::Envoy);
    envoys.map(|envoy| envoy.stat("listener_manager.listener_modified", "").unwrap()).collect()
}

/// Covers mesh/E-7, mesh/E-8, mesh/E-9.
#[test]
fn no_call_fails_across_rotations_an_election_and_restarts() {
    let scratch = Scratch::new("continuity").unwrap();
    let east = ClusterSpec::new("east").with_acls().with_servers(3).with_client_agent();
    let mut east =
        east.with_hcl(SLOW_SUSPICION).with_hcl("leave_on_terminate = false").start(&scratch);
    let mut west = ClusterSpec::new("west").with_acls().start(&scratch);
    mesh::peer(&east, &west);
    let gateways = Proxy::ALL
        .map(|proxy| east.start_gateway(&GatewaySpec::mesh().id(&format!("{proxy:?}")), proxy));
    let tcp = TCP.map(|(name, _)| TcpBackend::start(name));
    let http = HTTP.map(|(name, _)| HttpBackend::start(name));
    let names: Vec<&str> = TCP.iter().chain(&HTTP).map(|(name, _)| *name).collect();
    let ports = tcp.iter().map(|backend| backend.port).chain(http.iter().map(|it| it.port));
    let mut exported = Vec::new();
    for ((name, proxy), port) in TCP.into_iter().chain(HTTP).zip(ports) {
        east.set_protocol(name, if name.starts_with("api") { "http" } else { "tcp" });
        east.allow(name, &["west/web"]);
        // A probe, unlike a TTL check, has no result of its own that would survive a restart.
        let check = json!({"TCP": format!("127.0.0.1:{port}"), "Interval": "1s"});
        let service = east.register(ServiceSpec::new(name, port).field("Check", check));
        let sidecar = east.start_sidecar(&service, proxy);
        exported.push((service, sidecar));
    }
    east.export(&names, "west");
    let mut callers = Proxy::ALL.map(|proxy| {
        let spec = ServiceSpec::client("web").id(&format!("web-{proxy:?}"));
        let add = |spec: ServiceSpec, name: &&str| spec.peer_upstream(name, "east");
        let service = west.register(names.iter().fold(spec, add));
        let sidecar = west.start_sidecar(&service, proxy);
        (service, sidecar)
    });
    east.wait_for_passing("mesh-gateway", 2);
    let mut traffic = Vec::new();
    for name in &names {
        west.wait_for_passing(&format!("east/{name}-sidecar-proxy"), 2);
    }
    for (name, (caller, _)) in
        names.iter().flat_map(|name| callers.iter().map(move |it| (name, it)))
    {
        let (port, is_http) = (caller.upstream(name), name.starts_with("api"));
        let attempt = || if is_http { call::http(port, "/") } else { call::tcp(port) };
        mesh::wait("both gateways forward", || (0..10).try_for_each(|_| attempt().map(drop)));
        let label = format!("{} to {name}", caller.id);
        traffic.extend(start_traffic(port, is_http).map(|calls| (label.clone(), calls)));
    }
    let assert_no_failures = |event: &str| {
        for (label, calls) in &traffic {
            calls.wait_for_calls(2);
            assert_eq!(calls.tally().first_error, None, "{label}, after {event}");
        }
    };
    fn running(sidecars: &[(Service, RunningProxy)]) -> impl Iterator<Item = &RunningProxy> {
        sidecars.iter().map(|(_, sidecar)| sidecar)
    }
    let before = listener_updates(
        &running(&exported).chain(&gateways).chain(running(&callers)).collect::<Vec<_>>(),
    );

    names.iter().for_each(|name| east.allow(name, &["west/web", "unrelated"]));
    exported[0].1.wait("it has the new intention", |envoy| {
        envoy.admin("/config_dump")?.contains("unrelated").then_some(()).ok_or_else(String::new)
    });
    assert_no_failures("an intention change");
    rotate_root(&east, &mut exported);
    assert_no_failures("the exporter's root rotation");
    rotate_root(&west, &mut callers);
    assert_no_failures("the importer's root rotation");
    let former_leader = east.datacenter.kill_leader();
    east.datacenter.leader();
    east.datacenter.launch(&former_leader);
    assert_no_failures("an election");
    for signal in ["KILL", "TERM"] {
        restart_agent(&mut east, signal, running(&exported).chain(&gateways));
        assert_no_failures(&format!("SIG{signal} and a restart of the exporter's client agent"));
    }
    restart_agent(&mut west, "KILL", running(&callers));
    west.wait_for("/v1/peering/east", |peering| peering["State"] == "ACTIVE");
    assert_no_failures("a restart of the importer's server");

    // Envoy ends the connections of a replaced listener only after its drain time.
    let all: Vec<_> = running(&exported).chain(&gateways).chain(running(&callers)).collect();
    assert_eq!(listener_updates(&all), before);
    all.iter().for_each(|proxy| proxy.assert_no_rejections());
    drop(traffic);
    for ((name, _), backend) in TCP.iter().zip(&tcp) {
        east.allow(name, &["unrelated"]);
        call::wait_for_tcp_denial(callers[0].0.upstream(name), backend);
    }
}

#[test]
fn envoy_ends_open_connections_after_a_denial_but_not_after_a_grant_or_a_restart() {
    let scratch = Scratch::new("drain").unwrap();
    let spec = ClusterSpec::new("dc").with_acls().with_client_agent();
    let mut cluster = spec.with_hcl(SLOW_SUSPICION).start(&scratch);
    let backend = TcpBackend::start("db");
    let db = cluster.register(ServiceSpec::new("db", backend.port));
    let flags = ["--", "--drain-time-s", "1", "--disable-hot-restart"];
    let mut envoy = cluster.start_sidecar_with(&db, Proxy::Envoy, &flags);
    let web = cluster.register(ServiceSpec::client("web").upstream("db"));
    let _caller = cluster.start_sidecar(&web, Proxy::Envoy);
    let port = web.upstream("db");
    // `other` stays allowed throughout: its denial would drain the new connection too.
    let connect = |cluster: &MeshCluster| {
        cluster.allow("db", &["web", "other"]);
        mesh::wait("a connection works", || {
            let mut connection = TcpConnection::open(port)?;
            connection.call().map(|_| connection)
        })
    };
    let wait_until_closed = |mut connection: TcpConnection| {
        mesh::wait_eq("the connection is closed", true, || Ok(connection.call().is_err()));
    };

    let open = connect(&cluster);
    cluster.allow("db", &["other"]);
    wait_until_closed(open);

    let updates = listener_updates(&[&envoy]);
    let mut open = connect(&cluster);
    restart_agent(&mut cluster, "KILL", [&envoy].into_iter());
    cluster.allow("db", &["web", "other", "unrelated"]);
    envoy.wait("it has the new intention", |envoy| {
        envoy.admin("/config_dump")?.contains("unrelated").then_some(()).ok_or_else(String::new)
    });
    cluster.wait_for(&status_path(&envoy.id), |status| status["State"] == "current");
    assert_eq!((listener_updates(&[&envoy]), open.call()), (updates, Ok("db".to_owned())));

    // The agent's next stream never sees the intention that allowed this connection.
    let agent = std::mem::replace(&mut cluster.node, "dc-s1".to_owned());
    cluster.datacenter.kill(&agent);
    cluster.allow("db", &["other"]);
    cluster.datacenter.launch(&agent);
    cluster.node = agent;
    wait_until_closed(open);

    let open = connect(&cluster);
    cluster.delete_token(envoy.token.as_ref().unwrap());
    wait_until_closed(open);
    envoy.assert_no_rejections();
}

/// Registers a sidecar's address again without checks, so that callers keep dialing it when it is
/// unhealthy. A denial then comes from the sidecar itself.
fn pin_instance(cluster: &MeshCluster, service: &Service) {
    let proxy = json!({
        "Kind": "connect-proxy", "Service": "pinned", "ID": format!("pinned-{}", service.id),
        "Port": service.public_port, "Proxy": {"DestinationServiceName": service.name},
    });
    let node = json!({"Node": "external", "Address": "127.0.0.1", "Service": proxy});
    cluster.request("PUT", "/v1/catalog/register", &node);
}

#[test]
fn a_sidecar_with_a_revoked_token_denies_callers_and_is_not_healthy() {
    let scratch = Scratch::new("revoked").unwrap();
    let spec = ClusterSpec::new("dc").with_acls().with_client_agent().with_grpc_tls();
    let mut cluster = spec.with_hcl(SLOW_SUSPICION).start(&scratch);
    let names = ["deleted", "narrowed", "builtin", "offline"];
    let backends = names.map(TcpBackend::start);
    let api_backend = HttpBackend::start("api");
    cluster.set_protocol("api", "http");
    let mut web = ServiceSpec::client("web");
    let ports = backends.iter().map(|backend| backend.port).chain([api_backend.port]);
    let mut callees = Vec::new();
    for (name, port) in names.into_iter().chain(["api"]).zip(ports) {
        let service = cluster.register(ServiceSpec::new(name, port));
        let proxy = if name == "builtin" { Proxy::BuiltIn } else { Proxy::Envoy };
        let sidecar = cluster.start_sidecar(&service, proxy);
        cluster.allow(name, &["web"]);
        pin_instance(&cluster, &service);
        web = web.upstream(name);
        callees.push((service, sidecar));
    }
    let web = cluster.register(web);
    let _web_sidecar = cluster.start_sidecar(&web, Proxy::Envoy);
    names.iter().for_each(|name| call::wait_for_tcp(web.upstream(name), name));
    call::wait_for_http(web.upstream("api"), "/", "api");
    let token = |index: usize| callees[index].1.token.clone().unwrap();

    // This registration can no longer be synced once its token is gone.
    let (port, body) = (cluster.agent().spec.http_port, callees[0].0.registration.to_string());
    let path = "/v1/agent/service/register";
    let reply = http::request_with_token(Some(&token(0).secret), port, "PUT", path, &body);
    assert_eq!(reply.unwrap().status, 200);
    callees.iter().for_each(|(callee, _)| cluster.wait_for_passing(&callee.proxy_id, 1));

    // The changes go to the server, so that the client agent's token cache does not see them.
    let client_agent = std::mem::replace(&mut cluster.node, "dc-s1".to_owned());
    [0, 2, 4].into_iter().for_each(|index| cluster.delete_token(&token(index)));
    cluster.request("PUT", &format!("/v1/acl/token/{}", token(1).accessor), &json!({}));
    cluster.node = client_agent.clone();
    for index in 0..3 {
        call::wait_for_tcp_denial(web.upstream(names[index]), &backends[index]);
    }
    let denied = mesh::wait("a request on a pooled connection is denied", || {
        let path = format!("/{}", marker());
        let status = HttpCall::get(&path).send(web.upstream("api"))?.status;
        (status == 403).then_some(path).ok_or_else(|| status.to_string())
    });
    assert!(!api_backend.has_received(&denied));
    for index in [0, 1, 2, 4] {
        let proxy = &callees[index].0.proxy_id;
        cluster.wait_for_passing(proxy, 0);
        let status = cluster.get(&status_path(proxy));
        assert!(status["Problem"].as_str().unwrap().contains("token was rejected"), "{status}");
    }
    assert_eq!(call::tcp(web.upstream("offline")).as_deref(), Ok("offline"));

    cluster.datacenter.kill(&client_agent);
    cluster.node = "dc-s1".to_owned();
    cluster.delete_token(&token(3));
    cluster.datacenter.launch(&client_agent);
    cluster.node = client_agent;
    call::wait_for_tcp_denial(web.upstream("offline"), &backends[3]);
    for index in [1, 3] {
        cluster.wait_for_passing(&callees[index].0.proxy_id, 0);
    }

    cluster.wait_for_passing(&web.proxy_id, 1);

    // The running Envoy recovers when its token regains the permission.
    let identity = json!({"ServiceIdentities": [{"ServiceName": "narrowed"}]});
    cluster.request("PUT", &format!("/v1/acl/token/{}", token(1).accessor), &identity);
    call::wait_for_tcp(web.upstream("narrowed"), "narrowed");
    cluster.wait_for_passing("narrowed-sidecar-proxy", 1);

    // A deregistered sidecar keeps serving, but only while its token is valid.
    cluster.deregister("narrowed");
    cluster.wait_for_passing("narrowed-sidecar-proxy", 0);
    mesh::wait_eq("the stream has ended", true, || {
        Ok(cluster.agent().process.log().contains("\"narrowed-sidecar-proxy\" is not registered"))
    });
    call::wait_for_tcp(web.upstream("narrowed"), "narrowed");
    cluster.delete_token(&token(1));
    call::wait_for_tcp_denial(web.upstream("narrowed"), &backends[1]);
    let log = cluster.agent().process.log();
    assert!((0..callees.len()).all(|index| !log.contains(&token(index).secret)));
}

#[test]
fn built_in_sidecar_keeps_serving_when_its_agent_restarts_without_a_server() {
    let scratch = Scratch::new("restart-alone").unwrap();
    let mut cluster = ClusterSpec::new("dc").with_acls().with_client_agent().start(&scratch);
    let backend = TcpBackend::start("db");
    let db = cluster.register(ServiceSpec::new("db", backend.port));
    let sidecar = cluster.start_sidecar(&db, Proxy::BuiltIn);
    cluster.allow("db", &["web"]);
    let web = cluster.register(ServiceSpec::client("web").upstream("db"));
    let _web_sidecar = cluster.start_sidecar(&web, Proxy::BuiltIn);
    call::wait_for_tcp(web.upstream("db"), "db");

    let node = cluster.node.clone();
    cluster.datacenter.kill("dc-s1");
    cluster.datacenter.kill(&node);
    cluster.datacenter.launch(&node);
    let token = sidecar.token.clone().unwrap().secret;
    let body = r#"{"Target": "db", "ClientCertURI": "spiffe://a.consul/ns/default/dc/dc/svc/web"}"#;
    let path = "/v1/agent/connect/authorize";
    let port = cluster.agent().spec.http_port;
    let authorize = || http::request_with_token(Some(&token), port, "POST", path, body);
    let reply = mesh::wait("the agent responds", authorize);
    assert_eq!(reply.status, 503, "{}", reply.body);
    for _ in 0..2 {
        assert_eq!(call::tcp(web.upstream("db")).as_deref(), Ok("db"));
    }

    // A sidecar that starts now is told why its registration is not found.
    let arguments = ["connect", "proxy", "-token", &token, "-sidecar-for", "db"];
    let output = cluster.command().args(arguments).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("the agent cannot verify the token"), "{error}");
    assert!(!error.contains("No sidecar proxy registered"), "{error}");
}
