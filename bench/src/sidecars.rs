//! Sets up a request path from a local port, through the client's sidecar and the service's
//! sidecar, to the service.

use std::process::Command;
use std::time::{Duration, Instant};

use product_tests::agent::consul_command;
use product_tests::poll::WAIT_TIMEOUT;
use product_tests::ports;
use product_tests::process::Process;
use serde_json::json;
use tokio::time::sleep;

use crate::baseline;
use crate::envoy::SidecarPorts;
use crate::harness::{Harness, Target};
use crate::load::Connection;
use crate::server::Server;
use crate::usage;

/// Retry interval while waiting for the first successful call.
const RETRY_INTERVAL: Duration = Duration::from_millis(2);

/// A service and its sidecar pair. All are stopped on drop.
#[derive(Debug)]
pub struct Sidecars {
    /// Port that the caller connects to.
    pub port: u16,
    /// Time from starting the sidecars to the first successful call.
    pub time_to_first_call: Duration,
    proxies: Vec<Process>,
    _agent: Option<Server>,
    _service: Server,
}

impl Sidecars {
    /// Starts a service with canned responses and the target's two sidecars. For the baseline
    /// target, there are no sidecars and the caller connects to the service directly.
    pub async fn start(harness: &Harness, target: &Target) -> Result<Self, String> {
        let service = harness.start(&Target::Baseline).await?;
        let sidecar_ports = SidecarPorts {
            local: ports::free_port(),
            public: ports::free_port(),
            service: service.ports.http,
        };
        let (mut agent, mut commands, mut port) = (None, Vec::new(), sidecar_ports.local);
        match target {
            Target::Baseline => port = sidecar_ports.service,
            Target::Consul(_, binary) => {
                let server = harness.start(target).await?;
                register_services(&server, sidecar_ports).await?;
                for service in ["db", "web"] {
                    let mut command = consul_command(binary);
                    command.args(["connect", "proxy", "-sidecar-for", service]);
                    command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", server.ports.http));
                    commands.push(command);
                }
                agent = Some(server);
            }
            Target::Envoy(name, binary) => {
                for file in harness.configure_envoys(name, sidecar_ports)? {
                    let mut command = Command::new(binary);
                    command.arg("-c").arg(file).args(["--log-level", "warn"]);
                    // Disable hot restart, which would require a distinct base ID for each Envoy.
                    command.arg("--disable-hot-restart");
                    commands.push(command);
                }
            }
        }
        let start = Instant::now();
        let mut proxies = Vec::new();
        for (index, command) in commands.into_iter().enumerate() {
            proxies.push(harness.spawn(
                &format!("{}-sidecar-{}-{index}", target.name(), sidecar_ports.local),
                command,
            )?);
        }
        let mut sidecars = Self {
            port,
            time_to_first_call: Duration::ZERO,
            proxies,
            _agent: agent,
            _service: service,
        };
        wait_for_first_call(port, &sidecars.proxies).await?;
        sidecars.time_to_first_call = start.elapsed();
        Ok(sidecars)
    }

    /// Returns the combined CPU time of both sidecars.
    pub fn cpu_time(&self) -> Result<Duration, String> {
        self.proxies.iter().map(|proxy| usage::cpu_time(proxy.id())).sum()
    }

    /// Returns the combined resident memory of both sidecars, in MB (1,000,000 bytes).
    pub fn resident_mb(&self) -> Result<f64, String> {
        let bytes: Result<u64, String> =
            self.proxies.iter().map(|proxy| usage::resident_bytes(proxy.id())).sum();
        Ok(bytes? as f64 / 1e6)
    }
}

/// Repeats a request to `port` until it succeeds. The error includes the logs of `proxies`.
pub(crate) async fn wait_for_first_call(port: u16, proxies: &[Process]) -> Result<(), String> {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let Err(error) = send_request(port).await else { return Ok(()) };
        if Instant::now() > deadline {
            let logs: String = proxies.iter().map(Process::log).collect();
            return Err(format!("no call succeeded: {error}\n{logs}"));
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn send_request(port: u16) -> Result<(), String> {
    let mut connection = Connection::open(port).await?;
    connection
        .exchange_with_timeout(&baseline::fixed_request(baseline::KV_RESPONSE_BYTES))
        .await?
        .ensure_success()
}

async fn register_services(server: &Server, sidecar_ports: SidecarPorts) -> Result<(), String> {
    let upstream = json!({"DestinationName": "db", "LocalBindPort": sidecar_ports.local});
    let services = [
        json!({"Name": "db", "Port": sidecar_ports.service, "Connect": {"SidecarService": {"Port": sidecar_ports.public}}}),
        json!({"Name": "web", "Port": ports::free_port(), "Connect": {"SidecarService":
            {"Port": ports::free_port(), "Proxy": {"Upstreams": [upstream]}}}}),
    ];
    for service in services {
        let path = "/v1/agent/service/register";
        server.request_with_retry("PUT", path, &service.to_string()).await?;
    }
    Ok(())
}
