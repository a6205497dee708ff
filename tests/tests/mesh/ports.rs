//! A call reaches the port that it names, or fails.
//!
//! `east` exports a TCP, an HTTP and a gRPC service behind each proxy, and `west` calls all of them
//! through each proxy. Each test takes another kind of link, and then changes the list of ports.
//! `releases` puts the last release and Consul on the path.

mod fixture;
pub(crate) mod releases;

use model::mesh::port::PORTS_META;
use model::mesh::traffic::Traffic;
use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, Service,
};
use product_tests::scratch::Scratch;
use serde_json::json;

use self::fixture::{Application, Caller, MAIN, Path, protocol, to};
use crate::call::marker;
use crate::control_plane::peer_through_gateways;

const SERVICES: [&str; 6] =
    ["tcp-envoy", "tcp-builtin", "http-envoy", "http-builtin", "grpc-envoy", "grpc-builtin"];
/// The names of the ports, each with its backend.
const PORTS: [(&str, &str); 3] = [(MAIN, MAIN), ("admin", "first"), ("extra", "second")];

struct Peers {
    application: Application,
    services: Vec<Service>,
    paths: Vec<Path>,
    proxies: Vec<RunningProxy>,
    east: MeshCluster,
    west: MeshCluster,
}

fn start_clusters(name: &str) -> [MeshCluster; 2] {
    mesh::envoy::binary();
    let scratch = Scratch::new(name).unwrap();
    ["east", "west"].map(|name| ClusterSpec::new(name).start(&scratch))
}

fn proxy_of(service: &str) -> Proxy {
    if service.ends_with("envoy") { Proxy::Envoy } else { Proxy::BuiltIn }
}

impl Peers {
    /// Starts the services, and callers with names of the form `MODE-PROXY`, after the mesh
    /// gateway mode of their upstreams.
    fn start(
        [east, west]: [MeshCluster; 2],
        gateways: Vec<RunningProxy>,
        callers: [&str; 2],
    ) -> Self {
        let application = Application::start();
        let mut proxies = gateways;
        let services = SERVICES.map(|it| application.register(&east, it, protocol(it), &PORTS));
        proxies.extend(services.iter().map(|it| east.start_sidecar(it, proxy_of(&it.name))));
        east.export(&SERVICES, "west");
        mesh::peer(&west, &east);
        // Each late import would make an Envoy caller rebuild the clusters of all its ports.
        for service in SERVICES {
            let path = format!("/v1/health/connect/{service}?peer=east&passing");
            west.wait_for(&path, |rows| rows[0]["Service"]["Meta"][PORTS_META].is_string());
        }
        let mut paths = Vec::new();
        for name in callers {
            let caller = Caller {
                name,
                proxy: proxy_of(name),
                mode: name.split('-').next(),
                destinations: &SERVICES,
                ports: &["", MAIN, "admin", "extra", "unknown"],
            };
            let (service, own) = caller.register(&west);
            proxies.push(west.start_sidecar(&service, caller.proxy));
            paths.extend(own);
        }
        let peers = Self { application, services: services.into(), paths, proxies, east, west };
        peers.reach("", MAIN);
        for (port, backend) in PORTS {
            peers.reach(port, backend);
        }
        peers.application.assert_failure(to(&peers.paths, "unknown"));
        peers
    }

    fn reach(&self, port: &str, backend: &str) {
        self.application.reach(to(&self.paths, port), backend);
    }

    fn set_ports(&self, ports: &[(&str, &str)]) {
        for service in &self.services {
            self.application.set_ports(&self.east, service, ports);
        }
    }

    fn change_ports(&self) {
        let Self { application, paths, west, .. } = self;

        // Freezing `west` cuts the peering stream, and leaves its proxies with stale endpoints.
        west.agent().process.send_signal("STOP").unwrap();
        self.set_ports(&[PORTS[0], PORTS[2]]);
        application.wait_for_failure(to(paths, "admin"));
        self.reach("extra", "second");
        application.assert_failure(to(paths, "admin"));

        // A sidecar without a list serves its default port to an Envoy, be it a caller or a gateway
        // that terminates TLS, until that has the new endpoints. The decoy counts only after that.
        let wait_for_endpoints = |path: &Path| {
            mesh::wait_eq(&format!("{path:?} fails"), true, || Ok(path.send(&marker()).is_err()));
        };
        let built_in = || to(paths, "extra").filter(|path| path.caller == Proxy::BuiltIn);
        self.set_ports(&[]);
        built_in().for_each(wait_for_endpoints);
        self.reach("", MAIN);
        application.assert_failure(built_in());
        west.agent().process.send_signal("CONT").unwrap();
        to(paths, "extra").for_each(wait_for_endpoints);
        self.reach("", MAIN);
        application.assert_failure(paths.iter().filter(|path| !path.port.is_empty()));

        // The list returns, and then two of its ports exchange their numbers.
        self.set_ports(&PORTS);
        for path in to(paths, "admin") {
            mesh::wait_eq(&format!("{path:?} works again"), "first", || path.send(&marker()));
        }
        self.reach("extra", "second");
        self.set_ports(&[PORTS[0], ("admin", "second"), ("extra", "first")]);
        self.reach("admin", "second");
        self.reach("extra", "first");
        application.assert_failure(to(paths, "unknown"));
        self.proxies.iter().for_each(RunningProxy::assert_no_rejections);
    }

