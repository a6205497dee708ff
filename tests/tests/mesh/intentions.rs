//! Runs the cases of `calls.json` against the API, the CLI, Envoy and the built-in proxy.
//!
//! The test is each caller's TLS client, with a leaf certificate from the caller's cluster, so that
//! the bytes of a case arrive as written. A peer's caller also goes through both kinds of gateway.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::{Secret, peering::TrustBundle};
use pki::ServiceIdentity;
use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, ServiceSpec,
};
use product_tests::print_notice;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};
use tokio_rustls::rustls::{ClientConfig, ClientConnection, StreamOwned};

use crate::backend::{HttpBackend, TcpBackend};
use crate::call::{self, HttpCall, HttpConnection, HttpResponse, TcpConnection, marker};

const CASES_JSON: &str = include_str!("../../../crates/pure/mesh/tests/data/calls.json");
const XFCC: &str = "x-forwarded-client-cert";

/// The destination cluster of the table, with a copy of `db` for each protocol and kind of proxy.
struct Home {
    destinations: Vec<Destination>,
    gateways: [RunningProxy; 2],
    bundle: TrustBundle,
    /// TLS configurations by the `caller` of a case.
    clients: BTreeMap<String, Arc<ClientConfig>>,
    cluster: MeshCluster,
}

struct Destination {
    name: &'static str,
    protocol: &'static str,
    backend: Backend,
    sidecar: RunningProxy,
}

enum Backend {
    Http(HttpBackend),
    Tcp(TcpBackend),
}

/// One way from a caller to a destination.
struct Way<'h> {
    destination: &'h Destination,
    gateway: Option<&'h RunningProxy>,
    transport: Transport,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Transport {
    Tcp,
    Http1,
    Http2,
    Grpc,
}

enum Connection {
    Raw(Box<BufReader<StreamOwned<ClientConnection, TcpStream>>>),
    Http2 { sender: HttpConnection, is_grpc: bool },
}

const DENIED: &str = "403 RBAC: access denied";
const DESTINATIONS: [(&str, &str, Proxy); 6] = [
    ("db", "http", Proxy::Envoy),
    ("db-builtin", "http", Proxy::BuiltIn),
    ("grpc-envoy", "grpc", Proxy::Envoy),
    ("grpc-builtin", "grpc", Proxy::BuiltIn),
    ("tcp-envoy", "tcp", Proxy::Envoy),
    ("tcp-builtin", "tcp", Proxy::BuiltIn),
];

/// Covers mesh/M-8, mesh/E-2, mesh/E-4, mesh/E-5, mesh/E-17.
#[test]
fn api_cli_envoy_and_built_in_proxy_agree_on_call_table() {
    let scratch = Scratch::new("intentions").unwrap();
    let others = ["east", "west", "nowhere"].map(|name| ClusterSpec::new(name).start(&scratch));
    for policy in [None, Some("allow"), Some("deny")] {
        let mut home = Home::start(&scratch, policy, &others);
        let clusters = others.iter().map(|other| (&*other.name, other));
        let clusters: Vec<_> = clusters.chain([("home", &home.cluster)]).collect();
        let text = clusters.iter().fold(CASES_JSON.to_owned(), |text, (name, cluster)| {
            text.replace(&format!("{{{name}}}"), &bundle(cluster).trust_domain)
        });
        let table: Value = serde_json::from_str(&text).unwrap();
        let groups = list(&table["groups"]).filter(|group| group["policy"].as_str() == policy);
        let groups: Vec<&Value> = groups.collect();
        let callers = groups.iter().flat_map(|group| cases(group)).map(caller);
        let mut clients = BTreeMap::new();
        for uri in callers.filter(|uri| !uri.contains("/ap/")) {
            let is_issuer = |cluster: &&MeshCluster| uri.contains(&*bundle(cluster).trust_domain);
            clients.entry(uri.to_owned()).or_insert_with(|| {
                let issuer = clusters.iter().map(|(_, cluster)| *cluster).find(is_issuer);
                home.client_config(issuer.unwrap(), uri)
            });
        }
        home.clients = clients;
        for group in groups {
            home.run_group(group);
        }
        if policy == Some("deny") {
            let east = bundle(&others[0]).trust_domain;
            let east_web = format!("spiffe://{east}/ns/default/dc/dc1/svc/web");
            home.check_client_cert_header(&east_web);
            for way in home.ways(&east_web).filter(|way| way.transport == Transport::Grpc) {
                let (port, config, sni) = home.target(&east_web, &way);
                assert_eq!(call::grpc_stream(port, config, &sni), Ok(()), "{way}");
            }
            home.check_denial_on_open_connections(&east_web);
            home.check_denial_of_new_connections(&east_web);
        }
        let sidecars = home.destinations.iter().map(|destination| &destination.sidecar);
        sidecars.chain(&home.gateways).for_each(RunningProxy::assert_no_rejections);
    }
}

