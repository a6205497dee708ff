//! The renderer's output in real Envoy, for plans that the tests write themselves.

mod caller_header;
mod envoy;
mod named_ports;
mod plans;
mod removals;
mod variants;

use std::io::{BufRead, BufReader, Read, Write};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use mesh::plan::{
    ChainMatch, ClientCertHeader, Cluster, Discovery, EndpointsQuery, FilterChain, Forwarding,
    Health, Identity, Plan, Update,
};
use model::intention::Service;
use product_tests::mesh::{wait, wait_eq};
use product_tests::ports;
use product_tests::scratch::Scratch;
use serde_json::json;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use xds::Release;

use self::envoy::Envoy;
use self::plans::*;
use crate::backend::{HttpBackend, TcpBackend};
use crate::call::{self, marker};
use crate::test_ca::{TestCa, service_uri};
use crate::tls_client::{TlsClient, assert_ends, stall};

/// An open TLS connection.
struct Connection(BufReader<Box<dyn Stream>>);

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

impl Connection {
    fn open(client: &TlsClient, port: u16) -> Self {
        Self(BufReader::new(Box::new(client.connect(port, "api").unwrap())))
    }

    /// Sends `text`, and returns the first line of the reply, which is empty after a close.
    fn send(&mut self, text: &str) -> String {
        let mut line = String::new();
        drop(
            self.0.get_mut().write_all(text.as_bytes()).and_then(|()| self.0.read_line(&mut line)),
        );
        line
    }

    /// Returns the status of a `HEAD` request, or 0 if the connection was closed.
    fn status(&mut self, path: &str, headers: &str) -> u16 {
        let first = self.send(&format!("HEAD {path} HTTP/1.1\r\nhost: api\r\n{headers}\r\n"));
        while self.send("").len() > "\r\n".len() {}
        first.split(' ').nth(1).map_or(0, |status| status.parse().unwrap())
    }
}

/// A sidecar's TCP and HTTP listeners, and a mesh gateway in front of the second, in one Envoy.
struct Inbound {
    envoy: Envoy,
    plan: Plan,
    home: TestCa,
    east: TestCa,
    tcp_backend: TcpBackend,
    http_backend: HttpBackend,
    tcp_port: u16,
    http_port: u16,
    gateway_port: u16,
    _scratch: Scratch,
}

impl Inbound {
    fn start() -> Self {
        Self::start_as(Release::default())
    }

    fn start_as(release: Release) -> Self {
        let scratch = Scratch::new("inbound").unwrap();
        let (home, east) = (TestCa::new("home"), TestCa::new("east"));
        let (tcp_backend, http_backend) = (TcpBackend::start("tcp"), HttpBackend::start("http"));
        let mut plan = empty_plan(&home, &east);
        let authorization = intentions(json!([
            {"Name": "admin", "Action": "allow"}, {"Name": "web", "Peer": "east", "Action": "allow"},
        ]));
        let public = |forwarding| FilterChain {
            tls: mutual(api()),
            authorization: authorization.clone(),
            ..chain("public_listener", forwarding)
        };
        let tcp_port = listen(&mut plan, "tcp", vec![public(tcp("tcp"))]);
        let http_port = listen(&mut plan, "http", vec![public(http("http", |_| ()))]);
        let export = http("export", |http| http.client_cert_header = ClientCertHeader::SanitizeSet);
        let export = FilterChain { tls: mutual(gateway()), ..chain("gateway", export) };
        let gateway_port = listen(&mut plan, "gateway", vec![export]);
        plan.clusters.extend([
            ("tcp".into(), application(tcp_backend.port)),
            ("http".into(), application(http_backend.port)),
            ("export".into(), verified(http_port, gateway(), "", &service_uri(HOME, "API"))),
        ]);
        let envoy = Envoy::start_as(release, &scratch, &update(&plan, &home), &[]);
        let _scratch = scratch;
        Self {
            envoy,
            plan,
            home,
            east,
            tcp_backend,
            http_backend,
            tcp_port,
            http_port,
            gateway_port,
            _scratch,
        }
    }

    fn apply(&mut self) {
        self.envoy.apply(&update(&self.plan, &self.home));
    }

