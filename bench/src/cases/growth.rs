//! Measures the cost of individual queries and writes with 1,000 instances per unit of `--size`,
//! all exported to a peer.

use tokio::time::sleep;

use super::Measurements;
use super::cost::ExpectedBody::{self, Containing, Exactly};
use super::cost::{self, SETTLE_DELAY};
use super::peering::{establish_peering, export_all_services};
use crate::catalog::{register_all, registration_body};
use crate::harness::{Harness, Target};
use crate::load::encode_request;

const SERVICES: usize = 50;
const INSTANCES: usize = 20;

/// Queries to measure, as (metric ID, (request path, expected response body)).
const QUERIES: [(&str, (&str, ExpectedBody)); 3] = [
    ("critical", ("/v1/health/state/critical", Exactly("[]"))),
    ("nodes", ("/v1/internal/ui/nodes", Containing("\"own-49-19\""))),
    ("services", ("/v1/internal/ui/services", Containing("\"own-49\""))),
];

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    if *target == Target::Baseline {
        return Ok(Vec::new());
    }
    let (server, peer) = (harness.start(target).await?, harness.start_empty(target, "").await?);
    // The harness leaves the first block of services for the case to register.
    let services: Vec<String> = (0..SERVICES).map(|number| format!("own-{number}")).collect();
    register_all(&server, &services, INSTANCES).await?;
    establish_peering(&server, &peer).await?;
    export_all_services(&server).await?;
    // Give replication time to start. Otherwise, the servers could look idle before the sync has
    // begun.
    sleep(SETTLE_DELAY).await;
    // Wait for the importer first, because the exporter also looks idle while it waits for a busy
    // importer.
    peer.wait_until_idle().await?;
    server.wait_until_idle().await?;

    let register = |body: String| encode_request("PUT", "/v1/catalog/register", &body);
    let mut results = vec![("memory", server.resident_mb()?)];
    let add_instance = |number| register(registration_body("own-0", INSTANCES + number, "none"));
    results.push(("instance", cost::measure_write_cost(&server, add_instance).await?));
    for (id, query) in QUERIES {
        let change = |text: &str| register(registration_body("own-1", 0, text));
        results.push((id, cost::measure_query_cost(&server, query, change).await?));
    }
    Ok(results)
}
