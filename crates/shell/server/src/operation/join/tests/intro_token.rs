//! Tests that `auto_config` does not admit a removed node again.

use model::join::RemovalKind;

use super::*;
use crate::operation::auto_config::check_not_removed;

async fn register(it: &Fixture, node: &str) {
    it.apply(json!({"Register": {
        "scope": {"partition": "default", "peer": ""},
        "node": {"Node": node, "Address": "10.0.0.1"},
        "service": {"ID": "web", "Service": "web"}, "skip_node_update": true, "checks": [],
    }}))
    .await;
}

#[tokio::test]
async fn removed_name_is_refused_until_it_is_registered_again() {
    let it = Fixture::start().await;
    let check =
        |partition: &str, node: &str| check_not_removed(&it.replica.store(), partition, node);
    register(&it, "a").await;
    assert_eq!((check("default", "a"), check("default", "new")), (Ok(()), Ok(())));
    it.remove("a").await;
    for (partition, node) in [("default", "a"), ("Default", "A")] {
        assert!(check(partition, node).unwrap_err().contains("was removed"));
    }
    register(&it, "a").await;
    assert_eq!(check("default", "a"), Ok(()));

    let token = it.token(json!({"Uses": 2})).await;
    it.remove("a").await;
    it.grant(&request(&token, "a")).await;
    register(&it, "a").await;
    assert!(check("default", "a").is_err(), "the name belongs to a joined host");

    it.grant(&request(&token, "b")).await;
    let (partition, node) = ("default".into(), "b".into());
    let leave = RemoveHost { partition, node, kind: RemovalKind::Left, ..RemoveHost::default() };
    let left = it.server.cluster().operate(&Caller::Server, leave).await.unwrap();
    assert!(left.record.is_some());
    assert_eq!(check("default", "b"), Ok(()));
    it.server.shutdown().await;
}
