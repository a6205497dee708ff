//! Workload that changes service exports and intentions.

use std::time::Duration;

use serde_json::json;

use super::{StepContext, Workload, catalog};
use crate::http;
use crate::random::Random;
use crate::soak::side::{BASE_CATALOG_SIZE, Side};

const INTENTION_COUNT: u64 = 20;

#[derive(Debug)]
pub(in crate::soak) struct ConfigEntryWorkload {
    side: Side,
    random: Random,
}

impl ConfigEntryWorkload {
    pub(in crate::soak) fn new(side: &Side, seed: u64) -> Self {
        Self { side: side.clone(), random: Random::seeded(seed) }
    }

    /// Replaces the exported services with either the wildcard `*` or all permanent services plus a
    /// random subset of the `flap-N` services, which change frequently.
    fn change_exports(&mut self) -> Result<(), String> {
        if self.random.below(3) == 0 {
            return self.side.export(&[("*".to_owned(), self.random.below(2) == 0)]);
        }
        let base = (0..BASE_CATALOG_SIZE.0).map(|number| format!("base-{number}"));
        let flapping = (0..catalog::SERVICE_COUNT).map(|number| format!("flap-{number}"));
        let mut services = Vec::new();
        for name in base.chain(flapping) {
            if name.starts_with("base") || self.random.below(3) > 0 {
                services.push((name, self.random.below(2) == 0));
            }
        }
        self.side.export(&services)
    }

    fn change_intention(&mut self) -> Result<(), String> {
        let name = format!("base-{}", self.random.below(INTENTION_COUNT));
        let source = format!("flap-{}", self.random.below(catalog::SERVICE_COUNT));
        let action = ["allow", "deny"][self.random.below(2) as usize];
        let exact_path = format!("/v1/connect/intentions/exact?source={source}&destination={name}");
        match self.random.below(4) {
            0 => {
                let sources = json!([
                    { "Name": source, "Action": action },
                    { "Name": "base-1", "Peer": self.side.peer, "Action": action },
                ]);
                let entry =
                    json!({ "Kind": "service-intentions", "Name": name, "Sources": sources });
                self.side.put("/v1/config", &entry)
            }
            1 => self.side.put(&exact_path, &json!({ "SourceType": "consul", "Action": action })),
            2 => {
                // The intention may not exist, so 404 is acceptable.
                let response = http::request(self.side.http, "DELETE", &exact_path, "")?;
                match response.status {
                    200 | 404 => Ok(()),
                    status => {
                        Err(format!("DELETE {exact_path}: {status} {}", response.body.trim()))
                    }
                }
            }
            _ => self.delete_intentions(&name),
        }
    }

    fn delete_intentions(&self, name: &str) -> Result<(), String> {
        self.side
            .request_json("DELETE", &format!("/v1/config/service-intentions/{name}"), "")
            .map(drop)
    }
}

impl Workload for ConfigEntryWorkload {
    fn name(&self) -> &'static str {
        "entries"
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(400)
    }

    fn step(&mut self, context: StepContext<'_>) -> Result<(), String> {
        let outcome =
            if self.random.below(3) == 0 { self.change_exports() } else { self.change_intention() };
        context.count_write(outcome)
    }

    fn clean_up(&mut self) -> Result<(), String> {
        (0..INTENTION_COUNT)
            .try_for_each(|number| self.delete_intentions(&format!("base-{number}")))?;
        self.side.export(&[("*".to_owned(), false)])
    }
}
