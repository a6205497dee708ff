//! Calls between peers through mesh gateways, in every mix of Envoy and the built-in proxy.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};

use product_tests::cluster::WAIT_TIMEOUT;
use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, Service, ServiceSpec, Traffic,
};
use product_tests::ports;
use product_tests::scratch::Scratch;
use serde_json::json;

use crate::backend::{HttpBackend, TcpBackend};
use crate::call::{self, HttpCall, TcpConnection, marker};
use crate::page;
use crate::tls_client::{TlsClient, trust_domain};

/// Exported services with their sidecars. The capitals must survive the lowercase server name.
const TCP: [(&str, Proxy); 2] = [("Db-Envoy", Proxy::Envoy), ("Db-BuiltIn", Proxy::BuiltIn)];
const HTTP: [(&str, Proxy); 2] = [("Api-Envoy", Proxy::Envoy), ("Api-BuiltIn", Proxy::BuiltIn)];
const HTTP2: [(&str, Proxy, &str); 2] =
    [("rpc", Proxy::Envoy, "grpc"), ("feed", Proxy::BuiltIn, "http2")];
/// A name without instances, whose router leads to both HTTP services.
const VIRTUAL: &str = "shop";
const READ_ALL: &str =
    r#"service_prefix "" { policy = "read" }  node_prefix "" { policy = "read" }"#;

/// `east` exports services, and `west` calls them as `web`, once with each kind of sidecar.
struct Peers {
    tcp: Vec<(Service, TcpBackend)>,
    http: Vec<(Service, HttpBackend)>,
    http2: Vec<(Service, HttpBackend)>,
    callers: Vec<Service>,
    sidecars: Vec<RunningProxy>,
    east: MeshCluster,
    west: MeshCluster,
}

fn exported_names() -> Vec<&'static str> {
    let names = TCP.iter().chain(&HTTP).map(|(name, _)| *name);
    names.chain(HTTP2.map(|(name, ..)| name)).chain([VIRTUAL]).collect()
}

impl Peers {
    fn start(scratch: &Scratch) -> Self {
        let [east, west] = ["east", "west"].map(|name| ClusterSpec::new(name).with_acls());
        let (east, west) = (east.start(scratch), west.start(scratch));
        mesh::peer(&east, &west);
        let mut sidecars = Vec::new();
        let mut serve = |name: &str, proxy, protocol, port| {
            east.set_protocol(name, protocol);
            east.allow(name, &["west/web"]);
            let service = east.register(ServiceSpec::new(name, port));
            // A service identity cannot have capitals.
            let token = east.create_token(
                &[],
                &format!("service {name:?} {{ policy = \"write\" }}\n{READ_ALL}"),
            );
            let (id, flags) = (&service.proxy_id, ["-proxy-id", &service.proxy_id]);
            sidecars.push(east.start_proxy(id, service.public_port, proxy, &flags, Some(token)));
            service
        };
        let tcp = TCP.map(|(name, proxy)| {
            let backend = TcpBackend::start(name);
            (serve(name, proxy, "tcp", backend.port), backend)
        });
        let mut serve_http = |(name, proxy, protocol)| {
            let backend = HttpBackend::start(name);
            (serve(name, proxy, protocol, backend.port), backend)
        };
        let http = HTTP.map(|(name, proxy)| serve_http((name, proxy, "http")));
        let http2 = HTTP2.map(serve_http);
        east.set_protocol(VIRTUAL, "http");
        east.write_config(&json!({"Kind": "service-router", "Name": VIRTUAL, "Routes": [
            {"Match": {"HTTP": {"PathPrefix": "/old/"}},
             "Destination": {"Service": HTTP[0].0, "PrefixRewrite": "/", "RequestTimeout": "1s"}},
            {"Match": {"HTTP": {"PathPrefix": "/"}}, "Destination": {"Service": HTTP[1].0}},
        ]}));
        let callers = Proxy::ALL.map(|proxy| {
            let spec = ServiceSpec::client("web").id(&format!("web-{proxy:?}"));
            let add = |spec: ServiceSpec, name| spec.peer_upstream(name, "east");
            let service = west.register(exported_names().into_iter().fold(spec, add));
            sidecars.push(west.start_sidecar(&service, proxy));
            service
        });
        let (tcp, http, http2) = (tcp.into(), http.into(), http2.into());
        Self { tcp, http, http2, callers: callers.into(), sidecars, east, west }
    }

