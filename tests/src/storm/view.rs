//! Captures the first responses after a restart as maps from names to contents.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, TcpStream};
use std::time::Instant;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::ledger::{Content, Table};
use super::value;
use crate::agent::Agent;
use crate::poll::PATIENCE;
use crate::{http, log};

/// Service name of all instances registered with the agent under test.
pub(super) const LOCAL: &str = "storm-local";
/// Service name of the instances on catalog-only nodes.
pub(super) const FOREIGN: &str = "storm-foreign";
/// Name prefix of the exported services.
pub(super) const SHARED: &str = "storm-shared-";
/// Service metadata key that holds the write's sequence number.
pub(super) const WRITE: &str = "write";

const KEYS: &str = "/v1/kv/?recurse";
const OWN: &str = "/v1/agent/services";
const LOCAL_HEALTH: &str = "/v1/health/service/storm-local";
const FOREIGN_HEALTH: &str = "/v1/health/service/storm-foreign";
const CATALOG: &str = "/v1/catalog/services";

/// The part of one response that concerns one table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct View {
    /// Request path.
    pub source: &'static str,
    pub table: Table,
    /// Contents by name. Names not listed are absent.
    pub held: BTreeMap<String, Content>,
}

impl View {
    pub fn content(&self, name: &str) -> Content {
        self.held.get(name).copied().unwrap_or_default()
    }

    /// Returns `true` if this response determines the outcome of unacknowledged writes.
    pub(super) fn settles(&self) -> bool {
        matches!((self.source, self.table), (KEYS | FOREIGN_HEALTH, _) | (CATALOG, Table::Shared))
    }
}

/// Sends all queries concurrently as soon as the agent listens, retrying each until it succeeds.
/// Fails if the agent never responds.
pub fn first_answers(agent: &mut Agent) -> Result<Vec<View>, String> {
    let deadline = Instant::now() + PATIENCE;
    let said = |why: String, agent: &Agent| {
        format!("{why}\nlog of {}:\n{}", agent.plan.node, log::tail(&agent.process.log(), 20))
    };
    listening(agent, deadline).map_err(|why| said(why, agent))?;
    let port = agent.plan.http;
    let answers: Vec<Result<Vec<View>, String>> = std::thread::scope(|scope| {
        let ask =
            |source| scope.spawn(move || views(source, &first_answer(port, source, deadline)?));
        let asked = [KEYS, OWN, LOCAL_HEALTH, FOREIGN_HEALTH, CATALOG].map(ask);
        let joined = asked.into_iter().map(|thread| {
            thread.join().unwrap_or_else(|_| Err("a query thread panicked".to_owned()))
        });
        joined.collect()
    });
    let views: Result<Vec<Vec<View>>, String> = answers.into_iter().collect();
    views.map(|views| views.into_iter().flatten().collect()).map_err(|why| said(why, agent))
}

/// Waits until the port accepts connections. Spins without sleeping so that the first request
/// arrives as early as possible.
fn listening(agent: &mut Agent, deadline: Instant) -> Result<(), String> {
    let port = agent.plan.http;
    while TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_err() {
        if let Some(status) = agent.process.ended() {
            return Err(format!("{} exited ({status})", agent.plan.node));
        }
        if Instant::now() >= deadline {
            return Err(format!("{} is not listening after {PATIENCE:?}", agent.plan.node));
        }
        std::thread::yield_now();
    }
    Ok(())
}

/// Returns the first successful response, retrying errors such as "no leader". The port is already
/// open, so a transport error is a failure.
fn first_answer(port: u16, path: &str, deadline: Instant) -> Result<Value, String> {
    loop {
        let answer = http::request(port, "GET", path, "")?;
        match answer.status {
            200 => return Ok(answer.json()),
            // The KV API reports an empty prefix as a 404 without a body.
            404 if path == KEYS && answer.body.is_empty() => return Ok(Value::Array(Vec::new())),
            status if Instant::now() >= deadline => {
                return Err(format!("GET {path}: {status} {}", answer.body.trim()));
            }
            _ => {}
        }
    }
}