#[test]
fn built_in_sidecars_relay_other_protocols_until_a_permission_applies() {
    let scratch = Scratch::new("other-protocols").unwrap();
    let cluster = ClusterSpec::new("dc1").start(&scratch);
    cluster.write_config(
        &json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}),
    );
    let (backend, greeter) = (TcpBackend::start("db"), TcpListener::bind("127.0.0.1:0").unwrap());
    let services = [
        ServiceSpec::new("db", backend.port),
        ServiceSpec::new("mail", greeter.local_addr().unwrap().port()),
        ServiceSpec::client("web").upstream("db").upstream("mail"),
    ];
    std::thread::spawn(move || {
        greeter.incoming().flatten().for_each(|mut client| drop(client.write_all(b"220 ready")));
    });
    let services = services.map(|spec| cluster.register(spec));
    let _proxies = services.each_ref().map(|it| cluster.start_sidecar(it, Proxy::BuiltIn));
    let [db, mail] = ["db", "mail"].map(|name| services[2].upstream(name));
    mesh::wait_eq("the greeting arrives", "220 ready", || {
        let client = TcpStream::connect((Ipv4Addr::LOCALHOST, mail));
        client.and_then(io::read_to_string).map_err(|e| e.to_string())
    });
    call::wait_for_tcp(db, "db");
    let mut open = TcpConnection::open(db).unwrap();
    assert_eq!(open.send("PING\r").as_deref(), Ok("db"));

    let permissions = json!([{"Action": "deny", "HTTP": {"PathPrefix": "/admin"}}]);
    cluster.set_intentions("db", &json!([{"Name": "web", "Permissions": permissions}]));
    mesh::wait("the connection is closed", || open.call().map_or(Ok(()), Err));
    let line = format!("CONNECT db:443 HTTP/1.1\r\nhost: {}\r\n\r", marker());
    assert!(TcpConnection::open(db).unwrap().send(&line).unwrap_err().contains("404"));
    assert!(!backend.has_received("host:"));
}

impl Home {
    fn start(scratch: &Scratch, policy: Option<&str>, others: &[MeshCluster]) -> Self {
        let hcl = policy.map(|policy| format!("default_intention_policy = {policy:?}"));
        let spec = ClusterSpec::new(&format!("home-{}", policy.unwrap_or("unset")));
        let cluster = spec.with_hcl(&hcl.unwrap_or_default()).start(scratch);
        others.iter().take(2).for_each(|other| mesh::peer(&cluster, other));
        let start = |(name, protocol, proxy): (&'static str, &'static str, Proxy)| {
            cluster.set_protocol(name, protocol);
            let backend = match protocol {
                "tcp" => Backend::Tcp(TcpBackend::start(name)),
                _ => Backend::Http(HttpBackend::start(name)),
            };
            let (Backend::Http(HttpBackend { port, .. }) | Backend::Tcp(TcpBackend { port, .. })) =
                &backend;
            let service = cluster.register(ServiceSpec::new(name, *port));
            Destination { name, protocol, backend, sidecar: cluster.start_sidecar(&service, proxy) }
        };
        let destinations = DESTINATIONS.map(start).into();
        cluster.export(&DESTINATIONS.map(|(name, ..)| name), "east");
        let gateways = Proxy::ALL.map(|proxy| {
            cluster.start_gateway(&GatewaySpec::mesh().id(&format!("gateway-{proxy:?}")), proxy)
        });
        for (name, ..) in DESTINATIONS {
            cluster.wait_for_passing(&format!("{name}-sidecar-proxy"), 1);
        }
        let bundle = bundle(&cluster);
        Self { destinations, gateways, bundle, clients: BTreeMap::new(), cluster }
    }