    /// Returns the outcomes of a new TCP connection, a direct request and one through the gateway.
    fn outcomes(&self, client: &TlsClient, headers: &str) -> (bool, u16, u16) {
        let line = marker();
        let is_echoed = client.send(self.tcp_port, "api", &line).is_ok();
        assert_eq!(self.tcp_backend.has_received(&line), is_echoed);
        let status = |port| {
            let Ok(stream) = client.connect(port, "api") else { return 0 };
            let path = format!("/{}", marker());
            let status = Connection(BufReader::new(Box::new(stream))).status(&path, headers);
            assert_eq!(self.http_backend.has_received(&path), status == 200);
            status
        };
        (is_echoed, status(self.http_port), status(self.gateway_port))
    }
}

#[test]
fn resources_for_the_oldest_envoy_enforce_intentions_and_admit_no_forged_caller() {
    let mut mesh = Inbound::start_as(Release::OLDEST);
    let [web, spy] = ["web", "spy"].map(|name| service_uri(EAST, name));
    let admin = service_uri(HOME, "admin");
    let outcomes = |ca: &TestCa, names: &[&str]| mesh.outcomes(&ca.client(names), "");
    assert_eq!(outcomes(&mesh.east, &[&web]), (true, 200, 200));
    assert_eq!(outcomes(&mesh.home, &[&admin, "DNS=admin.example"]), (true, 200, 403));
    assert_eq!(outcomes(&mesh.east, &[&spy]), (false, 403, 403));
    assert_eq!(outcomes(&mesh.east, &[&format!("{web};DNS=x")]), (false, 403, 0));
    assert_eq!(outcomes(&mesh.east, &[&spy, &admin]), (false, 0, 0));
    assert_eq!(outcomes(&mesh.east, &[&spy, "DNS=a", &format!("DNS={web}")]), (false, 0, 0));

    mesh.envoy.change(xds::Renderer::deny_all);
    assert_eq!(mesh.outcomes(&mesh.home.client(&[&admin]), ""), (false, 403, 403));
}

/// Covers mesh/M-8.
#[test]
fn no_certificate_field_or_header_forges_a_caller() {
    let mesh = Inbound::start();
    let (web, spy) = (service_uri(EAST, "web"), service_uri(EAST, "spy"));
    let admin = service_uri(HOME, "admin");
    let outcomes = |ca: &TestCa, names: &[&str]| mesh.outcomes(&ca.client(names), "");
    assert_eq!(outcomes(&mesh.east, &[&web]), (true, 200, 200));
    assert_eq!(outcomes(&mesh.east, &[&web, "DNS=web.example", "CN=a,\"b"]), (true, 200, 200));
    assert_eq!(outcomes(&mesh.home, &[&admin]), (true, 200, 403));
    // The header is removed only after the RBAC filter has read it.
    let requests = mesh.http_backend.requests();
    assert!(requests.iter().all(|one| !one.headers.contains_key("x-forwarded-client-cert")));

    let (denied, closed) = ((false, 403, 403), (false, 0, 0));
    assert_eq!(outcomes(&mesh.east, &[&spy]), denied);
    assert_eq!(outcomes(&mesh.east, &[&spy, &format!("CN=\";URI={web},")]), denied);
    assert_eq!(outcomes(&mesh.east, &[&format!("{web};DNS=x")]), (false, 403, 0));
    assert_eq!(outcomes(&mesh.east, &[&spy, &format!("DNS={web}")]), closed);
    assert_eq!(outcomes(&mesh.east, &[&spy, &admin]), closed);
    assert_eq!(outcomes(&mesh.east, &[&admin]), closed);
    let header = format!(
        "x-forwarded-client-cert: By=a;Hash=b;Cert=\"\";Chain=\"\";Subject=\"\";URI={web}\r\n"
    );
    for uri in [&spy, &format!("spiffe://{EAST}/gateway/mesh/dc/dc1")] {
        assert_eq!(mesh.outcomes(&mesh.east.client(&[uri]), &header), denied, "{uri}");
    }
    // Intentions count under Consul's names, although they are extensions.
    let stats = mesh.envoy.proxy.stats().unwrap();
    let counts = ["connect_authz", "http.public_listener"].map(|prefix| {
        ["allowed", "denied"].map(|outcome| stats.get(&format!("{prefix}.rbac.{outcome}")).copied())
    });
    assert_eq!(counts, [[Some(3), Some(5)], [Some(5), Some(10)]]);
}

