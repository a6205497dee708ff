//! Measures one proxy in three positions: as the exporter's mesh gateway for a TCP service and for
//! an HTTP service, and as a sidecar that checks HTTP intentions. Then measures how the cost of one
//! health change grows with the gateway's exports.
//!
//! Only the measured proxy differs between the targets. All other proxies are built-in ones, and
//! Envoy gets its configuration from the agents of the first `consul` binary.

use std::path::Path;
use std::thread::available_parallelism;
use std::time::Duration;

use futures_util::future::try_join_all;
use product_tests::agent::{AgentSpec, consul_command};
use product_tests::ports::free_port;
use product_tests::process::Process;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::calls::{CLIENTS, Client, LARGE_RESPONSE_BYTES};
use super::cost::{REPETITIONS, SETTLE_DELAY};
use super::peering::{establish_peering, export_all_services};
use super::{Measurements, cpu_per_response, median_micros};
use crate::catalog::{CONCURRENCY, row_count};
use crate::harness::{Harness, Target};
use crate::load::run_warm_load;
use crate::server::Server;
use crate::sidecars::wait_for_first_call;
use crate::{baseline, usage};

const EXPORTS: usize = 2_000;
const SMOKE_TEST_EXPORTS: usize = 20;

/// Metric IDs of one position: rate, p99, CPU, throughput and memory.
type MetricIds = [&'static str; 5];

const TCP: MetricIds = ["tcp_rate", "tcp_p99", "tcp_cpu", "tcp_stream", "tcp_rss"];
const HTTP: MetricIds = ["http_rate", "http_p99", "http_cpu", "http_stream", "http_rss"];
const INBOUND: MetricIds =
    ["inbound_rate", "inbound_p99", "inbound_cpu", "inbound_stream", "inbound_rss"];

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let (control_plane, envoy) = match target {
        Target::Envoy(_, binary) => (harness.control_plane.borrow().clone(), Some(&**binary)),
        _ => (Some(target.clone()), None),
    };
    let Some(control_plane @ Target::Consul(_, binary)) = &control_plane else {
        return Err("Envoy needs agents in this case; also name a `consul` binary".to_owned());
    };
    if envoy.is_none() && !has_builtin_gateway(binary)? {
        return Ok(Vec::new());
    }
    let service = harness.start(&Target::Baseline).await?;
    let exporting = start_agent(harness, control_plane).await?;
    let importing = start_agent(harness, control_plane).await?;
    establish_peering(&exporting, &importing).await?;
    let [tcp, http, inbound, late] = configure(&exporting, &importing, service.ports.http).await?;

    let start = |agent, flags: &[&str], envoy| start_proxy(harness, agent, flags, envoy);
    let proxies = [
        start(&exporting, &["-gateway=mesh"], envoy)?,
        start(&exporting, &["-sidecar-for=site"], envoy)?,
        start(&exporting, &["-sidecar-for=db"], None)?,
        start(&exporting, &["-sidecar-for=api"], None)?,
        start(&exporting, &["-sidecar-for=web"], None)?,
        start(&importing, &["-sidecar-for=web"], None)?,
    ];
    let [gateway, sidecar, ..] = &proxies;
    let mut results = Vec::new();
    for (ids, port, measured) in
        [(TCP, tcp, gateway), (HTTP, http, gateway), (INBOUND, inbound, sidecar)]
    {
        wait_for_first_call(port, &proxies).await?;
        results.extend(ids.into_iter().zip(measure(harness, port, measured.id()).await?));
    }
    // With Consul's statistics tags, Envoy needs minutes to load that many clusters.
    if envoy.is_some() {
        return Ok(results);
    }

    add_exports(&exporting, &importing, 1).await?;
    let with_few = measure_health_change(&exporting, gateway.id()).await?;
    let exports = if harness.is_smoke_test() { SMOKE_TEST_EXPORTS } else { EXPORTS };
    add_exports(&exporting, &importing, exports).await?;
    // A call to the last export proves that the gateway has received all of them.
    register(&exporting, "late", service.ports.http, json!([])).await?;
    let _late = start(&exporting, &["-sidecar-for=late"], None)?;
    wait_for_first_call(late, &proxies).await?;
    importing.wait_until_idle().await?;
    let with_many = measure_health_change(&exporting, gateway.id()).await?;
    results.extend([("change_cpu", with_many), ("change_growth", with_many / with_few.max(1.0))]);
    Ok(results)
}

