//! Measures the cost of config entry operations at scale. Each unit of `--size` adds 100 services
//! with one intention each, 50 exported service names, and 50 intention sources for a single
//! service.

use futures_util::future::try_join_all;
use serde_json::{Value, json};

use super::Measurements;
use super::cost::{self, ExpectedBody};
use crate::catalog::CONCURRENCY;
use crate::harness::{Harness, Target};
use crate::load::{Connection, encode_request};
use crate::server::Server;

const DESTINATIONS_PER_SIZE_UNIT: usize = 100;
const EXPORTS_PER_SIZE_UNIT: usize = 50;
const SOURCES_PER_SIZE_UNIT: usize = 50;
/// Name of the destination service that has many intention sources.
const POPULAR_SERVICE: &str = "popular";

const DENIED: ExpectedBody = ExpectedBody::Exactly(r#"{"Allowed":false}"#);

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    if *target == Target::Baseline {
        return Ok(Vec::new());
    }
    let server = harness.start_empty(target, "").await?;
    populate(&server, harness.size()).await?;
    server.wait_until_idle().await?;

    let source = |number| {
        let path = format!(
            "/v1/connect/intentions/exact?source=new-{number}&destination={POPULAR_SERVICE}"
        );
        encode_request("PUT", &path, r#"{ "Action": "allow" }"#)
    };
    let intention =
        |number| write_request(&intentions_entry(&format!("new-{number}"), harness.size()));
    let defaults = |number| {
        let name = format!("service-{number}");
        write_request(&json!({ "Kind": "service-defaults", "Name": name, "Protocol": "http" }))
    };
    let mut results = vec![
        ("source", cost::measure_write_cost(&server, source).await?),
        ("intention", cost::measure_write_cost(&server, intention).await?),
        ("defaults", cost::measure_write_cost(&server, defaults).await?),
    ];
    let check = |destination: &str| {
        let source = source_name(destination, 0);
        format!("/v1/connect/intentions/check?source={source}&destination={destination}")
    };
    let matching = "/v1/connect/intentions/match?by=destination&name=service-0".to_owned();
    for (id, destination, path, expected) in [
        ("call", "service-0", check("service-0"), DENIED),
        ("call_of_many", POPULAR_SERVICE, check(POPULAR_SERVICE), DENIED),
        ("match", "service-0", matching, ExpectedBody::Containing("service-0-caller-0")),
    ] {
        let change = |text: &str| {
            let mut entry = intentions_entry(destination, harness.size());
            entry["Meta"] = json!({ "change": text });
            write_request(&entry)
        };
        results.push((id, cost::measure_query_cost(&server, (&path, expected), change).await?));
    }
    Ok(results)
}

async fn populate(server: &Server, size: usize) -> Result<(), String> {
    let client = |first: usize| async move {
        let mut connection = Connection::open(server.ports.http).await?;
        for number in (first..size * DESTINATIONS_PER_SIZE_UNIT).step_by(CONCURRENCY) {
            let entry = intentions_entry(&format!("service-{number}"), size);
            connection.exchange_with_timeout(&write_request(&entry)).await?.ensure_success()?;
        }
        Ok::<_, String>(())
    };
    try_join_all((0..CONCURRENCY).map(client)).await?;
    let export =
        |number| json!({ "Name": format!("service-{number}"), "Consumers": [{ "Peer": "east" }] });
    let services: Vec<Value> = (0..size * EXPORTS_PER_SIZE_UNIT).map(export).collect();
    let exports = json!({ "Kind": "exported-services", "Name": "default", "Services": services });
    for entry in [exports, intentions_entry(POPULAR_SERVICE, size)] {
        server.request_json("PUT", "/v1/config", &entry.to_string()).await?;
    }
    Ok(())
}

/// Builds a `service-intentions` config entry for `destination`. The entry denies its sources, so
/// that a match can be distinguished from the default `allow`.
fn intentions_entry(destination: &str, size: usize) -> Value {
    let source_count =
        if destination == POPULAR_SERVICE { size * SOURCES_PER_SIZE_UNIT } else { 1 };
    let source = |number| json!({ "Name": source_name(destination, number), "Action": "deny" });
    let sources: Vec<Value> = (0..source_count).map(source).collect();
    json!({ "Kind": "service-intentions", "Name": destination, "Sources": sources })
}

/// Returns a source name unique to `destination`, since Consul looks up intentions by source.
fn source_name(destination: &str, number: usize) -> String {
    format!("{destination}-caller-{number}")
}

fn write_request(entry: &Value) -> Vec<u8> {
    encode_request("PUT", "/v1/config", &entry.to_string())
}