/// Parses a response into one view per table.
fn views(source: &'static str, answer: &Value) -> Result<Vec<View>, String> {
    let odd = || format!("GET {source}: unexpected response shape: {answer:.200}");
    let view = |table, held| View { source, table, held };
    Ok(match source {
        KEYS => vec![view(Table::Keys, keys(answer).ok_or_else(odd)?)],
        OWN => vec![view(Table::Services, own(answer).ok_or_else(odd)?)],
        LOCAL_HEALTH => vec![view(Table::Services, instances(answer).ok_or_else(odd)?)],
        FOREIGN_HEALTH => vec![view(Table::Nodes, instances(answer).ok_or_else(odd)?)],
        _ => vec![
            view(Table::Services, tags(answer, |name| name == LOCAL).ok_or_else(odd)?),
            view(Table::Nodes, tags(answer, |name| name == FOREIGN).ok_or_else(odd)?),
            view(Table::Shared, tags(answer, |name| name.starts_with(SHARED)).ok_or_else(odd)?),
        ],
    })
}

fn keys(answer: &Value) -> Option<BTreeMap<String, Content>> {
    let row = |row: &Value| {
        let bytes = STANDARD.decode(row["Value"].as_str().unwrap_or_default());
        let content = bytes.map_or(Content::Damaged, |bytes| value::read(&bytes));
        Some((row["Key"].as_str()?.to_owned(), content))
    };
    answer.as_array()?.iter().map(row).collect()
}

fn own(answer: &Value) -> Option<BTreeMap<String, Content>> {
    let services = answer.as_object()?.iter();
    Some(services.map(|(id, service)| (id.clone(), written(service))).collect())
}

fn instances(answer: &Value) -> Option<BTreeMap<String, Content>> {
    let row =
        |row: &Value| Some((row["Service"]["ID"].as_str()?.to_owned(), written(&row["Service"])));
    answer.as_array()?.iter().map(row).collect()
}

/// Extracts contents from the catalog's service list. It has only names and tags, so each instance
/// has a `name=number` tag.
fn tags(answer: &Value, wanted: impl Fn(&str) -> bool) -> Option<BTreeMap<String, Content>> {
    let row = |tag: &Value| {
        let (name, number) = tag.as_str()?.split_once('=')?;
        Some((name.to_owned(), number.parse().map_or(Content::Damaged, Content::Write)))
    };
    let mut held = BTreeMap::new();
    for (_, tags) in answer.as_object()?.iter().filter(|(name, _)| wanted(name)) {
        for tag in tags.as_array()? {
            held.extend([row(tag)?]);
        }
    }
    Some(held)
}

fn written(service: &Value) -> Content {
    let number = service["Meta"][WRITE].as_str().and_then(|number| number.parse().ok());
    number.map_or(Content::Damaged, Content::Write)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn parses_each_response_into_views() {
        let held = |source, answer| {
            let read = views(source, &answer).unwrap();
            read.into_iter().map(|view| (view.table, view.held)).collect::<Vec<_>>()
        };
        let one =
            |table, name: &str, content| (table, BTreeMap::from([(name.to_owned(), content)]));
        let value = STANDARD.encode(value::of(7));
        let answer = json!([{ "Key": "k", "Value": value }]);
        assert_eq!(held(KEYS, answer), [one(Table::Keys, "k", Content::Write(7))]);
        let answer = json!([{ "Key": "k", "Value": null }]);
        assert_eq!(held(KEYS, answer), [one(Table::Keys, "k", Content::Damaged)]);
        let answer = json!({ "s": { "Meta": { "write": "8" } } });
        assert_eq!(held(OWN, answer), [one(Table::Services, "s", Content::Write(8))]);
        let answer = json!([{ "Service": { "ID": "n", "Meta": { "write": "9" } } }]);
        assert_eq!(held(FOREIGN_HEALTH, answer), [one(Table::Nodes, "n", Content::Write(9))]);
        let answer = json!({
            "consul": [], "storm-local": ["s=8"], "storm-foreign": ["n=9"], "storm-shared-1-2": ["i=10"],
        });
        let all = [
            one(Table::Services, "s", Content::Write(8)),
            one(Table::Nodes, "n", Content::Write(9)),
            one(Table::Shared, "i", Content::Write(10)),
        ];
        assert_eq!(held(CATALOG, answer), all);
        assert!(views(KEYS, &json!({})).is_err());
    }
}