    fn client_config(&self, issuer: &MeshCluster, uri: &str) -> Arc<ClientConfig> {
        let leaf = issuer.get(&format!("/v1/agent/connect/ca/leaf/{}", service_name(uri)));
        let key = Secret::new(leaf["PrivateKeyPEM"].as_str().unwrap().to_owned());
        let identity = ServiceIdentity::new(leaf["CertPEM"].as_str().unwrap(), &key).unwrap();
        let (domain, datacenter) = (&self.bundle.trust_domain, &self.cluster.name);
        let services =
            DESTINATIONS.map(|(name, ..)| format!("ns/default/dc/{datacenter}/svc/{name}"));
        let paths = services.into_iter().chain([format!("gateway/mesh/dc/{datacenter}")]);
        let ids: Vec<_> = paths.map(|path| format!("spiffe://{domain}/{path}").into()).collect();
        identity.client_config(&self.bundle, &ids).unwrap()
    }

    fn run_group(&self, group: &Value) {
        let has_permissions = group["entries"].to_string().contains("Permissions");
        let applies = |destination: &Destination| destination.is_http() || !has_permissions;
        self.cluster.delete_config("mesh", "mesh");
        for name in DESTINATIONS.map(|(name, ..)| name).into_iter().chain(["*"]) {
            self.cluster.delete_config("service-intentions", name);
        }
        for entry in list(&group["entries"]) {
            if entry["Kind"] != "service-intentions" || entry["Name"] != "db" {
                self.cluster.write_config(entry);
                continue;
            }
            for destination in self.destinations.iter().filter(|destination| applies(destination)) {
                self.cluster.set_intentions(destination.name, &entry["Sources"]);
            }
        }
        // A connection has no counterpart in HTTP if permissions decide it.
        let sendable = cases(group).filter(|case| case["request"].is_string() || !has_permissions);
        let mut calls = Vec::new();
        for case in sendable.filter(|case| self.clients.contains_key(caller(case))) {
            let ways = self.ways(caller(case)).filter(|way| applies(way.destination));
            calls.extend(ways.map(|way| (case, way)));
        }
        // One pass must succeed as a whole, because a proxy may still have older intentions.
        mesh::wait(&format!("the proxies agree that {}", group["name"]), || {
            let failure = |(case, way): &(&Value, Way<'_>)| {
                self.check(case, way).err().map(|error| format!("\n{way}: {case}: {error}"))
            };
            let failures: String = calls.iter().filter_map(failure).take(12).collect();
            if failures.is_empty() { Ok(()) } else { Err(failures) }
        });
        cases(group).for_each(|case| self.check_api(case));
        cases(group).for_each(|case| self.check_cli(case));
    }

    fn is_local(&self, uri: &str) -> bool {
        uri.contains(&*self.bundle.trust_domain)
    }

