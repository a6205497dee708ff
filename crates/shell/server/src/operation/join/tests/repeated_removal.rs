//! Tests the result of removing a host that already has a record.

use model::join::RemovalKind;

use super::*;

#[tokio::test]
async fn removal_of_a_host_that_has_left_raises_its_record_once() {
    let it = Fixture::start().await;
    it.grant(&request(&it.token(json!({})).await, "a")).await;
    let leave = RemoveHost {
        partition: "default".into(),
        node: "a".into(),
        kind: RemovalKind::Left,
        ..RemoveHost::default()
    };
    let left = it.server.cluster().operate(&Caller::Server, leave).await.unwrap();
    assert!(left.found && !left.raised, "{left:?}");
    let removed = it.remove("a").await;
    assert!(!removed.found && removed.raised, "{removed:?}");
    assert!(!it.remove("a").await.raised);
    it.server.shutdown().await;
}
