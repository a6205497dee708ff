//! The services of a case, their proxies, and the checks of calls and health.
//!
//! `db` and `web` in `east` call each other, and `shop` in `west` calls both. The intentions admit
//! the callers of only one of the two at a time. Exchanging them shows that each denied call was
//! stopped by its intention, and not by a broken path.
//!
//! With named ports, each service also has the port `admin`, and each call is made to both ports.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use product_tests::ecosystem::DATAPLANE_ENV;
use product_tests::mesh::{
    self, GatewaySpec, MeshCluster, Proxy, RunningProxy, ServiceSpec, Tenancy, Token, envoy,
};
use product_tests::{binary, ports, prerequisite};
use serde_json::{Value, json};

use super::case::{AgentKind, Case, Peer, Ports, Route, Sidecar};
use super::decoys::Decoys;
use super::hosts::{CA_FILE, ours};
use crate::backend::TcpBackend;
use crate::call;
use crate::control_plane::peer_through_gateways;

/// The node, without an agent, on which the services of dataplanes are registered.
const POD_NODE: &str = "pods";

/// The named port that is not the default one.
const ADMIN: &str = "admin";

/// The rules that a mesh gateway needs for the exports of other namespaces than its own.
const READ_ALL_NAMESPACES: &str = r#"
namespace_prefix "" {
  service_prefix "" { policy = "read" }
  node_prefix "" { policy = "read" }
}"#;

/// The way in which a proxy is registered and started.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Launcher {
    Agent(Proxy),
    Dataplane,
}

/// Repeats a write, because Consul's agent fails the first one after its server has restarted.
fn put(cluster: &MeshCluster, path: &str, body: &str) {
    mesh::wait(&format!("PUT {path} succeeds"), || cluster.try_request("PUT", path, body));
}

/// Reports the health of a dataplane's service, as the controller in Kubernetes does.
fn set_pod_check(cluster: &MeshCluster, id: &str, status: &str) {
    let check = json!({"CheckID": id, "Name": "Ready", "ServiceID": id, "Status": status});
    let row = json!({"Node": POD_NODE, "SkipNodeUpdate": true, "Check": check});
    put(cluster, "/v1/catalog/register", &row.to_string());
}

fn register_pod(cluster: &MeshCluster, id: &str, mut service: Value) {
    service["Service"] = json!(id);
    service["Address"] = json!("127.0.0.1");
    let row = json!({"Node": POD_NODE, "Address": "127.0.0.1", "Service": service});
    put(cluster, "/v1/catalog/register", &row.to_string());
    set_pod_check(cluster, id, "passing");
}

/// Returns a script that runs Envoy until its parent dies. A dataplane starts Envoy in another
/// process group, which the harness does not kill.
fn write_envoy_script(cluster: &MeshCluster, id: &str) -> PathBuf {
    let script = format!("#!/bin/sh\nexec setpriv --pdeathsig KILL {:?} \"$@\"\n", envoy::binary());
    let name = format!("{}-{id}-envoy", cluster.tenancy.partition);
    let file = cluster.scratch.write(&name, &script).unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o755)).unwrap();
    file
}

fn start_dataplane(cluster: &MeshCluster, id: &str, port: u16, token: Token) -> RunningProxy {
    // A server accepts only its share of the streams. These servers differ in their ports, so a
    // dataplane cannot move to another one, and each needs its own.
    let servers: Vec<_> = cluster.datacenter.servers().collect();
    let index = ["db", "web"].iter().position(|name| id.starts_with(name)).unwrap_or(2);
    let server = servers[index % servers.len()];
    let admin_port = ports::free_port();
    let mut command = Command::new(binary::required_path(DATAPLANE_ENV));
    command.current_dir(cluster.scratch.dir()).env("DP_CREDENTIAL_STATIC_TOKEN", &token.secret);
    command.args(["-addresses=127.0.0.1", "-credential-type=static", "-ca-certs", CA_FILE]);
    command.args(["-tls-server-name=server.east.consul", "-telemetry-use-central-config=false"]);
    command.args(["-service-node-name", POD_NODE, "-proxy-service-id", id]);
    if !cluster.tenancy.is_default() {
        let Tenancy { partition, namespace } = cluster.tenancy;
        command.args(["-service-partition", partition, "-service-namespace", namespace]);
    }
    command.arg(format!("-grpc-port={}", server.spec.grpc_tls_port));
    command.arg(format!("-graceful-port={}", ports::free_port()));
    command.arg(format!("-envoy-admin-bind-port={admin_port}"));
    command.args(["-envoy-concurrency=1", "-envoy-executable-path"]);
    command.arg(write_envoy_script(cluster, id));
    RunningProxy {
        id: id.to_owned(),
        proxy: Proxy::Envoy,
        port,
        admin_port: Some(admin_port),
        token: Some(token),
        process: cluster.scratch.spawn(&format!("{}-{id}", cluster.name), command).unwrap(),
    }
}