    /// Waits until the proxy of `service` reports successful calls for `admin`, and without a port.
    fn wait_for_reports(&self, cluster: &MeshCluster, service: &str) {
        let is_called = |path: &&Path| path.description.contains(service);
        mesh::wait(&format!("{service} reports its calls by port"), || {
            for path in to(&self.paths, "").chain(to(&self.paths, "admin")).filter(is_called) {
                self.application.call(path)?;
            }
            let proxies = cluster.get(&format!("/v1/connect/proxy-status?service={service}"));
            let traffic: Traffic =
                serde_json::from_value(proxies[0]["Traffic"].clone()).map_err(|e| e.to_string())?;
            let has_calls = |port: Option<&str>| {
                let mut flows = traffic.flows.iter().filter(|it| it.key.port.as_deref() == port);
                flows.any(|flow| flow.recent.calls > flow.recent.failed())
            };
            let is_reported = has_calls(None) && has_calls(Some("admin"));
            is_reported.then_some(()).ok_or_else(|| format!("{traffic:?}"))
        });
    }
}

/// Covers mesh/E-20.
#[test]
fn direct_calls_reach_their_port_or_fail() {
    let callers = ["none-envoy", "none-builtin"];
    let peers = Peers::start(start_clusters("ports-direct"), Vec::new(), callers);
    for service in SERVICES {
        peers.wait_for_reports(&peers.east, service);
    }
    for caller in callers {
        peers.wait_for_reports(&peers.west, caller);
    }
    peers.change_ports();
}

/// Starts a gateway, and waits until the cluster exports its address.
fn start_gateway(cluster: &MeshCluster, proxy: Proxy) -> RunningProxy {
    let gateway = cluster.start_gateway(&GatewaySpec::mesh(), proxy);
    cluster.wait_for_passing("mesh-gateway", 1);
    gateway
}

fn call_through_gateways(name: &str, exporting: Proxy, importing: Proxy, callers: [&str; 2]) {
    let [east, west] = start_clusters(name);
    let gateways = vec![start_gateway(&east, exporting), start_gateway(&west, importing)];
    let peers = Peers::start([east, west], gateways, callers);
    for service in SERVICES {
        let rows = peers.west.get(&format!("/v1/health/connect/{service}?peer=east"));
        assert_eq!(rows[0]["Service"]["Port"], peers.proxies[0].port, "{rows}");
    }
    peers.change_ports();
}

/// Covers mesh/E-20.
#[test]
fn calls_into_an_envoy_gateway_reach_their_port_or_fail() {
    let callers = ["remote-envoy", "local-builtin"];
    call_through_gateways("ports-envoy-gateway", Proxy::Envoy, Proxy::BuiltIn, callers);
}

/// Covers mesh/E-20.
#[test]
fn calls_into_a_built_in_gateway_reach_their_port_or_fail() {
    let callers = ["local-envoy", "remote-builtin"];
    call_through_gateways("ports-builtin-gateway", Proxy::BuiltIn, Proxy::Envoy, callers);
}

/// Covers mesh/E-20.
#[test]
fn calls_through_a_tunnel_reach_their_port_or_fail() {
    let [site, hub] = start_clusters("ports-tunnel");
    let tunnel_port = product_tests::ports::free_port();
    let configs =
        [(&site, json!({"outbound_only": true})), (&hub, json!({"tunnel_port": tunnel_port}))];
    let gateways = configs.map(|(cluster, config)| {
        peer_through_gateways(cluster);
        let port = product_tests::ports::free_port();
        let gateway = json!({
            "Kind": "mesh-gateway", "Name": "mesh-gateway", "Address": "127.0.0.1", "Port": port,
            "Proxy": {"Config": config},
        });
        cluster.request("PUT", "/v1/agent/service/register", &gateway);
        cluster.start_proxy("mesh-gateway", port, Proxy::BuiltIn, &["-gateway=mesh"], None)
    });
    Peers::start([site, hub], gateways.into(), ["remote-envoy", "remote-builtin"]).change_ports();
}
