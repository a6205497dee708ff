//! Sets up a call path from a local port through the caller's and callee's sidecars to a service.

use std::process::Command;
use std::time::{Duration, Instant};

use product_tests::agent::consul;
use product_tests::poll::PATIENCE;
use product_tests::ports;
use product_tests::process::Process;
use serde_json::json;
use tokio::time::sleep;

use crate::bed::{Bed, Maker};
use crate::envoy::Way;
use crate::limit;
use crate::load::Connection;
use crate::server::Server;
use crate::usage;

/// Interval between attempts at the first call.
const ATTEMPT: Duration = Duration::from_millis(2);

/// A service and its sidecar pair. All are stopped on drop.
#[derive(Debug)]
pub struct Sidecars {
    /// Port that the caller connects to.
    pub port: u16,
    /// Time from starting the sidecars to the first successful call.
    pub first_call: Duration,
    proxies: Vec<Process>,
    _agent: Option<Server>,
    _service: Server,
}

impl Sidecars {
    /// Starts a canned-response service and the target's sidecars. The baseline has no sidecars and
    /// calls the service directly.
    pub async fn start(bed: &Bed, maker: &Maker) -> Result<Self, String> {
        let service = bed.start(&Maker::Limit).await?;
        let way = Way { local: ports::one(), public: ports::one(), service: service.ports.http };
        let (mut agent, mut commands, mut port) = (None, Vec::new(), way.local);
        match maker {
            Maker::Limit => port = way.service,
            Maker::Consul(_, binary) => {
                let server = bed.start(maker).await?;
                register(&server, way).await?;
                for service in ["db", "web"] {
                    let mut command = consul(binary);
                    command.args(["connect", "proxy", "-sidecar-for", service]);
                    command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", server.ports.http));
                    commands.push(command);
                }
                agent = Some(server);
            }
            Maker::Envoy(name, binary) => {
                for file in bed.configure_envoys(name, way)? {
                    let mut command = Command::new(binary);
                    command.arg("-c").arg(file).args(["--log-level", "warn"]);
                    // With hot restart, each Envoy would need a distinct base ID.
                    command.arg("--disable-hot-restart");
                    commands.push(command);
                }
            }
        }
        let start = Instant::now();
        let mut proxies = Vec::new();
        for (at, command) in commands.into_iter().enumerate() {
            proxies
                .push(bed.spawn(&format!("{}-sidecar-{}-{at}", maker.name(), way.local), command)?);
        }
        let mut sidecars =
            Self { port, first_call: Duration::ZERO, proxies, _agent: agent, _service: service };
        sidecars.first_answer(start + PATIENCE).await?;
        sidecars.first_call = start.elapsed();
        Ok(sidecars)
    }

    async fn first_answer(&self, deadline: Instant) -> Result<(), String> {
        loop {
            let Err(why) = self.call().await else { return Ok(()) };
            if Instant::now() > deadline {
                let logs: String = self.proxies.iter().map(Process::log).collect();
                return Err(format!("no call succeeded: {why}\n{logs}"));
            }
            sleep(ATTEMPT).await;
        }
    }

    async fn call(&self) -> Result<(), String> {
        let mut connection = Connection::open(self.port).await?;
        connection.ask(&limit::fixed(limit::KEY_BYTES)).await?.succeeded()
    }

    /// Returns the combined CPU time of both sidecars.
    pub fn cpu(&self) -> Result<Duration, String> {
        self.proxies.iter().map(|proxy| usage::cpu(proxy.id())).sum()
    }

    /// Returns the combined resident memory of both sidecars, in MB (1,000,000 bytes).
    pub fn megabytes(&self) -> Result<f64, String> {
        let bytes: Result<u64, String> =
            self.proxies.iter().map(|proxy| usage::resident(proxy.id())).sum();
        Ok(bytes? as f64 / 1e6)
    }
}

async fn register(server: &Server, way: Way) -> Result<(), String> {
    let upstream = json!({"DestinationName": "db", "LocalBindPort": way.local});
    let services = [
        json!({"Name": "db", "Port": way.service, "Connect": {"SidecarService": {"Port": way.public}}}),
        json!({"Name": "web", "Port": ports::one(), "Connect": {"SidecarService":
            {"Port": ports::one(), "Proxy": {"Upstreams": [upstream]}}}}),
    ];
    for service in services {
        let path = "/v1/agent/service/register";
        server.ask_until_done("PUT", path, &service.to_string()).await?;
    }
    Ok(())
}