impl Launcher {
    fn start_sidecar(
        self,
        cluster: &MeshCluster,
        name: &str,
        port: u16,
        token: Option<Token>,
    ) -> RunningProxy {
        let id = format!("{name}-sidecar-proxy");
        match self {
            Self::Agent(proxy) => {
                cluster.start_proxy(&id, port, proxy, &["-sidecar-for", name], token)
            }
            Self::Dataplane => start_dataplane(cluster, &id, port, token.unwrap()),
        }
    }

    /// Registers a service that is in the mesh without a sidecar.
    fn register_native(self, cluster: &MeshCluster, name: &str, port: u16) {
        let connect = json!({"Native": true});
        if self == Self::Dataplane {
            register_pod(cluster, name, json!({"Port": port, "Connect": connect}));
        } else {
            let spec = ServiceSpec::new(name, port).without_sidecar().field("Connect", connect);
            cluster.set_check(&cluster.register(spec), "pass");
        }
    }

    fn start_gateway(self, cluster: &MeshCluster, rules: &str) -> RunningProxy {
        let spec = GatewaySpec::mesh().rules(rules);
        let gateway = match self {
            Self::Agent(proxy) => cluster.start_gateway(&spec, proxy),
            Self::Dataplane => {
                register_pod(cluster, &spec.id, json!({"Kind": "mesh-gateway", "Port": spec.port}));
                let token = cluster.create_token(&[spec.service.as_str()], &spec.rules);
                start_dataplane(cluster, &spec.id, spec.port, token)
            }
        };
        cluster.wait_for_passing(&spec.service, 1);
        gateway
    }
}

/// Returns the name by which the other cluster knows a service of `peer`, and the namespace that
/// it must state.
fn imported_name(case: Case, peer: &str, name: &str) -> (String, Option<&'static str>) {
    let tenancy = case.tenancy.names();
    if tenancy.is_default() {
        (name.to_owned(), None)
    } else if peer == "west" {
        (name.to_owned(), Some("default"))
    } else if case.peer == Peer::Consul {
        (format!("{}/{}/{name}", tenancy.partition, tenancy.namespace), None)
    } else {
        (name.to_owned(), Some(tenancy.namespace))
    }
}

/// Returns the source of an intention for a caller at `peer`.
fn define_source(case: Case, peer: &str, name: &str, action: &str) -> Value {
    let mut source = json!({"Name": name, "Peer": peer, "Action": action});
    if let (_, Some(namespace)) = imported_name(case, peer, name) {
        source["Namespace"] = json!(namespace);
    }
    source
}

/// `destination` is `SERVICE` or `PEER/SERVICE`.
fn define_upstream(case: Case, destination: &str, port: u16) -> Value {
    let Some((peer, name)) = destination.split_once('/') else {
        return json!({"DestinationName": destination, "LocalBindPort": port});
    };
    let (name, namespace) = imported_name(case, peer, name);
    let mut upstream =
        json!({"DestinationName": name, "DestinationPeer": peer, "LocalBindPort": port});
    if let Some(namespace) = namespace {
        upstream["DestinationNamespace"] = json!(namespace);
    }
    if case.route == Route::Gateways {
        upstream["MeshGateway"] = json!({"Mode": "local"});
    }
    upstream
}

/// Waits until the only instance of a service, given with its query string, has this health.
/// The query string selects the tenancy, because that of an import differs from the cluster's.
fn wait_for_health(cluster: &MeshCluster, service: &str, is_passing: bool) {
    let path = format!("/v1/health/service/{service}");
    let description = format!("{} reports whether {service} is passing", cluster.name);
    mesh::wait_eq(&description, [is_passing], || {
        let rows = cluster.agent().request_json("GET", &path, "")?;
        let passes = |row: &Value| {
            row["Checks"].as_array().into_iter().flatten().all(|check| check["Status"] == "passing")
        };
        Ok(rows.as_array().into_iter().flatten().map(passes).collect::<Vec<bool>>())
    });
}

