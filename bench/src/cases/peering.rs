//! Peers two clusters of the same binary and measures the time until the peering is `ACTIVE` on
//! both sides, until all services are imported, and until a blocking query on the importer returns
//! a change.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Measurements, to_millis};
use crate::baseline;
use crate::catalog::{expect_rows, register_all, registration_body, row_count};
use crate::harness::{Harness, Target};
use crate::load::{Connection, encode_request};
use crate::server::Server;

const SERVICES: usize = 200;
const SMOKE_TEST_SERVICES: usize = 5;
const INSTANCES: usize = 20;
/// Number of changes measured. The median is reported.
const CHANGES: usize = 21;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Delay before each change, so that the reader's query has started blocking.
const BLOCK_DELAY: Duration = Duration::from_millis(20);

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    if *target == Target::Baseline {
        return run_baseline(harness, target).await;
    }
    let services = if harness.is_smoke_test() { SMOKE_TEST_SERVICES } else { SERVICES };
    let exporting = harness.start(target).await?;
    let importing = harness.start(target).await?;
    let names: Vec<String> = (0..services).map(service_name).collect();
    register_all(&exporting, &names, INSTANCES).await?;
    exporting.wait_until_idle().await?;
    let active = establish_peering(&exporting, &importing).await?;
    exporting.wait_until_idle().await?;
    importing.wait_until_idle().await?;

    let before = (exporting.cpu_time()?, importing.cpu_time()?);
    let sync = measure_sync(&exporting, &importing, services).await?;
    let cpu_used = exporting.cpu_time()?.saturating_sub(before.0)
        + importing.cpu_time()?.saturating_sub(before.1);
    let memory = (exporting.resident_mb()? + importing.resident_mb()?) / 2.0;

    exporting.wait_until_idle().await?;
    importing.wait_until_idle().await?;
    let mut changes = Vec::new();
    for number in 0..CHANGES {
        changes.push(measure_change(&exporting, &importing, number).await?);
    }
    Ok(vec![
        ("active", to_millis(active)),
        ("sync", to_millis(sync)),
        ("sync_cpu", to_millis(cpu_used) / 2.0),
        ("sync_rss", memory),
        ("change", median_millis(&changes)),
    ])
}

/// Simulates the replication of one change with two baseline servers. A write is relayed from the
/// first server to the second, where a reader is blocked. Each server first syncs the write to
/// disk.
async fn run_baseline(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let exporting = harness.start(target).await?;
    let importing = harness.start(target).await?;
    let mut changes = Vec::new();
    for number in 0..CHANGES {
        let mut reader = Connection::open(importing.ports.http).await?;
        let mut writer = Connection::open(exporting.ports.http).await?;
        reader.send(&baseline::blocking_request(baseline::HEALTH_RESPONSE_BYTES, number)).await?;
        sleep(BLOCK_DELAY).await;
        let write = baseline::relayed_write_request(
            importing.ports.http,
            &registration_body(&service_name(0), 0, "change"),
        );
        let start = Instant::now();
        let (write_result, received_at) =
            tokio::join!(writer.exchange_with_timeout(&write), async {
                reader.receive().await?.ensure_success().map(|()| Instant::now())
            });
        write_result?.ensure_success()?;
        changes.push(received_at? - start);
    }
    Ok(vec![("change", median_millis(&changes))])
}

/// Returns the median, in milliseconds.
fn median_millis(durations: &[Duration]) -> f64 {
    super::median_micros(durations) / 1e3
}

fn service_name(number: usize) -> String {
    format!("svc-{number:03}")
}

/// Peers the servers and returns the time from the establish request until both report ACTIVE.
pub(super) async fn establish_peering(
    exporting: &Server,
    importing: &Server,
) -> Result<Duration, String> {
    establish_named_peering("importing", exporting, importing).await
}

/// Peers the servers like [`establish_peering`], with `name` as the exporter's name for the
/// importer.
pub(super) async fn establish_named_peering(
    name: &str,
    exporting: &Server,
    importing: &Server,
) -> Result<Duration, String> {
    establish_with_token_request(&json!({ "PeerName": name }), exporting, importing).await
}

