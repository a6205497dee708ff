//! Tests of the registry through the interface used by the HTTP API and agent startup.

mod consul_files;
mod empty_values;
mod proxies;
mod reserved;
mod tag_override;
mod tenancy;

use std::{fs, sync::Arc, time::Duration};

use checks::Outcome;
use futures_util::FutureExt;
use model::{
    CheckStatus,
    agent::{CheckDefinition, ScopedId, ServiceDefinition},
    tenancy::DEFAULT,
};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::{test_catalog::settings, test_dir::TestDir, *};

const API_OPTIONS: RegisterOptions =
    RegisterOptions { source: Source::Api, replace_existing_checks: false };

async fn register(local: &Local, body: Value) -> Result<(), LocalError> {
    local.register_service(ServiceDefinition::decode(&body).unwrap(), API_OPTIONS).await
}

async fn register_check(local: &Local, body: Value) -> Result<(), LocalError> {
    local.register_check(CheckDefinition::decode(&body).unwrap(), Source::Api).await
}

/// Awaits `future`, panicking after 30 seconds.
async fn with_timeout<F: Future>(future: F) -> F::Output {
    tokio::time::timeout(Duration::from_secs(30), future).await.expect("timed out")
}

fn open(dir: &TestDir) -> Local {
    Local::open(Settings { data_dir: Some(dir.path().to_owned()), ..settings() }).unwrap()
}

fn open_in_memory() -> Local {
    Local::open(settings()).unwrap()
}

fn ids<V>(map: &std::collections::BTreeMap<ScopedId, V>) -> Vec<&str> {
    map.keys().map(|id| &*id.id).collect()
}

fn status<'a>(
    checks: &'a std::collections::BTreeMap<ScopedId, Arc<model::HealthCheck>>,
    id: &str,
) -> (&'a str, &'a str) {
    let check = &checks[&ScopedId::in_default_namespace(id)];
    (check.status.as_str(), &check.output)
}

fn stored_path(dir: &TestDir, kind: &str, namespace: &str, id: &str) -> std::path::PathBuf {
    let id = ScopedId::new(namespace, id);
    dir.path().join(kind).join(registry_files::file_name(&id))
}

/// Replays the requests of the recorded Consul walkthrough and compares the sidecar's
/// `/v1/agent/checks` output.
#[tokio::test]
async fn matches_consul_walkthrough() {
    let local = open_in_memory();
    register(
        &local,
        json!({
            "Name": "backend-service", "ID": "backend-1", "Port": 9001, "Address": "127.0.0.1",
            "Tags": ["v1", "primary"], "Meta": {"version": "1.2.3"},
            "Check": {"TTL": "10m", "Status": "passing"}, "Connect": {"SidecarService": {}},
        }),
    )
    .await
    .unwrap();
    let services = local.services(DEFAULT);
    assert_eq!(ids(&services), ["backend-1", "backend-1-sidecar-proxy"]);
    assert_eq!(services[&ScopedId::in_default_namespace("backend-1-sidecar-proxy")].port, 21000);
    assert_eq!(
        &*services[&ScopedId::in_default_namespace("backend-1-sidecar-proxy")].tags[1],
        "primary"
    );
    let checks = local.checks(DEFAULT);
    let expected = json!({
        "Node": "alpha-node", "CheckID": "service:backend-1-sidecar-proxy:2",
        "Name": "Connect Sidecar Aliasing backend-1", "Status": "passing", "Notes": "",
        "Output": "All checks passing.", "ServiceID": "backend-1-sidecar-proxy",
        "ServiceName": "backend-service-sidecar-proxy", "ServiceTags": ["v1", "primary"], "Type": "alias",
        "Interval": "", "Timeout": "", "ExposedPort": 0, "Definition": {}, "CreateIndex": 0, "ModifyIndex": 0,
    });
    let alias = serde_json::to_value(
        &*checks[&ScopedId::in_default_namespace("service:backend-1-sidecar-proxy:2")],
    )
    .unwrap();
    assert_eq!(alias, expected);
    let tcp = &checks[&ScopedId::in_default_namespace("service:backend-1-sidecar-proxy:1")];
    assert_eq!((tcp.status.as_str(), &*tcp.kind, &*tcp.interval), ("critical", "tcp", "10s"));
    let hash = local.service(DEFAULT, "backend-1").unwrap().content_hash;
    assert_eq!(&*hash, "eeac2337e1e8ca21");
    assert_eq!(local.service(DEFAULT, "x"), None);
}