struct Workload {
    name: &'static str,
    launcher: Launcher,
    backend: TcpBackend,
    /// The application on the port [`ADMIN`], which is listed only with named ports.
    admin_backend: TcpBackend,
    /// The local port of each destination.
    upstreams: BTreeMap<String, u16>,
    /// The local port of each destination whose port [`ADMIN`] is called too.
    admin_upstreams: BTreeMap<String, u16>,
    sidecar: RunningProxy,
}

impl Workload {
    fn start(
        cluster: &MeshCluster,
        launcher: Launcher,
        case: Case,
        name: &'static str,
        destinations: &[&str],
    ) -> Self {
        let backend = TcpBackend::start(name);
        let admin_backend = TcpBackend::start(&format!("{name}-{ADMIN}"));
        let has_ports = if cluster.name == "east" {
            case.ports == Ports::Named
        } else {
            case.has_ports_at_peer()
        };
        let listed = has_ports.then(|| {
            json!([
                {"Name": "main", "Port": backend.port, "Default": true},
                {"Name": ADMIN, "Port": admin_backend.port},
            ])
        });
        let bind = |to: &&str| ((*to).to_owned(), ports::free_port());
        let upstreams: BTreeMap<String, u16> = destinations.iter().map(bind).collect();
        let has_admin = |to: &&&str| has_ports && (case.has_ports_at_peer() || !to.contains('/'));
        let admin_upstreams: BTreeMap<String, u16> =
            destinations.iter().filter(has_admin).map(bind).collect();
        let definitions = upstreams.iter().map(|(to, port)| define_upstream(case, to, *port));
        let definitions = definitions.chain(admin_upstreams.iter().map(|(to, port)| {
            let mut upstream = define_upstream(case, to, *port);
            upstream["DestinationPort"] = json!(ADMIN);
            upstream
        }));
        let port = if launcher == Launcher::Dataplane {
            let port = ports::free_port();
            let mut proxy = json!({
                "DestinationServiceName": name, "DestinationServiceID": name,
                "LocalServicePort": backend.port, "Upstreams": definitions.collect::<Value>(),
            });
            if let Some(listed) = listed {
                proxy["LocalServicePorts"] = listed;
            }
            register_pod(cluster, name, json!({"Port": backend.port}));
            let sidecar = json!({"Kind": "connect-proxy", "Port": port, "Proxy": proxy});
            register_pod(cluster, &format!("{name}-sidecar-proxy"), sidecar);
            port
        } else {
            let mut spec = ServiceSpec::new(name, backend.port);
            if let Some(listed) = listed {
                spec = spec.proxy("LocalServicePorts", listed);
            }
            let spec = definitions.fold(spec, |spec, upstream| spec.upstream_with("", upstream));
            let service = cluster.register(spec);
            // Consul saves the status of a TTL check only when it is updated.
            cluster.set_check(&service, "pass");
            service.public_port
        };
        let token = cluster.has_acls.then(|| cluster.create_token(&[name], ""));
        let sidecar = launcher.start_sidecar(cluster, name, port, token);
        Self { name, launcher, backend, admin_backend, upstreams, admin_upstreams, sidecar }
    }

    /// Waits until the calls to `destination` reach the right port of `callee`.
    fn reach(&self, destination: &str, callee: &Self) {
        let description = format!("{} reaches {destination}", self.name);
        mesh::wait_eq(&description, callee.name, || call::tcp(self.upstreams[destination]));
        if let Some(port) = self.admin_upstreams.get(destination) {
            let reply = mesh::wait(&format!("{description} at {ADMIN}"), || call::tcp(*port));
            assert_eq!(reply, format!("{}-{ADMIN}", callee.name));
        }
    }

    fn wait_for_denial(&self, destination: &str, callee: &Self) {
        call::wait_for_tcp_denial(self.upstreams[destination], &callee.backend);
        if let Some(port) = self.admin_upstreams.get(destination) {
            call::wait_for_tcp_denial(*port, &callee.admin_backend);
        }
    }

    fn set_health(&self, cluster: &MeshCluster, is_passing: bool) {
        let (status, verb) = if is_passing { ("passing", "pass") } else { ("critical", "fail") };
        if self.launcher == Launcher::Dataplane {
            set_pod_check(cluster, self.name, status);
        } else {
            put(cluster, &format!("/v1/agent/check/{verb}/service:{}", self.name), "");
        }
    }

