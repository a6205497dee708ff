//! Cost of config entry operations at scale. Each unit of `--size` adds 100 services with an
//! intention, 50 exported names and 50 sources for one popular service.

use futures_util::future::try_join_all;
use serde_json::{Value, json};

use super::Numbers;
use super::cost::{self, Wanted};
use crate::bed::{Bed, Maker};
use crate::catalog::TOGETHER;
use crate::load::{Connection, request};
use crate::server::Server;

const DESTINATIONS: usize = 100;
const EXPORTS: usize = 50;
const SOURCES: usize = 50;
/// Name of the one service that has many sources.
const POPULAR: &str = "popular";

const DENIED: Wanted = Wanted::Exactly(r#"{"Allowed":false}"#);

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    if *maker == Maker::Limit {
        return Ok(Vec::new());
    }
    let server = bed.start_empty(maker, "").await?;
    fill(&server, bed.size()).await?;
    server.rest().await?;

    let source = |number| {
        let path =
            format!("/v1/connect/intentions/exact?source=new-{number}&destination={POPULAR}");
        request("PUT", &path, r#"{ "Action": "allow" }"#)
    };
    let intention = |number| write(&intentions(&format!("new-{number}"), bed.size()));
    let defaults = |number| {
        let name = format!("service-{number}");
        write(&json!({ "Kind": "service-defaults", "Name": name, "Protocol": "http" }))
    };
    let mut numbers = vec![
        ("source", cost::of_change(&server, source).await?),
        ("intention", cost::of_change(&server, intention).await?),
        ("defaults", cost::of_change(&server, defaults).await?),
    ];
    let check = |destination: &str| {
        let source = caller(destination, 0);
        format!("/v1/connect/intentions/check?source={source}&destination={destination}")
    };
    let matching = "/v1/connect/intentions/match?by=destination&name=service-0".to_owned();
    for (id, destination, path, wanted) in [
        ("call", "service-0", check("service-0"), DENIED),
        ("call_of_many", POPULAR, check(POPULAR), DENIED),
        ("match", "service-0", matching, Wanted::Containing("service-0-caller-0")),
    ] {
        let change = |text: &str| {
            let mut entry = intentions(destination, bed.size());
            entry["Meta"] = json!({ "change": text });
            write(&entry)
        };
        numbers.push((id, cost::of_question(&server, (&path, wanted), change).await?));
    }
    Ok(numbers)
}

async fn fill(server: &Server, size: usize) -> Result<(), String> {
    let client = |first: usize| async move {
        let mut connection = Connection::open(server.ports.http).await?;
        for number in (first..size * DESTINATIONS).step_by(TOGETHER) {
            let entry = intentions(&format!("service-{number}"), size);
            connection.ask(&write(&entry)).await?.succeeded()?;
        }
        Ok::<_, String>(())
    };
    try_join_all((0..TOGETHER).map(client)).await?;
    let export =
        |number| json!({ "Name": format!("service-{number}"), "Consumers": [{ "Peer": "east" }] });
    let services: Vec<Value> = (0..size * EXPORTS).map(export).collect();
    let exports = json!({ "Kind": "exported-services", "Name": "default", "Services": services });
    for entry in [exports, intentions(POPULAR, size)] {
        server.ask("PUT", "/v1/config", &entry.to_string()).await?;
    }
    Ok(())
}

/// Builds an intentions entry. It denies its callers, so that a match is distinguishable from the
/// default allow.
fn intentions(destination: &str, size: usize) -> Value {
    let callers = if destination == POPULAR { size * SOURCES } else { 1 };
    let source = |number| json!({ "Name": caller(destination, number), "Action": "deny" });
    let sources: Vec<Value> = (0..callers).map(source).collect();
    json!({ "Kind": "service-intentions", "Name": destination, "Sources": sources })
}

/// Returns a caller name unique to `destination`, since Consul looks up intentions by source.
fn caller(destination: &str, number: usize) -> String {
    format!("{destination}-caller-{number}")
}

fn write(entry: &Value) -> Vec<u8> {
    request("PUT", "/v1/config", &entry.to_string())
}
