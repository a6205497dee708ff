//! Measures a changed TTL check and a registration on a client agent, with 20 local services and
//! with 2,000.

use serde_json::json;
use tokio::time::sleep;

use super::Measurements;
use crate::catalog::row_count;
use crate::fleet::{alternating_status, wait_for_status};
use crate::harness::{Harness, Target};
use crate::load::encode_request;
use crate::meter::{Cost, DEFERRED_WORK_DELAY, Meter, Traffic, wait_until};

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let [few_check, few_register] = Box::pin(measure(harness, target, 20)).await?;
    let [check, register] = Box::pin(measure(harness, target, 2_000)).await?;
    Ok(vec![
        ("sent", check.bytes),
        ("cpu", check.total_cpu()),
        ("growth", check.total_cpu() / few_check.total_cpu()),
        ("add_cpu", register.total_cpu()),
        ("add_growth", register.total_cpu() / few_register.total_cpu()),
    ])
}

/// Returns the costs of a check and of a registration.
async fn measure(harness: &Harness, target: &Target, services: usize) -> Result<[Cost; 2], String> {
    let server = harness.start_empty(target, "").await?;
    let define = |number| {
        format!(r#"{{ name = "s{number}", check = {{ ttl = "1h", status = "passing" }} }}"#)
    };
    let definitions: Vec<String> = (0..services).map(define).collect();
    let settings = format!("services = [{}]", definitions.join(",\n"));
    let client = harness.start_client(target, &server, &settings).await?;
    let path = format!("/v1/health/node/{}", client.agent_spec()?.node);
    let is_synced = async || {
        server.wait_until_idle().await?;
        // The node also has its `serfHealth` check.
        Ok(row_count(&server.request_json("GET", &path, "").await?.json) > services)
    };
    wait_until("the services are in the catalog", is_synced).await?;

    let pids = vec![server.pid(), client.pid()];
    let meter = Meter { pids, traffic: Traffic::Rpc(&server), log: None };
    let mut writer = client.connect().await?;
    let mut reader = server.connect().await?;
    let update = async |number| {
        let status = alternating_status(number);
        let body = json!({ "Status": status }).to_string();
        let request = encode_request("PUT", "/v1/agent/check/update/service:s0", &body);
        writer.exchange_with_timeout(&request).await?.ensure_success()?;
        meter.wait_until_idle().await?;
        wait_for_status(&mut reader, "/v1/health/checks/s0", status).await
    };
    let check = meter.measure(harness, update).await?;
    let register = async |number: usize| {
        let name = format!("new{number}");
        let body = json!({ "Name": name, "Check": { "TTL": "1h", "Status": "passing" } });
        let request = encode_request("PUT", "/v1/agent/service/register", &body.to_string());
        writer.exchange_with_timeout(&request).await?.ensure_success()?;
        // Registrations in quick succession would share the agent's deferred work.
        sleep(DEFERRED_WORK_DELAY).await;
        wait_for_status(&mut reader, &format!("/v1/health/checks/{name}"), "passing").await
    };
    Ok([check, meter.measure(harness, register).await?])
}