#[tokio::test]
async fn acknowledged_registrations_survive_a_kill() {
    let dir = TestDir::new();
    let local = open(&dir);
    register(
        &local,
        json!({"Name": "web", "Port": 80, "Token": "t0ken", "Connect": {"SidecarService": {}},
                            "Check": {"TTL": "1m", "Status": "passing"}}),
    )
    .await
    .unwrap();
    register(&local, json!({"Name": "db", "Check": {"TTL": "1m"}})).await.unwrap();
    register_check(&local, json!({"Name": "mem", "TTL": "1m", "Notes": "n"})).await.unwrap();
    local.deregister_service(DEFAULT, "db").await.unwrap();
    local
        .set_node_maintenance(Some(Maintenance { reason: "moving".into(), token: None }))
        .await
        .unwrap();
    let services = local.services(DEFAULT);
    let checks = local.checks(DEFAULT);
    // Simulate a kill by skipping orderly shutdown.
    std::mem::forget(local);
    let local = open(&dir);
    assert_eq!(local.services(DEFAULT), services);
    assert_eq!(ids(&local.checks(DEFAULT)), ids(&checks));
    assert_eq!(&*local.checks(DEFAULT)[&ScopedId::in_default_namespace("mem")].notes, "n");
    assert_eq!(
        &*local.checks(DEFAULT)[&ScopedId::in_default_namespace("_node_maintenance")].notes,
        "moving"
    );
    // The service's health is unknown after a restart.
    assert_eq!(
        local.checks(DEFAULT)[&ScopedId::in_default_namespace("service:web")].status.as_str(),
        "critical"
    );
    local.deregister_service(DEFAULT, "web").await.unwrap();
    assert_eq!(ids(&open(&dir).services(DEFAULT)), [""; 0]);
}

#[tokio::test]
async fn restores_ttl_state_until_expiry() {
    let dir = TestDir::new();
    let local = open(&dir);
    for (name, ttl) in [("long", "1h"), ("short", "1ns")] {
        register(&local, json!({"Name": name, "Check": {"TTL": ttl}})).await.unwrap();
        let id = format!("service:{name}");
        local.update_ttl(DEFAULT, &id, CheckStatus::Passing, "well").await.unwrap();
    }
    drop(local);
    let checks = open(&dir).checks(DEFAULT);
    assert_eq!(status(&checks, "service:long"), ("passing", "well"));
    assert_eq!(status(&checks, "service:short"), ("critical", ""));
}

#[tokio::test]
async fn corrupt_file_affects_only_its_service() {
    let dir = TestDir::new();
    let local = open(&dir);
    for name in ["web", "db"] {
        register(&local, json!({"Name": name, "Check": {"TTL": "1m"}})).await.unwrap();
    }
    drop(local);
    fs::write(stored_path(&dir, "services", DEFAULT, "web"), b"{\"Service\": {").unwrap();
    let local = open(&dir);
    assert_eq!(ids(&local.services(DEFAULT)), ["db"]);
    assert_eq!(ids(&local.checks(DEFAULT)), ["service:db"]);
}

#[tokio::test]
async fn a_full_disk_changes_nothing() {
    let dir = TestDir::new();
    let local = open(&dir);
    fs::create_dir(stored_path(&dir, "services", DEFAULT, "web").with_extension("tmp")).unwrap();
    let error = register(&local, json!({"Name": "web", "Check": {"TTL": "1m"}})).await.unwrap_err();
    assert!(error.to_string().starts_with("cannot write "), "{error}");
    assert!(local.services(DEFAULT).is_empty() && local.checks(DEFAULT).is_empty());
}

