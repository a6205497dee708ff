//! Tests that `"Meta": {}` and `"Tags": []` are preserved across a restart.

use super::*;
use crate::diff::{CatalogRows, diff};

#[tokio::test]
async fn empty_meta_and_tags_survive_a_restart_and_cause_no_further_sync() {
    let dir = TestDir::new();
    let desired =
        |local: &Local| local.shared.with_registry(|state| state.desired_state(local.node())).1;
    let local = open(&dir);
    let body = json!({"Name": "web", "Meta": {}, "Tags": [], "Check": {"TTL": "1h"}});
    register(&local, body).await.unwrap();
    let before = desired(&local);
    let catalog = CatalogRows {
        is_partial: false,
        node: Some(before.node.clone()),
        services: before.services.clone(),
        checks: before.checks.iter().map(|check| check.row.clone()).collect(),
    };
    drop(local);

    let local = open(&dir);
    let after = desired(&local);
    assert_eq!(json!(after.services[0])["Meta"], json!({}));
    assert_eq!(diff(&after, &catalog).commands, []);
    let health = local.service_health_by_id(DEFAULT, "web").unwrap();
    assert_eq!(health.checks[0].service_tags, Some(Default::default()));
}
