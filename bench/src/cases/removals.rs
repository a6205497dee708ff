//! Measures what 3,000 removed hosts cost a new connection, and what one more sends to a peer.
//!
//! Two clusters differ only in their removals. Both open connections at once, and the CPU time of
//! the called sidecars is compared. Nothing is stored for a certificate, so their number is not
//! varied.

use std::path::Path;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use product_tests::ports::free_port;
use product_tests::process::Process;
use serde_json::json;
use tokio::time::sleep;

use super::Measurements;
use super::gateways::{put, register, start_proxy};
use super::peering::establish_with_token_request;
use super::tokens::ACL_SETTINGS;
use crate::harness::{Harness, Target};
use crate::load::Connection;
use crate::server::Server;
use crate::sidecars::wait_for_first_call;
use crate::tcp_relay::TcpRelay;
use crate::{baseline, usage};

const REMOVALS: usize = 3_000;
const SMOKE_TEST_REMOVALS: usize = 48;
const WRITERS: usize = 8;
/// Time within which a server has sent a change of its removals, which it does every 5 s at most.
const SEND_TIME: Duration = Duration::from_secs(7);

/// A server with the registrations of `web` and `api`.
struct Cluster {
    server: Server,
    /// The port on which `web` calls `api`.
    port: u16,
    /// The `-token` flags of `api` and `web`. Their certificates name their hosts.
    tokens: [String; 2],
}

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let mut results = Vec::new();
    let peer = harness.start_empty(target, "").await?;
    if !peer.is_proconsul() {
        return Ok(results);
    }
    let service = harness.start(&Target::Baseline).await?;
    let with = Box::pin(Cluster::start(harness, target, service.ports.http)).await?;
    let without = Box::pin(Cluster::start(harness, target, service.ports.http)).await?;
    let count = if harness.is_smoke_test() { SMOKE_TEST_REMOVALS } else { REMOVALS };
    let remove_share = async |first: usize| {
        for number in (first..count).step_by(WRITERS) {
            with.add_and_remove(&format!("gone-{number}")).await?;
        }
        Ok::<(), String>(())
    };
    try_join_all((0..WRITERS).map(remove_share)).await?;

    results.push(("cost", Box::pin(compare(harness, &with, &without, None)).await?));
    let envoy = harness.envoy.borrow().clone();
    if let Some(envoy) = &envoy {
        let cost = Box::pin(compare(harness, &with, &without, Some(envoy))).await?;
        results.push(("envoy_cost", cost));
    }

    let relay = TcpRelay::start(with.server.agent_spec()?.grpc_tls_port, None).await?;
    let request = json!({"PeerName": "importing", "ServerExternalAddresses": [relay.address()]});
    establish_with_token_request(&request, &with.server, &peer).await?;
    sleep(SEND_TIME).await;
    let before = relay.bytes();
    with.add_and_remove("last").await?;
    sleep(SEND_TIME).await;
    let sent = relay.bytes() - before;
    if sent < (count * size_of::<u64>()) as u64 {
        return Err(format!("{sent} bytes cannot hold the removals; the peer did not get them"));
    }
    results.push(("peer", sent as f64 / 1e3));
    Ok(results)
}

/// Returns the additional CPU time of a connection in the cluster `with` removals, in percent.
async fn compare(
    harness: &Harness,
    with: &Cluster,
    without: &Cluster,
    envoy: Option<&Path>,
) -> Result<f64, String> {
    let first = with.start_proxies(harness, envoy).await?;
    let second = without.start_proxies(harness, envoy).await?;
    let load = async |time: Duration| {
        tokio::try_join!(
            cpu_per_connection(with.port, &first[0], time),
            cpu_per_connection(without.port, &second[0], time),
        )
    };
    Box::pin(load(harness.window)).await?;
    let (more, less) = Box::pin(load(5 * harness.window)).await?;
    Ok(100.0 * (more / less - 1.0))
}

async fn cpu_per_connection(port: u16, proxy: &Process, time: Duration) -> Result<f64, String> {
    let request = baseline::fixed_request(1);
    let before = usage::precise_cpu_time(proxy.id())?;
    let end = Instant::now() + time;
    let mut count = 0_u32;
    while count == 0 || Instant::now() < end {
        Connection::open(port).await?.exchange_with_timeout(&request).await?.ensure_success()?;
        count += 1;
    }
    let used = usage::precise_cpu_time(proxy.id())?.saturating_sub(before);
    Ok(used.as_secs_f64() / f64::from(count))
}

/// Creates a host that runs `service`, and returns that service's token.
async fn add_host(server: &Server, node: &str, service: &str) -> Result<String, String> {
    let body = json!({"Services": [service]}).to_string();
    let path = format!("/v1/cluster/host/{node}");
    let tokens = server.request_with_retry("PUT", &path, &body).await?.json;
    let all = tokens.as_array().into_iter().flatten();
    let mut found = all.filter(|token| token["Purpose"].to_string().contains(service));
    let secret = found.find_map(|token| token["SecretID"].as_str());
    secret.map(str::to_owned).ok_or_else(|| format!("{node} has no token for {service}"))
}

impl Cluster {
    async fn start(harness: &Harness, target: &Target, service: u16) -> Result<Self, String> {
        let mut spec = harness.define_agent(target, ACL_SETTINGS)?;
        spec.grpc_port = Some(free_port());
        let (_, mut server) = harness.spawn_agent(spec)?;
        server.wait_for_first_write().await?;
        let sources = json!([{"Name": "web", "Action": "allow"}]);
        let entry = json!({"Kind": "service-intentions", "Name": "api", "Sources": sources});
        put(&server, "/v1/config", entry).await?;
        let port = free_port();
        register(&server, "api", service, json!([])).await?;
        let upstreams = json!([{"DestinationName": "api", "LocalBindPort": port}]);
        register(&server, "web", free_port(), upstreams).await?;
        let api = add_host(&server, "callee", "api").await?;
        let web = add_host(&server, "caller", "web").await?;
        Ok(Self { server, port, tokens: [api, web].map(|token| format!("-token={token}")) })
    }

    /// Removes a new host of `web`, which the sidecar of `api` must then refuse.
    async fn add_and_remove(&self, node: &str) -> Result<(), String> {
        add_host(&self.server, node, "web").await?;
        let path = format!("/v1/cluster/host/{node}");
        if self.server.request_json("DELETE", &path, "").await?.json["Record"].is_null() {
            return Err(format!("the removal of {node} has left no record"));
        }
        Ok(())
    }

    /// Starts the sidecars of `api` and `web`.
    async fn start_proxies(
        &self,
        harness: &Harness,
        envoy: Option<&Path>,
    ) -> Result<[Process; 2], String> {
        let [api, web] = &self.tokens;
        let start =
            |flag: &str, token: &str| start_proxy(harness, &self.server, &[flag, token], envoy);
        let proxies = [start("-sidecar-for=api", api)?, start("-sidecar-for=web", web)?];
        wait_for_first_call(self.port, &proxies).await?;
        Ok(proxies)
    }
}
