//! Anti-entropy tests against a real store, on virtual time.

mod blocked;
mod partial;

use std::sync::{Arc, atomic::Ordering};

use checks::Outcome;
use model::{
    CheckStatus, ConfigEntry, Tenancy,
    agent::{CheckDefinition, ScopedId, ServiceDefinition},
    catalog::Deregistration,
    partitions::{Namespace, Partition},
    tenancy::DEFAULT,
};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::{
    RegisterOptions, Source,
    test_catalog::{TestCatalog, settings},
};

struct Fixture {
    local: Local,
    catalog: Arc<TestCatalog>,
    stop: CancellationToken,
    task: tokio::task::JoinHandle<()>,
}

impl Fixture {
    fn start(catalog: TestCatalog) -> Self {
        Self::start_with(Local::open(settings()).unwrap(), catalog)
    }

    fn start_with(local: Local, catalog: TestCatalog) -> Self {
        let catalog = Arc::new(catalog);
        let stop = CancellationToken::new();
        let runner = local.clone();
        let task_catalog = Arc::clone(&catalog);
        let token = stop.clone();
        let task = tokio::spawn(async move { runner.run(task_catalog, token).await });
        Self { local, catalog, stop, task }
    }

    async fn register(&self, body: Value) {
        let options = RegisterOptions { source: Source::Api, replace_existing_checks: false };
        self.local
            .register_service(ServiceDefinition::decode(&body).unwrap(), options)
            .await
            .unwrap();
    }

    async fn flush(&self, seconds: u64) -> bool {
        self.local.sync_control().flush(Instant::now() + Duration::from_secs(seconds)).await.is_ok()
    }

    async fn shutdown(self) {
        self.stop.cancel();
        self.task.await.unwrap();
        assert_eq!(self.local.shared.runners.count(), 0);
    }
}

fn web_definition() -> Value {
    json!({"Name": "web", "Port": 80, "Check": {"TTL": "10m", "Status": "passing"}})
}

#[tokio::test(start_paused = true)]
async fn flush_waits_for_catalog_sync() {
    let fixture = Fixture::start(TestCatalog::default());
    fixture.register(web_definition()).await;
    assert!(fixture.flush(5).await);
    assert_eq!(fixture.catalog.service_ids(), ["web"]);
    assert_eq!(
        fixture.catalog.check_statuses(),
        [("service:web".to_owned(), CheckStatus::Passing)]
    );
    assert!(fixture.catalog.node_rows("alpha-node").node.is_some());
    fixture.local.deregister_service(DEFAULT, "web").await.unwrap();
    assert!(fixture.flush(5).await);
    assert_eq!(fixture.catalog.service_ids(), [""; 0]);
    fixture.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn syncs_sidecar_with_current_alias_status() {
    let fixture = Fixture::start(TestCatalog::default());
    let mut body = web_definition();
    body["Connect"] = json!({"SidecarService": {}});
    fixture.register(body).await;
    assert!(fixture.flush(5).await);
    let alias = ("service:web-sidecar-proxy:2".to_owned(), CheckStatus::Passing);
    assert!(fixture.catalog.check_statuses().contains(&alias));
    fixture.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn client_agent_marks_only_the_catalog_rows_of_mesh_gateways() {
    let fixture = Fixture::start(TestCatalog::default());
    let marked = || -> Vec<String> {
        let rows = fixture.catalog.node_rows("alpha-node").services;
        let rows = rows.iter().filter(|row| row.meta.contains_key(model::mesh::port::GATEWAY_META));
        rows.map(|row| row.id.to_string()).collect()
    };
    for (marks_gateways, port, expected) in [(true, 1, vec!["edge"]), (false, 2, vec![])] {
        fixture.local.shared.with_registry(|state| state.marks_gateways = marks_gateways);
        fixture.register(web_definition()).await;
        fixture.register(json!({"Kind": "mesh-gateway", "Name": "edge", "Port": port})).await;
        assert!(fixture.flush(5).await);
        assert_eq!(marked(), expected);
        assert!(fixture.local.service(DEFAULT, "edge").unwrap().meta.is_empty());
    }
    fixture.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn merges_central_config_into_proxies() {
    let fixture = Fixture::start(TestCatalog::default());
    let set_config = |value: &str| {
        let entry = json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"said": value}});
        let mut entry = ConfigEntry::decode(&entry).unwrap();
        entry.normalize().unwrap();
        fixture.catalog.write(Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None });
    };
    let read_config = || {
        let services = fixture.catalog.node_rows("alpha-node").services;
        let proxy = services.iter().find(|row| row.kind.as_str() == "connect-proxy").unwrap();
        let agent_view = fixture.local.service(DEFAULT, &proxy.id).unwrap().proxy.unwrap();
        assert_eq!(agent_view.config, proxy.proxy.config);
        agent_view.config["said"].clone()
    };
    set_config("one");
    let mut body = web_definition();
    body["Connect"] = json!({"SidecarService": {}});
    fixture.register(body).await;
    assert!(fixture.flush(5).await);
    assert_eq!(read_config(), "one");
    // The sidecar's check reports at a random time, which must not end the wait.
    let mut changes = fixture.local.subscribe_to_registrations();
    changes.mark_unchanged();
    set_config("two");
    changes.changed().await.unwrap();
    assert!(fixture.flush(5).await);
    assert_eq!(read_config(), "two");
    fixture.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn syncs_and_removes_services_that_the_agent_token_cannot_read() {
    let mut catalog = TestCatalog::default();
    catalog.valid_token = Some("valid");
    let fixture = Fixture::start(catalog);
    fixture.register(json!({"Name": "web", "Token": "valid", "Check": {"TTL": "1h"}})).await;
    fixture.register(json!({"Name": "db", "Token": "other"})).await;
    assert!(fixture.flush(5).await);
    assert_eq!(fixture.catalog.service_ids(), ["web"]);
    fixture.local.update_check(DEFAULT, "service:web", Outcome::warning("slow"));
    fixture.register(json!({"Name": "db", "Token": "valid"})).await;
    assert!(fixture.flush(5).await);
    assert_eq!(fixture.catalog.service_ids(), ["db", "web"]);
    assert_eq!(fixture.catalog.check_statuses()[0].1, CheckStatus::Warning);
    fixture.local.deregister_service(DEFAULT, "web").await.unwrap();
    assert!(fixture.flush(5).await);
    assert_eq!(fixture.catalog.service_ids(), ["db"]);
    fixture.shutdown().await;
}

