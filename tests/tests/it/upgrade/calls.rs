//! Calls from the built-in proxy of each release to that of each release, within each cluster and
//! across the peering.

use std::path::Path;

use product_tests::mesh::{self, MeshCluster, Service, ServiceSpec, Traffic};
use product_tests::process::Process;
use product_tests::{agent, http, ports, serve_http};
use serde_json::{Value, json};

use super::pool::{self, POOL, Pool};

/// The services of each cluster, named after the release of their proxy.
const SERVICES: [&str; 2] = ["old", "new"];

pub(super) struct Calls {
    traffic: Traffic,
    routes: Vec<Route>,
    pools: [Pool; 2],
    pool_routes: Vec<Route>,
    /// Number of times that the intentions have changed.
    revision: usize,
    _proxies: Vec<Process>,
}

/// One upstream of one proxy.
#[derive(Clone)]
struct Route {
    name: String,
    port: u16,
}

impl Route {
    fn expect(&self, path: &str, status: u16) -> Result<(), String> {
        match http::request(self.port, "GET", path, "") {
            Ok(reply) if reply.status == status => Ok(()),
            other => Err(format!("{}: {other:?}", self.name)),
        }
    }
}

impl Calls {
    pub(super) fn start(clusters: &[MeshCluster; 2], old: &Path, new: &Path) -> Self {
        let app_port = ports::free_port();
        std::thread::spawn(move || serve_http::run(app_port));
        let mut routes = Vec::new();
        let mut proxies = Vec::new();
        let mut pool_routes = Vec::new();
        let pools = clusters.each_ref().map(Pool::register);
        for ((cluster, peer), pool) in clusters.iter().zip(clusters.iter().rev()).zip(&pools) {
            cluster.set_protocol(POOL, "http");
            cluster.allow(POOL, &["*", &format!("{}/*", peer.name)]);
            proxies.push(start_proxy(cluster, &cluster.register(pool.backend(app_port)), new));
            for (name, binary) in SERVICES.into_iter().zip([old, new]) {
                cluster.set_protocol(name, "http");
                let mut spec = ServiceSpec::new(name, app_port);
                let targets = SERVICES.into_iter().chain([POOL]);
                for (target, peer) in targets.flat_map(|it| [(it, ""), (it, &*peer.name)]) {
                    let port = ports::free_port();
                    let name = format!("{}/{name} to {peer}/{target}", cluster.name);
                    let upstream = json!({
                        "DestinationName": target, "DestinationPeer": peer, "LocalBindPort": port,
                    });
                    spec = spec.upstream_with(&name, upstream);
                    let list = if target == POOL { &mut pool_routes } else { &mut routes };
                    list.push(Route { name, port });
                }
                proxies.push(start_proxy(cluster, &cluster.register(spec), binary));
            }
        }
        deny_path(clusters, &routes, 0);
        let mut turns = routes.clone().into_iter().cycle();
        let traffic = Traffic::start(move || turns.next().unwrap().expect("/", 200));
        Self { traffic, routes, pools, pool_routes, revision: 0, _proxies: proxies }
    }

    /// Asserts that no call has failed. A proxy that cannot understand its agent keeps its last
    /// configuration, so each must also apply a new intention and each change of endpoints.
    pub(super) fn verify(&mut self, clusters: &[MeshCluster; 2]) {
        self.revision += 1;
        deny_path(clusters, &self.routes, self.revision);
        pool::STATES.into_iter().for_each(|state| self.change_pools(clusters, state));
        self.traffic.wait_for_calls(self.routes.len());
        assert_eq!(self.traffic.tally().first_error, None, "a call failed");
    }

    fn change_pools(&self, clusters: &[MeshCluster; 2], state: Option<&str>) {
        for (cluster, pool) in clusters.iter().zip(&self.pools) {
            pool.set(cluster, state);
        }
        for (cluster, peer) in clusters.iter().zip(clusters.iter().rev()) {
            pool::wait_for_state(cluster, "", state);
            pool::wait_for_state(cluster, &peer.name, state);
        }
        let status = if state == Some("passing") { 200 } else { 503 };
        for route in &self.pool_routes {
            mesh::wait("the proxy applies the new endpoints", || route.expect("/", status));
        }
    }
}

/// Allows every path but `/REVISION`, and waits until all routes enforce that.
fn deny_path(clusters: &[MeshCluster; 2], routes: &[Route], revision: usize) {
    let path = format!("/{revision}");
    let permissions = json!([
        {"Action": "deny", "HTTP": {"PathExact": path}},
        {"Action": "allow", "HTTP": {"PathPrefix": "/"}},
    ]);
    for (cluster, peer) in clusters.iter().zip(clusters.iter().rev()) {
        let source = |peer: &str| json!({"Name": "*", "Peer": peer, "Permissions": permissions});
        let sources = Value::from_iter(["", &peer.name].map(source));
        for service in SERVICES {
            cluster.set_intentions(service, &sources);
        }
    }
    for route in routes {
        mesh::wait("the proxy applies the new intention", || {
            route.expect(&path, 403).and_then(|()| route.expect("/", 200))
        });
    }
}

fn start_proxy(cluster: &MeshCluster, service: &Service, binary: &Path) -> Process {
    let mut command = agent::consul_command(binary);
    command.args(["connect", "proxy", "-sidecar-for", &service.id]);
    command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", cluster.agent().spec.http_port));
    command.env("CONSUL_HTTP_TOKEN", cluster.create_token(&[&service.name], "").secret);
    cluster.scratch.spawn(&format!("{}-{}", cluster.name, service.proxy_id), command).unwrap()
}
