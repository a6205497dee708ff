//! Generates changes to the exporter's catalog. Each is valid in any state of the catalog.

use serde_json::{Value, json};
use state::Command;

use crate::{
    peering::export,
    plan::{below, one_in, pick},
    register::{from_json, registration},
};

pub(super) const WEB: &str = "web";
/// The services that change. `api` is small, and often has no instances.
pub(super) const SERVICES: [&str; 2] = [WEB, "api"];
/// A service that is larger than a log entry.
pub(super) const BULK: &str = "bulk";
pub(super) const BULK_INSTANCE_BYTES: usize = 100_000;
const PRIVATE: &str = "private";
pub(super) const TAGS: [&str; 2] = ["blue", "green"];
/// ID prefix of the instances that an update of another exported service can remove from an
/// importer: those that change their service, and those whose node is renamed.
pub(super) const ROAMING: &str = "roaming";
const NODES: [&str; 3] = ["vm-0", "vm-1", "vm-2"];
/// A node whose instances are never removed, so that a delta of `web` is smaller than the service.
const PERMANENT_NODE: &str = "permanent";

pub(super) fn initial() -> Vec<Command> {
    // These sizes make a reconnect send the whole service, compare ranges, and send several parts.
    let padding = pick(&[400, 400, 6_000, 12_000]);
    // Above 16 mesh instances, synthetic proxies are shared between peers and numbered by key.
    let count = if padding == 400 && one_in(3) { pick(&[15, 19]) } else { 4 };
    let permanent = (0..count)
        .map(|number| permanent_instance(number, 80, if number == 0 { 1 } else { padding }));
    let others = NODES.map(|node| register(node, "web-0", WEB));
    permanent.chain(others).chain([register(NODES[0], "api-0", "api")]).collect()
}

/// Returns a change that every consumer of `web` sees.
pub(super) fn move_permanent_instance(port: u16) -> Command {
    permanent_instance(0, port, 1)
}

fn permanent_instance(number: u16, port: u16, padding: usize) -> Command {
    let service = json!({
        "ID": format!("web-{number}"), "Service": WEB, "Port": port + number,
        "Tags": [TAGS[0], TAGS[1], "x".repeat(padding)], "Connect": {"Native": number != 3},
    });
    registration(PERMANENT_NODE, &service, &[])
}

pub(super) fn bulk() -> Vec<Command> {
    let service = json!({"ID": BULK, "Service": BULK, "Tags": ["x".repeat(BULK_INSTANCE_BYTES)]});
    (0..6).map(|number| registration(&format!("bulk-{number}"), &service, &[])).collect()
}

/// Returns a random change with the name of its kind. Shared rows are nodes and [`ROAMING`]
/// instances, which the updates of several services write at an importer.
pub(super) fn any(changes_shared_rows: bool) -> (&'static str, Command) {
    let node = pick(&NODES);
    let (id, name) = pick(&[("web-0", WEB), ("web-0", WEB), ("web-1", WEB), ("api-0", "api")]);
    match below(if changes_shared_rows { 18 } else { 12 }) {
        0..=4 => ("instance or its check", register(node, id, name)),
        5 | 6 => ("node check", registration(node, &Value::Null, &[check(node, "disk", "")])),
        7 => ("exports", export(pick(&[&SERVICES[..], &SERVICES[..1], &SERVICES[1..]]))),
        8 => ("instance removed", deregister(node, id, "")),
        9 => ("check removed", deregister(node, "", pick(&[id, "disk"]))),
        10 => ("node removed", deregister(node, "", "")),
        11 => ("service renamed", register(node, id, PRIVATE)),
        12 => ("service renamed", register(NODES[0], ROAMING, pick(&SERVICES))),
        13 | 14 => {
            let node = json!({
                "Node": pick(&["old-name", "new-name"]), "Address": "192.0.2.1",
                "ID": "11111111-0000-4000-8000-000000000000",
            });
            let service = json!({"ID": format!("{ROAMING}-{name}"), "Service": name});
            ("node renamed", register_on(&node, &service))
        }
        _ => {
            let node = json!({"Node": node, "Address": format!("192.0.2.{}", 2 + below(200))});
            ("node address", register_on(&node, &Value::Null))
        }
    }
}

/// Two in three registrations have the same fields, and so change at most the check.
fn register(node: &str, id: &str, name: &str) -> Command {
    let is_usual = !one_in(3);
    let service = json!({
        "ID": id, "Service": name,
        "Port": if is_usual { 8_080 } else { 1_000 + below(9_000) },
        "Tags": [if is_usual { TAGS[0] } else { pick(&TAGS) }],
        "Connect": {"Native": name == WEB && id != ROAMING && (is_usual || one_in(2))},
    });
    registration(node, &service, &[check(node, id, id)])
}

fn check(node: &str, id: &str, service_id: &str) -> Value {
    let status = pick(&["passing", "warning", "critical"]);
    let output = below(2).to_string();
    json!({"Node": node, "CheckID": id, "ServiceID": service_id, "Status": status, "Output": output})
}

fn register_on(node: &Value, service: &Value) -> Command {
    from_json(json!({"Register": {
        "scope": {"partition": "default", "peer": ""}, "node": node, "service": service,
    }}))
}

fn deregister(node: &str, service_id: &str, check_id: &str) -> Command {
    from_json(json!({"Deregister": {
        "scope": {"partition": "default", "peer": ""}, "namespace": "default",
        "node": node, "service_id": service_id, "check_id": check_id,
    }}))
}
