//! Measures one server with 1,000 synthetic `consul-dataplane`s under default-deny ACLs. Each has
//! its own connection, login token and five upstreams, and is one of ten replicas of a service.
//!
//! The `reports` case has 5,000 that make calls, and compares a server with reporting and one
//! without.

mod client;
mod reporter;

use std::time::Duration;

use futures_util::{StreamExt, stream};
use product_tests::agent::AgentSpec;
use product_tests::ports;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use self::client::{Dataplane, Error, JWT_PUBLIC_KEY, Pod, UPSTREAMS};
use super::connections::cpu_millis_per_second;
use super::gateways::put;
use super::tokens::{ACL_SETTINGS, put_concurrently};
use super::{Measurements, cpu_per_response, median_micros};
use crate::harness::{Harness, Target};
use crate::meter::wait_until;
use crate::server::Server;

const PODS: usize = 1_000;
const REPORTING_PODS: usize = 5_000;
const SMOKE_TEST_PODS: usize = 10;
/// Number of instances of each calling and each called service.
const REPLICAS: usize = 10;
const NODES: usize = 20;
const CONCURRENT_STARTS: usize = 4;
/// Length of the idle period, in windows. By default it spans the keepalives and status reports.
const IDLE_WINDOWS: u32 = 10;
const MB_PER_MIB: f64 = 1.048_576;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let count = if harness.is_smoke_test() { SMOKE_TEST_PODS } else { PODS };
    let (server, port) = prepare(harness, target, count).await?;
    let cpu_before = server.cpu_time()?;
    let (mut clients, times) = start_pods(&server, port, count, false).await?;
    server.wait_until_idle().await?;
    let start_cpu = server.cpu_time()?.saturating_sub(cpu_before);

    let idle_cpu = steady_cpu(harness, &server, &mut clients).await?;
    let memory = server.resident_mb()?;
    Ok(vec![
        ("memory", memory),
        ("memory_limit", memory / MB_PER_MIB),
        ("idle_cpu", idle_cpu),
        ("start", median_micros(&times) / 1e3),
        ("start_cpu", cpu_per_response(start_cpu, count as u64) / 1e3),
    ])
}

pub(super) async fn run_reports(
    harness: &Harness,
    target: &Target,
) -> Result<Measurements, String> {
    let count = if harness.is_smoke_test() { SMOKE_TEST_PODS } else { REPORTING_PODS };
    let mut cpu = 0.0;
    let mut memory = 0.0;
    for (reports, sign) in [(true, 1.0), (false, -1.0)] {
        let (server, port) = prepare(harness, target, count).await?;
        if !server.is_proconsul() {
            return Ok(Vec::new());
        }
        let config = json!({"report_traffic": reports});
        put(
            &server,
            "/v1/config",
            json!({"Kind": "proxy-defaults", "Name": "global", "Config": config}),
        )
        .await?;
        let (mut clients, _) = start_pods(&server, port, count, true).await?;
        tokio::time::sleep(3 * harness.window).await;
        cpu += sign * steady_cpu(harness, &server, &mut clients).await? / 10.0;
        memory += sign * server.resident_mb()?;
        let expected = if reports { count / REPLICAS * UPSTREAMS } else { 0 };
        wait_until(&format!("{expected} pairs have calls"), async || {
            let list = server.request_json("GET", "/v1/connect/traffic", "").await?.json;
            Ok(list["Pairs"].as_array().map(Vec::len) == Some(expected))
        })
        .await?;
    }
    Ok(vec![("cpu", cpu), ("memory", memory)])
}

/// Starts a server with the registrations of `count` pods. Also returns its gRPC port.
async fn prepare(
    harness: &Harness,
    target: &Target,
    count: usize,
) -> Result<(Server, u16), String> {
    let port = ports::free_port();
    let settings = format!("{ACL_SETTINGS}\n{}", super::xds::SETTINGS);
    let spec = AgentSpec { grpc_port: Some(port), ..harness.define_agent(target, &settings)? };
    let (_, mut server) = harness.spawn_agent(spec)?;
    server.wait_for_first_write().await?;
    create_auth_methods(&server, count / REPLICAS).await?;
    register_proxies(&server, count).await?;
    server.wait_until_idle().await?;
    Ok((server, port))
}

