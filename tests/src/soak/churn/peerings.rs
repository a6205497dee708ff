//! Workload that repeatedly creates and deletes a second peering between the clusters, from either
//! side and at random times.

use std::time::Duration;

use serde_json::Value;

use super::{Turn, Work};
use crate::http;
use crate::random::Random;
use crate::soak::side::Side;
use crate::soak::tally::Count;

/// Maximum lifetime of the second peering.
const LIFE: Duration = Duration::from_secs(8);

#[derive(Debug)]
pub(in crate::soak) struct Peerings {
    sides: [Side; 2],
    random: Random,
}

impl Peerings {
    pub(in crate::soak) fn new(sides: &[Side; 2], seed: u64) -> Self {
        Self { sides: sides.clone(), random: Random::seeded(seed) }
    }

    fn below(&mut self, most: Duration) -> Duration {
        Duration::from_millis(self.random.below(most.as_millis() as u64))
    }

    /// Deletes the peering on both sides, either back to back or waiting for each removal.
    fn delete(&mut self, turn: Turn<'_>, first: usize) -> Result<(), String> {
        let both_at_once = self.random.below(2) == 0;
        for side in [&self.sides[first], &self.sides[1 - first]] {
            delete(side)?;
            if !both_at_once {
                side.see_gone(side.second)?;
            }
            turn.count(Count::Write);
        }
        self.sides.iter().try_for_each(|side| side.see_gone(side.second))
    }
}

/// Deletes the second peering if it exists. It may already be going away after termination by the
/// peer.
fn delete(side: &Side) -> Result<(), String> {
    let path = format!("/v1/peering/{}", side.second);
    let answer = http::request(side.http, "DELETE", &path, "")?;
    match answer.status {
        200 | 404 => Ok(()),
        status => Err(format!("DELETE {path}: {status} {}", answer.body.trim())),
    }
}

impl Work for Peerings {
    fn name(&self) -> &'static str {
        "peerings"
    }

    fn rest(&self) -> Duration {
        Duration::from_millis(200)
    }

    fn step(&mut self, turn: Turn<'_>) -> Result<(), String> {
        let generator = self.random.below(2) as usize;
        let first = self.random.below(2) as usize;
        let (giver, dialer) = (self.sides[generator].clone(), self.sides[1 - generator].clone());
        let mut token = giver.token(giver.second)?;
        if self.random.below(3) == 0 {
            // A second token for the same name invalidates the first.
            token = giver.token(giver.second)?;
        }
        if self.random.below(8) > 0 {
            dialer.establish(dialer.second, &token)?;
            turn.count(Count::Write);
            if self.random.below(4) > 0 {
                dialer.see_active(dialer.second)?;
                giver.see_active(giver.second)?;
                let life = self.below(LIFE);
                turn.stop.pause(life);
            } else {
                let life = self.below(LIFE / 20);
                turn.stop.pause(life);
            }
        }
        self.delete(turn, first)?;
        turn.count(Count::Peering);
        Ok(())
    }

    fn clear(&mut self) -> Result<(), String> {
        for side in &self.sides {
            let rows = side.ask("GET", "/v1/peerings", "")?;
            let rows = rows.as_array().map(Vec::as_slice).unwrap_or_default();
            let is_second = |row: &Value| row["Name"] == side.second;
            if rows.iter().any(is_second) {
                delete(side)?;
            }
        }
        self.sides.iter().try_for_each(|side| side.see_gone(side.second))
    }
}