    fn ways(&self, uri: &str) -> impl Iterator<Item = Way<'_>> {
        let gateways = if self.is_local(uri) { &[][..] } else { &self.gateways };
        self.destinations.iter().flat_map(move |destination| {
            let gateways = [None].into_iter().chain(gateways.iter().map(Some));
            let transports = match destination.protocol {
                "tcp" => &[Transport::Tcp][..],
                "http" => &[Transport::Http1],
                _ => &[Transport::Http2, Transport::Grpc],
            };
            gateways.flat_map(move |gateway| {
                transports.iter().map(move |&transport| Way { destination, gateway, transport })
            })
        })
    }

    /// Returns the port, the TLS configuration and the server name of a call.
    fn target(&self, uri: &str, way: &Way<'_>) -> (u16, Arc<ClientConfig>, String) {
        let port = way.gateway.unwrap_or(&way.destination.sidecar).port;
        let (name, domain) = (way.destination.name, &self.bundle.trust_domain);
        let sni = format!("{name}.default.default.east.external.{domain}");
        (port, Arc::clone(&self.clients[uri]), sni)
    }

    fn connect(&self, uri: &str, way: &Way<'_>) -> Result<Connection, String> {
        let (port, config, sni) = self.target(uri, way);
        if matches!(way.transport, Transport::Http2 | Transport::Grpc) {
            let sender = HttpConnection::http2_over_tls(port, config, &sni)?;
            return Ok(Connection::Http2 { sender, is_grpc: way.transport == Transport::Grpc });
        }
        let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).map_err(|e| e.to_string())?;
        socket.set_nodelay(true).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        let tls = ClientConnection::new(config, pki::sni(&sni)).unwrap();
        Ok(Connection::Raw(Box::new(BufReader::new(StreamOwned::new(tls, socket)))))
    }

    /// Makes a case's call, and compares the result and the bytes at the backend with the case.
    fn check(&self, case: &Value, way: &Way<'_>) -> Result<(), String> {
        let (marker, is_allowed) = (marker(), case["allowed"] == true);
        let connection = self.connect(caller(case), way);
        let is_untrusted = case["reason"] == "trust domain";
        let (result, has_arrived, is_expected) = match &way.destination.backend {
            Backend::Tcp(backend) => {
                let Connection::Raw(mut stream) = connection? else { unreachable!() };
                let result = send(&mut stream, &format!("{marker}\n")).map_err(|e| e.to_string());
                let is_expected = result.is_ok() == is_allowed;
                (result, backend.has_received(&marker), is_expected)
            }
            Backend::Http(backend) => {
                let line = case["request"].as_str().unwrap_or("GET /");
                let result =
                    connection.and_then(|mut it| it.request(line, &header_lines(case), &marker));
                let received = backend.find(&marker);
                let is_expected = match (&result, case["status"].as_u64()) {
                    // Envoy resets the HTTP/2 stream of a request with an invalid header.
                    (Err(error), Some(400)) => error.contains("Reset(StreamId"),
                    (Err(_), _) => is_untrusted,
                    (Ok(response), Some(status)) => response.starts_with(&status.to_string()),
                    (Ok(response), None) if !is_allowed => response == DENIED,
                    (Ok(response), None) => *response == format!("200 {}", way.destination.name),
                };
                let is_intact = received.as_ref().is_none_or(|request| {
                    case["forwarded"].as_str().is_none_or(|path| path == request.path)
                        && case["removed"]
                            .as_str()
                            .is_none_or(|it| !request.headers.contains_key(it))
                        && request.is_http2 == (way.transport != Transport::Http1)
                });
                if !is_intact {
                    return Err(format!("the backend received {received:?}"));
                }
                (result, received.is_some(), is_expected)
            }
        };
        let is_correct = is_expected && has_arrived == is_allowed;
        is_correct.then_some(()).ok_or_else(|| format!("{result:?}, arrived: {has_arrived}"))
    }

    fn check_api(&self, case: &Value) {
        let mut body = json!({"Target": "db", "ClientCertURI": caller(case)});
        if let Some((method, path)) = case["request"].as_str().and_then(|line| line.split_once(' '))
        {
            let mut headers = BTreeMap::<_, Vec<_>>::new();
            for (name, value) in header_lines(case).iter().filter_map(|line| line.split_once(':')) {
                headers.entry(name.to_owned()).or_default().push(value.to_owned());
            }
            body["Request"] = json!({"Method": method, "Path": path, "Header": headers});
        }
        let response = self.cluster.request("POST", "/v1/agent/connect/authorize", &body);
        let reason = response["Reason"].as_str().unwrap();
        assert_eq!(response["Authorized"], case["allowed"], "{case}: {reason}");
        assert!(reason.starts_with(case["reason"].as_str().unwrap_or("")), "{case}: {reason}");
    }

    fn check_cli(&self, case: &Value) {
        let (uri, name) = (caller(case), service_name(caller(case)));
        let source = match self.is_local(uri) {
            true => name.to_owned(),
            false if case["reason"] == "trust domain" => format!("peer:west/{name}"),
            false => format!("peer:east/{name}"),
        };
        let mut command = self.cluster.command();
        command.args(["intention", "check"]);
        if let Some((method, path)) = case["request"].as_str().and_then(|line| line.split_once(' '))
        {
            command.args(["-method", method, "-path", path]);
        }
        command.args(header_lines(case).iter().flat_map(|line| ["-header", line]));
        let output = command.args([&source, "db"]).output().unwrap();
        let expected = if case["allowed"] == true { "Allowed\n" } else { "Denied\n" };
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{case}: {output:?}");
    }

    /// Asserts that both proxies write the same header, and that a gateway drops a forged one.
    fn check_client_cert_header(&self, uri: &str) {
        for destination in &self.destinations {
            self.cluster.allow(destination.name, &["east/web"]);
        }
        let mut elements = Vec::new();
        for way in self.ways(uri) {
            let Backend::Http(backend) = &way.destination.backend else { continue };
            let request = mesh::wait(&format!("{way} is allowed"), || {
                let (marker, forged) = (marker(), format!("{XFCC}: URI=forged"));
                let response = self
                    .connect(uri, &way)
                    .and_then(|mut connection| connection.request("GET /", &[&forged], &marker));
                backend.find(&marker).ok_or_else(|| format!("{response:?}"))
            });
            let (first, last) = request.headers[XFCC].split_once(',').unwrap();
            assert!(
                last.contains(&format!("/svc/{};Hash=", way.destination.name)),
                "{way}: {last}"
            );
            assert_eq!(first == "URI=forged", way.gateway.is_none(), "{way}: {first}");
            assert_eq!(last.contains("/gateway/mesh/"), way.gateway.is_some(), "{way}: {last}");
            let of_caller = if way.gateway.is_some() { first } else { last };
            elements.push(of_caller.split_once(';').unwrap().1.to_owned());
        }
        assert!(elements[0].ends_with("/svc/web"), "{elements:?}");
        assert_eq!(elements, vec![elements[0].clone(); 18]);
    }

    fn check_denial_on_open_connections(&self, uri: &str) {
        let ways: Vec<Way<'_>> = self.ways(uri).filter(|way| way.destination.is_http()).collect();
        let mut connections: Vec<_> =
            ways.iter().map(|way| self.connect(uri, way).unwrap()).collect();
        for connection in &mut connections {
            assert!(connection.request("GET /", &[], "").unwrap().starts_with("200"));
        }
        let start = Instant::now();
        for destination in &self.destinations {
            self.cluster.allow(destination.name, &[]);
        }
        for (way, connection) in ways.iter().zip(&mut connections) {
            let denied = mesh::wait(&format!("{way} is denied"), || {
                let marker = marker();
                match &*connection.request("GET /", &[], &marker).unwrap() {
                    DENIED => Ok(marker),
                    response => Err(response.to_owned()),
                }
            });
            let Backend::Http(backend) = &way.destination.backend else { unreachable!() };
            assert!(!backend.has_received(&denied), "{way}");
        }
        print_notice(&format!("a denial reached all open connections in {:?}", start.elapsed()));
    }

    fn check_denial_of_new_connections(&self, uri: &str) {
        let envoy = self.destinations.iter().find(|it| it.name == "tcp-envoy").unwrap();
        let denials = || envoy.sidecar.stat("connect_authz.", "rbac.denied").unwrap();
        for (sources, is_allowed) in [(&["web"], false), (&["east/web"], true)] {
            let before = denials();
            for destination in &self.destinations {
                self.cluster.allow(destination.name, sources);
            }
            let case = json!({"caller": uri, "allowed": is_allowed});
            for way in self.ways(uri) {
                mesh::wait(&format!("{way}: {case}"), || self.check(&case, &way));
            }
            assert!(is_allowed || denials() > before);
        }
    }
}

