//! Captures an agent's first responses after a restart. Each response is parsed into a map from
//! key, service or node name to its stored value.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, TcpStream};
use std::time::Instant;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::ledger::{Content, Table};
use super::value;
use crate::agent::Agent;
use crate::poll::WAIT_TIMEOUT;
use crate::{http, log};

/// Service name of all instances registered with the agent under test.
pub(super) const LOCAL_SERVICE: &str = "storm-local";
/// Name of the service whose instances are registered on external (catalog-only) nodes.
pub(super) const EXTERNAL_SERVICE: &str = "storm-foreign";
/// Name prefix of the exported services.
pub(super) const EXPORTED_SERVICE_PREFIX: &str = "storm-shared-";
/// Service metadata key that holds the write's sequence number.
pub(super) const WRITE_META_KEY: &str = "write";

const KV_PATH: &str = "/v1/kv/?recurse";
const AGENT_SERVICES_PATH: &str = "/v1/agent/services";
const LOCAL_HEALTH_PATH: &str = "/v1/health/service/storm-local";
const EXTERNAL_HEALTH_PATH: &str = "/v1/health/service/storm-foreign";
const CATALOG_PATH: &str = "/v1/catalog/services";

/// A view of one table (keys, services, nodes or instances), parsed from a single response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct View {
    /// Path of the request that produced this view.
    pub source: &'static str,
    pub table: Table,
    /// Stored value of each key, service or node. A name that is not in the map was absent from the
    /// response.
    pub contents: BTreeMap<String, Content>,
}

impl View {
    pub fn content(&self, name: &str) -> Content {
        self.contents.get(name).copied().unwrap_or_default()
    }

    /// Returns `true` if this view shows the final outcome of unacknowledged writes. This is not
    /// the case for agent services, which anti-entropy may still sync to the catalog.
    pub(super) fn is_definitive(&self) -> bool {
        matches!(
            (self.source, self.table),
            (KV_PATH | EXTERNAL_HEALTH_PATH, _) | (CATALOG_PATH, Table::ExportedInstances)
        )
    }
}

/// Sends all queries concurrently as soon as the agent listens, retrying each until it succeeds.
/// Fails if the agent never responds.
pub fn collect_first_responses(agent: &mut Agent) -> Result<Vec<View>, String> {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let with_log_tail = |error: String, agent: &Agent| {
        format!("{error}\nlog of {}:\n{}", agent.spec.node, log::tail(&agent.process.log(), 20))
    };
    wait_until_listening(agent, deadline).map_err(|error| with_log_tail(error, agent))?;
    let port = agent.spec.http_port;
    let responses: Vec<Result<Vec<View>, String>> = std::thread::scope(|scope| {
        let spawn_request = |source| {
            scope.spawn(move || parse_views(source, &get_until_success(port, source, deadline)?))
        };
        let threads =
            [KV_PATH, AGENT_SERVICES_PATH, LOCAL_HEALTH_PATH, EXTERNAL_HEALTH_PATH, CATALOG_PATH]
                .map(spawn_request);
        let joined = threads.into_iter().map(|thread| {
            thread.join().unwrap_or_else(|_| Err("a query thread panicked".to_owned()))
        });
        joined.collect()
    });
    let views: Result<Vec<Vec<View>>, String> = responses.into_iter().collect();
    views
        .map(|views| views.into_iter().flatten().collect())
        .map_err(|error| with_log_tail(error, agent))
}

/// Waits until the port accepts connections. Spins without sleeping so that the first request
/// arrives as early as possible.
fn wait_until_listening(agent: &mut Agent, deadline: Instant) -> Result<(), String> {
    let port = agent.spec.http_port;
    while TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_err() {
        if let Some(status) = agent.process.exit_status() {
            return Err(format!("{} exited ({status})", agent.spec.node));
        }
        if Instant::now() >= deadline {
            return Err(format!("{} is not listening after {WAIT_TIMEOUT:?}", agent.spec.node));
        }
        std::thread::yield_now();
    }
    Ok(())
}

/// Repeats `GET path` until it succeeds or `deadline` passes, retrying HTTP errors such as "no
/// leader". Transport errors are not retried, because the port is already open.
fn get_until_success(port: u16, path: &str, deadline: Instant) -> Result<Value, String> {
    loop {
        let response = http::request(port, "GET", path, "")?;
        match response.status {
            200 => return Ok(response.json()),
            // The KV API returns a 404 without a body if no key has the prefix.
            404 if path == KV_PATH && response.body.is_empty() => {
                return Ok(Value::Array(Vec::new()));
            }
            status if Instant::now() >= deadline => {
                return Err(format!("GET {path}: {status} {}", response.body.trim()));
            }
            _ => {}
        }
    }
}