    /// Asserts that each kind of sidecar reaches every export.
    fn call_everything(&self) {
        let web = format!("URI=spiffe://{}/ns/default/dc/west/svc/web", trust_domain(&self.west));
        let gateway = format!("By=spiffe://{}/gateway/mesh/dc/east", trust_domain(&self.east));
        for caller in &self.callers {
            for (service, _) in &self.tcp {
                call::wait_for_tcp(caller.upstream(&service.name), &service.name);
            }
            for (service, backend) in &self.http {
                let (port, path) = (caller.upstream(&service.name), format!("/{}", marker()));
                call::wait_for_http(port, &path, &service.name);
                let header = &backend.find(&path).unwrap().headers["x-forwarded-client-cert"];
                let first = header.split(",By=").next().unwrap();
                assert!(first.starts_with(&gateway) && first.contains(&web), "{header}");
            }
            for (service, backend) in &self.http2 {
                let request = HttpCall::grpc("/shop.Cart/Add").body(&marker());
                let response = mesh::wait("a gRPC call succeeds", || {
                    let response = request.send_http2(caller.upstream(&service.name))?;
                    let is_from_backend = response.body == service.name;
                    if is_from_backend { Ok(response) } else { Err(format!("{response:?}")) }
                });
                assert_eq!(response.headers["grpc-status"], "0");
                assert!(backend.find("/shop.Cart/Add").unwrap().is_http2);
            }
        }
    }

    /// Asserts that no kind of sidecar reaches an export that allows only the local `web`.
    fn deny_everything(&self) {
        let allow = |source| {
            TCP.iter().chain(&HTTP).for_each(|(name, _)| self.east.allow(name, &[source]));
        };
        allow("web");
        for caller in &self.callers {
            for (service, backend) in &self.tcp {
                call::wait_for_tcp_denial(caller.upstream(&service.name), backend);
            }
            for (service, backend) in &self.http {
                let denied = mesh::wait("a request is denied", || {
                    let text = marker();
                    let request = HttpCall::new("POST", "/").body(&text);
                    let response = request.send(caller.upstream(&service.name))?;
                    if response.status == 403 { Ok(text) } else { Err(format!("{response:?}")) }
                });
                assert!(!backend.has_received(&denied));
            }
        }
        allow("west/web");
        self.call_everything();
    }

