//! Runs sidecars and gateways, and reads Envoy's admin API.

use std::collections::BTreeMap;
use std::process::Command;

use serde_json::{Value, json};

use super::cluster::{MeshCluster, Token};
use super::envoy;
use super::service::{CHECK_INTERVAL, Service};
use crate::cluster::WAIT_TIMEOUT;
use crate::process::Process;
use crate::{http, log, poll, ports, print_notice};

/// A proxy implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proxy {
    /// `consul connect envoy`.
    Envoy,
    /// `consul connect proxy`.
    BuiltIn,
}

impl Proxy {
    pub const ALL: [Self; 2] = [Self::Envoy, Self::BuiltIn];
}

/// A gateway that registers itself with `-register`.
#[derive(Debug, Clone)]
pub struct GatewaySpec {
    /// Value of `-gateway`.
    pub kind: &'static str,
    pub service: String,
    pub id: String,
    /// Port of `-address`. An ingress gateway serves only its readiness check there.
    pub port: u16,
    /// Additional flags, such as `-wan-address`.
    pub flags: Vec<String>,
    /// ACL rules that the gateway's token needs beyond its service identity.
    pub rules: String,
}

impl GatewaySpec {
    /// Describes a gateway with the service name `mesh-gateway`.
    pub fn mesh() -> Self {
        Self::new("mesh", "mesh-gateway").rules("mesh = \"write\"\npeering = \"read\"")
    }

    /// Describes a gateway whose token may represent `services`.
    pub fn terminating(name: &str, services: &[&str]) -> Self {
        let rule = |service: &&str| format!("service {service:?} {{ policy = \"write\" }}\n");
        Self::new("terminating", name).rules(&services.iter().map(rule).collect::<String>())
    }

    pub fn ingress(name: &str) -> Self {
        Self::new("ingress", name)
    }

    fn new(kind: &'static str, service: &str) -> Self {
        Self {
            kind,
            service: service.to_owned(),
            id: service.to_owned(),
            port: ports::free_port(),
            flags: Vec::new(),
            rules: String::new(),
        }
    }

    /// Sets the instance's ID, which defaults to the service name.
    pub fn id(self, id: &str) -> Self {
        Self { id: id.to_owned(), ..self }
    }

    pub fn flags(mut self, flags: &[&str]) -> Self {
        self.flags.extend(flags.iter().map(|flag| (*flag).to_owned()));
        self
    }

    pub fn rules(self, rules: &str) -> Self {
        Self { rules: format!("{}\n{rules}", self.rules), ..self }
    }
}

impl MeshCluster {
    /// Starts the sidecar of a registered service, without waiting for it.
    pub fn start_sidecar(&self, service: &Service, proxy: Proxy) -> RunningProxy {
        self.start_sidecar_with(service, proxy, &[])
    }

    /// Like [`Self::start_sidecar`], with additional flags.
    pub fn start_sidecar_with(
        &self,
        service: &Service,
        proxy: Proxy,
        flags: &[&str],
    ) -> RunningProxy {
        let token = self.has_acls.then(|| self.create_token(&[&service.name], ""));
        let flags = [&["-sidecar-for", &*service.id], flags].concat();
        self.start_proxy(&service.proxy_id, service.public_port, proxy, &flags, token)
    }

    /// Starts a gateway on loopback, waits until it has registered itself, and replaces its check
    /// with a faster one. It does not wait for the check to pass.
    pub fn start_gateway(&self, spec: &GatewaySpec, proxy: Proxy) -> RunningProxy {
        let GatewaySpec { kind, service, id, port, .. } = spec;
        let token = self.has_acls.then(|| self.create_token(&[service], &spec.rules));
        let address = format!("127.0.0.1:{port}");
        let mut flags = vec!["-gateway", *kind, "-register", "-service", service.as_str()];
        flags.extend(["-proxy-id", id.as_str(), "-address", address.as_str()]);
        flags.extend(spec.flags.iter().map(String::as_str));
        let check_path = "/v1/agent/checks";
        let check_id = format!("service:{id}");
        let mut gateway = self.start_proxy(id, *port, proxy, &flags, token);
        // The name tells the gateway's own check from the replacement of an earlier run.
        gateway.wait("it has registered itself", |_| {
            let checks = self.try_request("GET", check_path, "")?;
            let name = checks[&check_id]["Name"].as_str();
            let is_registered = name.is_some_and(|name| name != "Fast check");
            is_registered.then_some(()).ok_or_else(|| format!("the checks are {checks}"))
        });
        let check = json!({
            "ID": check_id, "Name": "Fast check", "ServiceID": id,
            "TCP": address, "Interval": CHECK_INTERVAL,
        });
        self.request("PUT", "/v1/agent/check/register", &check);
        gateway
    }

