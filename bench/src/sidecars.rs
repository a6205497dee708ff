//! Sets up a request path from a local port, through the client's sidecar and the service's
//! sidecar, to the service.

use std::process::Command;
use std::time::{Duration, Instant};

use product_tests::agent::consul;
use product_tests::poll::WAIT_TIMEOUT;
use product_tests::ports;
use product_tests::process::Process;
use serde_json::json;
use tokio::time::sleep;

use crate::envoy::CallRoute;
use crate::harness::{Harness, Target};
use crate::limit;
use crate::load::Connection;
use crate::server::Server;
use crate::usage;

/// Interval between attempts at the first call.
const RETRY_INTERVAL: Duration = Duration::from_millis(2);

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
    pub async fn start(harness: &Harness, target: &Target) -> Result<Self, String> {
        let service = harness.start(&Target::Limit).await?;
        let route = CallRoute {
            local: ports::free_port(),
            public: ports::free_port(),
            service: service.ports.http,
        };
        let (mut agent, mut commands, mut port) = (None, Vec::new(), route.local);
        match target {
            Target::Limit => port = route.service,
            Target::Consul(_, binary) => {
                let server = harness.start(target).await?;
                register(&server, route).await?;
                for service in ["db", "web"] {
                    let mut command = consul(binary);
                    command.args(["connect", "proxy", "-sidecar-for", service]);
                    command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", server.ports.http));
                    commands.push(command);
                }
                agent = Some(server);
            }
            Target::Envoy(name, binary) => {
                for file in harness.configure_envoys(name, route)? {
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
        for (index, command) in commands.into_iter().enumerate() {
            proxies.push(
                harness.spawn(
                    &format!("{}-sidecar-{}-{index}", target.name(), route.local),
                    command,
                )?,
            );
        }
        let mut sidecars =
            Self { port, first_call: Duration::ZERO, proxies, _agent: agent, _service: service };
        sidecars.wait_for_first_call(start + WAIT_TIMEOUT).await?;
        sidecars.first_call = start.elapsed();
        Ok(sidecars)
    }

    async fn wait_for_first_call(&self, deadline: Instant) -> Result<(), String> {
        loop {
            let Err(error) = self.call().await else { return Ok(()) };
            if Instant::now() > deadline {
                let logs: String = self.proxies.iter().map(Process::log).collect();
                return Err(format!("no call succeeded: {error}\n{logs}"));
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn call(&self) -> Result<(), String> {
        let mut connection = Connection::open(self.port).await?;
        connection.exchange_with_timeout(&limit::fixed_request(limit::KEY_BYTES)).await?.succeeded()
    }

    /// Returns the combined CPU time of both sidecars.
    pub fn cpu(&self) -> Result<Duration, String> {
        self.proxies.iter().map(|proxy| usage::cpu(proxy.id())).sum()
    }

    /// Returns the combined resident memory of both sidecars, in MB (1,000,000 bytes).
    pub fn resident_mb(&self) -> Result<f64, String> {
        let bytes: Result<u64, String> =
            self.proxies.iter().map(|proxy| usage::resident(proxy.id())).sum();
        Ok(bytes? as f64 / 1e6)
    }
}

async fn register(server: &Server, route: CallRoute) -> Result<(), String> {
    let upstream = json!({"DestinationName": "db", "LocalBindPort": route.local});
    let services = [
        json!({"Name": "db", "Port": route.service, "Connect": {"SidecarService": {"Port": route.public}}}),
        json!({"Name": "web", "Port": ports::free_port(), "Connect": {"SidecarService":
            {"Port": ports::free_port(), "Proxy": {"Upstreams": [upstream]}}}}),
    ];
    for service in services {
        let path = "/v1/agent/service/register";
        server.request_with_retry("PUT", path, &service.to_string()).await?;
    }
    Ok(())
}