#[tokio::test]
async fn error_messages_match_consul() {
    let local = open_in_memory();
    let text = |result: Result<(), LocalError>| result.unwrap_err().to_string();
    assert_eq!(text(register(&local, json!({})).await), "Missing service name");
    assert_eq!(
        text(local.deregister_service(DEFAULT, "web").await),
        "Unknown service ID \"web\". Ensure that the service ID is passed, not the service name."
    );
    assert_eq!(
        text(local.deregister_check(DEFAULT, "c").await),
        "Unknown check ID \"c\". Ensure that the check ID is passed, not the check name."
    );
    assert_eq!(
        text(local.update_ttl(DEFAULT, "c", CheckStatus::Passing, "").await),
        "Unknown check ID \"c\". Ensure that the check ID is passed, not the check name."
    );
    let check = json!({"Name": "c", "TCP": "127.0.0.1:1", "Interval": "1h"});
    register_check(&local, check).await.unwrap();
    assert_eq!(
        text(local.update_ttl(DEFAULT, "c", CheckStatus::Passing, "").await),
        "CheckID \"c\" does not have associated TTL"
    );
    let orphan = json!({"Name": "d", "ServiceID": "web", "TTL": "1s"});
    assert_eq!(text(register_check(&local, orphan).await), "ServiceID \"web\" does not exist");
    assert_eq!(
        text(local.set_service_maintenance(DEFAULT, "web", Some(Maintenance::default())).await),
        "Unknown service ID \"web\". Ensure that the service ID is passed, not the service name."
    );
}

#[tokio::test]
async fn sidecar_ports_are_sequential_and_stable() {
    let ports = Some(21000..=21001);
    let local = Local::open(Settings { sidecar_ports: ports, ..settings() }).unwrap();
    let body =
        |id: &str| json!({"Name": "web", "ID": id, "Port": 80, "Connect": {"SidecarService": {}}});
    for id in ["a", "b", "a"] {
        register(&local, body(id)).await.unwrap();
    }
    let port = |id: &str| local.services(DEFAULT)[&ScopedId::in_default_namespace(id)].port;
    assert_eq!((port("a-sidecar-proxy"), port("b-sidecar-proxy")), (21000, 21001));
    let error = register(&local, body("c")).await.unwrap_err().to_string();
    let expected =
        "no port provided for sidecar_service and none left in the configured range [21000, 21001]";
    assert_eq!(error, expected);
    assert_eq!(
        local.services(DEFAULT).len(),
        4,
        "the failed registration must leave nothing behind"
    );
    local.deregister_service(DEFAULT, "a").await.unwrap();
    register(&local, body("c")).await.unwrap();
    assert_eq!(
        local.services(DEFAULT)[&ScopedId::in_default_namespace("c-sidecar-proxy")].port,
        21000
    );
    let off = Local::open(Settings { sidecar_ports: None, ..settings() }).unwrap();
    let error = register(&off, body("a")).await.unwrap_err().to_string();
    assert_eq!(
        error,
        "no port provided for sidecar_service and auto-assignment disabled in config"
    );
}

#[tokio::test]
async fn scripts_must_be_enabled() {
    let open = |remote, local| {
        let mut settings = settings();
        settings.checks.enable_remote_scripts = remote;
        settings.checks.enable_local_scripts = local;
        Local::open(settings).unwrap()
    };
    let body = json!({"Name": "s", "Args": ["true"], "Interval": "1h"});
    let definition = || CheckDefinition::decode(&body).unwrap();
    let allowed = async |local: &Local, source| local.register_check(definition(), source).await;
    let off = open(false, false);
    let text = allowed(&off, Source::Api).await.unwrap_err().to_string();
    assert!(text.starts_with("Scripts are disabled on this agent; to enable, configure"), "{text}");
    assert!(allowed(&off, Source::File).await.is_err());
    let files = open(false, true);
    let text = allowed(&files, Source::Api).await.unwrap_err().to_string();
    assert!(text.starts_with("Scripts are disabled on this agent from remote calls"), "{text}");
    allowed(&files, Source::File).await.unwrap();
    allowed(&open(true, false), Source::Api).await.unwrap();
    let service = json!({"Name": "web", "Connect": {"SidecarService": {
        "Checks": [{"Args": ["true"], "Interval": "1h"}]}}});
    assert!(register(&off, service).await.is_err());
    assert!(off.services(DEFAULT).is_empty());
}

#[tokio::test]
async fn a_stored_script_that_is_no_longer_allowed_is_critical() {
    let dir = TestDir::new();
    let mut scripts_enabled = Settings { data_dir: Some(dir.path().to_owned()), ..settings() };
    scripts_enabled.checks.enable_remote_scripts = true;
    let local = Local::open(scripts_enabled).unwrap();
    register(&local, json!({"Name": "web", "Check": {"Args": ["true"], "Interval": "1h"}}))
        .await
        .unwrap();
    drop(local);
    let checks = open(&dir).checks(DEFAULT);
    let (status, output) = status(&checks, "service:web");
    assert_eq!(status, "critical");
    assert!(output.starts_with("Scripts are disabled on this agent"), "{output}");
}

