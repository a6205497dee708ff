//! Tests that token resolution is not starved by continuous writes.

use model::{Caller, Secret};
use product_tests::poll::WAIT_TIMEOUT;
use serde_json::json;
use tokio::{task::spawn_blocking, time::timeout};

use super::{apply_command, start_default_deny};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resolves_large_token_under_continuous_writes() {
    let rule = |number| format!("service \"web-{number}\" {{ policy = \"read\" }}\n");
    let agent = start_default_deny(&(0..5_000).map(rule).collect::<String>()).await;
    let writing = async {
        for flags in 0_u64.. {
            let entry = json!({"Key": "busy", "Flags": flags});
            apply_command(&agent, json!({"KvPut": {"entry": entry, "cas": null}})).await;
        }
    };
    let (client, caller) =
        (agent.cluster().clone(), Caller::Client(Some(Secret::new("right".into()))));
    let resolving = spawn_blocking(move || client.identify(&caller));
    tokio::select! {
        () = writing => panic!("the write loop ended unexpectedly"),
        found = timeout(WAIT_TIMEOUT, resolving) => {
            assert!(found.unwrap().unwrap().unwrap().token().is_some());
        }
    }
    agent.shutdown().await;
}
