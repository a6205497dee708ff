//! Tests configured watches on a running agent.

use std::{fs, path::Path, time::Duration};

use product_tests::poll::WAIT_TIMEOUT;
use tokio::time::{Instant, interval};

use crate::cluster::Cluster;

/// Waits until `file` has at least `count` lines, and returns them.
async fn wait_for_lines(file: &Path, count: usize) -> Vec<String> {
    let (deadline, mut ticker) =
        (Instant::now() + WAIT_TIMEOUT, interval(Duration::from_millis(10)));
    loop {
        ticker.tick().await;
        let text = fs::read_to_string(file).unwrap_or_default();
        if text.lines().count() >= count {
            return text.lines().map(str::to_owned).collect();
        }
        assert!(
            Instant::now() < deadline,
            "timed out waiting for lines in {}: {text:?}",
            file.display()
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn key_watch_invokes_handler_and_reload_replaces_it() {
    let dir = tempfile::tempdir().unwrap();
    let (file, record) = (dir.path().join("watches.hcl"), dir.path().join("record"));
    let write = |key: &str| {
        let program = format!("cat >> {}", record.display());
        let args = format!("args = [\"/bin/sh\", \"-c\", {program:?}]");
        let watch = format!("watches = [{{ type = \"key\" key = {key:?} {args} }}]");
        fs::write(&file, watch).unwrap();
    };
    write("a/../b c");
    let cluster = Cluster::from_file(&file).await;
    cluster.agent.spawn(agent::watches::run(
        cluster.agent.clone(),
        std::sync::Arc::new(cluster.api.clone()),
    ));
    assert_eq!(wait_for_lines(&record, 1).await, ["null"]);
    cluster.put("/v1/kv/a%2F%2E%2E%2Fb%20c", "1").await;
    let output = wait_for_lines(&record, 2).await;
    assert!(output[1].contains(r#""Key":"a/../b c""#) && output[1].contains(r#""Value":"MQ==""#));

    write("other");
    cluster.agent.reload().await.unwrap();
    assert_eq!(wait_for_lines(&record, 3).await[2], "null");
    cluster.put("/v1/kv/a%2F%2E%2E%2Fb%20c", "2").await;
    cluster.put("/v1/kv/other", "3").await;
    let output = wait_for_lines(&record, 4).await;
    assert!(output[3].contains(r#""Key":"other""#), "{output:?}");
    cluster.agent.shutdown().await;
}