#[tokio::test]
async fn toggles_maintenance_mode() {
    let local = open_in_memory();
    register(&local, json!({"Name": "web", "Tags": ["a"]})).await.unwrap();
    for _ in 0..2 {
        local
            .set_service_maintenance(
                DEFAULT,
                "web",
                Some(Maintenance { reason: "upgrade".into(), token: None }),
            )
            .await
            .unwrap();
    }
    let checks = local.checks(DEFAULT);
    let check = &checks[&ScopedId::in_default_namespace("_service_maintenance:web")];
    assert_eq!(
        (check.status.as_str(), &*check.notes, &*check.kind),
        ("critical", "upgrade", "maintenance")
    );
    assert_eq!((&*check.name, &*check.service_id), ("Service Maintenance Mode", "web"));
    let health = local.service_health_by_id(DEFAULT, "web").unwrap();
    assert_eq!(health.aggregated_status, CheckStatus::Maintenance);
    local.set_service_maintenance(DEFAULT, "web", None).await.unwrap();
    local.set_node_maintenance(Some(Maintenance::default())).await.unwrap();
    assert_eq!(ids(&local.checks(DEFAULT)), ["_node_maintenance"]);
    assert!(
        !local.checks(DEFAULT)[&ScopedId::in_default_namespace("_node_maintenance")]
            .notes
            .is_empty()
    );
    assert_eq!(
        local.service_health_by_id(DEFAULT, "web").unwrap().aggregated_status,
        CheckStatus::Maintenance
    );
    for _ in 0..2 {
        local.set_node_maintenance(None).await.unwrap();
    }
    assert!(local.checks(DEFAULT).is_empty());
}

#[tokio::test]
async fn health_is_the_worst_of_service_and_node() {
    let local = open_in_memory();
    for id in ["a", "b"] {
        register(
            &local,
            json!({"Name": "web", "ID": id, "Check": {"TTL": "1m", "Status": "passing"}}),
        )
        .await
        .unwrap();
    }
    local.update_ttl(DEFAULT, "service:b", CheckStatus::Warning, "slow").await.unwrap();
    let statuses: Vec<_> = local
        .service_health_by_name(DEFAULT, "web")
        .iter()
        .map(|health| health.aggregated_status)
        .collect();
    assert_eq!(statuses, [CheckStatus::Passing, CheckStatus::Warning]);
    assert!(
        local.service_health_by_name(DEFAULT, "x").is_empty()
            && local.service_health_by_id(DEFAULT, "x").is_none()
    );
    register_check(&local, json!({"Name": "mem", "TTL": "1m"})).await.unwrap();
    let health = local.service_health_by_id(DEFAULT, "a").unwrap();
    assert_eq!((health.aggregated_status, health.checks.len()), (CheckStatus::Critical, 2));
}

#[tokio::test]
async fn truncates_output_to_limit() {
    let mut settings = settings();
    settings.checks.output_max_size = 10;
    let local = Local::open(settings).unwrap();
    register_check(&local, json!({"Name": "c", "TTL": "1m"})).await.unwrap();
    local.update_ttl(DEFAULT, "c", CheckStatus::Passing, "0123456789abc").await.unwrap();
    let expected = "0123456789 ... (captured 10 of 13 bytes)";
    assert_eq!(&*local.checks(DEFAULT)[&ScopedId::in_default_namespace("c")].output, expected);
    // Runner output may exceed the limit by the allowance for a truncation notice.
    local.update_check(DEFAULT, "c", Outcome::critical("x".repeat(1000)));
    assert_eq!(status(&local.checks(DEFAULT), "c"), ("critical", &*"x".repeat(138)));
    local.update_check(DEFAULT, "unknown", Outcome::passing(""));
}

#[tokio::test]
async fn replaces_existing_checks_on_request() {
    let dir = TestDir::new();
    let local = open(&dir);
    let checks = json!([{"CheckID": "a", "TTL": "1m"}, {"CheckID": "b", "TTL": "1m"}]);
    register(&local, json!({"Name": "web", "Checks": checks})).await.unwrap();
    let again = json!({"Name": "web", "Check": {"CheckID": "a", "TTL": "1m"}});
    register(&local, again.clone()).await.unwrap();
    assert_eq!(ids(&local.checks(DEFAULT)), ["a", "b"]);
    let options = RegisterOptions { replace_existing_checks: true, ..API_OPTIONS };
    local.register_service(ServiceDefinition::decode(&again).unwrap(), options).await.unwrap();
    assert_eq!(ids(&local.checks(DEFAULT)), ["a"]);
    assert_eq!(ids(&open(&dir).checks(DEFAULT)), ["a"]);
}