    /// Returns the leaf certificate that the sidecar presents to its callers.
    fn presented_certificate(&self) -> Result<String, String> {
        prerequisite::program("openssl");
        let mut command = Command::new("openssl");
        command.args(["s_client", "-connect", &format!("127.0.0.1:{}", self.sidecar.port)]);
        let output = command.stdin(Stdio::null()).output().map_err(|e| format!("openssl: {e}"))?;
        let printed = String::from_utf8_lossy(&output.stdout);
        let certificate = printed.split("CERTIFICATE-----").nth(1);
        certificate.map(without_layout).ok_or_else(|| format!("no certificate in {printed}"))
    }

    fn wait_for_renewal(&self, cluster: &MeshCluster, previous: &str) {
        // A renewal can take 30 s, and polling the agent costs less than repeating handshakes.
        if self.launcher != Launcher::Dataplane {
            let path = format!("/v1/agent/connect/ca/leaf/{}", self.name);
            cluster.wait_for(&path, |leaf| {
                leaf["CertPEM"].as_str().is_some_and(|pem| !without_layout(pem).contains(previous))
            });
        }
        mesh::wait_eq(&format!("{} presents a new certificate", self.name), true, || {
            Ok(self.presented_certificate()? != previous)
        });
    }
}

fn without_layout(pem: &str) -> String {
    pem.replace(['\r', '\n'], "")
}

/// The service of `east` whose callers the intentions admit.
#[derive(Debug, Clone, Copy)]
pub(super) enum Open {
    Db,
    Web,
}

pub(super) struct Workloads {
    case: Case,
    db: Workload,
    web: Workload,
    shop: Workload,
    gateways: Vec<RunningProxy>,
    pub(super) decoys: Decoys,
}

impl Workloads {
    /// Starts the services and gateways, peers the clusters, and exports the services.
    pub(super) fn start(case: Case, east: &mut MeshCluster, west: &MeshCluster) -> Self {
        let envoy = Launcher::Agent(Proxy::Envoy);
        let of_agents =
            if case.sidecar == Sidecar::Envoy { envoy } else { Launcher::Agent(Proxy::BuiltIn) };
        let in_east =
            if case.agent == AgentKind::Dataplane { Launcher::Dataplane } else { of_agents };
        // Consul's built-in proxy can neither call a peer nor be a gateway.
        let in_west = if case.peer == Peer::Consul { envoy } else { of_agents };
        let has_consul_agent = case.agent == AgentKind::Consul
            || (case.agent == AgentKind::Ours && case.has_consul_servers());
        let east_gateway = if has_consul_agent { envoy } else { in_east };

        let decoys = Decoys::place(east, |it, name, port| in_east.register_native(it, name, port));
        let tenancy = east.tenancy;
        let through_gateways = case.route == Route::Gateways;
        if through_gateways {
            east.within(Tenancy::DEFAULT, peer_through_gateways);
            peer_through_gateways(west);
        }
        let db = Workload::start(east, in_east, case, "db", &["web"]);
        let web = Workload::start(east, in_east, case, "web", &["db", "west/shop"]);
        let shop = Workload::start(west, in_west, case, "shop", &["east/db", "east/web"]);
        let mut gateways = Vec::new();
        if through_gateways && !tenancy.has_default_partition() {
            // Only the gateways of the default partition carry peering streams.
            gateways.push(east.within(Tenancy::DEFAULT, |it| east_gateway.start_gateway(it, "")));
        }
        if through_gateways || case.has_consul_servers() {
            let rules = if tenancy.is_default() { "" } else { READ_ALL_NAMESPACES };
            let start = |cluster: &MeshCluster| east_gateway.start_gateway(cluster, rules);
            gateways.push(east.within(tenancy.with_default_namespace(), start));
        }
        if through_gateways || case.peer == Peer::Consul {
            gateways.push(in_west.start_gateway(west, ""));
        }
        mesh::peer(east, west);
        if through_gateways {
            let addresses = west.get("/v1/peering/east")["PeerServerAddresses"].take();
            assert_eq!(addresses, json!([format!("127.0.0.1:{}", gateways[0].port)]));
        }
        east.export(&["db", "web"], "west");
        west.export(&["shop"], "east");
        let caller = define_source(case, "east", "web", "allow");
        west.set_intentions("shop", &json!([caller, {"Name": "*", "Action": "deny"}]));
        Self { case, db, web, shop, gateways, decoys }
    }

    /// Returns the service that admits its callers, and the one that denies them.
    fn by_access(&self, open: Open) -> [&Workload; 2] {
        match open {
            Open::Db => [&self.db, &self.web],
            Open::Web => [&self.web, &self.db],
        }
    }

