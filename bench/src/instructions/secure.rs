//! The workloads on two hosts that `cluster init` and `cluster join` have set up.
//!
//! Every request has an application's ACL token. The API of such a host is plain HTTP on loopback,
//! so only the requests that go through the client agent also use TLS.

use std::net::Ipv4Addr;

use product_tests::hosts::{Host, Network};
use product_tests::log;
use product_tests::process::Process;

use super::clients::{self, Clients, Request, retry};
use super::counter::{Counter, SAMPLES, WORKERS};
use crate::load::Connection;

const HTTP_PORT: u16 = 8500;

const RULES: &str = r#"key_prefix "bench/" { policy = "write" }
node_prefix "node-" { policy = "write" }
service_prefix "svc-" { policy = "write" }"#;

pub(super) async fn run(counter: &mut Counter<'_>, network: &Network) -> Result<(), String> {
    let hosts = network.hosts(["server", "client"]);
    let token = set_up(&hosts)?;
    let mut gets = (0..).map(clients::get);
    let mut puts = (0..).map(clients::put);
    let mut registrations = (0..).map(clients::register);
    for counts_server in [true, false] {
        hosts.iter().for_each(Host::kill);
        let mut server = Agent::start(counter, &hosts[0], &token, counts_server)?;
        let mut direct = server.connect(counter, 64, &mut puts).await?;
        let mut client = Agent::start(counter, &hosts[1], &token, !counts_server)?;
        client.connect(counter, 1, &mut puts).await?;
        if counts_server {
            direct.send(&mut puts, 1024).await?;
            direct.send(&mut registrations, 2048).await?;
        }
        let counted = if counts_server { &server } else { &client };
        let role = (counted.host.name.as_str(), counted.process.id());
        counter.instrument(&[role]).await?;
        let operations: [(_, &mut dyn Iterator<Item = Request>, _); 3] = [
            ("get", &mut gets, 512),
            ("put", &mut puts, 512),
            ("register", &mut registrations, 256),
        ];
        for (name, requests, count) in operations {
            if counts_server {
                let work = async || direct.send(requests, count).await;
                counter
                    .measure(&format!("secure {name} x64"), &[("", role.1)], count, work)
                    .await?;
            }
            let mut forwarded = client.connect(counter, 8, requests).await?;
            let work = async || forwarded.send(requests, 128).await;
            counter.record(&format!("secure agent {name} x8"), &[role], 128, SAMPLES, work).await?;
        }
    }
    Ok(())
}

/// Creates the cluster, and returns the application's token. Panics if a command fails.
fn set_up([server, client]: &[Host; 2]) -> Result<String, String> {
    let report = server.init("").stdout;
    let mut lines = report.lines();
    let join_token = lines.find_map(|line| line.trim().strip_prefix("consul cluster join "));
    client.join(join_token.ok_or("`cluster init` printed no join token")?);
    server.ok(&format!("consul acl policy create -name bench -rules '{RULES}'"));
    let token = server.ok("consul acl token create -policy-name bench -format json");
    let token: serde_json::Value = serde_json::from_str(&token).unwrap_or_default();
    Ok(token["SecretID"].as_str().ok_or("`acl token create` printed no secret")?.to_owned())
}

/// A host's agent, started as its systemd service would start it.
struct Agent<'a> {
    host: &'a Host,
    token: &'a str,
    process: Process,
}

impl<'a> Agent<'a> {
    fn start(
        counter: &Counter<'_>,
        host: &'a Host,
        token: &'a str,
        is_counted: bool,
    ) -> Result<Self, String> {
        let mut command = host.command(r#"exec "$0" agent -config-dir "$1""#);
        command.arg(counter.program(is_counted)).arg(host.config_dir()).envs([WORKERS]);
        Ok(Self { host, token, process: counter.harness.spawn(&host.name, command)? })
    }

    /// Returns `count` clients once 64 of the `requests` have succeeded on them.
    async fn connect(
        &mut self,
        counter: &Counter<'_>,
        count: usize,
        requests: &mut dyn Iterator<Item = Request>,
    ) -> Result<Clients, String> {
        let open = async || {
            let stream = self.host.connect(Ipv4Addr::LOCALHOST, HTTP_PORT);
            stream.and_then(Connection::from_std).map_err(|e| format!("cannot connect: {e}"))
        };
        let attempt = async || {
            if let Some(status) = self.process.exit_status() {
                return Ok(Err(format!("exited ({status})")));
            }
            let pid = self.process.id();
            let mut clients = Clients::open(counter, pid, Some(self.token), count, &open).await?;
            clients.send(requests, 64).await.map(|()| Ok(clients))
        };
        retry(attempt).await.flatten().map_err(|error| {
            format!("{}: {error}\n{}", self.host.name, log::tail(&self.process.log(), 8))
        })
    }
}
