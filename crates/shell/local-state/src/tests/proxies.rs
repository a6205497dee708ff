//! Tests of proxies' checks: their status across a restart, problems, and exposed checks.

use proxy_config::ProxyRegistry;

use super::*;
use crate::{report::unix_now, restart_state::RestartState};

const SIDECAR: &str = "web-sidecar-proxy";

fn id(id: &str) -> ScopedId {
    ScopedId::in_default_namespace(id)
}

/// Returns a check whose first run neither ends nor fails for as long as `listener` is open.
fn hanging_check(name: &str, listener: &TcpListener) -> Value {
    let url = format!("http://{}/{name}", listener.local_addr().unwrap());
    json!({"CheckID": name, "HTTP": url, "Interval": "1h", "Timeout": "1h"})
}

async fn restart(local: Local, dir: &TestDir) -> Local {
    local.shared.runners.drain().await;
    local.save_restart_state().await;
    let local = open(dir);
    assert!(local.register_file_definitions(Vec::new(), Vec::new()).await.is_empty());
    local
}

#[tokio::test]
async fn checks_keep_their_status_over_a_short_restart_and_run_at_once() {
    let dir = TestDir::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let local = open(&dir);
    let sidecar = json!({"SidecarService": {}});
    let web = json!({"Name": "web", "Check": hanging_check("web", &listener), "Connect": sidecar});
    register(&local, web).await.unwrap();
    let ttl = json!({"CheckID": "ttl", "TTL": "1h", "Status": "passing"});
    let job = json!({"Name": "job", "Check": ttl, "Connect": {"SidecarService": {}}});
    register(&local, job).await.unwrap();
    let plain = json!({"Name": "plain", "Check": hanging_check("plain", &listener)});
    register(&local, plain).await.unwrap();
    let down = json!({"Name": "down", "Check": hanging_check("down", &listener)});
    register(&local, down).await.unwrap();
    for check in ["web", "plain"] {
        local.update_check(DEFAULT, check, Outcome::passing("up"));
    }
    let local = restart(local, &dir).await;
    let checks = local.checks(DEFAULT);
    let alias = "service:web-sidecar-proxy:2";
    let statuses = ["web", "ttl", alias, "plain", "down"].map(|check| status(&checks, check).0);
    assert_eq!(statuses, ["passing", "passing", "passing", "passing", "critical"]);
    with_timeout(listener.accept()).await.unwrap();

    assert_ne!(RestartState::load(dir.path(), unix_now()), RestartState::default());
    assert_eq!(RestartState::load(dir.path(), unix_now() + 600), RestartState::default());
}

#[tokio::test]
async fn repeated_restarts_do_not_renew_an_unconfirmed_status() {
    let dir = TestDir::new();
    let local = open(&dir);
    for (name, ttl) in [("dead", "5m"), ("alive", "5m"), ("slow", "1h")] {
        let check = json!({"CheckID": name, "TTL": ttl, "Status": "passing"});
        register(&local, json!({"Name": name, "Check": check})).await.unwrap();
    }
    let mut local = restart(local, &dir).await;
    for _ in 0..2 {
        local.shared.with_registry(|state| {
            for entry in state.checks.values_mut() {
                *entry.unconfirmed_since.as_mut().unwrap() -= 200;
            }
        });
        local.update_check(DEFAULT, "alive", Outcome::passing("up"));
        local = restart(local, &dir).await;
    }
    let checks = local.checks(DEFAULT);
    let statuses = ["dead", "alive", "slow"].map(|check| status(&checks, check).0);
    assert_eq!(statuses, ["critical", "passing", "passing"]);
}

#[tokio::test]
async fn a_problem_outlasts_a_registration_and_a_restart() {
    let dir = TestDir::new();
    let local = open(&dir);
    let web = json!({"Name": "web", "Connect": {"SidecarService": {}}});
    register(&local, web.clone()).await.unwrap();
    assert!(!local.proxies().set_proxy_problem(&id("web"), Some(Outcome::critical("not a proxy"))));
    for (problem, is_new) in [
        (Outcome::warning("a"), true),
        (Outcome::critical("b"), true),
        (Outcome::critical("b"), false),
    ] {
        assert_eq!(local.proxies().set_proxy_problem(&id(SIDECAR), Some(problem)), is_new);
    }
    let replace = RegisterOptions { replace_existing_checks: true, ..API_OPTIONS };
    local.register_service(ServiceDefinition::decode(&web).unwrap(), replace).await.unwrap();
    let local = restart(local, &dir).await;
    let check = format!("_proxy_config:{SIDECAR}");
    assert_eq!(status(&local.checks(DEFAULT), &check), ("critical", "b"));
    assert!(local.proxies().set_proxy_problem(&id(SIDECAR), None));
    assert!(!local.checks(DEFAULT).contains_key(&id(&check)));
}

#[tokio::test]
async fn exposed_checks_keep_their_ports_and_wake_only_their_proxy() {
    let dir = TestDir::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let local = open(&dir);
    let service = |name: &str, is_exposed: bool, checks: &[&str]| {
        let checks: Value = checks.iter().map(|name| hanging_check(name, &listener)).collect();
        let sidecar = json!({"Proxy": {"Expose": {"Checks": is_exposed}}});
        json!({"Name": name, "Checks": checks, "Connect": {"SidecarService": sidecar}})
    };
    register(&local, service("web", true, &["a", "b"])).await.unwrap();
    register(&local, service("other", false, &["c"])).await.unwrap();
    let port = |local: &Local, check| local.checks(DEFAULT)[&id(check)].exposed_port;
    assert_eq!(["a", "b", "c"].map(|check| port(&local, check)), [21_500, 21_501, 0]);

    let watches =
        [SIDECAR, "other-sidecar-proxy"].map(|proxy| local.proxies().watch_proxy(&id(proxy)));
    local.deregister_check(DEFAULT, "a").await.unwrap();
    assert_eq!(watches.map(|watch| watch.unwrap().changed.has_changed().is_err()), [true, false]);
    let local = restart(local, &dir).await;
    let paths = local.proxies().watch_proxy(&id(SIDECAR)).unwrap().exposed_checks;
    assert_eq!((paths.len(), &*paths[0].path, port(&local, "b")), (1, "/b", 21_501));
    local.deregister_service(DEFAULT, SIDECAR).await.unwrap();
    assert_eq!(port(&local, "b"), 0);
}
