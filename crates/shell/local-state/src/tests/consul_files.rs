//! Tests of data directories in the states that Consul leaves behind.

use super::*;

const DEFAULT_CHECKS: [&str; 2] = ["service:web-sidecar-proxy:1", "service:web-sidecar-proxy:2"];

/// Returns a directory with a sidecar whose default checks have no files, as after Consul's reload.
async fn reloaded_by_consul(other_check: Option<Value>) -> TestDir {
    let dir = TestDir::new();
    let local = open(&dir);
    let sidecar = json!({"SidecarService": {"Port": 1}});
    register(&local, json!({"Name": "web", "Port": 80, "Connect": sidecar})).await.unwrap();
    if let Some(check) = other_check {
        register_check(&local, check).await.unwrap();
    }
    for id in DEFAULT_CHECKS {
        fs::remove_file(stored_path(&dir, "checks", DEFAULT, id)).unwrap();
    }
    dir
}

fn edit(path: &std::path::Path, change: impl FnOnce(&mut Value)) {
    let mut file: Value = serde_json::from_slice(&fs::read(path).unwrap()).unwrap();
    change(&mut file);
    fs::write(path, file.to_string()).unwrap();
}

#[tokio::test]
async fn sidecar_without_checks_gets_the_default_ones() {
    let dir = reloaded_by_consul(None).await;
    let checks = open(&dir).checks(DEFAULT);
    assert_eq!(ids(&checks), DEFAULT_CHECKS);
    assert_eq!(status(&checks, DEFAULT_CHECKS[0]).0, "critical");
}

#[tokio::test]
async fn sidecar_with_another_check_gets_the_default_ones_only_after_consul() {
    let own = json!({"Name": "own", "TTL": "1m", "ServiceID": "web-sidecar-proxy"});
    let dir = reloaded_by_consul(Some(own)).await;
    assert_eq!(ids(&open(&dir).checks(DEFAULT)), ["own"]);
    fs::create_dir_all(dir.path().join("serf")).unwrap();
    fs::write(dir.path().join("serf/local.snapshot"), "").unwrap();
    for start in ["first", "second"] {
        let checks = open(&dir).checks(DEFAULT);
        assert_eq!(ids(&checks), ["own", DEFAULT_CHECKS[0], DEFAULT_CHECKS[1]], "{start}");
    }
}

#[tokio::test]
async fn keeps_a_service_with_an_invalid_port_and_a_check_that_cannot_run() {
    let dir = TestDir::new();
    let check = json!({"TTL": "1m", "Status": "passing"});
    register(&open(&dir), json!({"Name": "web", "Port": 80, "Check": check})).await.unwrap();
    edit(&stored_path(&dir, "services", DEFAULT, "web"), |it| it["Service"]["Port"] = json!(-1));
    edit(&stored_path(&dir, "checks", DEFAULT, "service:web"), |it| {
        it["ChkType"]["TTL"] = json!("soon");
    });
    let local = open(&dir);
    assert_eq!(local.services(DEFAULT)[&ScopedId::in_default_namespace("web")].port, 0);
    let check = &local.checks(DEFAULT)[&ScopedId::in_default_namespace("service:web")];
    assert_eq!(check.status, CheckStatus::Critical);
    assert!(check.notes.starts_with("This check cannot run"), "{}", check.notes);
}
