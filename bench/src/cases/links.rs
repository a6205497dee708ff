//! Measures both sides of a tunnel's flow control: small calls beside downloads on a slow link,
//! against ordinary gateways, and the speed on a fast link, against the other binaries.
//!
//! The slow link needs new namespaces, so it runs in a child process, `bench slow-link`.

use std::path::Path;
use std::time::{Duration, Instant};

use product_tests::hosts::Network;
use product_tests::link::{self, ForwardProxy, Pair, Route, Shape};
use product_tests::scratch::Scratch;

use super::setup::run_in_namespaces;
use super::{Measurements, tunnels};
use crate::harness::{Harness, Target};
use crate::statistics::Summary;

const SHAPE: Shape = Shape::new(5, Duration::from_millis(40));
const DOWNLOADS: usize = 4;
/// Time for the downloads to fill the queues, and for the flow control to adapt.
const WARM_UP: Duration = Duration::from_secs(10);

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let Target::Consul(_, consul) = target else { return Ok(Vec::new()) };
    if !tunnels::is_supported(consul)? {
        return Ok(Vec::new());
    }
    let window = harness.window.as_millis().to_string();
    let [direct_call, direct_rate, call, rate] =
        run_in_namespaces(harness, &["slow-link", &window], consul)?;
    let [requests, distant] = Box::pin(tunnels::measure_fast_link(harness, target)).await?;
    Ok(vec![
        ("call", call),
        ("latency", call / direct_call),
        ("downloads", rate / direct_rate),
        ("distant", distant),
        ("rate", requests),
    ])
}

/// Returns a small call's median time in ms and the downloads' bytes per second, first through
/// ordinary gateways and then through a tunnel. Runs in the child process, and panics on an error.
pub fn measure_slow_link(consul: &Path, window: Duration) -> Vec<f64> {
    let scratch = Scratch::new("hosts").unwrap_or_else(|error| panic!("{error}"));
    let network = Network::new(scratch, consul);
    let routes = [Route::Gateways, Route::TunnelThrough(ForwardProxy::Buffering)];
    routes.map(|route| measure_route(&network, route, window)).concat()
}

fn measure_route(network: &Network, route: Route, window: Duration) -> [f64; 2] {
    let [hub, site] = network.hosts(["hub", "site"]);
    link::connect(&hub, &site, SHAPE);
    let pair = Pair::start(hub, site, route);
    let downloads = Pair::download(&pair.hub, DOWNLOADS);
    std::thread::sleep(WARM_UP);
    let start = Instant::now();
    let before = downloads.bytes();
    let mut times = Vec::new();
    while start.elapsed() < window {
        let sent = Instant::now();
        if Pair::call(&pair.hub).is_err() {
            // A failure misses the target, but keeps the binary's other rows for the comparison.
            times.clear();
            break;
        }
        times.push(sent.elapsed().as_secs_f64() * 1e3);
    }
    let rate = (downloads.bytes() - before) as f64 / start.elapsed().as_secs_f64();
    let summary = Summary::from_values(&times);
    assert!(summary.is_some() || route != Route::Gateways, "a call through the gateways failed");
    if summary.is_some() {
        // A cut download would have made the calls faster.
        downloads.advance(0);
    }
    [summary.map_or(f64::INFINITY, |it| it.median), rate]
}
