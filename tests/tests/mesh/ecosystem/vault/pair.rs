//! Two peered clusters that call each other, and the checks that the Vault tests share.

use product_tests::mesh::{
    self, GatewaySpec, MeshCluster, Proxy, RunningProxy, ServiceSpec, Traffic,
};
use serde_json::Value;

use super::server::text;
use crate::{backend::TcpBackend, call};

pub(super) const CONFIGURATION: &str = "/v1/connect/ca/configuration";
pub(super) const ROOTS: &str = "/v1/connect/ca/roots";
const SERVICES: [(&str, Proxy); 2] = [("envoy", Proxy::Envoy), ("builtin", Proxy::BuiltIn)];

/// Two services, one with each kind of sidecar, that call both of the peer's services.
pub(super) struct Services {
    /// Each upstream's port, and the name of its backend.
    upstreams: Vec<(u16, String)>,
    sidecars: Vec<RunningProxy>,
    _gateway: RunningProxy,
    backends: [TcpBackend; 2],
}

impl Services {
    pub(super) fn start(cluster: &MeshCluster, peer: &str) -> Self {
        let gateway = cluster.start_gateway(&GatewaySpec::mesh(), Proxy::BuiltIn);
        cluster.wait_for_passing("mesh-gateway", 1);
        let names = SERVICES.map(|(name, _)| name);
        let backends = names.map(|name| TcpBackend::start(&format!("{}-{name}", cluster.name)));
        let mut upstreams = Vec::new();
        let mut sidecars = Vec::new();
        for ((name, proxy), backend) in SERVICES.into_iter().zip(&backends) {
            cluster.allow(name, &[&format!("{peer}/envoy"), &format!("{peer}/builtin")]);
            let spec = ServiceSpec::new(name, backend.port);
            let spec = names.iter().fold(spec, |spec, name| spec.peer_upstream(name, peer));
            let service = cluster.register(spec);
            upstreams.extend(names.map(|name| (service.upstream(name), format!("{peer}-{name}"))));
            sidecars.push(cluster.start_sidecar(&service, proxy));
        }
        cluster.export(&names, peer);
        Self { upstreams, sidecars, _gateway: gateway, backends }
    }

    pub(super) fn wait_for_calls(&self) {
        self.upstreams.iter().for_each(|(port, name)| call::wait_for_tcp(*port, name));
    }

    /// Asserts that each sidecar has a stream, and applies a denial of `callers` and its removal.
    pub(super) fn check_intentions(&self, cluster: &MeshCluster, peer: &str, callers: &Self) {
        for (index, (name, _)) in SERVICES.into_iter().enumerate() {
            let status = format!("/v1/agent/connect/proxy-status/{name}-sidecar-proxy");
            cluster.wait_for(&status, |status| status["Connected"] == true);
            cluster.allow(name, &[&format!("{peer}/builtin")]);
            call::wait_for_tcp_denial(callers.upstreams[index].0, &self.backends[index]);
            cluster.allow(name, &[&format!("{peer}/envoy"), &format!("{peer}/builtin")]);
        }
        callers.wait_for_calls();
    }

    /// Starts calls to every upstream, each on a new connection.
    pub(super) fn start_traffic(&self) -> Traffic {
        self.wait_for_calls();
        let upstreams = self.upstreams.clone();
        Traffic::start(move || {
            upstreams.iter().try_for_each(|(port, name)| {
                call::tcp(*port).map(drop).map_err(|error| format!("{name} at {port}: {error}"))
            })
        })
    }

    /// Renews both certificates after a rotation, and waits until Envoy has its own.
    pub(super) fn renew(&mut self, cluster: &MeshCluster) {
        let root = cluster.get(ROOTS)["ActiveRootID"].take();
        cluster.wait_for("/v1/agent/connect/ca/roots", |roots| roots["ActiveRootID"] == root);
        let issuer = text(&active_root(cluster)["IntermediateCerts"][0]);
        let [leaf, _] = SERVICES.map(|(name, _)| {
            let path = format!("/v1/agent/connect/ca/leaf/{name}");
            cluster.wait_for(&path, |leaf| text(&leaf["CertPEM"]).contains(&issuer))
        });
        let serial = text(&leaf["SerialNumber"]).replace(':', "");
        self.sidecars[0].wait("it has the new certificate", |envoy| {
            let certs = envoy.admin("/certs")?;
            certs.contains(serial.trim_start_matches('0')).then_some(()).ok_or(certs)
        });
        self.sidecars[0].assert_no_rejections();
    }
}

pub(super) fn active_root(cluster: &MeshCluster) -> Value {
    let roots = cluster.get(ROOTS);
    roots["Roots"].as_array().unwrap().iter().find(|root| root["Active"] == true).unwrap().clone()
}

/// Requests the certificate of a service that has none yet.
pub(super) fn sign(cluster: &MeshCluster) -> Result<String, String> {
    let path = format!("/v1/agent/connect/ca/leaf/{}", call::marker());
    let reply = cluster.agent().request("GET", &path, "")?;
    if reply.status == 200 { Ok(text(&reply.json()["CertPEM"])) } else { Err(reply.body) }
}

/// Runs a command, and returns its output as `Ok` or `Err` by its exit status.
pub(super) fn cli(cluster: &MeshCluster, args: &[&str]) -> Result<String, String> {
    let output = cluster.agent().cli(args).unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    if output.status.success() { Ok(printed) } else { Err(printed) }
}

/// Waits until `consul doctor` fails with `cause`, and returns its output.
pub(super) fn wait_for_finding(cluster: &MeshCluster, cause: &str) -> String {
    mesh::wait(cause, || {
        let report = cluster.agent().cli_exits(&["doctor"], 1)?;
        let report = report.split_whitespace().collect::<Vec<_>>().join(" ");
        if report.contains(cause) { Ok(report) } else { Err(report) }
    })
}

/// Waits for a round trip on the peering stream.
pub(super) fn wait_until_synced(cluster: &MeshCluster, peer: &str) {
    let args = ["peering", "read", "-name", peer, "-wait=synced"];
    mesh::wait("the peering is synced", || cli(cluster, &args));
}

pub(super) fn restart(cluster: &mut MeshCluster) {
    cluster.datacenter.take(&cluster.node).process.kill().unwrap();
    cluster.datacenter.launch(&cluster.node);
    cluster.wait_for("/v1/status/leader", |leader| leader != "");
}

#[track_caller]
pub(super) fn assert_hidden(cluster: &MeshCluster, secret: &str) {
    let responses = [CONFIGURATION, "/v1/agent/self"].map(|path| cluster.get(path).to_string());
    let doctor = cluster.agent().cli(&["doctor"]).unwrap();
    assert!(matches!(doctor.status.code(), Some(0 | 1 | 3)), "there is no report: {doctor:?}");
    let all = format!("{responses:?} {doctor:?} {}", cluster.agent().process.log());
    assert!(!all.contains(secret), "{all}");
}
