//! Measures `consul doctor` on one of 1,000 real client agents, which need about 6 GB of memory.

use std::time::Instant;

use futures_util::{StreamExt, TryStreamExt, stream};
use product_tests::agent::consul_command;
use serde_json::Value;

use super::Measurements;
use crate::catalog::row_count;
use crate::harness::{Harness, Target};
use crate::meter::wait_until;
use crate::server::Server;

const AGENTS: usize = 1_000;
const SMOKE_TEST_AGENTS: usize = 10;
const CONCURRENT_STARTS: usize = 4;
const RUNS: usize = 3;
/// At the default intervals, the gossip of that many agents would saturate one machine.
const SETTINGS: &str = r#"gossip_lan {
  probe_interval = "60s"
  probe_timeout = "20s"
  gossip_interval = "30s"
  retransmit_mult = 1
}"#;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let count = if harness.is_smoke_test() { SMOKE_TEST_AGENTS } else { AGENTS };
    let server = harness.start_empty(target, SETTINGS).await?;
    if !server.is_proconsul() {
        return Ok(Vec::new());
    }
    let start = || Box::pin(harness.start_client(target, &server, SETTINGS));
    let starts = stream::iter(1..count).map(|_| start()).buffer_unordered(CONCURRENT_STARTS);
    let _others: Vec<Server> = starts.try_collect().await?;
    // The last agent learns of all others when it joins.
    let asked = start().await?;
    wait_until("all agents are healthy", async || {
        let checks = server.request_json("GET", "/v1/health/state/passing", "").await?;
        Ok(row_count(&checks.json) > count)
    })
    .await?;

    let mut slowest = 0.0_f64;
    let mut incomplete = 0.0;
    for _ in 0..RUNS {
        let mut command = consul_command(&asked.agent_spec()?.binary);
        command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", asked.ports.http));
        let started_at = Instant::now();
        let output =
            command.args(["doctor", "-format=json"]).output().map_err(|e| e.to_string())?;
        slowest = slowest.max(started_at.elapsed().as_secs_f64());
        let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let findings = report["Findings"].as_array().filter(|_| report["Leader"].is_string());
        let findings = findings.ok_or_else(|| format!("doctor failed: {output:?}"))?;
        // The command has a deadline, so its duration alone proves nothing.
        incomplete += f64::from(findings.iter().any(|it| it["Code"] == "agent.not-checked"));
    }
    Ok(vec![("time", slowest), ("incomplete", incomplete)])
}