/// Peers the servers like [`establish_peering`], with the token that `request` generates.
pub(super) async fn establish_with_token_request(
    request: &Value,
    exporting: &Server,
    importing: &Server,
) -> Result<Duration, String> {
    let name = request["PeerName"].as_str().unwrap_or_default();
    let body = request.to_string();
    let token = exporting.request_with_retry("POST", "/v1/peering/token", &body).await?.json;
    let token = token["PeeringToken"].as_str().ok_or("the response contains no peering token")?;
    let body = json!({ "PeerName": "exporting", "PeeringToken": token }).to_string();
    let start = Instant::now();
    importing.request_json("POST", "/v1/peering/establish", &body).await?;
    for (server, peer) in [(importing, "exporting"), (exporting, name)] {
        let path = format!("/v1/peering/{peer}");
        while server.request_json("GET", &path, "").await?.json["State"].as_str() != Some("ACTIVE")
        {
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(start.elapsed())
}

pub(super) async fn export_all_services(exporting: &Server) -> Result<(), String> {
    export_services_to(&["*"], &["importing".to_owned()], exporting).await
}

pub(super) async fn export_services_to(
    services: &[&str],
    peers: &[String],
    exporting: &Server,
) -> Result<(), String> {
    let consumers: Vec<Value> = peers.iter().map(|peer| json!({ "Peer": peer })).collect();
    let export = |name| json!({ "Name": name, "Consumers": consumers });
    let services: Vec<Value> = services.iter().map(export).collect();
    let entry = json!({
        "Kind": "exported-services",
        "Name": "default",
        "Services": services,
    });
    exporting.request_json("PUT", "/v1/config", &entry.to_string()).await.map(drop)
}

/// Returns the time from exporting the services until the importer serves all their instances. Each
/// service is polled every few milliseconds; this overhead is included and is the same for every
/// binary.
async fn measure_sync(
    exporting: &Server,
    importing: &Server,
    services: usize,
) -> Result<Duration, String> {
    let mut reader = Connection::open(importing.ports.http).await?;
    let start = Instant::now();
    export_all_services(exporting).await?;
    for number in 0..services {
        let path = format!("/v1/health/service/{}?peer=exporting", service_name(number));
        let query = encode_request("GET", &path, "");
        loop {
            let (_, found) = read_json(&mut reader, &query).await?;
            match row_count(&found) {
                INSTANCES => break,
                // The service is not fully imported yet. Polling more often would not improve the
                // measurement.
                _ => sleep(POLL_INTERVAL).await,
            }
        }
    }
    let elapsed = start.elapsed();
    let path = "/v1/health/service/svc-000?peer=exporting&passing";
    expect_rows(path, &importing.request_json("GET", path, "").await?.json, INSTANCES)?;
    Ok(elapsed)
}

/// Returns the time from a write on the exporter until a blocking query on the importer returns it.
async fn measure_change(
    exporting: &Server,
    importing: &Server,
    number: usize,
) -> Result<Duration, String> {
    let expected = format!("number {number}");
    let mut reader = Connection::open(importing.ports.http).await?;
    let mut writer = Connection::open(exporting.ports.http).await?;
    let (index, _) = read_json(&mut reader, &blocking_request(0)).await?;
    reader.send(&blocking_request(index)).await?;
    sleep(BLOCK_DELAY).await;
    let body = registration_body(&service_name(0), 0, &expected);
    let start = Instant::now();
    let write = encode_request("PUT", "/v1/catalog/register", &body);
    let (write_result, received_at) = tokio::join!(
        writer.exchange_with_timeout(&write),
        wait_for_change(&mut reader, index, &expected)
    );
    write_result?.ensure_success()?;
    Ok(received_at? - start)
}

fn blocking_request(index: u64) -> Vec<u8> {
    let path = format!("/v1/health/service/svc-000?peer=exporting&index={index}&wait=30s");
    encode_request("GET", &path, "")
}

/// Repeats the blocking query until a response contains the change `expected`. Returns the time at
/// which that response arrived.
async fn wait_for_change(
    reader: &mut Connection,
    mut index: u64,
    expected: &str,
) -> Result<Instant, String> {
    loop {
        let reply = reader.receive().await?;
        reply.ensure_success()?;
        let (now, new_index) = (Instant::now(), reply.index.unwrap_or(0));
        let json: Value = serde_json::from_slice(reply.body).map_err(|e| e.to_string())?;
        expect_rows("the blocking query's response", &json, INSTANCES)?;
        let changed = |row: &Value| row["Service"]["Meta"]["change"].as_str() == Some(expected);
        if json.as_array().is_some_and(|rows| rows.iter().any(changed)) {
            return if new_index > index {
                Ok(now)
            } else {
                Err(format!("the change has index {new_index}, which is not above {index}"))
            };
        }
        index = new_index;
        reader.send(&blocking_request(index)).await?;
    }
}

async fn read_json(reader: &mut Connection, query: &[u8]) -> Result<(u64, Value), String> {
    let reply = reader.exchange_with_timeout(query).await?;
    reply.ensure_success()?;
    let json = serde_json::from_slice(reply.body).map_err(|e| e.to_string())?;
    Ok((reply.index.unwrap_or(0), json))
}
