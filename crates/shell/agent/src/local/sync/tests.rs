//! Anti-entropy tests against a real store, on virtual time.

use std::sync::{Arc, atomic::Ordering};

use model::{
    CheckStatus, ConfigEntry, Tenancy,
    agent::{CheckDefinition, RowId, ServiceDefinition},
    catalog::Deregistration,
    partitions::{Namespace, Partition},
    tenancy::DEFAULT,
};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::{
    checks::Outcome,
    local::{
        RegisterOptions, Source,
        test_catalog::{TestCatalog, settings},
    },
};

struct Running {
    local: Local,
    catalog: Arc<TestCatalog>,
    stop: CancellationToken,
    task: tokio::task::JoinHandle<()>,
}

impl Running {
    fn start(catalog: TestCatalog) -> Self {
        Self::start_with(Local::open(settings()).unwrap(), catalog)
    }

    fn start_with(local: Local, catalog: TestCatalog) -> Self {
        let catalog = Arc::new(catalog);
        let stop = CancellationToken::new();
        let (runner, theirs, token) = (local.clone(), Arc::clone(&catalog), stop.clone());
        let task = tokio::spawn(async move { runner.run(theirs, token).await });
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
        self.local.flush(Instant::now() + Duration::from_secs(seconds)).await.is_ok()
    }

    async fn end(self) {
        self.stop.cancel();
        self.task.await.unwrap();
        assert_eq!(self.local.shared.runners.count(), 0);
    }
}

fn web() -> Value {
    json!({"Name": "web", "Port": 80, "Check": {"TTL": "10m", "Status": "passing"}})
}

