//! Measures the cost of 1,000 idle client agents to the server that they use.
//!
//! The agents are synthetic. Each has an RPC connection with keep-alive pings and the standing
//! subscriptions of a client agent, but does not gossip or register a node. They speak Proconsul's
//! protocol, so the case reports nothing for Consul.

use std::cell::Cell;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::stream::{FuturesUnordered, StreamExt};
use model::member::{IMPLEMENTATION, tag};
use rpc::{Client, Hello, Lane, TcpDial, Tls};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Measurements;
use crate::cluster::Cluster;
use crate::harness::{Harness, Target};
use crate::server::Server;
use crate::usage;

const AGENTS: u32 = 1_000;
const SMOKE_TEST_AGENTS: u32 = 50;
/// A client agent's mean wait times for the cluster view and for other subscriptions.
const VIEW_WAIT: Duration = Duration::from_millis(4_500);
const WATCH_WAIT: Duration = Duration::from_secs(337);

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Version {
    index: u64,
    digest: u64,
}

#[derive(Deserialize)]
struct Meta {
    version: Version,
}

#[derive(Deserialize)]
struct Reply {
    meta: Meta,
}

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let cluster = Cluster::start(harness, target).await?;
    let server = &cluster.leader;
    let description = server.request_json("GET", "/v1/agent/self", "").await?.json;
    let is_proconsul = description["Member"]["Tags"][tag::IMPLEMENTATION] == IMPLEMENTATION;
    let Some(spec) = server.spec.as_ref().filter(|_| is_proconsul) else { return Ok(Vec::new()) };
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, spec.server_port));
    let idle_cpu = cpu_millis_per_second(server, harness.window).await?;
    let idle_mb = server.resident_mb()?;

    let count = if harness.is_smoke_test() { SMOKE_TEST_AGENTS } else { AGENTS };
    let replies = Cell::new(0);
    let mut agents: FuturesUnordered<_> =
        (0..count).map(|number| run_agent(number, &spec.datacenter, address, &replies)).collect();
    let measure = async {
        while replies.get() < 2 * count {
            sleep(Duration::from_millis(50)).await;
        }
        // At least one period of the view, so that every agent renews it.
        let cpu = cpu_millis_per_second(server, harness.window.max(VIEW_WAIT)).await?;
        let megabytes = server.resident_mb()?;
        Ok(vec![
            ("rss", megabytes),
            ("memory", (megabytes - idle_mb) * 1e3 / f64::from(count)),
            ("idle_cpu", idle_cpu),
            ("cpu", cpu),
        ])
    };
    tokio::select! {
        measured = measure => measured,
        Some(error) = agents.next() => Err(server.error_with_log(&error)),
    }
}

pub(super) async fn cpu_millis_per_second(
    server: &Server,
    duration: Duration,
) -> Result<f64, String> {
    let (before, start) = (usage::precise_cpu_time(server.pid())?, Instant::now());
    sleep(duration).await;
    let used = usage::precise_cpu_time(server.pid())?.saturating_sub(before);
    Ok(used.div_duration_f64(start.elapsed()) * 1e3)
}

/// Runs one synthetic agent until a call fails. `replies` counts the subscriptions' first replies.
async fn run_agent(
    number: u32,
    datacenter: &str,
    address: SocketAddr,
    replies: &Cell<u32>,
) -> String {
    // Real agents are not in step, and simultaneous wake-ups would be cheaper for the server.
    sleep(VIEW_WAIT * number / AGENTS).await;
    let hello = Hello {
        datacenter: datacenter.into(),
        node_id: format!("00000000-0000-4000-8000-{number:012}").into(),
        node_name: format!("synthetic-{number}").into(),
        is_server: false,
    };
    let client = Client::new(hello, Arc::new(TcpDial), Tls::disabled());
    let subscribe = async |subject: Value, wait: Duration| {
        let mut known = None;
        loop {
            let start = Instant::now();
            let version = match read(&client, address, &subject, known, wait).await {
                Ok(version) => version,
                Err(error) => return format!("failed a read of {subject}: {error}"),
            };
            match known.replace(version) {
                None => replies.set(replies.get() + 1),
                Some(old) if old.digest == version.digest && start.elapsed() < wait / 2 => {
                    return format!("did not hold the subscription to {subject}");
                }
                Some(_) => {}
            }
        }
    };
    tokio::select! {
        error = subscribe(json!("View"), VIEW_WAIT) => error,
        error = subscribe(json!({ "Query": { "CaRootsGet": [] } }), WATCH_WAIT) => error,
    }
}

/// Calls `client.read`, which waits for a version other than `known`.
async fn read(
    client: &Client,
    address: SocketAddr,
    subject: &Value,
    known: Option<Version>,
    wait: Duration,
) -> Result<Version, String> {
    let request = json!({
        "target": { "credentials": { "token": null }, "subject": subject },
        "consistency": "Stale",
        "floor": 0,
        "known": known,
        "wait": wait,
    });
    let request = rmp_serde::to_vec_named(&request).map_err(|e| e.to_string())?;
    let reply = client.call(address, Lane::Request, "client.read", request.into()).await;
    let reply = reply.map_err(|e| e.to_string())?;
    let reply: Result<Reply, Value> = rmp_serde::from_slice(&reply).map_err(|e| e.to_string())?;
    reply.map(|reply| reply.meta.version).map_err(|error| error.to_string())
}