/// Returns `false` for Consul, whose built-in proxy is only a TCP sidecar.
fn has_builtin_gateway(binary: &Path) -> Result<bool, String> {
    let help = consul_command(binary).args(["connect", "proxy", "-help"]).output();
    let help = help.map_err(|error| format!("{}: {error}", binary.display()))?;
    Ok(String::from_utf8_lossy(&[help.stdout, help.stderr].concat()).contains("-gateway"))
}

pub(super) async fn start_agent(harness: &Harness, target: &Target) -> Result<Server, String> {
    let spec = AgentSpec { grpc_port: Some(free_port()), ..harness.define_agent(target, "")? };
    let (_, mut server) = harness.spawn_agent(spec)?;
    server.wait_for_first_write().await?;
    Ok(server)
}

pub(super) async fn put(server: &Server, path: &str, body: Value) -> Result<(), String> {
    server.request_with_retry("PUT", path, &body.to_string()).await.map(drop)
}

pub(super) async fn register(
    server: &Server,
    name: &str,
    port: u16,
    upstreams: Value,
) -> Result<(), String> {
    // The default TCP check would delay the first call by up to ten seconds.
    let check = json!({"TTL": "1h", "Status": "passing"});
    let sidecar = json!({"Port": free_port(), "Check": check, "Proxy": {"Upstreams": upstreams}});
    let body = json!({"Name": name, "Port": port, "Connect": {"SidecarService": sidecar}});
    put(server, "/v1/agent/service/register", body).await
}

/// Registers the services and the gateway. Returns the callers' ports for the three positions, and
/// for the service `late`, which is not registered yet.
async fn configure(exporting: &Server, importing: &Server, port: u16) -> Result<[u16; 4], String> {
    let permissions = json!([{"Action": "allow", "HTTP": {"PathPrefix": "/fixed/"}}]);
    for (name, protocol, source) in [
        ("db", "tcp", json!({"Name": "web", "Peer": "importing", "Action": "allow"})),
        ("api", "http", json!({"Name": "web", "Peer": "importing", "Permissions": permissions})),
        ("site", "http", json!({"Name": "web", "Permissions": permissions})),
    ] {
        let defaults = json!({"Kind": "service-defaults", "Name": name, "Protocol": protocol});
        put(exporting, "/v1/config", defaults).await?;
        let intentions = json!({"Kind": "service-intentions", "Name": name, "Sources": [source]});
        put(exporting, "/v1/config", intentions).await?;
        register(exporting, name, port, json!([])).await?;
    }
    let source = json!({"Name": "web", "Peer": "importing", "Action": "allow"});
    let intentions = json!({"Kind": "service-intentions", "Name": "late", "Sources": [source]});
    put(exporting, "/v1/config", intentions).await?;
    let gateway = json!({"Kind": "mesh-gateway", "Name": "mesh-gateway", "Address": "127.0.0.1", "Port": free_port()});
    put(exporting, "/v1/agent/service/register", gateway).await?;
    export_all_services(exporting).await?;

    let ports @ [tcp, http, inbound, late] = [(); 4].map(|()| free_port());
    let imported = [("db", tcp), ("api", http), ("late", late)].map(|(name, port)| {
        json!({"DestinationName": name, "DestinationPeer": "exporting", "LocalBindPort": port})
    });
    register(importing, "web", free_port(), json!(imported)).await?;
    // This caller only relays bytes, which leaves more CPU time to the measured sidecar.
    let local =
        json!({"DestinationName": "site", "LocalBindPort": inbound, "Config": {"protocol": "tcp"}});
    register(exporting, "web", free_port(), json!([local])).await?;
    Ok(ports)
}

