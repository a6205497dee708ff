//! Workload that repeatedly creates and deletes a second peering between the clusters, from either
//! side and at random times.

use std::time::Duration;

use serde_json::Value;

use super::{StepContext, Workload};
use crate::http;
use crate::random::Random;
use crate::soak::side::Side;
use crate::soak::tally::Counter;

/// Maximum lifetime of the short-lived peering.
const MAX_LIFETIME: Duration = Duration::from_secs(8);

#[derive(Debug)]
pub(in crate::soak) struct PeeringWorkload {
    sides: [Side; 2],
    random: Random,
}

impl PeeringWorkload {
    pub(in crate::soak) fn new(sides: &[Side; 2], seed: u64) -> Self {
        Self { sides: sides.clone(), random: Random::seeded(seed) }
    }

    fn random_duration(&mut self, max: Duration) -> Duration {
        Duration::from_millis(self.random.below(max.as_millis() as u64))
    }

    /// Deletes the short-lived peering in both clusters, starting with the cluster at index
    /// `first`. Randomly chooses whether to wait for the first deletion to complete before starting
    /// the second.
    fn delete_on_both_sides(
        &mut self,
        context: StepContext<'_>,
        first: usize,
    ) -> Result<(), String> {
        let both_at_once = self.random.below(2) == 0;
        for side in [&self.sides[first], &self.sides[1 - first]] {
            delete_second_peering(side)?;
            if !both_at_once {
                side.wait_for_deleted(side.second_peer)?;
            }
            context.count(Counter::Write);
        }
        self.sides.iter().try_for_each(|side| side.wait_for_deleted(side.second_peer))
    }
}

/// Deletes the short-lived peering from one cluster. A 404 is accepted, because the peering may
/// already be gone if the peer terminated it.
fn delete_second_peering(side: &Side) -> Result<(), String> {
    let path = format!("/v1/peering/{}", side.second_peer);
    let response = http::request(side.http, "DELETE", &path, "")?;
    match response.status {
        200 | 404 => Ok(()),
        status => Err(format!("DELETE {path}: {status} {}", response.body.trim())),
    }
}

impl Workload for PeeringWorkload {
    fn name(&self) -> &'static str {
        "peerings"
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(200)
    }

    fn step(&mut self, context: StepContext<'_>) -> Result<(), String> {
        let acceptor_index = self.random.below(2) as usize;
        let first = self.random.below(2) as usize;
        let (acceptor, dialer) =
            (self.sides[acceptor_index].clone(), self.sides[1 - acceptor_index].clone());
        let mut token = acceptor.generate_token(acceptor.second_peer)?;
        if self.random.below(3) == 0 {
            // A second token for the same name invalidates the first.
            token = acceptor.generate_token(acceptor.second_peer)?;
        }
        if self.random.below(8) > 0 {
            dialer.establish(dialer.second_peer, &token)?;
            context.count(Counter::Write);
            if self.random.below(4) > 0 {
                dialer.wait_for_active(dialer.second_peer)?;
                acceptor.wait_for_active(acceptor.second_peer)?;
                let lifetime = self.random_duration(MAX_LIFETIME);
                context.stop.pause(lifetime);
            } else {
                let lifetime = self.random_duration(MAX_LIFETIME / 20);
                context.stop.pause(lifetime);
            }
        }
        self.delete_on_both_sides(context, first)?;
        context.count(Counter::Peering);
        Ok(())
    }

    fn clean_up(&mut self) -> Result<(), String> {
        for side in &self.sides {
            let rows = side.request_json("GET", "/v1/peerings", "")?;
            let rows = rows.as_array().map(Vec::as_slice).unwrap_or_default();
            let is_second = |row: &Value| row["Name"] == side.second_peer;
            if rows.iter().any(is_second) {
                delete_second_peering(side)?;
            }
        }
        self.sides.iter().try_for_each(|side| side.wait_for_deleted(side.second_peer))
    }
}
