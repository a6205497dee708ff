//! Measures the CPU time of three servers with ACLs while Consul's client agents do a fixed amount
//! of work. `CONSUL_ORACLE` names the binary of the client agents.

use std::time::{Duration, Instant};

use futures_util::future::{try_join, try_join_all};
use product_tests::binary::path_from_env;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::tokens::ACL_SETTINGS;
use super::{Measurements, to_millis};
use crate::cluster::Cluster;
use crate::harness::{Harness, Target};
use crate::server::Server;

const CLIENTS: usize = 10;
/// Each client agent has one instance of every service.
const SERVICES: usize = 10;
const STEPS: usize = 500;
/// Time for the blocking queries to reach the servers before the change that they wait for.
const QUERY_LEAD: Duration = Duration::from_millis(10);
const IDLE_WINDOWS: u32 = 5;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let binary = path_from_env("CONSUL_ORACLE").ok_or("set CONSUL_ORACLE to Consul's binary")??;
    let consul = Target::Consul("client".to_owned(), binary);
    let (count, steps) = if harness.is_smoke_test() { (2, 40) } else { (CLIENTS, STEPS) };
    let cluster = Box::pin(Cluster::start_mixed(harness, target, &consul, ACL_SETTINGS)).await?;
    let mut added = Vec::new();
    for _ in 1..count {
        added.push(harness.start_client(&consul, &cluster.leader, ACL_SETTINGS).await?);
    }
    let clients: Vec<&Server> = added.iter().chain([&cluster.client]).collect();
    for service in 0..SERVICES {
        let check = json!({"TTL": "1h", "Status": "passing"});
        let body =
            json!({"Name": format!("web-{service}"), "Port": 80, "Check": check}).to_string();
        for client in &clients {
            client.request_with_retry("PUT", "/v1/agent/service/register", &body).await?;
        }
    }
    cluster.client.request_json("PUT", "/v1/kv/step", "").await?;
    cluster.wait_until_idle().await?;

    let cpu_time = || cluster.servers().map(Server::cpu_time).sum::<Result<Duration, String>>();
    let before = cpu_time()?;
    for number in 0..steps {
        Box::pin(step(&clients, number)).await?;
    }
    let after = cpu_time()?;
    let idle_since = Instant::now();
    sleep(IDLE_WINDOWS * harness.window).await;
    let idle = cpu_time()?.saturating_sub(after);
    Ok(vec![
        ("cpu", to_millis(after.saturating_sub(before)) / steps as f64),
        ("idle_cpu", to_millis(idle) / idle_since.elapsed().as_secs_f64()),
    ])
}

/// Changes one check and one key, which every client agent reads and then waits for.
async fn step(clients: &[&Server], number: usize) -> Result<(), String> {
    let service = number % SERVICES;
    let writer = clients[service % clients.len()];
    let fails = (number / SERVICES).is_multiple_of(2);
    let passing = clients.len() - usize::from(fails);
    let verb = if fails { "fail" } else { "pass" };
    let write = format!("/v1/agent/check/{verb}/service:web-{service}");
    let read = format!("/v1/health/service/web-{service}?passing&");
    change(writer, &write, clients, &read, |rows| rows.as_array().map(Vec::len) == Some(passing))
        .await?;
    let write = format!("/v1/kv/step?flags={}", number + 1);
    change(writer, &write, clients, "/v1/kv/step?", |rows| rows[0]["Flags"] == number + 1).await
}

async fn change(
    writer: &Server,
    write: &str,
    readers: &[&Server],
    read: &str,
    is_changed: impl Fn(&Value) -> bool,
) -> Result<(), String> {
    let watch = async |reader: &Server| {
        let mut reply = reader.request_json("GET", read, "").await?;
        while !is_changed(&reply.json) {
            reply = reader.request_json("GET", &format!("{read}index={}", reply.index), "").await?;
        }
        Ok::<_, String>(())
    };
    let put = async {
        sleep(QUERY_LEAD).await;
        writer.request_json("PUT", write, "").await
    };
    try_join(try_join_all(readers.iter().map(|reader| watch(reader))), put).await.map(drop)
}
