//! Measures the workloads of the `kv` and `health` cases on three servers and a client agent, with
//! the same checks. CPU time is that of all four agents, and reads use default consistency.

use std::time::Duration;

use super::kv::{self, KvReader, KvWriter};
use super::{Measurements, cpu_per_response, health};
use crate::catalog::register_instances;
use crate::cluster::Cluster;
use crate::harness::{Harness, Target};
use crate::load::{Job, LoadStats, encode_request, run_load};
use crate::server::Server;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let cluster = Cluster::start(harness, target).await?;
    let (leader, follower, client) = (&cluster.leader, &cluster.followers[0], &cluster.client);
    let window = harness.window;
    tokio::time::sleep(window).await;
    let mut results = vec![("client_rss", client.resident_mb()?)];
    let first_term = cluster.term().await?;

    let mut writers = Vec::new();
    for (agent, [rate, p99, cpu]) in [
        (leader, ["leader_put_rate", "leader_put_p99", "leader_put_cpu"]),
        (client, ["client_put_rate", "client_put_p99", "client_put_cpu"]),
    ] {
        agent.request_json("DELETE", "/v1/kv/bench/?recurse", "").await?;
        let before = kv::current_index(agent).await?;
        let jobs = (0..kv::CLIENTS).map(|number| KvWriter::new(number, kv::VALUE_BYTES)).collect();
        let (mut load, jobs, micros) = measure(&cluster, agent, jobs, window).await?;
        kv::check_writes(follower, &jobs, before, load.responses).await?;
        results.extend([(rate, load.rate()), (p99, load.latency_percentile(99)), (cpu, micros)]);
        writers = jobs;
    }
    for (agent, [rate, cpu]) in [
        (follower, ["follower_get_rate", "follower_get_cpu"]),
        (client, ["client_get_rate", "client_get_cpu"]),
    ] {
        let readers = writers.iter().map(|writer| KvReader::new(writer, false)).collect();
        let (load, _, micros) = measure(&cluster, agent, readers, window).await?;
        results.extend([(rate, load.rate()), (cpu, micros)]);
    }
    register_instances(leader, health::SERVICE, health::INSTANCES).await?;
    for (agent, [rate, cpu]) in [
        (follower, ["follower_health_rate", "follower_health_cpu"]),
        (client, ["client_health_rate", "client_health_cpu"]),
    ] {
        let request = encode_request("GET", health::PATH, "");
        let reader = health::Reader::from_initial_response(agent, request).await?;
        let readers = vec![reader; health::CLIENTS];
        let (load, _, micros) = measure(&cluster, agent, readers, window).await?;
        results.extend([(rate, load.rate()), (cpu, micros)]);
    }
    results.push(("elections", cluster.term().await?.saturating_sub(first_term) as f64));
    Ok(results)
}

/// Runs `jobs` against one agent of the idle cluster. Returns the load statistics, the finished
/// jobs, and the cluster's CPU time per response in microseconds.
async fn measure<J: Job>(
    cluster: &Cluster,
    agent: &Server,
    jobs: Vec<J>,
    window: Duration,
) -> Result<(LoadStats, Vec<J>, f64), String> {
    cluster.wait_until_idle().await?;
    let before = cluster.cpu_time()?;
    let outcome = run_load(agent.ports.http, jobs, window).await;
    let (load, jobs) = outcome.map_err(|error| agent.error_with_log(&error))?;
    let micros = cpu_per_response(cluster.cpu_time()?.saturating_sub(before), load.responses);
    Ok((load, jobs, micros))
}
