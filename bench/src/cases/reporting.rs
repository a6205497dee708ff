//! Measures what reporting its calls costs a proxy, and the time until a failing path shows.
//!
//! Two pairs of sidecars differ only in `report_traffic`. Rates vary by more than the budget from
//! one run to the next, so both pairs carry load at once, and their requests per second of CPU time
//! are compared.

use std::path::Path;
use std::time::{Duration, Instant};

use product_tests::ports::free_port;
use product_tests::process::Process;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Measurements;
use super::calls::{CLIENTS, Client};
use super::gateways::{put, register, start_proxy};
use crate::harness::{Harness, Target};
use crate::load::{Connection, run_load};
use crate::meter::wait_until;
use crate::server::Server;
use crate::sidecars::wait_for_first_call;
use crate::{baseline, usage};

/// A server, and a client agent with the sidecars of `web` and `api`.
struct Pair {
    port: u16,
    proxies: [Process; 2],
    _client: Server,
    server: Server,
}

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let mut results = Vec::new();
    if !harness.start_empty(target, "").await?.is_proconsul() {
        return Ok(results);
    }
    results.extend(["cost", "delay"].into_iter().zip(measure(harness, target, None).await?));
    let values = Box::pin(measure_pool(harness, target)).await?;
    results.extend(["tcp_cost", "stall", "repair"].into_iter().zip(values));
    let envoy = harness.envoy.borrow().clone();
    if envoy.is_some() {
        let values = measure(harness, target, envoy.as_deref()).await?;
        results.extend(["envoy_cost", "envoy_delay"].into_iter().zip(values));
    }
    Ok(results)
}

/// Returns the pair that reports its calls, and the cost of that in percent of the request rate.
async fn measure_cost(
    harness: &Harness,
    target: &Target,
    service: &Server,
    envoy: Option<&Path>,
    protocol: &str,
) -> Result<(Pair, f64), String> {
    let start = |reports: bool| {
        let config = json!({"protocol": protocol, "report_traffic": reports});
        Box::pin(Pair::start(harness, target, service.ports.http, envoy, config))
    };
    let on = start(true).await?;
    let off = start(false).await?;
    let load = async |time| tokio::try_join!(on.rate_per_core(time), off.rate_per_core(time));
    // Envoy's sampling adapts to the load during the first period.
    Box::pin(load((2 * harness.window).max(Duration::from_secs(envoy.map_or(0, |_| 5))))).await?;
    let (with, without) = Box::pin(load(5 * harness.window)).await?;
    wait_until("the calls are reported", async || on.has_state("succeeding").await).await?;
    if off.has_state("succeeding").await? {
        return Err("report_traffic = false has no effect".to_owned());
    }
    Ok((on, 100.0 * (1.0 - with / without)))
}

/// Measures the cost on pooled TCP connections, and the times until the stall of one such
/// connection and its repair show.
async fn measure_pool(harness: &Harness, target: &Target) -> Result<[f64; 3], String> {
    let service = harness.start(&Target::Baseline).await?;
    let (on, cost) = Box::pin(measure_cost(harness, target, &service, None, "tcp")).await?;
    let request = baseline::fixed_request(1);
    let mut pooled = Connection::open(on.port).await?;
    for _ in 0..10 {
        pooled.exchange_with_timeout(&request).await?;
        sleep(Duration::from_millis(150)).await;
    }
    let signal = |name: &str| {
        service.process.send_signal(name).map_err(|error| format!("cannot send {name}: {error}"))
    };

    signal("STOP")?;
    // The signal takes effect asynchronously.
    sleep(Duration::from_millis(150)).await;
    let stalled_at = Instant::now();
    pooled.send(&request).await?;
    wait_until("the stall shows", async || on.has_state("failing").await).await?;
    let stall = stalled_at.elapsed();

    let repaired_at = Instant::now();
    signal("CONT")?;
    wait_until("the repair shows", async || on.has_state("succeeding").await).await?;
    Ok([cost, stall.as_secs_f64(), repaired_at.elapsed().as_secs_f64()])
}

async fn measure(
    harness: &Harness,
    target: &Target,
    envoy: Option<&Path>,
) -> Result<[f64; 2], String> {
    let service = harness.start(&Target::Baseline).await?;
    let (on, cost) = Box::pin(measure_cost(harness, target, &service, envoy, "http")).await?;

    // The application has no check, so only the calls reveal that it has stopped.
    let stopped_at = Instant::now();
    drop(service);
    wait_until("the path is failing", async || {
        let request = baseline::fixed_request(1);
        Connection::open(on.port).await?.exchange_with_timeout(&request).await?;
        on.has_state("failing").await
    })
    .await?;
    Ok([cost, stopped_at.elapsed().as_secs_f64()])
}

impl Pair {
    async fn start(
        harness: &Harness,
        target: &Target,
        service: u16,
        envoy: Option<&Path>,
        config: Value,
    ) -> Result<Self, String> {
        let server = harness.start_empty(target, "").await?;
        let mut spec = harness.define_client(target, &server, "")?;
        spec.grpc_port = Some(free_port());
        let (_, mut client) = harness.spawn_agent(spec)?;
        client.wait_for_first_write().await?;
        put(
            &server,
            "/v1/config",
            json!({"Kind": "proxy-defaults", "Name": "global", "Config": config}),
        )
        .await?;
        let port = free_port();
        register(&client, "api", service, json!([])).await?;
        let upstreams = json!([{"DestinationName": "api", "LocalBindPort": port}]);
        register(&client, "web", free_port(), upstreams).await?;
        let start = |flag| start_proxy(harness, &client, &[flag], envoy);
        let proxies = [start("-sidecar-for=api")?, start("-sidecar-for=web")?];
        wait_for_first_call(port, &proxies).await?;
        Ok(Self { port, proxies, _client: client, server })
    }

    async fn rate_per_core(&self, duration: Duration) -> Result<f64, String> {
        let cpu_time = || -> Result<Duration, String> {
            self.proxies.iter().map(|proxy| usage::precise_cpu_time(proxy.id())).sum()
        };
        let before = cpu_time()?;
        let callers = vec![Client::new(baseline::KV_RESPONSE_BYTES); CLIENTS];
        let (load, _) = run_load(self.port, callers, duration).await?;
        Ok(load.responses as f64 / cpu_time()?.saturating_sub(before).as_secs_f64())
    }

    async fn has_state(&self, state: &str) -> Result<bool, String> {
        let list = self.server.request_json("GET", "/v1/connect/traffic?source=web", "").await?;
        Ok(list.json["Pairs"][0]["State"] == state)
    }
}