/// Covers mesh/M-7, mesh/M-9, mesh/E-7.
#[test]
fn open_connections_survive_changes_and_requests_follow_denials() {
    let mut mesh = Inbound::start();
    let web = mesh.east.client(&[&service_uri(EAST, "web")]);
    let mut tcp = Connection::open(&web, mesh.tcp_port);
    let mut pooled = Connection::open(&web, mesh.gateway_port);
    assert_eq!((&*tcp.send("a\n"), pooled.status("/", "")), ("tcp:a\n", 200));

    // Both CAs rotate, one bundle has a broken certificate, and an unrelated intention is added.
    let (home, east) = (TestCa::new("home 2"), TestCa::new("east 2"));
    let broken = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    mesh.plan.trust.local = bundle("", HOME, &[&mesh.home.root_pem, &home.root_pem]);
    mesh.plan.trust.peers.insert("east".into(), bundle("east", EAST, &[broken, &east.root_pem]));
    let set_intentions = |mesh: &mut Inbound, sources| {
        let authorization = intentions(sources);
        for listener in &mut mesh.plan.listeners[..2] {
            listener.filter_chains[0].authorization.clone_from(&authorization);
        }
        mesh.apply();
    };
    let port = mesh.tcp_port;
    let served_leaf = |client: &TlsClient| {
        Ok(client.connect(port, "api")?.conn.peer_certificates().unwrap()[0].clone())
    };
    let old_leaf: Result<_, String> = served_leaf(&web);
    mesh.home = home;
    let allow_all = json!([
        {"Name": "admin", "Action": "allow"}, {"Name": "*", "Peer": "east", "Action": "allow"},
    ]);
    set_intentions(&mut mesh, allow_all.clone());
    let new = east.client(&[&service_uri(EAST, "new")]);
    wait_eq("the new root is trusted", (true, 200, 200), || Ok(mesh.outcomes(&new, "")));
    assert_eq!(mesh.outcomes(&web, ""), (false, 0, 0));
    assert_ne!(served_leaf(&new).unwrap(), old_leaf.unwrap());
    assert_eq!((&*tcp.send("b\n"), pooled.status("/", "")), ("tcp:b\n", 200));
    assert_eq!(mesh.envoy.proxy.stats().unwrap()["listener_manager.listener_modified"], 0);

    // Envoy would reject this expression, and then keep allowing the caller.
    let permissions = json!([{"Action": "allow", "HTTP": {"PathRegex": "/(?!admin).*"}}]);
    set_intentions(&mut mesh, json!([{"Name": "*", "Peer": "east", "Permissions": permissions}]));
    wait_eq("the pooled connection is denied", 403, || Ok(pooled.status("/", "")));
    assert_eq!(mesh.outcomes(&new, ""), (false, 403, 403));
    set_intentions(&mut mesh, allow_all);
    wait_eq("the pooled connection is allowed", 200, || Ok(pooled.status("/", "")));
    mesh.envoy.change(xds::Renderer::deny_all);
    wait_eq("all callers are denied", (false, 403, 403), || Ok(mesh.outcomes(&new, "")));
    let stat = |name| mesh.envoy.proxy.stats().unwrap()[name];
    assert_eq!(stat("cluster_manager.cluster_modified"), 0);

    // The connections of a closed chain drain for minutes, but without their intentions.
    mesh.apply();
    let mut direct = Connection::open(&new, mesh.http_port);
    wait_eq("the caller is allowed", 200, || Ok(direct.status("/", "")));
    mesh.plan.listeners[1].filter_chains[0].forwarding =
        Forwarding::Closed { reason: "JWT".into() };
    mesh.apply();
    let path = format!("/{}", marker());
    assert!(matches!(direct.status(&path, ""), 0 | 403) && !mesh.http_backend.has_received(&path));
    wait_eq("only TCP calls pass", (true, 0), || {
        Ok(mesh.outcomes(&new, "")).map(|all| (all.0, all.1))
    });
}

