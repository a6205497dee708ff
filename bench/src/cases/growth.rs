//! Cost of single queries and writes with 1,000 instances per unit of `--size`, all exported to a
//! peer.

use tokio::time::sleep;

use super::Numbers;
use super::cost::Wanted::{self, Containing, Exactly};
use super::cost::{self, SETTLED};
use super::peering::{establish, export_everything};
use crate::bed::{Bed, Maker};
use crate::catalog::{instance, register_all};
use crate::load::request;

const SERVICES: usize = 50;
const INSTANCES: usize = 20;

/// Queries by metric ID.
const QUESTIONS: [(&str, (&str, Wanted)); 3] = [
    ("critical", ("/v1/health/state/critical", Exactly("[]"))),
    ("nodes", ("/v1/internal/ui/nodes", Containing("\"own-49-19\""))),
    ("services", ("/v1/internal/ui/services", Containing("\"own-49\""))),
];

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    if *maker == Maker::Limit {
        return Ok(Vec::new());
    }
    let (server, peer) = (bed.start(maker).await?, bed.start_empty(maker, "").await?);
    // The harness leaves the first block of services for the case to register.
    let own: Vec<String> = (0..SERVICES).map(|number| format!("own-{number}")).collect();
    register_all(&server, &own, INSTANCES).await?;
    establish(&server, &peer).await?;
    export_everything(&server).await?;
    // Replication may not have started yet at the first idle check.
    sleep(SETTLED).await;
    // The exporter also looks idle while it waits for a busy importer.
    peer.rest().await?;
    server.rest().await?;

    let register = |body: String| request("PUT", "/v1/catalog/register", &body);
    let mut numbers = vec![("memory", server.megabytes()?)];
    let one_more = |number| register(instance("own-0", INSTANCES + number, "none"));
    numbers.push(("instance", cost::of_change(&server, one_more).await?));
    for (id, question) in QUESTIONS {
        let change = |text: &str| register(instance("own-1", 0, text));
        numbers.push((id, cost::of_question(&server, question, change).await?));
    }
    Ok(numbers)
}
