//! Tests of configuration reloads.

use std::fs;

use crate::peering::start_with;

#[tokio::test(flavor = "multi_thread")]
async fn reload_applies_changed_service_files() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("services.json");
    let name = path.to_str().unwrap();
    fs::write(&path, "").unwrap();
    let agent = start_with("dc1", &["-grpc-port=-1", "-config-file", name]).await;
    for port in [1, 2] {
        let service = format!(r#"{{"service": {{"name": "web", "port": {port}}}}}"#);
        fs::write(&path, service).unwrap();
        agent.reload().await.unwrap();
        assert_eq!(agent.local().service("default", "web").unwrap().port, port);
    }
    fs::write(&path, "{").unwrap();
    assert!(agent.reload().await.is_err());
    assert_eq!(agent.local().service("default", "web").unwrap().port, 2);
    agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reload_does_not_partially_apply_partition_change() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("partition.json");
    fs::write(&path, "{}").unwrap();
    let name = path.to_str().unwrap();
    let agent = start_with("dc1", &["-grpc-port=-1", "-config-file", name]).await;
    fs::write(&path, r#"{"partition": "team", "service": {"name": "web"}}"#).unwrap();
    agent.reload().await.unwrap();
    let registered = agent.local().service("default", "web").unwrap().partition;
    assert_eq!(registered.as_ref(), agent.config().node.partition);
    agent.shutdown().await;
}