#[tokio::test]
async fn file_definition_overrides_api_but_keeps_api_checks() {
    let dir = TestDir::new();
    let local = open(&dir);
    register(&local, json!({"Name": "web", "Port": 1, "Check": {"TTL": "1m"}})).await.unwrap();
    let file = || {
        vec![
            ServiceDefinition::decode(&json!({"name": "web", "port": 2, "check": {"ttl": "1m"}}))
                .unwrap(),
        ]
    };
    assert!(local.register_file_definitions(file(), Vec::new()).await.is_empty());
    assert_eq!(local.services(DEFAULT)[&ScopedId::in_default_namespace("web")].port, 2);
    register_check(&local, json!({"Name": "extra", "ServiceID": "web", "TTL": "1m"}))
        .await
        .unwrap();
    drop(local);
    let local = open(&dir);
    assert_eq!(ids(&local.services(DEFAULT)), [""; 0]);
    assert!(local.register_file_definitions(file(), Vec::new()).await.is_empty());
    assert_eq!(ids(&local.checks(DEFAULT)), ["extra", "service:web"]);
}

#[tokio::test]
async fn a_reload_removes_what_files_no_longer_define() {
    let local = open_in_memory();
    register(&local, json!({"Name": "api", "Check": {"TTL": "1m"}})).await.unwrap();
    let service = |name: &str| {
        ServiceDefinition::decode(
            &json!({"name": name, "check": {"ttl": "1m"}, "connect": {"sidecar_service": {}}}),
        )
        .unwrap()
    };
    let check = |name: &str| CheckDefinition::decode(&json!({"name": name, "ttl": "1m"})).unwrap();
    let problems =
        local.register_file_definitions(vec![service("a"), service("b")], vec![check("c")]).await;
    assert!(problems.is_empty());
    local.set_node_maintenance(Some(Maintenance::default())).await.unwrap();
    let broken = check("");
    let problems = local.register_file_definitions(vec![service("b")], vec![broken]).await;
    let texts: Vec<String> = problems.iter().map(ToString::to_string).collect();
    assert_eq!(texts, ["Failed to register check '': Missing check name"]);
    assert_eq!(ids(&local.services(DEFAULT)), ["api", "b", "b-sidecar-proxy"]);
    assert!(
        !local.checks(DEFAULT).contains_key(&ScopedId::in_default_namespace("c"))
            && local
                .checks(DEFAULT)
                .contains_key(&ScopedId::in_default_namespace("_node_maintenance"))
    );
}

#[tokio::test]
async fn cancelled_registration_still_completes() {
    let dir = TestDir::new();
    let local = open(&dir);
    let mut changes = local.subscribe();
    let body = json!({"Name": "web", "Check": {"TTL": "1m"}});
    // Poll the future once to start the registration, then drop it. The registry's lock keeps the
    // blocking thread from finishing before that poll returns.
    let result = local.shared.with_registry(|_| register(&local, body).now_or_never());
    assert!(result.is_none());
    with_timeout(changes.changed()).await.unwrap();
    assert_eq!(ids(&local.services(DEFAULT)), ["web"]);
    assert_eq!(ids(&open(&dir).services(DEFAULT)), ["web"]);
}

#[tokio::test]
async fn a_running_check_reports_into_the_registry() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let local = open_in_memory();
    let mut changes = local.subscribe();
    // With the minimum interval, the first run starts within a second.
    let check = json!({"TCP": address, "Interval": "1s"});
    register(&local, json!({"Name": "web", "Check": check})).await.unwrap();
    while local.checks(DEFAULT)[&ScopedId::in_default_namespace("service:web")].status.as_str()
        != "passing"
    {
        with_timeout(changes.changed()).await.unwrap();
    }
    assert_eq!(
        &*local.checks(DEFAULT)[&ScopedId::in_default_namespace("service:web")].output,
        format!("TCP connect {address}: Success")
    );
    local.deregister_service(DEFAULT, "web").await.unwrap();
    local.shared.runners.drain().await;
}
