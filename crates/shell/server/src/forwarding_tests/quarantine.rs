//! Requests at a server whose state differs from the majority's.

use model::{TxnOperation, comparison::ComparisonStatus, txn::KvVerb};
use raft::rt;

use super::*;
use crate::{
    CompareState,
    Consistency::{Consistent, Default as DefaultMode, Stale},
    FetchKeyring, SaveArchive,
    test_cluster::wait_for,
};

const STALE_SAVE: SaveArchive = SaveArchive { is_stale: true, consul: None };

/// Writes the flags 1 to the cluster, and 2 to the store of one server.
async fn plant(cluster: &TestCluster, number: u8) {
    cluster.client(number).command(&root(), put("key", 1)).await.unwrap();
    cluster.server(number).wait_ready().await.unwrap();
    cluster.server(number).comparisons().plant_difference(put("key", 2)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn quarantined_follower_refuses_every_read_until_it_is_repaired() {
    let cluster = TestCluster::start_with(3, with_acls).await;
    let root = &root();
    let follower = cluster.followers().await[0];
    let leader = cluster.client(cluster.leader().await);
    let client = cluster.client(follower);
    plant(&cluster, follower).await;
    let wrong = get(&client, root, "key", mode(Stale)).await.unwrap();
    assert_eq!(flags(&wrong), Some(2));
    let denied = leader.operate(ANONYMOUS, CompareState {}).await;
    assert!(matches!(denied, Err(RpcError::PermissionDenied(_))), "{denied:?}");

    let blocking = ReadOptions { min_index: wrong.index, wait: 600 * SECOND, consistency: Stale };
    let compare = async {
        let comparison = leader.operate(root, CompareState {}).await.unwrap();
        // Without the other servers there is no repair.
        cluster.isolate(follower);
        comparison.status
    };
    let start = rt::now();
    let (blocked, status) = tokio::join!(get(&client, root, "key", blocking), compare);
    assert!(status == ComparisonStatus::Different && rt::now() < start + SECOND);

    let txn = || vec![TxnOperation::Kv(KvVerb::Get, entry("key", 0))];
    let mut errors = vec![blocked.err(), client.identify(root).err()];
    errors.push(client.wait_ready().await.err());
    // The agent's own reads resolve no token.
    for caller in [root, &Caller::Agent] {
        for consistency in [Stale, DefaultMode, Consistent] {
            errors.push(get(&client, caller, "key", mode(consistency)).await.err());
            errors.push(client.transact(caller, txn(), consistency).await.err());
        }
        errors.push(client.query_stale(caller, &query::CaRootsGet).err());
        errors.push(client.save_archive(caller, STALE_SAVE).await.err());
    }
    for (position, error) in errors.iter().enumerate() {
        let names_cause =
            matches!(error, Some(RpcError::Unavailable(text)) if text.contains("differs"));
        assert!(names_cause, "read {position}: {error:?}");
    }

    // This agent knows one server, so `NoLeader` shows that it kept looking for another.
    let agent = client_agent(&cluster, follower);
    let keys = FetchKeyring { token: None, partition: "default".into(), revision: 0 };
    let errors = [
        agent.wait_ready().await.err(),
        agent.transact(root, txn(), Stale).await.err(),
        agent.save_archive(root, STALE_SAVE).await.err(),
        cluster.server(follower).fetch_keyring(keys).await.err(),
    ];
    assert!(errors.iter().all(|error| *error == Some(RpcError::NoLeader)), "{errors:?}");

    cluster.network.heal();
    wait_for("the repair", || (!cluster.server(follower).is_quarantined()).then_some(())).await;
    assert_eq!(flags(&get(&client, root, "key", mode(Stale)).await.unwrap()), Some(1));
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn write_at_a_quarantined_leader_is_held_for_its_successor() {
    let cluster = TestCluster::start_with(3, with_acls).await;
    let leader = cluster.leader().await;
    plant(&cluster, leader).await;
    cluster.server(leader).comparisons().compare().await.unwrap();
    assert!(cluster.server(leader).is_quarantined() && !cluster.replica(leader).holds_term());
    cluster.client(leader).command(&root(), put("key", 3)).await.unwrap();
    assert_ne!(cluster.leader().await, leader);
    cluster.shutdown().await;
}