/// Starts the built-in proxy, or Envoy if its binary is given. Both get the built-in proxy's
/// default number of threads.
pub(super) fn start_proxy(
    harness: &Harness,
    agent: &Server,
    flags: &[&str],
    envoy: Option<&Path>,
) -> Result<Process, String> {
    let spec = agent.spec.as_ref().ok_or("the baseline server cannot configure a proxy")?;
    let mut command = consul_command(&spec.binary);
    command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", spec.http_port));
    command.envs(spec.grpc_port.map(|port| ("CONSUL_GRPC_ADDR", format!("127.0.0.1:{port}"))));
    command.args(["connect", if envoy.is_some() { "envoy" } else { "proxy" }]).args(flags);
    // The command replaces itself with Envoy, so the process ID is Envoy's.
    if let Some(binary) = envoy {
        command.arg(format!("-admin-bind=127.0.0.1:{}", free_port()));
        command.arg("-envoy-binary").arg(binary).args(["--", "--log-level", "warn"]);
        let is_gateway = flags.contains(&"-gateway=mesh");
        let threads = available_parallelism().ok().filter(|_| is_gateway).map_or(1, usize::from);
        command.args(["--concurrency", &threads.to_string()]);
    }
    harness.spawn(&format!("{}{}", spec.node, flags.concat()), command)
}

/// Returns the values of [`MetricIds`]. CPU time and memory are those of the process `pid` alone.
async fn measure(harness: &Harness, port: u16, pid: u32) -> Result<[f64; 5], String> {
    let before = usage::cpu_time(pid)?;
    let callers = vec![Client::new(baseline::KV_RESPONSE_BYTES); CLIENTS];
    let mut small = run_warm_load(port, callers, harness.window).await?;
    let cpu = cpu_per_response(usage::cpu_time(pid)?.saturating_sub(before), small.responses);
    let large =
        run_warm_load(port, vec![Client::new(LARGE_RESPONSE_BYTES)], harness.window).await?;
    let throughput = large.rate() * LARGE_RESPONSE_BYTES as f64 / 1e6;
    let memory = usage::resident_bytes(pid)? as f64 / 1e6;
    Ok([small.rate(), small.latency_percentile(99), cpu, throughput, memory])
}

/// Registers the only sidecar of the service `other-NUMBER`, with a check in the given status.
async fn register_sidecar(exporting: &Server, number: usize, status: &str) -> Result<(), String> {
    let id = format!("other-{number}-proxy");
    let proxy = json!({"DestinationServiceName": format!("other-{number}")});
    let body = json!({
        "Node": format!("node-{number}"), "Address": "127.0.0.1",
        "Service": {
            "Kind": "connect-proxy", "Service": id, "Port": 20_000 + number, "Proxy": proxy,
            "Weights": {"Passing": 2, "Warning": 1},
        },
        "Check": {"CheckID": id, "Name": "listens", "ServiceID": id, "Status": status},
    });
    put(exporting, "/v1/catalog/register", body).await
}

/// Registers `count` services, and waits until the peer has imported the last one.
async fn add_exports(exporting: &Server, importing: &Server, count: usize) -> Result<(), String> {
    let add = async |number: &usize| {
        let service = json!({"Service": format!("other-{number}"), "Port": 80});
        let node = format!("node-{number}");
        let body = json!({"Node": node, "Address": "127.0.0.1", "Service": service});
        put(exporting, "/v1/catalog/register", body).await?;
        register_sidecar(exporting, *number, "passing").await
    };
    let numbers: Vec<usize> = (0..count).collect();
    for batch in numbers.chunks(CONCURRENCY) {
        try_join_all(batch.iter().map(add)).await?;
    }
    let path = format!("/v1/health/connect/other-{}?peer=exporting", count - 1);
    while row_count(&importing.request_json("GET", &path, "").await?.json) == 0 {
        sleep(SETTLE_DELAY).await;
    }
    Ok(())
}

/// Returns the median CPU time that the agent and the gateway spend on one health change of an
/// export, in microseconds.
async fn measure_health_change(exporting: &Server, gateway: u32) -> Result<f64, String> {
    let cpu_time = || -> Result<Duration, String> {
        [exporting.pid(), gateway].into_iter().map(usage::precise_cpu_time).sum()
    };
    exporting.wait_until_idle().await?;
    let mut costs = Vec::new();
    // A gateway would learn of the loss of the last healthy instance only after a delay.
    for status in ["warning", "passing"].into_iter().cycle().take(REPETITIONS) {
        let before = cpu_time()?;
        register_sidecar(exporting, 0, status).await?;
        sleep(SETTLE_DELAY).await;
        costs.push(cpu_time()?.saturating_sub(before));
    }
    Ok(median_micros(&costs))
}