/// Parses a response into one view per table.
fn parse_views(source: &'static str, response: &Value) -> Result<Vec<View>, String> {
    let malformed = || format!("GET {source}: unexpected response shape: {response:.200}");
    let view = |table, contents| View { source, table, contents };
    Ok(match source {
        KV_PATH => vec![view(Table::Keys, parse_keys(response).ok_or_else(malformed)?)],
        AGENT_SERVICES_PATH => {
            vec![view(Table::Services, parse_agent_services(response).ok_or_else(malformed)?)]
        }
        LOCAL_HEALTH_PATH => {
            vec![view(Table::Services, parse_instances(response).ok_or_else(malformed)?)]
        }
        EXTERNAL_HEALTH_PATH => {
            vec![view(Table::Nodes, parse_instances(response).ok_or_else(malformed)?)]
        }
        _ => vec![
            view(
                Table::Services,
                parse_tags(response, |name| name == LOCAL_SERVICE).ok_or_else(malformed)?,
            ),
            view(
                Table::Nodes,
                parse_tags(response, |name| name == EXTERNAL_SERVICE).ok_or_else(malformed)?,
            ),
            view(
                Table::ExportedInstances,
                parse_tags(response, |name| name.starts_with(EXPORTED_SERVICE_PREFIX))
                    .ok_or_else(malformed)?,
            ),
        ],
    })
}

fn parse_keys(response: &Value) -> Option<BTreeMap<String, Content>> {
    let row = |row: &Value| {
        let bytes = STANDARD.decode(row["Value"].as_str().unwrap_or_default());
        let content = bytes.map_or(Content::Corrupt, |bytes| value::parse(&bytes));
        Some((row["Key"].as_str()?.to_owned(), content))
    };
    response.as_array()?.iter().map(row).collect()
}

fn parse_agent_services(response: &Value) -> Option<BTreeMap<String, Content>> {
    let services = response.as_object()?.iter();
    Some(services.map(|(id, service)| (id.clone(), content_from_meta(service))).collect())
}

fn parse_instances(response: &Value) -> Option<BTreeMap<String, Content>> {
    let row = |row: &Value| {
        Some((row["Service"]["ID"].as_str()?.to_owned(), content_from_meta(&row["Service"])))
    };
    response.as_array()?.iter().map(row).collect()
}

/// Extracts each instance's write sequence number from the catalog's service list. The list
/// contains only service names and tags, so the number is stored in a `name=number` tag.
fn parse_tags(
    response: &Value,
    matches_name: impl Fn(&str) -> bool,
) -> Option<BTreeMap<String, Content>> {
    let row = |tag: &Value| {
        let (name, number) = tag.as_str()?.split_once('=')?;
        Some((name.to_owned(), number.parse().map_or(Content::Corrupt, Content::Write)))
    };
    let mut contents = BTreeMap::new();
    for (_, tags) in response.as_object()?.iter().filter(|(name, _)| matches_name(name)) {
        for tag in tags.as_array()? {
            contents.extend([row(tag)?]);
        }
    }
    Some(contents)
}

fn content_from_meta(service: &Value) -> Content {
    let number = service["Meta"][WRITE_META_KEY].as_str().and_then(|number| number.parse().ok());
    number.map_or(Content::Corrupt, Content::Write)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn parses_each_response_into_views() {
        let contents = |source, response| {
            let read = parse_views(source, &response).unwrap();
            read.into_iter().map(|view| (view.table, view.contents)).collect::<Vec<_>>()
        };
        let single_entry =
            |table, name: &str, content| (table, BTreeMap::from([(name.to_owned(), content)]));
        let value = STANDARD.encode(value::for_write(7));
        let response = json!([{ "Key": "k", "Value": value }]);
        assert_eq!(
            contents(KV_PATH, response),
            [single_entry(Table::Keys, "k", Content::Write(7))]
        );
        let response = json!([{ "Key": "k", "Value": null }]);
        assert_eq!(contents(KV_PATH, response), [single_entry(Table::Keys, "k", Content::Corrupt)]);
        let response = json!({ "s": { "Meta": { "write": "8" } } });
        assert_eq!(
            contents(AGENT_SERVICES_PATH, response),
            [single_entry(Table::Services, "s", Content::Write(8))]
        );
        let response = json!([{ "Service": { "ID": "n", "Meta": { "write": "9" } } }]);
        assert_eq!(
            contents(EXTERNAL_HEALTH_PATH, response),
            [single_entry(Table::Nodes, "n", Content::Write(9))]
        );
        let response = json!({
            "consul": [], "storm-local": ["s=8"], "storm-foreign": ["n=9"], "storm-shared-1-2": ["i=10"],
        });
        let all = [
            single_entry(Table::Services, "s", Content::Write(8)),
            single_entry(Table::Nodes, "n", Content::Write(9)),
            single_entry(Table::ExportedInstances, "i", Content::Write(10)),
        ];
        assert_eq!(contents(CATALOG_PATH, response), all);
        assert!(parse_views(KV_PATH, &json!({})).is_err());
    }
}
