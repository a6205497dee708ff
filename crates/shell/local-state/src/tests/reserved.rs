//! Tests of reserved IDs persisted by earlier releases, and of sidecar port assignment skipping
//! named ports.

use super::*;
use crate::{
    registry_files::{Change, RegistryFiles},
    stored::{StoredCheck, StoredService},
};

fn published_checks(local: &Local) -> Vec<(String, String)> {
    let (_, desired) = local.shared.with_registry(|state| state.desired_state(local.node()));
    desired.checks.iter().map(|c| (c.row.check_id.to_string(), c.row.status.to_string())).collect()
}

#[tokio::test]
async fn stored_reserved_ids_are_loaded_but_not_synced() {
    let dir = TestDir::new();
    let mut changes = Vec::new();
    let checks = ["serfHealth", "_node_maintenance"].map(|id| json!({"CheckID": id, "TTL": "1h"}));
    for body in [
        json!({"Name": "web", "Checks": checks}),
        json!({"Name": "web", "ID": "consul", "Check": {"TTL": "1h"}}),
    ] {
        let definition = ServiceDefinition::decode(&body).unwrap();
        let row = definition.instance();
        let source = Source::Api;
        for check in definition.planned_checks("alpha-node", &row) {
            let stored = StoredCheck {
                token: None,
                row: check.row,
                definition: Some(check.definition),
                source,
            };
            changes.push(Change::PutCheck(Box::new(stored)));
        }
        changes.push(Change::PutService(Box::new(StoredService {
            token: None,
            row,
            source,
            sidecar: false,
            has_empty_tags: false,
        })));
    }
    RegistryFiles::open(dir.path()).unwrap().commit(&changes).unwrap();

    let local = open(&dir);
    assert_eq!((local.services(DEFAULT).len(), local.checks(DEFAULT).len()), (2, 3));
    assert!(published_checks(&local).is_empty());
    assert_eq!(
        local.shared.with_registry(|state| state.desired_state(local.node())).1.services.len(),
        1
    );
    local.shared.with_registry(|state| {
        let passing = Outcome { status: CheckStatus::Passing, output: String::new() };
        state.set_status(
            &ScopedId::in_default_namespace("_node_maintenance"),
            passing,
            local.shared.change_time(),
        );
    });
    local.set_node_maintenance(Some(Maintenance::default())).await.unwrap();
    assert_eq!(published_checks(&local), [("_node_maintenance".into(), "critical".into())]);
}

#[tokio::test]
async fn sidecar_port_avoids_named_ports() {
    let local = open_in_memory();
    let ports = |first: u16| json!([{"Name": "a", "Port": first, "Default": true}, {"Name": "b", "Port": first + 1}]);
    register(&local, json!({"Name": "db", "Ports": ports(21_000)})).await.unwrap();
    let web = json!({"Name": "web", "Ports": ports(21_002), "Connect": {"SidecarService": {}}});
    register(&local, web).await.unwrap();
    assert_eq!(local.service(DEFAULT, "web-sidecar-proxy").unwrap().port, 21_004);
}