impl Destination {
    const fn is_http(&self) -> bool {
        matches!(self.backend, Backend::Http(_))
    }
}

impl std::fmt::Display for Way<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let gateway = self.gateway.map_or("no gateway", |gateway| &gateway.id);
        write!(f, "{:?} to {} via {gateway}", self.transport, self.destination.name)
    }
}

impl Connection {
    /// Sends a request, and returns the status and the body. A gRPC status is given as the HTTP
    /// status that it stands for.
    fn request(&mut self, line: &str, headers: &[&str], marker: &str) -> Result<String, String> {
        let (sender, is_grpc) = match self {
            Self::Raw(stream) => {
                return request_http1(stream, line, headers, marker).map_err(|e| e.to_string());
            }
            Self::Http2 { sender, is_grpc } => (sender, *is_grpc),
        };
        let (method, path) = line.split_once(' ').unwrap();
        let grpc = ["content-type: application/grpc", "te: trailers"].iter().filter(|_| is_grpc);
        let fields = headers.iter().chain(grpc).map(|header| header.split_once(':').unwrap());
        let request = HttpCall::new(method, path).header("x-marker", marker);
        let request = fields.fold(request, |it, (name, value)| it.header(name, value.trim()));
        let HttpResponse { status, headers, body } = sender.send(&request)?;
        Ok(match (is_grpc, headers.get("grpc-status").map(String::as_str)) {
            (false, None) | (true, Some("0")) => format!("{status} {body}"),
            (true, Some("7")) => format!("403 {}", headers["grpc-message"]),
            (true, Some("13")) => "400".to_owned(),
            _ => format!("unexpected gRPC status: {status} {headers:?}"),
        })
    }
}

