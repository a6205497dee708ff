//! Reads on followers and on deposed leaders.

use model::{TxnOperation, txn::KvVerb};
use raft::rt;
use serde_json::json;

use super::*;
use crate::{
    Consistency::{Consistent, Default as DefaultMode, Stale},
    CreateSession, RenewSession,
};

#[tokio::test(start_paused = true)]
async fn lagging_follower_catches_up_unless_the_read_is_stale() {
    let cluster = TestCluster::start(3).await;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    let client = cluster.client(follower);
    for (value, consistency) in [(1, DefaultMode), (2, Consistent)] {
        cluster.network.cut(TestCluster::ip(leader), TestCluster::ip(follower));
        cluster.client(leader).command(ANONYMOUS, put("key", value)).await.unwrap();
        rt::sleep(SECOND / 5).await;
        let stale = get(&client, ANONYMOUS, "key", mode(Stale)).await.unwrap();
        assert!(flags(&stale) < Some(value) && stale.known_leader);
        assert!(!stale.last_contact.is_zero() && stale.at < stale.now);
        let txn = vec![TxnOperation::Kv(KvVerb::Get, entry("key", 0))];
        let (read, txn, ()) = tokio::join!(
            biased;
            get(&client, ANONYMOUS, "key", mode(consistency)),
            client.transact(ANONYMOUS, txn, consistency),
            async { cluster.network.heal() },
        );
        let (read, rows) = (read.unwrap(), txn.unwrap().unwrap().results);
        assert_eq!((flags(&read), read.last_contact), (Some(value), Duration::ZERO));
        assert!(matches!(&rows[..], [model::TxnResult::Kv(entry)] if entry.flags == value));
    }
    cluster.shutdown().await;
}

/// Covers cluster/C-2 and cluster/C-11.
#[tokio::test(start_paused = true)]
async fn isolated_leader_serves_only_stale_reads() {
    let cluster = TestCluster::start(3).await;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    let old = cluster.client(leader);
    old.command(ANONYMOUS, put("key", 1)).await.unwrap();
    let session = json!({"ID": "", "Node": TestCluster::name(leader), "TTL": "1h"});
    let id = old.operate(ANONYMOUS, CreateSession(from_json(session))).await.unwrap();
    let min_index = get(&old, ANONYMOUS, "key", mode(DefaultMode)).await.unwrap().index;

    cluster.isolate(leader);
    let blocking = ReadOptions { min_index, wait: 5 * SECOND, consistency: DefaultMode };
    let successor = cluster.client(follower);
    let (blocked, consistent, written) = tokio::join!(
        // Both start within the lease.
        get(&old, ANONYMOUS, "key", blocking),
        get(&old, ANONYMOUS, "key", mode(Consistent)),
        successor.command(ANONYMOUS, put("key", 2)),
    );
    written.unwrap();
    let default = get(&old, ANONYMOUS, "key", mode(DefaultMode)).await;
    for read in [blocked, consistent, default] {
        assert_eq!(read.unwrap_err(), RpcError::NoLeader);
    }
    let renewal = old.operate(ANONYMOUS, RenewSession { tenancy: Tenancy::default(), id });
    assert_eq!(renewal.await, Err(RpcError::NoLeader));

    let earlier = get(&old, ANONYMOUS, "key", mode(Stale)).await.unwrap();
    rt::sleep(SECOND).await;
    let later = get(&old, ANONYMOUS, "key", mode(Stale)).await.unwrap();
    assert_eq!((flags(&later), later.known_leader), (Some(1), false));
    assert!(later.last_contact > earlier.last_contact);
    old.prepare(&Caller::Recovery).await;
    old.identify(&Caller::Recovery).unwrap();
    cluster.shutdown().await;
}

/// Covers cluster/C-9.
#[tokio::test(start_paused = true)]
async fn server_that_never_heard_a_leader_rejects_stale_reads() {
    let mut cluster = TestCluster::new(|_| {});
    cluster.add_server(0, |_| {}).await;
    let client = cluster.client(0);
    assert_eq!(get(&client, ANONYMOUS, "key", mode(Stale)).await.unwrap_err(), RpcError::NoLeader);
    let query = query::KvGet { tenancy: Tenancy::default(), key: "key".into() };
    assert_eq!(client.query_stale(ANONYMOUS, &query), Err(RpcError::NoLeader));
    let saved =
        client.save_archive(ANONYMOUS, crate::SaveArchive { is_stale: true, consul: None }).await;
    assert_eq!(saved.unwrap_err(), RpcError::NoLeader);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn server_restarted_without_a_quorum_serves_stale_reads() {
    let disk = raft::SimulatedDisk::default();
    let mut cluster = TestCluster::start_with(2, move |options| {
        if options.node_name == TestCluster::name(0) {
            disk.mount(options.data_dir.insert("/simulated".into()).clone());
        }
    })
    .await;
    cluster.client(0).command(ANONYMOUS, put("key", 1)).await.unwrap();
    rt::sleep(SECOND).await;
    cluster.kill(1).await;
    cluster.kill(0).await;
    cluster.add_server(0, |_| {}).await;
    let client = cluster.client(0);
    let read = get(&client, ANONYMOUS, "key", mode(Stale)).await.unwrap();
    assert_eq!((flags(&read), read.known_leader), (Some(1), false));
    let read = get(&client, ANONYMOUS, "key", mode(DefaultMode)).await;
    assert_eq!(read.unwrap_err(), RpcError::NoLeader);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn blocking_queries_survive_an_election() {
    let mut cluster = TestCluster::start(3).await;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    let (first, second) = (cluster.client(followers[0]), cluster.client(followers[1]));
    first.command(ANONYMOUS, put("key", 1)).await.unwrap();
    let min_index = get(&first, ANONYMOUS, "key", mode(DefaultMode)).await.unwrap().index;
    let blocking = |consistency| ReadOptions { min_index, wait: 600 * SECOND, consistency };
    let election = async {
        rt::sleep(SECOND).await;
        cluster.kill(leader).await;
        first.command(ANONYMOUS, put("key", 2)).await.unwrap();
    };
    let (default, consistent, ()) = tokio::join!(
        get(&first, ANONYMOUS, "key", blocking(DefaultMode)),
        get(&second, ANONYMOUS, "key", blocking(Consistent)),
        election,
    );
    assert_eq!([default, consistent].map(|read| flags(&read.unwrap())), [Some(2); 2]);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn blocking_query_returns_no_lower_index_after_tombstones_are_reaped() {
    let cluster = TestCluster::start(1).await;
    let client = cluster.client(cluster.leader().await);
    let tenancy = Tenancy::default();
    let delete = Command::KvDelete { tenancy, key: "gone".into(), cas: None, recurse: false };
    for command in [put("key", 1), put("gone", 1), delete] {
        client.command(ANONYMOUS, command).await.unwrap();
    }
    let blocking = |min_index| ReadOptions { min_index, wait: SECOND, consistency: DefaultMode };
    let before = get(&client, ANONYMOUS, "key", mode(DefaultMode)).await.unwrap().index;
    assert_eq!(get(&client, ANONYMOUS, "key", blocking(before)).await.unwrap().index, before);
    cluster.replica(0).command(Command::ReapTombstones { index: u64::MAX }).await.unwrap();
    let after = get(&client, ANONYMOUS, "key", mode(DefaultMode)).await.unwrap().index;
    assert!(after > before);
    assert_eq!(get(&client, ANONYMOUS, "key", blocking(after)).await.unwrap().index, after);
    cluster.shutdown().await;
}
