//! A workload on a node without an agent: its catalog rows, the Go client and Envoy.

use std::process::Command;

use product_tests::{
    http, log,
    mesh::{self, envoy},
    ports,
    process::Process,
};
use serde_json::{Value, json};

use super::{
    issuer::{AUTH_METHOD, claims},
    servers::Servers,
};

pub(super) const NODE: &str = "node-virtual";
/// An upstream of every pod that gets no calls. Its endpoint shows whether updates arrive.
pub(super) const MARKER: &str = "marker";

pub(super) struct Pod {
    name: &'static str,
    xds_port: u16,
    admin_port: u16,
    pub(super) client: Process,
    _envoy: Process,
}

/// Registers a service and its sidecar, whose ID is `NAME-proxy`. Returns the sidecar's port.
pub(super) fn register(servers: &Servers, name: &str, port: u16, upstreams: &[(&str, u16)]) -> u16 {
    let upstreams: Vec<Value> = upstreams
        .iter()
        .map(|(name, port)| json!({"DestinationName": name, "LocalBindPort": port}))
        .collect();
    let proxy_port = ports::free_port();
    let proxy = json!({
        "Kind": "connect-proxy", "ID": format!("{name}-proxy"),
        "Service": format!("{name}-sidecar-proxy"), "Address": "127.0.0.1", "Port": proxy_port,
        "Proxy": {"DestinationServiceName": name, "DestinationServiceID": name,
            "LocalServicePort": port, "Upstreams": upstreams},
    });
    for service in [json!({"Service": name, "Port": port}), proxy] {
        let row = json!({"Node": NODE, "Address": "127.0.0.1", "Service": service});
        servers.put("/v1/catalog/register", &row);
    }
    proxy_port
}

/// Returns the client's command for the sidecar of `name`. It logs in if there is a JWT.
pub(super) fn client_command(servers: &Servers, name: &str, jwt: Option<&str>) -> Command {
    let mut command = servers.client();
    command.args(["-node", NODE, "-proxy", &format!("{name}-proxy")]);
    command.args(["-lookups", "db.service.consul. db.svc.cluster.local."]);
    if let Some(jwt) = jwt {
        command.args(["-auth-method", AUTH_METHOD]).env("BEARER_TOKEN", jwt);
    }
    command
}

#[track_caller]
pub(super) fn wait_for_log(process: &Process, text: &str) {
    wait_for_log_after(process, 0, text);
}

/// Waits for `text` behind the first `offset` bytes of the log.
#[track_caller]
pub(super) fn wait_for_log_after(process: &Process, offset: usize, text: &str) {
    mesh::wait(&format!("{} logs {text:?}", process.name()), || {
        let lines = process.log();
        if lines[offset..].contains(text) { Ok(()) } else { Err(log::tail(&lines, 3)) }
    });
}

fn start_client(servers: &Servers, name: &str, xds_port: u16, admin_port: u16) -> Process {
    let jwt = servers.issuer.as_ref().map(|issuer| issuer.sign(&claims(name)));
    let mut command = client_command(servers, name, jwt.as_deref());
    command.args([format!("-xds-port={xds_port}"), format!("-admin-port={admin_port}")]);
    servers.scratch.write(&format!("{name}.log"), "").unwrap();
    let client = servers.scratch.spawn(name, command).unwrap();
    wait_for_log(&client, "relay is ready");
    client
}

impl Pod {
    pub(super) fn start(
        servers: &Servers,
        name: &'static str,
        port: u16,
        upstreams: &[(&str, u16)],
    ) -> Self {
        let mut upstreams = upstreams.to_vec();
        upstreams.push((MARKER, ports::free_port()));
        register(servers, name, port, &upstreams);
        let xds_port = ports::free_port();
        let admin_port = ports::free_port();
        let client = start_client(servers, name, xds_port, admin_port);
        let mut command = Command::new(envoy::binary());
        command.args(["--disable-hot-restart", "--concurrency", "1", "--config-path"]);
        command.arg(servers.scratch.path(&format!("{name}-proxy.json")));
        let envoy = servers.scratch.spawn(&format!("{name}-envoy"), command).unwrap();
        Self { name, xds_port, admin_port, client, _envoy: envoy }
    }

    /// Replaces the client, which logs in again. Envoy keeps running.
    pub(super) fn restart_client(&mut self, servers: &Servers) {
        self.client.kill().unwrap();
        self.client = start_client(servers, self.name, self.xds_port, self.admin_port);
    }

    pub(super) fn admin(&self, path: &str) -> Result<String, String> {
        Ok(http::request(self.admin_port, "GET", path, "")?.body)
    }

    /// Waits until the client's watch lists exactly the running servers. Returns the one in use.
    pub(super) fn server(&self, servers: &Servers) -> usize {
        mesh::wait("the client knows the running servers", || {
            let lines = self.client.log();
            let attempt = lines.rsplit("trying to connect").next().unwrap_or_default();
            let find = |text: &str| attempt.lines().rfind(|line| line.contains(text));
            let list = find("from watch stream").unwrap_or_default();
            let connected = find("connected to Consul server").unwrap_or_default();
            let is_current = servers.running().all(|index| list.contains(&servers.address(index)))
                && list.matches("127.0.").count() == servers.running().count()
                && find("connection error").is_none();
            let used = servers.running().find(|index| connected.contains(&servers.address(*index)));
            used.filter(|_| is_current).ok_or_else(|| attempt.to_owned())
        })
    }

    /// Returns the accessor ID of the client's login.
    pub(super) fn accessor(&self) -> String {
        self.client.log().split_once("accessorID=").unwrap().1[..36].to_owned()
    }
}