/// Returns the pods' tasks, and the time that each took to start.
async fn start_pods(
    server: &Server,
    port: u16,
    count: usize,
    make_calls: bool,
) -> Result<(JoinSet<Error>, Vec<Duration>), String> {
    let mut clients = JoinSet::new();
    let mut times = Vec::new();
    let starts = stream::iter(0..count)
        .map(|number| Box::pin(Dataplane::start(port, pod("web", number), make_calls)));
    let mut starts = starts.buffer_unordered(CONCURRENT_STARTS);
    while let Some(started) = starts.next().await {
        let (dataplane, time) =
            started.map_err(|error| server.error_with_log(&error.to_string()))?;
        times.push(time);
        clients.spawn(dataplane.follow());
    }
    Ok((clients, times))
}

/// Returns the server's CPU time in milliseconds per second.
async fn steady_cpu(
    harness: &Harness,
    server: &Server,
    clients: &mut JoinSet<Error>,
) -> Result<f64, String> {
    let cpu = cpu_millis_per_second(server, IDLE_WINDOWS * harness.window).await?;
    match clients.try_join_next() {
        Some(ended) => Err(server.error_with_log(&format!("a stream ended: {ended:?}"))),
        None => Ok(cpu),
    }
}

fn pod(prefix: &str, number: usize) -> Pod {
    let service = format!("{prefix}-{}", number / REPLICAS);
    let node = format!("node-{}-virtual", number % NODES);
    Pod { proxy_id: format!("{service}-{number}-proxy"), service, node }
}

/// Creates a method for each service, so that one fixed JWT can log in as any of them.
async fn create_auth_methods(server: &Server, services: usize) -> Result<(), String> {
    let config = json!({"JWTValidationPubKeys": [JWT_PUBLIC_KEY], "JWTSupportedAlgs": ["ES256"]});
    for name in (0..services).map(|number| format!("web-{number}")) {
        let method = json!({"Name": name, "Type": "jwt", "Config": config});
        server.request_with_retry("PUT", "/v1/acl/auth-method", &method.to_string()).await?;
        let rule = json!({"AuthMethod": name, "BindType": "service", "BindName": name});
        server.request_with_retry("PUT", "/v1/acl/binding-rule", &rule.to_string()).await?;
    }
    Ok(())
}

async fn register_proxies(server: &Server, count: usize) -> Result<(), String> {
    const PATH: &str = "/v1/catalog/register";
    let called_services = (count / REPLICAS / UPSTREAMS).max(UPSTREAMS);
    put_concurrently(server, PATH, called_services * REPLICAS, |number| {
        registration(&pod("db", number), count + number, &json!([]))
    })
    .await?;
    put_concurrently(server, PATH, count, |number| {
        let upstream = |offset: usize| {
            let name = format!("db-{}", (number / REPLICAS + offset) % called_services);
            json!({"DestinationName": name, "LocalBindPort": 9_000 + offset})
        };
        let upstreams: Value = (0..UPSTREAMS).map(upstream).collect();
        registration(&pod("web", number), number, &upstreams)
    })
    .await
}

fn registration(pod: &Pod, host: usize, upstreams: &Value) -> String {
    let service = json!({
        "Kind": "connect-proxy", "ID": pod.proxy_id, "Service": format!("{}-sidecar-proxy", pod.service),
        "Address": format!("10.1.{}.{}", host / 250, 1 + host % 250), "Port": 20_000,
        "Proxy": {"DestinationServiceName": pod.service, "LocalServicePort": 80, "Upstreams": upstreams},
    });
    json!({"Node": pod.node, "Address": "10.0.0.1", "Service": service}).to_string()
}