/// Sends `text`, and returns the first line of the response.
fn send(stream: &mut BufReader<impl Read + Write>, text: &str) -> io::Result<String> {
    stream.get_mut().write_all(text.as_bytes())?;
    stream.get_mut().flush()?;
    read_line(stream)
}

fn read_line(stream: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    match stream.read_line(&mut line)? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(line.trim_end().to_owned()),
    }
}

fn request_http1(
    stream: &mut BufReader<impl Read + Write>,
    line: &str,
    headers: &[&str],
    marker: &str,
) -> io::Result<String> {
    let has_host = headers.iter().any(|header| header.starts_with("host:"));
    let headers = headers.iter().copied().chain((!has_host).then_some("host: localhost"));
    let headers: String = headers.flat_map(|header| [header, "\r\n"]).collect();
    let status = send(stream, &format!("{line} HTTP/1.1\r\n{headers}x-marker: {marker}\r\n\r\n"))?;
    let mut length = 0;
    while let Some((name, value)) = read_line(stream)?.split_once(": ") {
        if name == "content-length" {
            length = value.parse().unwrap();
        }
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body)?;
    Ok(format!("{} {}", &status[9..12], String::from_utf8_lossy(&body)))
}

fn bundle(cluster: &MeshCluster) -> TrustBundle {
    let roots = cluster.get("/v1/connect/ca/roots");
    TrustBundle {
        trust_domain: roots["TrustDomain"].as_str().unwrap().into(),
        root_pems: vec![roots["Roots"][0]["RootCert"].as_str().unwrap().to_owned()],
        ..TrustBundle::default()
    }
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn cases(group: &Value) -> impl Iterator<Item = &Value> {
    list(&group["calls"]).chain(list(&group["requests"]))
}

fn caller(case: &Value) -> &str {
    case["caller"].as_str().unwrap()
}

fn service_name(uri: &str) -> &str {
    uri.rsplit_once('/').unwrap().1
}

fn header_lines(case: &Value) -> Vec<&str> {
    list(&case["headers"]).map(|line| line.as_str().unwrap()).collect()
}
