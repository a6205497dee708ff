//! Workload that writes and deletes keys of varying sizes and records acknowledgements in a ledger.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::{Turn, Work};
use crate::http;
use crate::random::Random;
use crate::soak::side::Side;
use crate::storm::{Content, Ledger, Loss, Table, View, check};

/// Request path that lists all of the soak's keys.
const PREFIX: &str = "/v1/kv/soak/?recurse";

const KEYS: u64 = 200;
const LONGEST: u64 = 20_000;

/// The KV workload. Clones share the ledger, so it can be checked after the worker stops.
#[derive(Debug, Clone)]
pub(in crate::soak) struct Keys {
    side: Side,
    random: Random,
    last: u64,
    ledger: Arc<Mutex<Ledger>>,
}

impl Keys {
    pub(in crate::soak) fn new(side: &Side, seed: u64) -> Self {
        let (random, ledger) = (Random::seeded(seed), Arc::default());
        Self { side: side.clone(), random, last: 0, ledger }
    }

    /// Returns the acknowledged writes that the KV store does not reflect.
    pub(in crate::soak) fn losses(&self) -> Result<Vec<Loss>, String> {
        let answer = http::request(self.side.http, "GET", PREFIX, "")?;
        let held = match answer.status {
            200 => held(&answer.json()).ok_or("unexpected shape of KV response")?,
            404 => BTreeMap::new(),
            status => return Err(format!("GET {PREFIX}: {status} {}", answer.body.trim())),
        };
        Ok(check(&[&self.ledger()], &View { source: PREFIX, table: Table::Keys, held }))
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Work for Keys {
    fn name(&self) -> &'static str {
        "keys"
    }

    fn rest(&self) -> Duration {
        Duration::from_millis(25)
    }

    fn step(&mut self, turn: Turn<'_>) -> Result<(), String> {
        self.last += 1;
        let name = format!("soak/{}", self.random.below(KEYS));
        let (method, content, body) = if self.random.below(4) == 0 {
            ("DELETE", Content::Absent, String::new())
        } else {
            ("PUT", Content::Write(self.last), value(self.last, self.random.below(LONGEST)))
        };
        self.ledger().send(Table::Keys, &name, content);
        let answer = http::request(self.side.http, method, &format!("/v1/kv/{name}"), &body)?;
        if answer.status != 200 || answer.body.trim() != "true" {
            let body = answer.body.trim();
            return Err(format!("{method} /v1/kv/{name}: {} {body}", answer.status));
        }
        self.ledger().acknowledge(Table::Keys, &name, content);
        turn.written(Ok(()))
    }

    fn clear(&mut self) -> Result<(), String> {
        self.side.ask("DELETE", PREFIX, "").map(drop)
    }
}

/// Builds the value `number:length:` followed by `length` filler bytes.
fn value(number: u64, length: u64) -> String {
    format!("{number}:{length}:{}", "v".repeat(length as usize))
}

fn held(answer: &Value) -> Option<BTreeMap<String, Content>> {
    let row = |row: &Value| {
        let bytes = STANDARD.decode(row["Value"].as_str().unwrap_or_default()).unwrap_or_default();
        Some((row["Key"].as_str()?.to_owned(), read(&String::from_utf8_lossy(&bytes))))
    };
    answer.as_array()?.iter().map(row).collect()
}

fn read(text: &str) -> Content {
    let mut parts = text.split(':').map_while(|part| part.parse().ok());
    match (parts.next(), parts.next()) {
        (Some(number), Some(length)) if length < LONGEST && value(number, length) == text => {
            Content::Write(number)
        }
        _ => Content::Damaged,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn parses_valid_values_and_detects_damaged_ones() {
        assert_eq!(read(&value(7, 30)), Content::Write(7));
        assert_eq!(read(&value(7, 30)[1..]), Content::Damaged);
        assert_eq!(read("7:99999999999:v"), Content::Damaged);
        let answer = json!([{ "Key": "soak/1", "Value": STANDARD.encode(value(3, 0)) }]);
        assert_eq!(held(&answer).unwrap()["soak/1"], Content::Write(3));
    }
}
