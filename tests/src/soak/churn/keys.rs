//! Workload that writes and deletes keys of varying sizes and records acknowledgements in a ledger.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::{StepContext, Workload};
use crate::http;
use crate::random::Random;
use crate::soak::side::Side;
use crate::storm::{Content, Ledger, Loss, Table, View, find_losses};

/// Request path that lists all keys written by the soak test.
const LIST_PATH: &str = "/v1/kv/soak/?recurse";

const KEY_COUNT: u64 = 200;
const MAX_VALUE_LEN: u64 = 20_000;

/// The KV workload. Clones share the ledger of writes, so that the ledger can be checked after the
/// worker stops.
#[derive(Debug, Clone)]
pub(in crate::soak) struct KvWorkload {
    side: Side,
    random: Random,
    last_write: u64,
    ledger: Arc<Mutex<Ledger>>,
}

impl KvWorkload {
    pub(in crate::soak) fn new(side: &Side, seed: u64) -> Self {
        let (random, ledger) = (Random::seeded(seed), Arc::default());
        Self { side: side.clone(), random, last_write: 0, ledger }
    }

    /// Returns the acknowledged writes that the KV store does not reflect.
    pub(in crate::soak) fn lost_writes(&self) -> Result<Vec<Loss>, String> {
        let response = http::request(self.side.http, "GET", LIST_PATH, "")?;
        let contents = match response.status {
            200 => parse_kv_response(&response.json()).ok_or("unexpected shape of KV response")?,
            404 => BTreeMap::new(),
            status => return Err(format!("GET {LIST_PATH}: {status} {}", response.body.trim())),
        };
        Ok(find_losses(
            &[&self.ledger()],
            &View { source: LIST_PATH, table: Table::Keys, contents },
        ))
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Workload for KvWorkload {
    fn name(&self) -> &'static str {
        "keys"
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(25)
    }

    fn step(&mut self, context: StepContext<'_>) -> Result<(), String> {
        self.last_write += 1;
        let name = format!("soak/{}", self.random.below(KEY_COUNT));
        let (method, content, body) = if self.random.below(4) == 0 {
            ("DELETE", Content::Absent, String::new())
        } else {
            (
                "PUT",
                Content::Write(self.last_write),
                encode_value(self.last_write, self.random.below(MAX_VALUE_LEN)),
            )
        };
        self.ledger().record_sent(Table::Keys, &name, content);
        let response = http::request(self.side.http, method, &format!("/v1/kv/{name}"), &body)?;
        if response.status != 200 || response.body.trim() != "true" {
            let body = response.body.trim();
            return Err(format!("{method} /v1/kv/{name}: {} {body}", response.status));
        }
        self.ledger().acknowledge(Table::Keys, &name, content);
        context.count_write(Ok(()))
    }

    fn clean_up(&mut self) -> Result<(), String> {
        self.side.request_json("DELETE", LIST_PATH, "").map(drop)
    }
}

/// Builds the value `number:length:` followed by `length` filler bytes.
fn encode_value(number: u64, length: u64) -> String {
    format!("{number}:{length}:{}", "v".repeat(length as usize))
}

fn parse_kv_response(response: &Value) -> Option<BTreeMap<String, Content>> {
    let row = |row: &Value| {
        let bytes = STANDARD.decode(row["Value"].as_str().unwrap_or_default()).unwrap_or_default();
        Some((row["Key"].as_str()?.to_owned(), parse_value(&String::from_utf8_lossy(&bytes))))
    };
    response.as_array()?.iter().map(row).collect()
}

fn parse_value(text: &str) -> Content {
    let mut parts = text.split(':').map_while(|part| part.parse().ok());
    match (parts.next(), parts.next()) {
        (Some(number), Some(length))
            if length < MAX_VALUE_LEN && encode_value(number, length) == text =>
        {
            Content::Write(number)
        }
        _ => Content::Corrupt,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn parses_valid_values_and_detects_damaged_ones() {
        assert_eq!(parse_value(&encode_value(7, 30)), Content::Write(7));
        assert_eq!(parse_value(&encode_value(7, 30)[1..]), Content::Corrupt);
        assert_eq!(parse_value("7:99999999999:v"), Content::Corrupt);
        let response = json!([{ "Key": "soak/1", "Value": STANDARD.encode(encode_value(3, 0)) }]);
        assert_eq!(parse_kv_response(&response).unwrap()["soak/1"], Content::Write(3));
    }
}
