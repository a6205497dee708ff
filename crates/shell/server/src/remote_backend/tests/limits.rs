//! The limits that servers put on read requests.

use state::query::NodeServices;

use super::*;
use crate::read::rpc_query::{MAX_BATCH_QUERIES, MAX_READ_BYTES};

#[tokio::test(start_paused = true)]
async fn server_rejects_oversized_reads_and_batches() {
    let (cluster, client) = start().await;
    let batch = |node: &str, count: usize| {
        let scope = model::Scope::default();
        vec![NodeServices { scope, namespace: "default".into(), node: node.into() }; count]
    };
    client.query(ANONYMOUS, &batch("node-0", MAX_BATCH_QUERIES), DEFAULT).await.unwrap();
    let result = client.query(ANONYMOUS, &batch("node-0", MAX_BATCH_QUERIES + 1), DEFAULT).await;
    assert!(matches!(result, Err(RpcError::TooLarge(_))));
    let oversized = batch(&"n".repeat(MAX_READ_BYTES), 1);
    assert!(client.query(ANONYMOUS, &oversized, DEFAULT).await.is_err());
    cluster.shutdown().await;
}
