//! Cost of single queries and writes with 1,000 instances per unit of `--size`, all exported to a
//! peer.

use tokio::time::sleep;

use super::Measurements;
use super::cost::ExpectedBody::{self, Containing, Exactly};
use super::cost::{self, SETTLE_DELAY};
use super::peering::{establish, export_everything};
use crate::catalog::{instance, register_all};
use crate::harness::{Harness, Target};
use crate::load::request;

const SERVICES: usize = 50;
const INSTANCES: usize = 20;

/// Queries by metric ID.
const QUERIES: [(&str, (&str, ExpectedBody)); 3] = [
    ("critical", ("/v1/health/state/critical", Exactly("[]"))),
    ("nodes", ("/v1/internal/ui/nodes", Containing("\"own-49-19\""))),
    ("services", ("/v1/internal/ui/services", Containing("\"own-49\""))),
];

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    if *target == Target::Limit {
        return Ok(Vec::new());
    }
    let (server, peer) = (harness.start(target).await?, harness.start_empty(target, "").await?);
    // The harness leaves the first block of services for the case to register.
    let services: Vec<String> = (0..SERVICES).map(|number| format!("own-{number}")).collect();
    register_all(&server, &services, INSTANCES).await?;
    establish(&server, &peer).await?;
    export_everything(&server).await?;
    // Replication may not have started yet at the first idle check.
    sleep(SETTLE_DELAY).await;
    // The exporter also looks idle while it waits for a busy importer.
    peer.wait_until_idle().await?;
    server.wait_until_idle().await?;

    let register = |body: String| request("PUT", "/v1/catalog/register", &body);
    let mut results = vec![("memory", server.resident_mb()?)];
    let one_more = |number| register(instance("own-0", INSTANCES + number, "none"));
    results.push(("instance", cost::write_cost(&server, one_more).await?));
    for (id, query) in QUERIES {
        let change = |text: &str| register(instance("own-1", 0, text));
        results.push((id, cost::query_cost(&server, query, change).await?));
    }
    Ok(results)
}