/// Covers cluster/C-20.
#[tokio::test(start_paused = true)]
async fn syncs_on_request_and_never_after_it_is_stopped() {
    let fixture = Fixture::start(TestCatalog::default());
    fixture.register(json!({"Name": "web"})).await;
    assert!(fixture.flush(5).await);
    let is_repaired = async || {
        fixture.catalog.write(Command::Deregister(Deregistration {
            scope: model::Scope::default(),
            node: "alpha-node".into(),
            namespace: "default".into(),
            service_id: "".into(),
            check_id: "".into(),
        }));
        fixture.local.sync_control().request_full_sync();
        tokio::time::timeout(Duration::from_secs(3), std::future::pending::<()>())
            .await
            .unwrap_err();
        fixture.catalog.node_rows("alpha-node").node.is_some()
    };
    assert!(is_repaired().await);
    fixture.local.sync_control().stop().await;
    assert!(!is_repaired().await);
    fixture.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn retries_after_failures() {
    let catalog = TestCatalog::default();
    catalog.remaining_failures.store(7, Ordering::SeqCst);
    let fixture = Fixture::start(catalog);
    fixture.register(web_definition()).await;
    assert!(!fixture.flush(1).await, "flush must time out while commands fail");
    assert_eq!(
        fixture.local.sync_control().flush_unless_failing(Instant::now() + BACKOFF.initial).await,
        Ok(())
    );
    assert!(fixture.flush(60).await);
    assert_eq!(fixture.catalog.service_ids(), ["web"]);
    fixture.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn repairs_external_changes_within_a_minute() {
    let fixture = Fixture::start(TestCatalog::default());
    fixture.register(web_definition()).await;
    assert!(fixture.flush(5).await);
    fixture.catalog.write(Command::Deregister(Deregistration {
        scope: model::Scope::default(),
        node: "alpha-node".into(),
        namespace: "default".into(),
        service_id: "".into(),
        check_id: "".into(),
    }));
    assert_eq!(fixture.catalog.service_ids(), [""; 0]);
    tokio::time::advance(Duration::from_secs(61)).await;
    while fixture.catalog.service_ids().is_empty() {
        tokio::task::yield_now().await;
    }
    assert_eq!(fixture.catalog.check_statuses().len(), 1);
    fixture.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn syncs_status_immediately_and_defers_output() {
    let fixture = Fixture::start(TestCatalog::default());
    let body = json!({"Name": "c", "TTL": "24h", "Status": "passing"});
    fixture
        .local
        .register_check(CheckDefinition::decode(&body).unwrap(), Source::Api)
        .await
        .unwrap();
    assert!(fixture.flush(5).await);
    let output =
        |fixture: &Fixture| fixture.catalog.node_rows("alpha-node").checks[0].output.to_string();
    fixture.local.update_check(DEFAULT, "c", Outcome::warning("slow"));
    assert!(fixture.flush(5).await);
    assert_eq!(output(&fixture), "slow");
    fixture.local.update_check(DEFAULT, "c", Outcome::warning("slower"));
    assert_eq!(
        &*fixture.local.checks(DEFAULT)[&ScopedId::in_default_namespace("c")].output,
        "slower"
    );
    assert!(fixture.flush(5).await);
    assert_eq!(output(&fixture), "slow");
    // Syncing an output is deferred for at most 1.5 times the five-minute interval.
    let mut changes = fixture.local.subscribe();
    changes.mark_unchanged();
    let before = Instant::now();
    changes.changed().await.unwrap();
    let waited = (Instant::now() - before).as_secs();
    assert!((150..=451).contains(&waited), "{waited}");
    assert!(fixture.flush(5).await);
    assert_eq!(output(&fixture), "slower");
    fixture.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn syncs_ttl_expiry() {
    let fixture = Fixture::start(TestCatalog::default());
    fixture.register(json!({"Name": "web", "Check": {"TTL": "30s", "Status": "passing"}})).await;
    assert!(fixture.flush(5).await);
    let mut changes = fixture.local.subscribe();
    changes.mark_unchanged();
    let before = Instant::now();
    changes.changed().await.unwrap();
    assert!((29..=31).contains(&(Instant::now() - before).as_secs()));
    assert!(fixture.flush(5).await);
    assert_eq!(fixture.catalog.check_statuses()[0].1, CheckStatus::Critical);
    assert_eq!(
        &*fixture.local.checks(DEFAULT)[&ScopedId::in_default_namespace("service:web")].output,
        "TTL expired"
    );
    fixture.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn long_critical_services_are_deregistered() {
    let fixture = Fixture::start(TestCatalog::default());
    let check = json!({"TTL": "1s", "Status": "passing", "DeregisterCriticalServiceAfter": "1m"});
    fixture.register(json!({"Name": "web", "Check": check})).await;
    assert!(fixture.flush(5).await);
    let mut changes = fixture.local.subscribe();
    let before = Instant::now();
    while !fixture.local.services(DEFAULT).is_empty() {
        changes.changed().await.unwrap();
    }
    let waited = (Instant::now() - before).as_secs();
    assert!((60..=95).contains(&waited), "{waited}");
    assert!(fixture.flush(5).await);
    assert_eq!(fixture.catalog.service_ids(), [""; 0]);
    fixture.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn node_name_conflict_blocks_sync() {
    let catalog = TestCatalog::default();
    let mut other = settings().node;
    other.id = "22222222-2222-2222-2222-222222222222".into();
    let mut alive = HealthCheck::new("alpha-node".into(), "serfHealth".into());
    alive.status = "passing".into();
    catalog.write(Command::Register(Registration {
        scope: model::Scope::default(),
        node: other,
        skip_node_update: false,
        service: None,
        checks: vec![alive],
    }));
    let fixture = Fixture::start(catalog);
    fixture.register(web_definition()).await;
    assert!(!fixture.flush(30).await);
    assert_eq!(fixture.catalog.service_ids(), [""; 0], "must not write to the conflicting node");
    fixture.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn converges_despite_stale_catalog_at_startup() {
    let first = Fixture::start(TestCatalog::default());
    let body = json!({"Name": "web", "Check": {"TTL": "10m"}});
    first.register(body.clone()).await;
    assert!(first.flush(5).await);
    let stale_rows = first.catalog.node_rows("alpha-node");
    first.local.update_ttl(DEFAULT, "service:web", CheckStatus::Passing, "").await.unwrap();
    assert!(first.flush(5).await);
    let catalog = Arc::clone(&first.catalog);
    first.shutdown().await;
    let catalog = Arc::into_inner(catalog).unwrap();
    // The agent restarts with its check critical. The stale catalog rows also show it as critical,
    // but the current rows show it as passing.
    *catalog.stale_rows.lock().unwrap() = Some(stale_rows);
    let local = Local::open(settings()).unwrap();
    let options = RegisterOptions { source: Source::Api, replace_existing_checks: false };
    local.register_service(ServiceDefinition::decode(&body).unwrap(), options).await.unwrap();
    let second = Fixture::start_with(local, catalog);
    assert!(second.flush(5).await);
    // Simulate the end of log replay by dropping the stale rows, even if the agent has not written
    // anything.
    *second.catalog.stale_rows.lock().unwrap() = None;
    assert_eq!(second.catalog.check_statuses()[0].1, CheckStatus::Critical);
    second.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn sends_nothing_when_in_sync() {
    let fixture = Fixture::start(TestCatalog::default());
    fixture.register(web_definition()).await;
    assert!(fixture.flush(5).await);
    let applied = fixture.catalog.applied.load(Ordering::SeqCst);
    fixture.register(web_definition()).await;
    assert!(fixture.flush(5).await);
    tokio::time::advance(Duration::from_secs(61)).await;
    assert!(fixture.flush(5).await);
    assert_eq!(fixture.catalog.applied.load(Ordering::SeqCst), applied);
    fixture.shutdown().await;
}

#[test]
fn backoff_grows_and_is_bounded() {
    let wait = |failures| backoff_delay(failures, 1.0);
    assert_eq!(wait(0), Duration::from_millis(250));
    assert_eq!(wait(2), Duration::from_secs(1));
    assert_eq!((wait(10), wait(u32::MAX)), (BACKOFF.max, BACKOFF.max));
    assert!(backoff_delay(5, 0.0) >= BACKOFF.initial);
}

/// Starts an agent in partition `ops`, which does not exist in the catalog yet.
fn start_in_missing_partition() -> Fixture {
    let mut settings = settings();
    settings.node.partition = "ops".into();
    let mut catalog = TestCatalog::default();
    catalog.partition = "ops".into();
    Fixture::start_with(Local::open(settings).unwrap(), catalog)
}

fn create_partition_command() -> Command {
    let partition = Partition { name: "ops".into(), ..Partition::builtin() };
    Command::PartitionPut { partition, create: true }
}

#[tokio::test(start_paused = true)]
async fn syncs_once_partition_is_created() {
    let fixture = start_in_missing_partition();
    fixture.register(web_definition()).await;
    assert!(!fixture.flush(60).await);
    assert_eq!(
        fixture.catalog.applied.load(Ordering::SeqCst),
        1,
        "must not retry through the Raft log"
    );
    fixture.catalog.write(create_partition_command());
    assert!(fixture.flush(5).await);
    assert_eq!(fixture.catalog.service_ids(), ["web"]);
    assert_eq!(fixture.catalog.check_statuses().len(), 1);
    fixture.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn syncs_same_id_in_two_namespaces() {
    let fixture = start_in_missing_partition();
    fixture.catalog.write(create_partition_command());
    let team = Namespace { name: "team".into(), ..Namespace::builtin("ops") };
    fixture.catalog.write(Command::NamespacePut { namespace: team, create: true });
    let mut in_team = web_definition();
    in_team["Namespace"] = json!("team");
    for body in [web_definition(), in_team] {
        fixture.register(body).await;
    }
    fixture.local.update_ttl("team", "service:web", CheckStatus::Warning, "slow").await.unwrap();
    assert!(fixture.flush(5).await);
    let statuses = || {
        let rows = fixture.catalog.node_rows("alpha-node");
        let status =
            |row: &Arc<HealthCheck>| format!("{}: {}", ScopedId::from_check(row), row.status);
        rows.checks.iter().map(status).collect::<Vec<_>>()
    };
    assert_eq!(statuses(), ["service:web: passing", "team/service:web: warning"]);
    fixture.local.deregister_service(DEFAULT, "web").await.unwrap();
    assert!(fixture.flush(5).await);
    assert_eq!(statuses(), ["team/service:web: warning"]);
    assert_eq!(fixture.catalog.service_ids(), ["web"]);
    fixture.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn missing_namespace_does_not_block_others() {
    let fixture = Fixture::start(TestCatalog::default());
    let mut in_team = web_definition();
    in_team["Namespace"] = json!("team");
    for body in [in_team, web_definition()] {
        fixture.register(body).await;
    }
    assert!(fixture.flush(5).await);
    assert_eq!(fixture.catalog.service_ids(), ["web"]);
    let team = Namespace { name: "team".into(), ..Namespace::builtin(DEFAULT) };
    fixture.catalog.write(Command::NamespacePut { namespace: team, create: true });
    tokio::time::advance(Duration::from_secs(61)).await;
    while fixture.catalog.service_ids().len() < 2 {
        tokio::task::yield_now().await;
    }
    fixture.shutdown().await;
}
