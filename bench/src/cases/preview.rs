//! Measures previews at the hub of the `doctor-peers` case, with 1,000 peers and 5,000 pairs. Then
//! repeats them beside a writer of config entries, which must not wait for them.
//!
//! No proxy runs, so the pairs are declared upstreams.

use std::cell::Cell;
use std::time::{Duration, Instant};

use futures_util::future::join;
use serde_json::{Value, json};

use super::compare::longest_write;
use super::doctor_peers::{UPSTREAMS, add};
use super::group::{GROUP, Hub, PEERS};
use super::{Measurements, to_millis};
use crate::harness::{Harness, Target};
use crate::load::encode_request;
use crate::server::Server;

const PATH: &str = "/v1/preview";
/// The route's limit.
const MAX_REQUESTS: usize = 1_000;

/// The writes of one preview, and the rows that prove that it has covered every peer.
struct Plan {
    id: &'static str,
    requests: Vec<Value>,
    list: &'static str,
    min_rows: usize,
}

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let Some(hub) = Hub::start(harness, target).await? else { return Ok(Vec::new()) };
    let server = &hub.server;
    if !has_previews(server).await? {
        return Ok(Vec::new());
    }
    let count = if harness.size() == 1 { PEERS } else { harness.size().max(10) };
    let peers: Vec<String> = (0..count).map(|number| format!("peer-{number}")).collect();
    Box::pin(add(&hub, &peers)).await?;
    let plans = plans(&peers);
    let mut measurements = Vec::new();
    for plan in &plans {
        server.wait_until_idle().await?;
        measurements.push((plan.id, plan.time(server).await?.as_secs_f64()));
    }

    harness.flush_disk();
    let write = |number: u64| {
        let meta = json!({"number": number.to_string()});
        let entry = json!({"Kind": "service-defaults", "Name": "unrelated", "Meta": meta});
        encode_request("PUT", "/v1/config", &entry.to_string())
    };
    let is_done = Cell::new(false);
    let previews = async {
        let outcome = time_all(server, &plans).await;
        is_done.set(true);
        outcome
    };
    let (elapsed, longest) = join(previews, longest_write(server, write, || is_done.get())).await;
    let end = Instant::now() + elapsed?;
    let undisturbed = longest_write(server, write, || Instant::now() >= end).await?;
    measurements.push(("longest", to_millis(longest?)));
    measurements.push(("undisturbed", to_millis(undisturbed)));
    Ok(measurements)
}

/// Returns `false` for a release without the route.
async fn has_previews(server: &Server) -> Result<bool, String> {
    let mut connection = server.connect().await?;
    let reply = connection.exchange_with_timeout(&encode_request("POST", PATH, "")).await?;
    Ok(!matches!(reply.status, 404 | 405))
}

fn plans(peers: &[String]) -> [Plan; 3] {
    // The last upstream of each caller has no instance, so its calls cannot end.
    let working = UPSTREAMS - 1;
    let delete = |path: &str| json!({"Method": "DELETE", "Path": path});
    let terms = format!("/v1/operator/peering-terms/group:{GROUP}");
    let suspend = json!({"Method": "PATCH", "Path": terms, "Body": {"Suspended": true}});
    let unexport = delete("/v1/config/exported-services/default");
    let deleted = &peers[..peers.len().min(MAX_REQUESTS)];
    let deletions = deleted.iter().map(|peer| delete(&format!("/v1/peering/{peer}"))).collect();
    let plan = |id, requests, list, min_rows| Plan { id, requests, list, min_rows };
    [
        plan("suspension", vec![suspend], "EndedCalls", working * peers.len()),
        plan("exports", vec![unexport], "RemovedAccess", 1),
        plan("deletions", deletions, "EndedCalls", working * deleted.len()),
    ]
}

async fn time_all(server: &Server, plans: &[Plan]) -> Result<Duration, String> {
    let mut total = Duration::ZERO;
    for plan in plans {
        total += plan.time(server).await?;
    }
    Ok(total)
}

impl Plan {
    async fn time(&self, server: &Server) -> Result<Duration, String> {
        let body = json!({"Requests": self.requests}).to_string();
        let start = Instant::now();
        let preview = server.request_json("POST", PATH, &body).await?.json;
        let elapsed = start.elapsed();
        let listed = preview[self.list].as_array().map_or(0, Vec::len);
        let omitted = preview["Omitted"].as_u64().unwrap_or(0) as usize;
        if listed == 0 || listed + omitted < self.min_rows {
            let Self { id, list, min_rows, .. } = self;
            return Err(format!("{id}: {listed} {list} and {omitted} omitted, of {min_rows}"));
        }
        Ok(elapsed)
    }
}
