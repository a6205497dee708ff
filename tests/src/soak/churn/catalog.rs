//! Workload that registers, updates and deregisters instances on catalog-only nodes.

use std::time::Duration;

use serde_json::json;

use super::{StepContext, Workload};
use crate::random::Random;
use crate::soak::side::Side;

/// Number of services. Each node has at most one instance of each service.
pub(super) const SERVICE_COUNT: u64 = 40;
const NODE_COUNT: u64 = 6;

#[derive(Debug)]
pub(in crate::soak) struct CatalogWorkload {
    side: Side,
    random: Random,
}

impl CatalogWorkload {
    pub(in crate::soak) fn new(side: &Side, seed: u64) -> Self {
        Self { side: side.clone(), random: Random::seeded(seed) }
    }

    fn register(&mut self, service: u64, node: u64) -> Result<(), String> {
        let id = format!("flap-{service}-{node}");
        let status = ["passing", "warning", "critical"][self.random.below(3) as usize];
        let version = self.random.below(4);
        let body = json!({
            "Node": format!("flap-node-{node}"), "Address": format!("10.2.0.{node}"),
            "Service": {
                "ID": id, "Service": format!("flap-{service}"), "Address": format!("10.3.0.{node}"),
                "Port": 9000 + service, "Tags": [format!("v{version}")],
                "Meta": { "text": "x".repeat(self.random.below(400) as usize) },
            },
            "Checks": [{ "CheckID": format!("{id}-ready"), "Name": "ready", "Status": status, "ServiceID": id }],
        });
        self.side.put("/v1/catalog/register", &body)
    }
}

impl Workload for CatalogWorkload {
    fn name(&self) -> &'static str {
        "catalog"
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(40)
    }

    fn step(&mut self, context: StepContext<'_>) -> Result<(), String> {
        let (service, node) = (self.random.below(SERVICE_COUNT), self.random.below(NODE_COUNT));
        let name = format!("flap-node-{node}");
        let deregistration = match self.random.below(200) {
            0 => json!({ "Node": name }),
            1..90 => json!({ "Node": name, "ServiceID": format!("flap-{service}-{node}") }),
            _ => return context.count_write(self.register(service, node)),
        };
        context.count_write(self.side.put("/v1/catalog/deregister", &deregistration))
    }

    fn clean_up(&mut self) -> Result<(), String> {
        (0..NODE_COUNT).try_for_each(|node| {
            self.side.put("/v1/catalog/deregister", &json!({ "Node": format!("flap-node-{node}") }))
        })
    }
}
