//! Checks that an importer's view of a service matches its peer's exports, field by field.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::agent::Agent;

/// Checks that the exporter and the importer return the same instances of `service`. `peer` is the
/// importer's name for the exporter. The error shows the first difference.
pub fn check_service(
    exporter: &Agent,
    importer: &Agent,
    peer: &str,
    service: &str,
) -> Result<(), String> {
    let path = format!("/v1/health/service/{service}");
    let exporter_rows = exporter.request_json("GET", &path, "")?;
    let importer_rows = importer.request_json("GET", &format!("{path}?peer={peer}"), "")?;
    compare(&exporter_rows, &importer_rows, peer)
        .map_err(|error| format!("{service} of {peer}: {error}"))
}

/// Like [`check_service`], for a wildcard export: the importer must have exactly the exporter's
/// services, except `consul`.
pub fn check_all_services(exporter: &Agent, importer: &Agent, peer: &str) -> Result<(), String> {
    let exported = exporter.request_json("GET", "/v1/catalog/services", "")?;
    let mut exported = service_names(&exported);
    exported.remove("consul");
    let imported = imported_names(importer, peer)?;
    if let Some(name) = exported.symmetric_difference(&imported).next() {
        let side = if exported.contains(name) { "exported" } else { "imported" };
        let (exported_count, imported_count) = (exported.len(), imported.len());
        return Err(format!(
            "{name} of {peer} is only {side}; {exported_count} services are exported, {imported_count} imported"
        ));
    }
    exported.iter().try_for_each(|service| check_service(exporter, importer, peer, service))
}

/// Returns the names of the services with instances imported from `peer`.
pub fn imported_names(importer: &Agent, peer: &str) -> Result<BTreeSet<String>, String> {
    let path = format!("/v1/catalog/services?peer={peer}");
    let mut imported = service_names(&importer.request_json("GET", &path, "")?);
    // Ignore the sidecar proxies that the importer synthesizes for mesh clients.
    imported.retain(|name| !name.ends_with("-sidecar-proxy"));
    Ok(imported)
}

/// Compares the exporter's and the importer's health responses for one service.
pub fn compare(exporter_rows: &Value, importer_rows: &Value, peer: &str) -> Result<(), String> {
    let expected = sort_by_service_id(
        as_rows(exporter_rows).iter().map(|row| expected_imported_row(row, peer)).collect(),
    );
    let found =
        sort_by_service_id(as_rows(importer_rows).iter().cloned().map(without_indexes).collect());
    if expected == found {
        return Ok(());
    }
    let first_mismatch =
        (0..expected.len().max(found.len())).find(|i| expected.get(*i) != found.get(*i));
    let i = first_mismatch.unwrap_or_default();
    Err(format!(
        "{} instances are exported, {} imported; the first that differs:\nexported {}\nimported {}",
        expected.len(),
        found.len(),
        expected.get(i).unwrap_or(&Value::Null),
        found.get(i).unwrap_or(&Value::Null),
    ))
}

fn service_names(response: &Value) -> BTreeSet<String> {
    response.as_object().into_iter().flat_map(|services| services.keys().cloned()).collect()
}

fn as_rows(response: &Value) -> &[Value] {
    response.as_array().map(Vec::as_slice).unwrap_or_default()
}

fn sort_by_service_id(mut rows: Vec<Value>) -> Vec<Value> {
    rows.sort_by_key(|row| row["Service"]["ID"].to_string());
    rows
}

/// Returns the row that the importer should have for the exporter's `row`. The imported row has the
/// peer name set and a single aggregated health check.
fn expected_imported_row(row: &Value, peer: &str) -> Value {
    let mut row = without_indexes(row.clone());
    let statuses: Vec<&str> =
        as_rows(&row["Checks"]).iter().filter_map(|check| check["Status"].as_str()).collect();
    let worst = ["critical", "warning", "passing"].into_iter().find(|s| statuses.contains(s));
    let check = worst.map(|worst| {
        json!({
            "Node": row["Node"]["Node"],
            "CheckID": format!("{}:overall-check", row["Service"]["ID"].as_str().unwrap_or_default()),
            "Name": "overall-check",
            "Status": worst,
            "Notes": "",
            "Output": "",
            "ServiceID": row["Service"]["ID"],
            "ServiceName": row["Service"]["Service"],
            "ServiceTags": row["Service"]["Tags"],
            "Type": "",
            "Interval": "",
            "Timeout": "",
            "ExposedPort": 0,
            "PeerName": peer,
            "Definition": {},
        })
    });
    row["Checks"] = Value::from(Vec::from_iter(check));
    row["Node"]["PeerName"] = json!(peer);
    row["Service"]["PeerName"] = json!(peer);
    row
}

/// Removes the Raft indexes, which differ between clusters.
fn without_indexes(mut row: Value) -> Value {
    let remove_indexes = |part: &mut Value| {
        if let Some(fields) = part.as_object_mut() {
            fields.remove("CreateIndex");
            fields.remove("ModifyIndex");
        }
    };
    remove_indexes(&mut row["Node"]);
    remove_indexes(&mut row["Service"]);
    if let Some(checks) = row["Checks"].as_array_mut() {
        checks.iter_mut().for_each(remove_indexes);
    }
    row
}

#[cfg(test)]
mod tests {
    use super::*;

    fn instance(id: &str) -> Value {
        json!({
            "Node": { "Node": "n", "Address": "10.0.0.1", "ModifyIndex": 5 },
            "Service": {
                "ID": id, "Service": "web", "Address": "10.1.0.1", "Port": 80, "Tags": ["v1"], "CreateIndex": 6,
            },
            "Checks": [{ "Status": "passing" }, { "Status": "warning" }],
        })
    }

    #[test]
    fn detects_any_change_to_imported_row() {
        let exporter_rows = json!([instance("a"), instance("b")]);
        let importer_rows = json!([
            expected_imported_row(&exporter_rows[1], "peer"),
            expected_imported_row(&exporter_rows[0], "peer")
        ]);
        assert_eq!(
            compare(&exporter_rows, &importer_rows, "peer"),
            Ok(()),
            "order and indexes are ignored"
        );
        for (pointer, value) in [
            ("/1/Service/Port", json!(81)),
            ("/1/Service/Address", json!("10.1.0.2")),
            ("/1/Service/Tags", json!(["v2"])),
            ("/1/Node/Address", json!("10.0.0.2")),
            ("/1/Checks/0/Status", json!("passing")),
            ("/1/Service/ID", json!("c")),
            ("/1", json!(null)),
        ] {
            let mut changed = importer_rows.clone();
            *changed.pointer_mut(pointer).unwrap() = value;
            assert!(compare(&exporter_rows, &changed, "peer").is_err(), "{pointer}");
        }
        let error = compare(&exporter_rows, &json!([importer_rows[0]]), "peer").unwrap_err();
        assert!(error.starts_with("2 instances are exported, 1 imported; "), "{error}");
        assert!(compare(&json!([exporter_rows[0]]), &importer_rows, "peer").is_err());
        assert!(compare(&exporter_rows, &importer_rows, "another").is_err());
    }
}