    /// Asserts that only `mesh:write` in the gateway's own partition obtains its private key.
    fn request_gateway_certificate(&self) {
        self.east.request("PUT", "/v1/partition", &json!({"Name": "team"}));
        let spare = json!({"Kind": "mesh-gateway", "Name": "mesh-gateway", "ID": "spare", "Port": ports::free_port(),
            "Check": {"TTL": "1h"}});
        self.east.request("PUT", "/v1/agent/service/register", &spare);
        let everything = r#"mesh = "read"
            service_prefix "" { policy = "write" }
            node_prefix "" { policy = "write" }
            namespace_prefix "" { policy = "write" }"#;
        for (rules, is_granted) in [
            (everything, false),
            (r#"mesh = "read"  partition "team" { mesh = "write" }"#, false),
            (r#"mesh = "write""#, true),
        ] {
            let token = self.east.create_token(&["mesh-gateway"], rules).secret;
            let agent = (Ipv4Addr::LOCALHOST, self.east.agent().spec.http_port);
            let mut stream = TcpStream::connect(agent).unwrap();
            stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
            let path = "/v1/agent/connect/proxy-config/spare";
            write!(stream, "GET {path} HTTP/1.0\r\nX-Consul-Token: {token}\r\n\r\n").unwrap();
            let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
            let update = lines.find(|line| line.contains("exported~")).expect(rules);
            assert_eq!(update.contains("PRIVATE KEY"), is_granted, "{rules}");
        }
        self.east.deregister("spare");
    }

    /// Asserts that the gateway applies the exporter's router to a name without instances.
    fn call_virtual_name(&self) {
        for caller in &self.callers {
            let (port, text) = (caller.upstream(VIRTUAL), marker());
            call::wait_for_http(port, "/", HTTP[1].0);
            call::wait_for_http(port, &format!("/old/{text}"), HTTP[0].0);
            assert_eq!(self.http[0].1.find(&text).unwrap().path, format!("/{text}"));
        }
        let slow = HttpCall::get("/old/").header("x-hang", "1");
        assert_eq!(slow.send(self.callers[0].upstream(VIRTUAL)).unwrap().status, 504);
    }

    fn envoy_caller(&self) -> &RunningProxy {
        &self.sidecars[self.sidecars.len() - 2]
    }

    fn server_name(&self, service: &str, peer: &str) -> String {
        let domain = trust_domain(&self.east);
        format!("{service}.default.default.{peer}.external.{domain}").to_lowercase()
    }

    /// Asserts that the gateway forwards only exports, and only for callers with an intention.
    fn probe(&self, gateway: &RunningProxy) {
        let ((db, _), domain) = (&self.tcp[0], trust_domain(&self.east));
        let web = TlsClient::as_service(&self.west, "web");
        let exported = self.server_name(&db.name, "west");
        assert_eq!(web.call(gateway.port, &exported).unwrap(), db.name);
        for name in [
            "127.0.0.1".to_owned(),
            "unknown.example".to_owned(),
            self.server_name(&db.name, "north"),
            format!("db-envoy.default.east.internal.{domain}"),
            format!("server.east.peering.{domain}"),
        ] {
            assert!(web.connect(gateway.port, &name).is_err(), "{name} is forwarded");
        }
        let (intruder, text) = (TlsClient::as_service(&self.west, "intruder"), marker());
        for (db, backend) in &self.tcp {
            let exported = self.server_name(&db.name, "west");
            assert!(intruder.send(gateway.port, &exported, &text).is_err());
            assert!(!backend.has_received(&text));
        }
        let claim = format!("spiffe://{}/ns/default/dc/west/svc/web", trust_domain(&self.west));
        let forged = format!("x-forwarded-client-cert: By=x;URI={claim}\r\nx-marker: {text}\r\n");
        for (api, backend) in &self.http {
            let response =
                intruder.get(gateway.port, &self.server_name(&api.name, "west"), &forged);
            assert!(response.as_ref().unwrap().starts_with("HTTP/1.1 403"), "{response:?}");
            assert!(!backend.has_received(&text));
        }
    }

    /// Asserts that the gateway closes connections for a TCP and an HTTP name while they are not
    /// exported, even if the peer keeps dialing it.
    fn interrupt_exports(&self, gateway: &RunningProxy) {
        let (web, withdrawn) = (TlsClient::as_service(&self.west, "web"), [TCP[0].0, HTTP[0].0]);
        let wait_until_forwarded = |expected: bool| {
            for name in withdrawn.map(|name| self.server_name(name, "west")) {
                mesh::wait_eq(&name, expected, || Ok(web.connect(gateway.port, &name).is_ok()));
            }
        };
        let mut others = exported_names();
        others.retain(|name| !withdrawn.contains(name));
        self.east.export(&others, "west");
        wait_until_forwarded(false);
        // The withdrawal reaches the callers later than the gateway. If it were still on its way,
        // it would fail calls after the ones below have succeeded.
        for name in withdrawn {
            self.west.wait_for_passing(&format!("east/{name}-sidecar-proxy"), 0);
            mesh::wait_eq("the caller's Envoy has no endpoint", false, || {
                let clusters = self.envoy_caller().admin("/clusters")?;
                Ok(clusters.lines().any(|it| it.starts_with(name) && it.contains("health_flags")))
            });
        }
        self.east.export(&exported_names(), "west");
        wait_until_forwarded(true);
        self.call_everything();
    }

    /// Starts new connections without a pause, from each kind of sidecar to each kind.
    fn start_traffic(&self) -> Traffic {
        let ports = |services: [(&str, Proxy); 2]| -> Vec<u16> {
            let callers = self.callers.iter();
            callers.flat_map(|caller| services.map(|(name, _)| caller.upstream(name))).collect()
        };
        let mut pairs = ports(TCP).into_iter().zip(ports(HTTP)).cycle();
        Traffic::start(move || {
            let (tcp, http) = pairs.next().unwrap();
            call::tcp(tcp).map_err(|error| format!("TCP port {tcp}: {error}"))?;
            call::http(http, "/").map_err(|error| format!("HTTP port {http}: {error}"))
        })
    }

    /// Asserts that un-exporting, and then deleting the peering, ends calls and removes trust.
    fn withdraw(&self, gateway: &RunningProxy) {
        let web = TlsClient::as_service(&self.west, "web");
        let wait_until_unreachable = |(service, backend): &(Service, TcpBackend)| {
            for caller in &self.callers {
                call::wait_for_tcp_denial(caller.upstream(&service.name), backend);
            }
            mesh::wait("the gateway and the sidecar reject the peer", || {
                let forwarded = web.connect(gateway.port, &self.server_name(&service.name, "west"));
                let direct = web.call(service.public_port, "127.0.0.1");
                let is_rejected = forwarded.is_err() && direct.is_err();
                is_rejected.then_some(()).ok_or_else(|| format!("{direct:?}"))
            });
        };
        for (service, _) in &self.tcp {
            assert_eq!(web.call(service.public_port, "127.0.0.1").unwrap(), service.name);
        }
        let has_secret = |envoy: &RunningProxy, text: &str| {
            Ok(envoy.admin("/config_dump?resource=dynamic_active_secrets")?.contains(text))
        };
        let exporter_trusts = || has_secret(&self.sidecars[0], &trust_domain(&self.west));
        let importer_trusts = || has_secret(self.envoy_caller(), "roots/peer/east");
        assert_eq!((exporter_trusts(), importer_trusts()), (Ok(true), Ok(true)));
        let port = self.callers[0].upstream(TCP[1].0);
        let mut unrelated = TcpConnection::open(port).unwrap();
        unrelated.call().unwrap();
        self.east.export(&[TCP[1].0], "west");
        wait_until_unreachable(&self.tcp[0]);
        self.west.wait_for_passing(&format!("east/{}-sidecar-proxy", TCP[0].0), 0);
        mesh::wait_eq("the exporter's Envoy trusts the peer no more", false, exporter_trusts);
        assert_eq!(unrelated.call().unwrap(), TCP[1].0);
        self.east.request("DELETE", "/v1/peering/west", &json!(null));
        wait_until_unreachable(&self.tcp[1]);
        mesh::wait_eq("the importer's Envoy trusts the peer no more", false, importer_trusts);
    }
}

/// Rotates the root, and renews the certificates of `services` at once.
fn rotate_root(cluster: &MeshCluster, services: &[&str]) {
    let config = json!({"PrivateKeyType": "ec", "PrivateKeyBits": 384});
    let body = json!({"Provider": "consul", "Config": config});
    cluster.request("PUT", "/v1/connect/ca/configuration", &body);
    for service in services {
        let leaf = cluster.get(&format!("/v1/agent/connect/ca/leaf/{service}"));
        assert_eq!(leaf["CertPEM"].as_str().unwrap().matches("BEGIN").count(), 2, "{service}");
    }
}

fn remove_gateway(cluster: &MeshCluster, gateway: RunningProxy) {
    gateway.assert_no_rejections();
    cluster.deregister(&gateway.id);
}

/// Covers mesh/M-11, mesh/M-21, mesh/E-1, mesh/E-2, mesh/E-3, mesh/E-10, mesh/E-11, mesh/E-12,
/// mesh/E-15.
#[test]
fn every_mix_of_proxies_calls_through_gateways() {
    let scratch = Scratch::new("gateways").unwrap();
    let peers = Peers::start(&scratch);
    let (east, west) = (&peers.east, &peers.west);
    let imported = format!("east/{}-sidecar-proxy", TCP[0].0);

    let first = east.start_gateway(&GatewaySpec::mesh().id("first"), Proxy::Envoy);
    east.wait_for_passing("mesh-gateway", 1);
    east.export(&exported_names(), "west");
    peers.call_everything();
    peers.deny_everything();
    peers.call_virtual_name();
    peers.probe(&first);
    peers.request_gateway_certificate();
    peers.interrupt_exports(&first);
    let envoy_caller = peers.envoy_caller();
    let cluster = format!("cluster.Db-Envoy.default.east.external.{}", trust_domain(east));
    assert!(envoy_caller.stat(&cluster, ".upstream_cx_total").unwrap() > 0);
    for prefix in ["cluster.exported~", "tcp.mesh_gateway_local_peered.Db-Envoy.default."] {
        assert!(first.stat(prefix, "stream_cx_total").unwrap() > 0, "{prefix}");
    }

    // The new gateway's first request renews the certificate that both gateways share.
    let traffic = peers.start_traffic();
    rotate_root(east, &[TCP[0].0, TCP[1].0, HTTP[0].0, HTTP[1].0]);
    traffic.wait_for_calls(4);
    rotate_root(west, &["web"]);
    let second = east.start_gateway(&GatewaySpec::mesh().id("second"), Proxy::BuiltIn);
    west.wait_for_passing(&imported, 2);
    traffic.assert_no_failures();

    // A replaced gateway changes only the callers' endpoints.
    let cluster_changes = || envoy_caller.stat("cluster_manager.cluster_modified", "").unwrap();
    let before = cluster_changes();
    remove_gateway(east, first);
    west.wait_for_passing(&imported, 1);
    peers.call_everything();
    assert_eq!(cluster_changes(), before);
    peers.deny_everything();
    peers.call_virtual_name();
    peers.probe(&second);

    // In local mode calls depend on the importer's own gateway.
    let local =
        json!({"Kind": "proxy-defaults", "Name": "global", "MeshGateway": {"Mode": "local"}});
    west.write_config(&local);
    for proxy in Proxy::ALL {
        let gateway = west.start_gateway(&GatewaySpec::mesh().id(&format!("{proxy:?}")), proxy);
        west.wait_for_passing("mesh-gateway", 1);
        let maintenance = |is_enabled: bool| {
            let path = format!("/v1/agent/service/maintenance/{}?enable={is_enabled}", gateway.id);
            west.request("PUT", &path, &json!(null));
        };
        maintenance(true);
        for caller in &peers.callers {
            call::wait_for_tcp_denial(caller.upstream(TCP[0].0), &peers.tcp[0].1);
        }
        maintenance(false);
        peers.call_everything();
        if proxy == Proxy::Envoy {
            let cluster = format!("cluster.{}", peers.server_name(TCP[0].0, "west"));
            assert!(gateway.stat(&cluster, ".upstream_cx_total").unwrap() > 0);
        }
        remove_gateway(west, gateway);
    }
    west.delete_config("proxy-defaults", "global");

    // A host name replaces the gateway's IP address for the peer.
    let wan = json!({"Address": "localhost", "Port": second.port});
    east.request(
        "PUT",
        "/v1/agent/service/register",
        &json!({
            "Kind": "mesh-gateway", "Name": "mesh-gateway", "ID": second.id,
            "Address": "127.0.0.1", "Port": second.port, "TaggedAddresses": {"wan": wan},
        }),
    );
    mesh::wait_eq("Envoy has the host name", true, || {
        Ok(envoy_caller.admin("/clusters")?.contains("hostname::localhost"))
    });
    peers.call_everything();

    peers.withdraw(&second);
    peers.sidecars.iter().chain([&second]).for_each(RunningProxy::assert_no_rejections);
}

/// Returns the page about mesh gateways, after the commands that start and peer its clusters.
pub(crate) fn read_mesh_gateway_page() -> String {
    ["tests/data/pages/clusters.md", "tests/data/pages/peering.md", "docs/peering/gateways.md"]
        .map(page::read)
        .concat()
}

#[test]
fn mesh_gateway_page_runs_with_the_built_in_proxy() {
    let commands = page::run(read_mesh_gateway_page());
    assert!(commands > 20, "only {commands} commands were run");
}

#[test]
fn mesh_gateway_page_runs_with_envoy() {
    let text = mesh::envoy::replace_built_in_proxy(&read_mesh_gateway_page());
    assert_eq!(text.matches("\nconsul connect envoy ").count(), 5);
    page::run(text);
}

/// The replacement gateway runs Envoy, so that one run mixes both proxies and the ingress gateway's
/// call reaches an Envoy by its host name.
#[test]
fn edge_gateway_page_continues_the_mesh_gateway_page() {
    let text = read_mesh_gateway_page();
    let (before, after) = text.split_at(text.find("## Add or replace a gateway").unwrap());
    let after = mesh::envoy::replace_built_in_proxy(after);
    assert_eq!(after.matches("\nconsul connect envoy ").count(), 1);
    let edge = page::read("docs/mesh/edge-gateways.md");
    let commands = page::run(format!("{before}{after}{edge}"));
    assert!(commands > 27, "only {commands} commands were run");
}