    pub(super) fn set_intentions(&self, east: &MeshCluster, open: Open) {
        let [open, closed] = self.by_access(open);
        for (destination, source, action) in [(open, closed, "allow"), (closed, open, "deny")] {
            let sources = json!([
                {"Name": source.name, "Action": action},
                define_source(self.case, "west", self.shop.name, action),
            ]);
            let name = destination.name;
            let entry = json!({"Kind": "service-intentions", "Name": name, "Sources": sources});
            put(east, "/v1/config", &entry.to_string());
        }
    }

    /// Waits until each allowed call arrives, and then until each other call is denied.
    pub(super) fn wait_for_calls(&self, east: &MeshCluster, open: Open) {
        let [open, closed] = self.by_access(open);
        closed.reach(open.name, open);
        open.wait_for_denial(closed.name, closed);
        // Consul's built-in proxy carries no calls between peers.
        if self.db.sidecar.proxy == Proxy::Envoy || east.agent().spec.binary == ours() {
            self.shop.reach(&format!("east/{}", open.name), open);
            self.web.reach("west/shop", &self.shop);
            self.shop.wait_for_denial(&format!("east/{}", closed.name), closed);
        }
    }

    /// Asserts that the denied calls fail at the first attempt.
    pub(super) fn assert_still_denied(&self, open: Open) {
        let [open, closed] = self.by_access(open);
        let from_peer = format!("east/{}", closed.name);
        for (caller, destination) in [(open, closed.name), (&self.shop, from_peer.as_str())] {
            let admin = caller.admin_upstreams.get(destination);
            for port in admin.into_iter().chain([&caller.upstreams[destination]]) {
                assert!(call::tcp(*port).is_err(), "{} has reached {destination}", caller.name);
            }
        }
    }

    /// Fails and restores a service of each cluster, and waits until both report each change.
    pub(super) fn check_health(&self, east: &MeshCluster, west: &MeshCluster) {
        let imported_db = match imported_name(self.case, "east", "db") {
            (name, Some(namespace)) => format!("{name}?peer=east&ns={namespace}"),
            (name, None) => format!("{name}?peer=east"),
        };
        let imported_shop = east.tenancy.with_default_namespace().qualify("shop?peer=west");
        for is_passing in [false, true] {
            self.db.set_health(east, is_passing);
            self.shop.set_health(west, is_passing);
            wait_for_health(east, &east.tenancy.qualify("db"), is_passing);
            wait_for_health(west, &imported_db, is_passing);
            wait_for_health(east, &imported_shop, is_passing);
            self.decoys.assert_unused(east, west);
        }
    }

    /// Runs `rotate`, and waits until the sidecars of `east` present new certificates.
    pub(super) fn renew_after(&self, east: &MeshCluster, rotate: impl FnOnce()) {
        let previous = [&self.db, &self.web].map(|it| (it, it.presented_certificate().unwrap()));
        rotate();
        for (workload, certificate) in previous {
            workload.wait_for_renewal(east, &certificate);
        }
    }

    /// Restarts the built-in sidecars of `east` with the program that their agent now runs.
    pub(super) fn replace_built_in_proxies(&mut self, east: &MeshCluster) {
        for Workload { name, launcher, sidecar, .. } in [&mut self.db, &mut self.web] {
            if sidecar.proxy == Proxy::BuiltIn {
                sidecar.process.kill().unwrap();
                *sidecar = launcher.start_sidecar(east, name, sidecar.port, sidecar.token.take());
                // Consul's proxy exits if it starts while the servers are being replaced.
                mesh::wait(&format!("the sidecar of {name} listens"), || {
                    std::net::TcpStream::connect(("127.0.0.1", sidecar.port))
                        .map_err(|error| error.to_string())
                });
            }
        }
    }

    pub(super) fn assert_no_rejections(&self) {
        let sidecars = [&self.db.sidecar, &self.web.sidecar, &self.shop.sidecar];
        sidecars.into_iter().chain(&self.gateways).for_each(RunningProxy::assert_no_rejections);
    }

    /// Kills a sidecar, and waits until its agent reports that. A dataplane has no agent to do so.
    pub(super) fn check_dead_sidecar(&mut self, east: &MeshCluster) {
        if self.web.launcher != Launcher::Dataplane {
            let sidecar = east.tenancy.qualify(&self.web.sidecar.id);
            wait_for_health(east, &sidecar, true);
            self.web.sidecar.process.kill().unwrap();
            wait_for_health(east, &sidecar, false);
        }
    }
}
