//! Workload that registers agent services with TTL, TCP and HTTP checks.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;

use super::{StepContext, Workload};
use crate::random::Random;
use crate::soak::side::Side;

const INSTANCE_COUNT: u64 = 24;
/// Number of distinct service names among the instances.
const SERVICE_NAME_COUNT: u64 = 8;

#[derive(Debug)]
pub(in crate::soak) struct ServiceWorkload {
    side: Side,
    random: Random,
    registered: BTreeSet<u64>,
}

impl ServiceWorkload {
    pub(in crate::soak) fn new(side: &Side, seed: u64) -> Self {
        Self { side: side.clone(), random: Random::seeded(seed), registered: BTreeSet::new() }
    }

    fn register(&mut self, id: u64) -> Result<(), String> {
        let http = self.side.http;
        // TCP and HTTP checks target the agent's HTTP port, where probes have no side effects.
        let second_check = match self.random.below(3) {
            0 => json!({ "TCP": format!("127.0.0.1:{http}"), "Interval": "1s" }),
            1 => {
                json!({ "HTTP": format!("http://127.0.0.1:{http}/v1/status/leader"), "Interval": "1s" })
            }
            _ => json!({ "TTL": "1h", "Status": "passing" }),
        };
        let body = json!({
            "ID": format!("own-{id}"), "Name": format!("own-{}", id % SERVICE_NAME_COUNT), "Port": 7000 + id,
            "Tags": [format!("v{}", self.random.below(4))],
            "Checks": [{ "CheckID": format!("own-{id}-ttl"), "TTL": "1h", "Status": "passing" }, second_check],
        });
        self.side.put("/v1/agent/service/register", &body)?;
        self.registered.insert(id);
        Ok(())
    }

    fn deregister(&mut self, id: u64) -> Result<(), String> {
        self.side.request_json("PUT", &format!("/v1/agent/service/deregister/own-{id}"), "")?;
        self.registered.remove(&id);
        Ok(())
    }
}

impl Workload for ServiceWorkload {
    fn name(&self) -> &'static str {
        "services"
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(60)
    }

    fn step(&mut self, context: StepContext<'_>) -> Result<(), String> {
        let id = self.random.below(INSTANCE_COUNT);
        let draw = self.random.below(100);
        let outcome = if !self.registered.contains(&id) {
            self.register(id)
        } else if draw < 30 {
            self.deregister(id)
        } else if draw < 40 {
            // Re-register with different tags and checks.
            self.register(id)
        } else {
            let verb = ["pass", "warn", "fail"][self.random.below(3) as usize];
            let note = "n".repeat(self.random.below(200) as usize);
            let path = format!("/v1/agent/check/{verb}/own-{id}-ttl?note={note}");
            self.side.request_json("PUT", &path, "").map(drop)
        };
        context.count_write(outcome)
    }

    fn clean_up(&mut self) -> Result<(), String> {
        let services = self.side.request_json("GET", "/v1/agent/services", "")?;
        let ids = services.as_object().into_iter().flatten().map(|(id, _)| id);
        ids.filter(|id| id.starts_with("own-")).try_for_each(|id| {
            self.side
                .request_json("PUT", &format!("/v1/agent/service/deregister/{id}"), "")
                .map(drop)
        })
    }
}