    /// Runs `consul connect envoy` or `consul connect proxy` with `flags`.
    pub fn start_proxy(
        &self,
        id: &str,
        port: u16,
        proxy: Proxy,
        flags: &[&str],
        token: Option<Token>,
    ) -> RunningProxy {
        let admin_port = (proxy == Proxy::Envoy).then(ports::free_port);
        let mut command = self.command();
        command.envs(token.iter().map(|token| ("CONSUL_HTTP_TOKEN", &token.secret)));
        match admin_port {
            Some(admin_port) => add_envoy_arguments(&mut command, admin_port, flags),
            None => drop(command.args(["connect", "proxy"]).args(flags)),
        }
        let process = self.scratch.spawn(&format!("{}-{id}", self.name), command);
        let process = process.unwrap_or_else(|error| panic!("cannot start {id}: {error}"));
        RunningProxy { id: id.to_owned(), proxy, port, admin_port, token, process }
    }
}

fn add_envoy_arguments(command: &mut Command, admin_port: u16, flags: &[&str]) {
    command.args(["connect", "envoy", "-envoy-binary"]).arg(envoy::binary());
    command.arg(format!("-admin-bind=127.0.0.1:{admin_port}"));
    // Consul refuses an Envoy that is newer than itself.
    command.arg("-ignore-envoy-compatibility").args(flags);
    if !flags.contains(&"--") {
        command.arg("--");
    }
    command.args(["--concurrency", "1", "--file-flush-interval-msec", "100"]);
}

/// A running sidecar or gateway, which is killed on drop.
#[derive(Debug)]
pub struct RunningProxy {
    /// Service ID of the proxy.
    pub id: String,
    pub proxy: Proxy,
    /// Port of a sidecar's public listener, or of a gateway's `-address`.
    pub port: u16,
    /// Port of Envoy's admin API.
    pub admin_port: Option<u16>,
    /// The proxy's token, in a cluster with ACLs.
    pub token: Option<Token>,
    pub process: Process,
}

impl RunningProxy {
    pub fn log(&self) -> String {
        self.process.log()
    }

    /// Repeats `attempt` until it succeeds. Fails at once if the proxy exits.
    #[track_caller]
    pub fn wait<T>(
        &mut self,
        description: &str,
        mut attempt: impl FnMut(&Self) -> Result<T, String>,
    ) -> T {
        let outcome = poll::until(WAIT_TIMEOUT, || match self.process.exit_status() {
            Some(status) => Ok(Err(format!("it exited ({status})"))),
            None => attempt(self).map(Ok),
        });
        match outcome.unwrap_or_else(Err) {
            Ok(value) => value,
            Err(error) => panic!("{}: waiting until {description}: {error}", self.id),
        }
    }

    /// Returns the body of a GET request to Envoy's admin API.
    pub fn admin(&self, path: &str) -> Result<String, String> {
        let port = self.admin_port.ok_or("the built-in proxy has no admin API")?;
        let reply = http::request(port, "GET", path, "")?;
        match reply.status {
            200 => Ok(reply.body),
            status => Err(format!("{} {path}: {status} {}", self.id, reply.body.trim())),
        }
    }

    /// Returns Envoy's counters and gauges.
    pub fn stats(&self) -> Result<BTreeMap<String, u64>, String> {
        let parse = |line: &str| {
            let (name, value) = line.rsplit_once(": ")?;
            Some((name.to_owned(), value.parse().ok()?))
        };
        Ok(self.admin("/stats")?.lines().filter_map(parse).collect())
    }

    /// Returns the sum of the statistics whose names start with `prefix` and end with `suffix`.
    pub fn stat(&self, prefix: &str, suffix: &str) -> Result<u64, String> {
        let matches = |name: &str| name.starts_with(prefix) && name.ends_with(suffix);
        Ok(self.stats()?.iter().filter(|(name, _)| matches(name)).map(|(_, value)| value).sum())
    }

    /// Returns Envoy's current configuration, including the endpoints.
    pub fn config_dump(&self) -> Result<Value, String> {
        serde_json::from_str(&self.admin("/config_dump?include_eds")?).map_err(|e| e.to_string())
    }

    /// Asserts that the proxy has not panicked and, if it is Envoy, has rejected no update.
    #[track_caller]
    pub fn assert_no_rejections(&self) {
        assert_eq!(log::find_panic_line(&self.log()), None);
        if self.proxy == Proxy::Envoy {
            assert_eq!(self.stat("", ".update_rejected"), Ok(0), "{}", self.id);
        }
    }
}

impl Drop for RunningProxy {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // Envoy lists its extensions at startup, and logs the rest at this level too.
            let text = self.log();
            let mut lines: Vec<&str> =
                text.lines().filter(|line| !line.contains("][info][")).collect();
            // Envoy repeats a line, apart from its time, for each attempt to reconnect.
            lines.dedup_by_key(|line| line.split_once(']').map_or(*line, |(_, rest)| rest));
            let tail = log::tail(&lines.join("\n"), 15);
            print_notice(&format!(
                "--- log of {} ({:?}):\n{tail}",
                self.process.name(),
                self.proxy
            ));
        }
    }
}
