//! Two clusters of the same binary. Measures the time until the peering is ACTIVE on both sides,
//! until all services are imported, and until a blocking query on the importer sees a change.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Numbers, milliseconds};
use crate::bed::{Bed, Maker};
use crate::catalog::{expect_rows, instance, register_all, rows};
use crate::limit;
use crate::load::{Connection, request};
use crate::server::Server;

const SERVICES: usize = 200;
const FEW: usize = 5;
const INSTANCES: usize = 20;
/// Number of changes measured. The median is reported.
const CHANGES: usize = 21;
const LOOK: Duration = Duration::from_millis(5);
/// Delay before each change, which lets the reader's query block.
const BLOCKED: Duration = Duration::from_millis(20);

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    if *maker == Maker::Limit {
        return limit(bed, maker).await;
    }
    let services = if bed.is_short() { FEW } else { SERVICES };
    let exporting = bed.start(maker).await?;
    let importing = bed.start(maker).await?;
    let names: Vec<String> = (0..services).map(service).collect();
    register_all(&exporting, &names, INSTANCES).await?;
    exporting.rest().await?;
    let active = establish(&exporting, &importing).await?;
    exporting.rest().await?;
    importing.rest().await?;

    let before = (exporting.cpu()?, importing.cpu()?);
    let sync = synchronise(&exporting, &importing, services).await?;
    let used =
        exporting.cpu()?.saturating_sub(before.0) + importing.cpu()?.saturating_sub(before.1);
    let memory = (exporting.megabytes()? + importing.megabytes()?) / 2.0;

    exporting.rest().await?;
    importing.rest().await?;
    let mut changes = Vec::new();
    for number in 0..CHANGES {
        changes.push(change(&exporting, &importing, number).await?);
    }
    Ok(vec![
        ("active", milliseconds(active)),
        ("sync", milliseconds(sync)),
        ("sync_cpu", milliseconds(used) / 2.0),
        ("sync_rss", memory),
        ("change", median(&changes)),
    ])
}

/// Baseline for one change: a write is relayed from one server to another, where a reader waits.
/// Each server syncs it to disk first.
async fn limit(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    let exporting = bed.start(maker).await?;
    let importing = bed.start(maker).await?;
    let mut changes = Vec::new();
    for number in 0..CHANGES {
        let mut reader = Connection::open(importing.ports.http).await?;
        let mut writer = Connection::open(exporting.ports.http).await?;
        reader.send(&limit::waiting(limit::HEALTH_BYTES, number)).await?;
        sleep(BLOCKED).await;
        let write = limit::relayed(importing.ports.http, &instance(&service(0), 0, "change"));
        let start = Instant::now();
        let (written, seen) = tokio::join!(writer.ask(&write), async {
            reader.receive().await?.succeeded().map(|()| Instant::now())
        });
        written?.succeeded()?;
        changes.push(seen? - start);
    }
    Ok(vec![("change", median(&changes))])
}

/// Returns the median, in milliseconds.
fn median(spans: &[Duration]) -> f64 {
    super::median(spans) / 1e3
}

fn service(number: usize) -> String {
    format!("svc-{number:03}")
}

/// Peers the servers and returns the time from the establish request until both report ACTIVE.
pub(super) async fn establish(exporting: &Server, importing: &Server) -> Result<Duration, String> {
    establish_as("importing", exporting, importing).await
}

/// Like `establish`, with `name` as the exporter's name for the importer.
pub(super) async fn establish_as(
    name: &str,
    exporting: &Server,
    importing: &Server,
) -> Result<Duration, String> {
    let body = json!({ "PeerName": name }).to_string();
    let token = exporting.ask_until_done("POST", "/v1/peering/token", &body).await?.json;
    let token = token["PeeringToken"].as_str().ok_or("the response contains no peering token")?;
    let body = json!({ "PeerName": "exporting", "PeeringToken": token }).to_string();
    let start = Instant::now();
    importing.ask("POST", "/v1/peering/establish", &body).await?;
    for (server, peer) in [(importing, "exporting"), (exporting, name)] {
        let path = format!("/v1/peering/{peer}");
        while server.ask("GET", &path, "").await?.json["State"].as_str() != Some("ACTIVE") {
            sleep(LOOK).await;
        }
    }
    Ok(start.elapsed())
}