#[tokio::test(start_paused = true)]
async fn flush_waits_for_catalog_sync() {
    let running = Running::start(TestCatalog::default());
    running.register(web()).await;
    assert!(running.flush(5).await);
    assert_eq!(running.catalog.services(), ["web"]);
    assert_eq!(running.catalog.statuses(), [("service:web".to_owned(), CheckStatus::Passing)]);
    assert!(running.catalog.node_rows("alpha-node").node.is_some());
    running.local.deregister_service(DEFAULT, "web").await.unwrap();
    assert!(running.flush(5).await);
    assert_eq!(running.catalog.services(), [""; 0]);
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn syncs_sidecar_with_current_alias_status() {
    let running = Running::start(TestCatalog::default());
    let mut body = web();
    body["Connect"] = json!({"SidecarService": {}});
    running.register(body).await;
    assert!(running.flush(5).await);
    let alias = ("service:web-sidecar-proxy:2".to_owned(), CheckStatus::Passing);
    assert!(running.catalog.statuses().contains(&alias));
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn merges_central_config_into_proxies() {
    let running = Running::start(TestCatalog::default());
    let say = |word: &str| {
        let entry = json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"said": word}});
        let mut entry = ConfigEntry::decode(&entry).unwrap();
        entry.normalise().unwrap();
        running.catalog.write(Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None });
    };
    let heard = || {
        let services = running.catalog.node_rows("alpha-node").services;
        let proxy = services.iter().find(|row| &*row.kind == "connect-proxy").unwrap();
        let shown = running.local.service(DEFAULT, &proxy.id).unwrap().proxy.unwrap();
        assert_eq!(shown.config, proxy.proxy.config);
        shown.config["said"].clone()
    };
    say("one");
    let mut body = web();
    body["Connect"] = json!({"SidecarService": {}});
    running.register(body).await;
    assert!(running.flush(5).await);
    assert_eq!(heard(), "one");
    let mut changes = running.local.subscribe();
    changes.mark_unchanged();
    say("two");
    changes.changed().await.unwrap();
    assert!(running.flush(5).await);
    assert_eq!(heard(), "two");
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn retries_after_failures() {
    let catalog = TestCatalog::default();
    catalog.failures.store(7, Ordering::SeqCst);
    let running = Running::start(catalog);
    running.register(web()).await;
    assert!(!running.flush(1).await, "not while every command fails");
    assert!(running.flush(60).await);
    assert_eq!(running.catalog.services(), ["web"]);
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn repairs_external_changes_within_a_minute() {
    let running = Running::start(TestCatalog::default());
    running.register(web()).await;
    assert!(running.flush(5).await);
    running.catalog.write(Command::Deregister(Deregistration {
        scope: model::Scope::default(),
        node: "alpha-node".into(),
        namespace: "default".into(),
        service_id: "".into(),
        check_id: "".into(),
    }));
    assert_eq!(running.catalog.services(), [""; 0]);
    tokio::time::advance(Duration::from_secs(61)).await;
    while running.catalog.services().is_empty() {
        tokio::task::yield_now().await;
    }
    assert_eq!(running.catalog.statuses().len(), 1);
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn syncs_status_immediately_and_defers_output() {
    let running = Running::start(TestCatalog::default());
    let body = json!({"Name": "c", "TTL": "24h", "Status": "passing"});
    running
        .local
        .register_check(CheckDefinition::decode(&body).unwrap(), Source::Api)
        .await
        .unwrap();
    assert!(running.flush(5).await);
    let output =
        |running: &Running| running.catalog.node_rows("alpha-node").checks[0].output.to_string();
    running.local.update_check(DEFAULT, "c", Outcome::warning("slow"));
    assert!(running.flush(5).await);
    assert_eq!(output(&running), "slow");
    running.local.update_check(DEFAULT, "c", Outcome::warning("slower"));
    assert_eq!(&*running.local.checks(DEFAULT)[&RowId::plain("c")].output, "slower");
    assert!(running.flush(5).await);
    assert_eq!(output(&running), "slow");
    // An output is deferred for at most one and a half times the interval of five minutes.
    let mut changes = running.local.subscribe();
    changes.mark_unchanged();
    let before = Instant::now();
    changes.changed().await.unwrap();
    let waited = (Instant::now() - before).as_secs();
    assert!((150..=451).contains(&waited), "{waited}");
    assert!(running.flush(5).await);
    assert_eq!(output(&running), "slower");
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn syncs_ttl_expiry() {
    let running = Running::start(TestCatalog::default());
    running.register(json!({"Name": "web", "Check": {"TTL": "30s", "Status": "passing"}})).await;
    assert!(running.flush(5).await);
    let mut changes = running.local.subscribe();
    changes.mark_unchanged();
    let before = Instant::now();
    changes.changed().await.unwrap();
    assert!((29..=31).contains(&(Instant::now() - before).as_secs()));
    assert!(running.flush(5).await);
    assert_eq!(running.catalog.statuses()[0].1, CheckStatus::Critical);
    assert_eq!(&*running.local.checks(DEFAULT)[&RowId::plain("service:web")].output, "TTL expired");
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn long_critical_services_are_deregistered() {
    let running = Running::start(TestCatalog::default());
    let check = json!({"TTL": "1s", "Status": "passing", "DeregisterCriticalServiceAfter": "1m"});
    running.register(json!({"Name": "web", "Check": check})).await;
    assert!(running.flush(5).await);
    let mut changes = running.local.subscribe();
    let before = Instant::now();
    while !running.local.services(DEFAULT).is_empty() {
        changes.changed().await.unwrap();
    }
    let waited = (Instant::now() - before).as_secs();
    assert!((60..=95).contains(&waited), "{waited}");
    assert!(running.flush(5).await);
    assert_eq!(running.catalog.services(), [""; 0]);
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn node_name_conflict_blocks_sync() {
    let catalog = TestCatalog::default();
    let mut other = settings().node;
    other.id = "22222222-2222-2222-2222-222222222222".into();
    let mut alive = model::HealthCheck::new("alpha-node".into(), "serfHealth".into());
    alive.status = "passing".into();
    catalog.write(Command::Register(Registration {
        scope: model::Scope::default(),
        node: other,
        skip_node_update: false,
        service: None,
        checks: vec![alive],
    }));
    let running = Running::start(catalog);
    running.register(web()).await;
    assert!(!running.flush(30).await);
    assert_eq!(running.catalog.services(), [""; 0], "nothing is written into another's node");
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn converges_despite_stale_catalog_at_startup() {
    let first = Running::start(TestCatalog::default());
    let body = json!({"Name": "web", "Check": {"TTL": "10m"}});
    first.register(body.clone()).await;
    assert!(first.flush(5).await);
    let behind = first.catalog.node_rows("alpha-node");
    first.local.update_ttl(DEFAULT, "service:web", CheckStatus::Passing, "").await.unwrap();
    assert!(first.flush(5).await);
    let catalog = Arc::clone(&first.catalog);
    first.end().await;
    let catalog = Arc::into_inner(catalog).unwrap();
    // The agent restarts with its check critical. The stale catalog agrees, but the current one has
    // it passing.
    *catalog.behind.lock().unwrap() = Some(behind);
    let local = Local::open(settings()).unwrap();
    let options = RegisterOptions { source: Source::Api, replace_existing_checks: false };
    local.register_service(ServiceDefinition::decode(&body).unwrap(), options).await.unwrap();
    let second = Running::start_with(local, catalog);
    assert!(second.flush(5).await);
    // The server has now replayed its log, whether or not there was a write.
    *second.catalog.behind.lock().unwrap() = None;
    assert_eq!(second.catalog.statuses()[0].1, CheckStatus::Critical);
    second.end().await;
}

#[tokio::test(start_paused = true)]
async fn sends_nothing_when_in_sync() {
    let running = Running::start(TestCatalog::default());
    running.register(web()).await;
    assert!(running.flush(5).await);
    let applied = running.catalog.applied.load(Ordering::SeqCst);
    running.register(web()).await;
    assert!(running.flush(5).await);
    tokio::time::advance(Duration::from_secs(61)).await;
    assert!(running.flush(5).await);
    assert_eq!(running.catalog.applied.load(Ordering::SeqCst), applied);
    running.end().await;
}

#[test]
fn backoff_grows_and_is_bounded() {
    let wait = |failures| retry_after(failures, 1.0);
    assert_eq!(wait(0), Duration::from_millis(250));
    assert_eq!(wait(2), Duration::from_secs(1));
    assert_eq!((wait(10), wait(u32::MAX)), (LONGEST_RETRY, LONGEST_RETRY));
    assert!(retry_after(5, 0.0) >= RETRY);
}

/// Starts an agent in partition `ops`, which the catalog lacks.
fn elsewhere() -> Running {
    let mut settings = settings();
    settings.node.partition = "ops".into();
    let mut catalog = TestCatalog::default();
    catalog.partition = "ops".into();
    Running::start_with(Local::open(settings).unwrap(), catalog)
}

fn create_partition() -> Command {
    let partition = Partition { name: "ops".into(), ..Partition::builtin() };
    Command::PartitionPut { partition, create: true }
}

#[tokio::test(start_paused = true)]
async fn syncs_once_partition_is_created() {
    let running = elsewhere();
    running.register(web()).await;
    assert!(!running.flush(60).await);
    assert_eq!(running.catalog.applied.load(Ordering::SeqCst), 1, "the log is spared");
    running.catalog.write(create_partition());
    assert!(running.flush(5).await);
    assert_eq!(running.catalog.services(), ["web"]);
    assert_eq!(running.catalog.statuses().len(), 1);
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn syncs_same_id_in_two_namespaces() {
    let running = elsewhere();
    running.catalog.write(create_partition());
    let team = Namespace { name: "team".into(), ..Namespace::builtin("ops") };
    running.catalog.write(Command::NamespacePut { namespace: team, create: true });
    let mut in_team = web();
    in_team["Namespace"] = json!("team");
    for body in [web(), in_team] {
        running.register(body).await;
    }
    running.local.update_ttl("team", "service:web", CheckStatus::Warning, "slow").await.unwrap();
    assert!(running.flush(5).await);
    let statuses = || {
        let rows = running.catalog.node_rows("alpha-node");
        let status =
            |row: &Arc<model::HealthCheck>| format!("{}: {}", RowId::of_check(row), row.status);
        rows.checks.iter().map(status).collect::<Vec<_>>()
    };
    assert_eq!(statuses(), ["service:web: passing", "team/service:web: warning"]);
    running.local.deregister_service(DEFAULT, "web").await.unwrap();
    assert!(running.flush(5).await);
    assert_eq!(statuses(), ["team/service:web: warning"]);
    assert_eq!(running.catalog.services(), ["web"]);
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn missing_namespace_does_not_block_others() {
    let running = Running::start(TestCatalog::default());
    let mut in_team = web();
    in_team["Namespace"] = json!("team");
    for body in [in_team, web()] {
        running.register(body).await;
    }
    assert!(running.flush(5).await);
    assert_eq!(running.catalog.services(), ["web"]);
    let team = Namespace { name: "team".into(), ..Namespace::builtin(DEFAULT) };
    running.catalog.write(Command::NamespacePut { namespace: team, create: true });
    tokio::time::advance(Duration::from_secs(61)).await;
    while running.catalog.services().len() < 2 {
        tokio::task::yield_now().await;
    }
    running.end().await;
}