/// Covers mesh/M-5.
#[test]
fn damaged_or_oversized_roots_of_a_peer_lock_out_no_other_caller() {
    let mut mesh = Inbound::start();
    let der = CertificateDer::from_pem_slice(TestCa::new("x").root_pem.as_bytes()).unwrap();
    let mut roots = Vec::new();
    for (position, &byte) in der.iter().enumerate() {
        // The constants are tags of strings and times.
        for other in [byte ^ 1, byte ^ 0x20, byte ^ 0x80, 0, 0xff, 0x13, 0x18, 0x1c, 0x1e] {
            let mut damaged = der.to_vec();
            damaged[position] = other;
            let text = BASE64_STANDARD.encode(damaged);
            roots.push(format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n"));
        }
    }
    let next = TestCa::new("next");
    let (web, admin) = (service_uri(EAST, "web"), service_uri(HOME, "admin"));
    let (web, admin) = (next.client(&[&web]), mesh.home.client(&[&admin]));
    let mut expect = |mut roots: Vec<String>, outcomes| {
        roots.push(next.root_pem.clone());
        let roots: Vec<&str> = roots.iter().map(String::as_str).collect();
        mesh.plan.trust.peers.insert("east".into(), bundle("east", EAST, &roots));
        mesh.apply();
        wait_eq("the new roots apply", outcomes, || Ok(mesh.outcomes(&web, "")));
        assert_eq!(mesh.outcomes(&admin, ""), (true, 200, 403));
    };
    expect(roots, (true, 200, 200));
    let long = (0..3).map(|number| TestCa::new(&number.to_string().repeat(25_000)).root_pem);
    expect(long.collect(), (false, 0, 0));
    assert!(mesh.envoy.warnings().concat().contains("east.consul are rejected"));
}

#[test]
fn gateway_forwards_only_its_server_names_and_other_names_keep_their_connections() {
    let scratch = Scratch::new("names").unwrap();
    let (home, east) = (TestCa::new("home"), TestCa::new("east"));
    let backend = TcpBackend::start("api");
    let mut plan = empty_plan(&home, &east);
    let named = |names: &[&str]| {
        let matching = ChainMatch::ServerNames(names.iter().map(|&name| name.into()).collect());
        vec![FilterChain { matching, ..chain("export", tcp("sidecar")) }]
    };
    let port = listen(&mut plan, "gateway", named(&["api", "old"]));
    plan.listeners[0].handshake_timeout = Duration::from_secs(2);
    let sidecar = FilterChain { tls: mutual(api()), ..chain("sidecar", tcp("app")) };
    let sidecar = listen(&mut plan, "sidecar", vec![sidecar]);
    plan.clusters.extend([
        ("sidecar".into(), application(sidecar)),
        ("app".into(), application(backend.port)),
    ]);
    let mut envoy = Envoy::start_with(&scratch, &update(&plan, &home), &["--drain-time-s", "1"]);

    // The second is the start of a ClientHello that announces 512 bytes.
    let stalled = [stall(port, b""), stall(port, b"\x16\x03\x01\x02\x00\x01")];
    let web = east.client(&[&service_uri(EAST, "web")]);
    let open = |name| {
        let stream = wait("the gateway forwards the name", || web.connect(port, name));
        let mut connection = Connection(BufReader::new(Box::new(stream)));
        assert_eq!(connection.send("a\n"), "api:a\n");
        connection
    };
    let assert_closed = |name| {
        let line = marker();
        assert!(web.send(port, name, &line).is_err() && !backend.has_received(&line), "{name}");
    };
    let (mut kept, mut withdrawn) = (open("api"), open("old"));
    // For an IP address, the client sends no server name.
    ["new", "x.api", "127.0.0.1"].into_iter().for_each(assert_closed);

    plan.listeners[0].filter_chains = named(&["api", "new"]);
    envoy.apply(&update(&plan, &home));
    wait_eq("the withdrawn name's connection is closed", "", || Ok(withdrawn.send("b\n")));
    assert_closed("old");
    open("new");
    assert_eq!(kept.send("c\n"), "api:c\n");
    stalled.into_iter().for_each(assert_ends);

    plan.listeners[0].filter_chains.clear();
    envoy.apply(&update(&plan, &home));
    wait("the last name is withdrawn", || web.call(port, "api").err().ok_or_else(String::new));
    // The gateway's TCP check still passes.
    assert_ends(stall(port, b""));
}

/// Covers mesh/M-2, mesh/M-3.
#[test]
fn outbound_calls_fail_over_and_a_missing_leaf_blocks_nothing_else() {
    let scratch = Scratch::new("outbound").unwrap();
    let (home, east) = (TestCa::new("home"), TestCa::new("east"));
    let (near, far) = (TcpBackend::start("near"), TcpBackend::start("far"));
    let mut plan = empty_plan(&home, &east);
    (plan.access_logs.enabled, plan.access_logs.sink) = (true, "file".into());
    plan.access_logs.path = scratch.path("access.log").to_str().unwrap().into();
    let server = FilterChain { tls: mutual(api()), ..chain("server", tcp("near")) };
    let server = listen(&mut plan, "server", vec![server]);
    let unsigned = Identity::Service(Service::in_default_tenancy("unsigned"));
    let (uri, dead) = (service_uri(HOME, "api"), ports::free_port());
    let of = |discovery| Cluster::new("cluster".into(), discovery);
    let clusters = [
        ("failover", of(Discovery::Failover(vec!["no-leaf".into(), "query".into(), "far".into()]))),
        ("right", verified(server, api(), "", &uri)),
        ("wrong-name", verified(server, api(), "", &service_uri(HOME, "db"))),
        ("wrong-roots", verified(server, api(), "east", &uri)),
        ("no-leaf", verified(near.port, unsigned, "", &uri)),
        ("past-peer", of(Discovery::Failover(vec!["unreachable".into(), "far".into()]))),
        ("unreachable", verified(dead, api(), "east", &uri)),
        ("query", of(Discovery::Query(EndpointsQuery::Servers))),
        ("near", application(near.port)),
        (
            "far",
            fixed(&[
                ("localhost", far.port, Health::Healthy),
                ("127.0.0.1", dead, Health::Unhealthy),
            ]),
        ),
    ];
    let ports = clusters.map(|(name, cluster)| {
        plan.clusters.insert(name.into(), cluster);
        listen(&mut plan, name, vec![chain(name, tcp(name))])
    });
    // A chain for this port and another name must not hide the chain for the address.
    let by_address = ChainMatch::Destination { addresses: vec![[127, 0, 0, 1].into()], port: None };
    let by_address = FilterChain { matching: by_address, ..chain("address", tcp("far")) };
    let redirected = listen(&mut plan, "redirected", vec![by_address]);
    let matching = ChainMatch::ServerNameAndPort { name: "other".into(), port: redirected };
    let chains = &mut plan.listeners.last_mut().unwrap().filter_chains;
    chains.push(FilterChain { matching, ..chain("name", tcp("near")) });
    let without_chains = listen(&mut plan, "empty", Vec::new());
    let mut envoy = Envoy::start(&scratch, &update(&plan, &home));

    call::wait_for_tcp(ports[1], "near");
    call::wait_for_tcp(redirected, "far");
    for port in [ports[2], ports[3], ports[4], without_chains] {
        let line = marker();
        assert!(call::TcpConnection::open(port).unwrap().send(&line).is_err());
        assert!(!near.has_received(&line));
    }
    // Failures eject the last gateway of a peer only if another cluster can take its calls.
    call::wait_for_tcp(ports[5], "far");
    assert!((0..10).all(|_| call::tcp(ports[3]).is_err()));
    assert_eq!(envoy.proxy.stat("cluster.wrong-roots.", ".upstream_cx_none_healthy"), Ok(0));
    for (address, health, expected) in [
        ("127.0.0.1", Health::Healthy, "near"),
        ("127.0.0.1", Health::Unhealthy, "far"),
        ("localhost", Health::Healthy, "near"),
        ("localhost", Health::Unhealthy, "far"),
        ("127.0.0.1", Health::Healthy, "near"),
    ] {
        let down = |address| (address, dead, Health::Unhealthy);
        let found =
            endpoints(&[(address, near.port, health), down("127.0.0.2"), down("127.0.0.3")]);
        let endpoints = vec![(EndpointsQuery::Servers, found.into())];
        envoy.apply(&Update { endpoints, ..Update::default() });
        call::wait_for_tcp(ports[0], expected);
        // One healthy endpoint in three keeps all calls.
        assert!((0..10).all(|_| call::tcp(ports[0]).as_deref() == Ok(expected)));
    }
    // A changed cluster waits for its endpoints again, without requesting them.
    plan.clusters.get_mut("query").unwrap().connect_timeout *= 2;
    envoy.apply(&update(&plan, &home));
    assert_eq!(call::tcp(ports[0]).as_deref(), Ok("near"));
    assert_eq!(envoy.proxy.stat("", "init_fetch_timeout"), Ok(0));
    wait("the calls are logged", || {
        let log = std::fs::read_to_string(&*plan.access_logs.path).map_err(|e| e.to_string())?;
        log.contains(r#""upstream_cluster":"right""#).then_some(()).ok_or(log)
    });
}