pub(super) async fn export_everything(exporting: &Server) -> Result<(), String> {
    export_everything_to(&["importing".to_owned()], exporting).await
}

pub(super) async fn export_everything_to(
    peers: &[String],
    exporting: &Server,
) -> Result<(), String> {
    let consumers: Vec<Value> = peers.iter().map(|peer| json!({ "Peer": peer })).collect();
    let entry = json!({
        "Kind": "exported-services",
        "Name": "default",
        "Services": [{ "Name": "*", "Consumers": consumers }],
    });
    exporting.ask("PUT", "/v1/config", &entry.to_string()).await.map(drop)
}

/// Returns the time from the export until the importer serves all instances. This includes the same
/// reads for every binary: each service once in full, and the next missing one every few
/// milliseconds.
async fn synchronise(
    exporting: &Server,
    importing: &Server,
    services: usize,
) -> Result<Duration, String> {
    let mut reader = Connection::open(importing.ports.http).await?;
    let start = Instant::now();
    export_everything(exporting).await?;
    for number in 0..services {
        let path = format!("/v1/health/service/{}?peer=exporting", service(number));
        let question = request("GET", &path, "");
        loop {
            let (_, found) = read(&mut reader, &question).await?;
            match rows(&found) {
                INSTANCES => break,
                // Incomplete responses are cheap, and polling faster gains nothing.
                _ => sleep(LOOK).await,
            }
        }
    }
    let took = start.elapsed();
    let path = "/v1/health/service/svc-000?peer=exporting&passing";
    expect_rows(path, &importing.ask("GET", path, "").await?.json, INSTANCES)?;
    Ok(took)
}

/// Returns the time from a write on the exporter until a blocking query on the importer returns it.
async fn change(exporting: &Server, importing: &Server, number: usize) -> Result<Duration, String> {
    let wanted = format!("number {number}");
    let mut reader = Connection::open(importing.ports.http).await?;
    let mut writer = Connection::open(exporting.ports.http).await?;
    let (index, _) = read(&mut reader, &blocked(0)).await?;
    reader.send(&blocked(index)).await?;
    sleep(BLOCKED).await;
    let body = instance(&service(0), 0, &wanted);
    let start = Instant::now();
    let write = request("PUT", "/v1/catalog/register", &body);
    let (written, seen) = tokio::join!(writer.ask(&write), wait_for(&mut reader, index, &wanted));
    written?.succeeded()?;
    Ok(seen? - start)
}

fn blocked(index: u64) -> Vec<u8> {
    let path = format!("/v1/health/service/svc-000?peer=exporting&index={index}&wait=30s");
    request("GET", &path, "")
}

/// Repeats the blocking query until it returns the change, and returns the time at which it did.
async fn wait_for(
    reader: &mut Connection,
    mut index: u64,
    wanted: &str,
) -> Result<Instant, String> {
    loop {
        let reply = reader.receive().await?;
        reply.succeeded()?;
        let (now, later) = (Instant::now(), reply.index.unwrap_or(0));
        let json: Value = serde_json::from_slice(reply.body).map_err(|e| e.to_string())?;
        expect_rows("the blocking query's response", &json, INSTANCES)?;
        let changed = |row: &Value| row["Service"]["Meta"]["change"].as_str() == Some(wanted);
        if json.as_array().is_some_and(|rows| rows.iter().any(changed)) {
            return match later > index {
                true => Ok(now),
                false => Err(format!("the change has index {later}, which is not above {index}")),
            };
        }
        index = later;
        reader.send(&blocked(index)).await?;
    }
}

async fn read(reader: &mut Connection, question: &[u8]) -> Result<(u64, Value), String> {
    let reply = reader.ask(question).await?;
    reply.succeeded()?;
    let json = serde_json::from_slice(reply.body).map_err(|e| e.to_string())?;
    Ok((reply.index.unwrap_or(0), json))
}
