//! Tests of `EnableTagOverride`: the last write of the tags wins, including across restarts.

use model::{NodeService, Scope, catalog::Registration};
use state::Command;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::test_catalog::TestCatalog;

fn pg_definition(tag: &str) -> Value {
    json!({"Name": "pg", "Tags": [tag], "EnableTagOverride": true, "Check": {"TTL": "1h"}})
}

/// Syncs once, asserts that the agent, the catalog's service and the catalog's check have the same
/// tags, and returns those tags.
async fn sync_and_get_tags(local: &Local, catalog: &Arc<TestCatalog>) -> String {
    let stop = CancellationToken::new();
    local.shared.with_registry(registry::Registry::bump_version);
    tokio::join!(local.run(Arc::clone(catalog), stop.clone()), async {
        local.sync_control().flush(Instant::now() + Duration::from_secs(30)).await.unwrap();
        stop.cancel();
    });
    let rows = TestCatalog::node_rows(catalog, "alpha-node");
    let tags = &rows.services[0].tags;
    assert_eq!(local.service(DEFAULT, "pg").unwrap().tags, **tags);
    assert_eq!(&rows.checks[0].service_tags, tags);
    tags.join(",")
}

fn override_tag(catalog: &TestCatalog, tag: &str) {
    let row = NodeService::clone(&catalog.node_rows("alpha-node").services[0]);
    catalog.write(Command::Register(Registration {
        scope: Scope::default(),
        node: settings().node,
        skip_node_update: true,
        service: Some(NodeService { tags: [tag.into()].into(), ..row }),
        checks: Vec::new(),
    }));
}

#[tokio::test]
async fn latest_tag_writer_wins() {
    let local = open_in_memory();
    let catalog = Arc::default();
    for tag in ["replica", "primary", "primary"] {
        register(&local, pg_definition(tag)).await.unwrap();
        assert_eq!(sync_and_get_tags(&local, &catalog).await, tag);
        override_tag(&catalog, "external");
        assert_eq!(sync_and_get_tags(&local, &catalog).await, "external");
    }
}

#[tokio::test]
async fn restart_keeps_override_unless_registration_is_unsynced() {
    let dir = TestDir::new();
    let catalog = Arc::default();
    let local = open(&dir);
    register(&local, pg_definition("replica")).await.unwrap();
    sync_and_get_tags(&local, &catalog).await;
    override_tag(&catalog, "external");
    let local = open(&dir);
    assert_eq!(sync_and_get_tags(&local, &catalog).await, "external");
    register(&local, pg_definition("primary")).await.unwrap();
    assert_eq!(sync_and_get_tags(&open(&dir), &catalog).await, "primary");
}

#[tokio::test]
async fn a_file_writes_its_tags_only_when_they_have_changed() {
    let dir = TestDir::new();
    let catalog = Arc::default();
    for (in_file, expected) in [("a", "a"), ("a", "external"), ("b", "b")] {
        let local = open(&dir);
        let definition = ServiceDefinition::decode(&pg_definition(in_file)).unwrap();
        assert!(local.register_file_definitions(vec![definition], Vec::new()).await.is_empty());
        assert_eq!(sync_and_get_tags(&local, &catalog).await, expected);
        override_tag(&catalog, "external");
    }
}
