//! Tests of a client agent with three servers, on virtual time.

mod acls;
mod busy_writer;
mod deltas;
mod discovery;
mod indexes;
mod limits;

use model::{KvEntry, Namespace, Partition, member::MemberStatus};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use state::query::{KvGet, KvList};

use super::*;
use crate::{
    ClusterClient, QueryResult,
    bounded_cache::IDLE_TTL,
    forward::Route,
    test_cluster::{TestCluster, wait_for},
};

const ANONYMOUS: &Caller = &Caller::ANONYMOUS;
const SECOND: Duration = Duration::from_secs(1);
/// Number of the client agent.
const CLIENT: u8 = 9;
const DEFAULT: ReadOptions =
    ReadOptions { consistency: Consistency::Default, ..ReadOptions::STALE };

type Read = QueryResult<Option<Arc<KvEntry>>>;

fn client_with(cluster: &TestCluster, adjust: impl FnOnce(&mut ClientOptions)) -> ClusterClient {
    let mut options = ClientOptions {
        links: cluster.links(CLIENT, false),
        node_name: TestCluster::name(CLIENT),
        datacenter: "dc1".into(),
        acl: Default::default(),
        token_ttl: 30 * SECOND,
        rpc_hold_timeout: 7 * SECOND,
        limits: RpcLimits::default(),
        metrics: Arc::default(),
    };
    adjust(&mut options);
    ClusterClient::remote(options)
}

async fn start() -> (TestCluster, ClusterClient) {
    let cluster = TestCluster::start(3).await;
    let client = client_with(&cluster, |_| {});
    (cluster, client)
}

fn in_use(client: &ClusterClient) -> u8 {
    let address = client.remote_backend().upstream.servers.target().unwrap();
    (0..CLIENT).find(|number| TestCluster::address(*number) == address).unwrap()
}

fn use_server(client: &ClusterClient, number: u8) {
    client.remote_backend().upstream.servers.prefer(TestCluster::address(number));
}

fn report_servers(cluster: &TestCluster, status: MemberStatus) {
    (0..3).for_each(|number| cluster.gossip.set_status(&TestCluster::name(number), status));
}

/// Returns the number of entries in one of the agent's caches.
fn cached(client: &ClusterClient, cache: &str) -> usize {
    client.remote_backend().upstream.metrics.cache_sizes()[cache].entries
}

fn from_json<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn put_command(key: &str, flags: u64) -> Command {
    Command::KvPut { entry: from_json(json!({"Key": key, "Flags": flags})), cas: None }
}

async fn put_at_leader(cluster: &TestCluster, key: &str, flags: u64) {
    let leader = cluster.client(cluster.leader().await);
    leader.command(&Caller::Server, put_command(key, flags)).await.unwrap();
}

fn key(key: &str) -> KvGet {
    KvGet { tenancy: Tenancy::default(), key: key.into() }
}

fn flags(read: &Read) -> Option<u64> {
    read.result.value().as_ref().map(|entry| entry.flags)
}

fn block(
    client: &ClusterClient,
    caller: &Caller,
    name: &str,
    min_index: u64,
) -> rt::Task<Result<Read, RpcError>> {
    let (client, caller, query) = (client.clone(), caller.clone(), key(name));
    let options = ReadOptions { min_index, wait: 3_600 * SECOND, ..DEFAULT };
    rt::spawn(async move { client.query(&caller, &query, options).await })
}

/// Awaits a future that must not depend on a long timeout.
async fn soon<T>(future: impl Future<Output = T>) -> T {
    rt::timeout_at(rt::now() + 30 * SECOND, future).await.expect("the wait has ended")
}

#[tokio::test(start_paused = true)]
async fn held_result_is_not_older_than_a_read_that_began_before_it_was_cached() {
    let (cluster, client) = start().await;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    use_server(&client, follower);
    let query = key("k");
    client.query(ANONYMOUS, &query, DEFAULT).await.unwrap();
    cluster.network.cut(TestCluster::ip(leader), TestCluster::ip(follower));
    put_at_leader(&cluster, "k", 1).await;
    let (default, stale) = tokio::join!(biased; client.query(ANONYMOUS, &query, DEFAULT), async {
        let stale = client.query(ANONYMOUS, &query, ReadOptions::STALE).await;
        cluster.network.heal();
        stale
    });
    assert_eq!([stale, default].map(|read| flags(&read.unwrap())), [None, Some(1)]);

    cluster.isolate(CLIENT);
    let held = client.query(ANONYMOUS, &query, ReadOptions::STALE).await.unwrap();
    assert_eq!(flags(&held), Some(1));
    client.shutdown().await;
    cluster.shutdown().await;
}

/// Covers cluster/C-24.
#[tokio::test(start_paused = true)]
async fn blocked_readers_share_a_request_and_survive_the_loss_of_each_server() {
    let (cluster, client) = start().await;
    for lost in 0..3 {
        put_at_leader(&cluster, "k", 0).await;
        use_server(&client, lost);
        let index = client.query(ANONYMOUS, &key("k"), DEFAULT).await.unwrap().index;
        let readers: Vec<_> = (0..100).map(|_| block(&client, ANONYMOUS, "k", index)).collect();
        rt::sleep(SECOND).await;
        assert_eq!((0..3).map(|n| cluster.server(n).blocked_readers()).sum::<u64>(), 1);

        cluster.isolate(lost);
        cluster.network.cut(TestCluster::ip(lost), TestCluster::ip(CLIENT));
        rt::sleep(20 * SECOND).await;
        assert!(readers.iter().all(|reader| !reader.is_finished()));
        assert_eq!(cluster.server(in_use(&client)).blocked_readers(), 1);
        client.command(ANONYMOUS, put_command("k", 7)).await.unwrap();
        for reader in readers {
            let read = soon(reader).await.unwrap().unwrap();
            assert_eq!((flags(&read), read.index > index), (Some(7), true));
        }
        cluster.network.heal();
        rt::sleep(10 * SECOND).await;
        assert!((0..3).all(|number| cluster.server(number).blocked_readers() == 0));
    }
    client.shutdown().await;
    cluster.shutdown().await;
}

/// Covers cluster/C-13.
#[tokio::test(start_paused = true)]
async fn a_second_server_is_asked_before_a_silent_connection_is_given_up() {
    let (cluster, client) = start().await;
    put_at_leader(&cluster, "k", 1).await;
    for (follower, is_write) in cluster.followers().await.into_iter().zip([false, true]) {
        use_server(&client, follower);
        client.query(ANONYMOUS, &key("k"), DEFAULT).await.unwrap();
        cluster.network.cut(TestCluster::ip(follower), TestCluster::ip(CLIENT));
        let request = async {
            if is_write {
                // It reaches the leader twice, and would fail if it were applied twice.
                let create =
                    Command::KvPut { entry: from_json(json!({"Key": "new"})), cas: Some(0) };
                client.command(ANONYMOUS, create).await.unwrap().is_success()
            } else {
                flags(&client.query(ANONYMOUS, &key("k"), DEFAULT).await.unwrap()) == Some(1)
            }
        };
        assert!(rt::timeout_at(rt::now() + 2 * SECOND, request).await.unwrap());
        assert_ne!(in_use(&client), follower);
        cluster.network.heal();
    }
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_server_that_is_cut_off_neither_holds_readers_nor_lowers_indexes() {
    let (cluster, client) = start().await;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    use_server(&client, follower);
    put_at_leader(&cluster, "k", 1).await;
    let index = client.query(ANONYMOUS, &key("k"), DEFAULT).await.unwrap().index;
    let reader = block(&client, ANONYMOUS, "k", index);
    rt::sleep(SECOND).await;
    cluster.isolate(follower);
    put_at_leader(&cluster, "k", 2).await;
    assert_eq!(flags(&soon(reader).await.unwrap().unwrap()), Some(2));

    use_server(&client, leader);
    client.command(ANONYMOUS, put_command("other", 3)).await.unwrap();
    use_server(&client, follower);
    let read = client.query(ANONYMOUS, &key("other"), ReadOptions::STALE).await.unwrap();
    assert_eq!(flags(&read), Some(3));
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_write_without_a_connection_is_reported_as_not_sent() {
    let cluster = TestCluster::start(3).await;
    cluster.isolate(CLIENT);
    let client = client_with(&cluster, |_| {});
    // Other requests change the server while the write is connecting.
    let rotate = async {
        rt::sleep(SECOND).await;
        client.remote_backend().upstream.servers.failed(&TestCluster::address(in_use(&client)));
    };
    let error = tokio::join!(client.command(ANONYMOUS, put_command("k", 1)), rotate).0.unwrap_err();
    assert!(error.is_retry_safe(), "{error}");
    assert!(error.to_string().starts_with("the write was not sent: "), "{error}");
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_server_with_a_full_disk_does_not_hold_readers() {
    let disks: Vec<_> = (0..3).map(|_| raft::SimulatedDisk::default()).collect();
    let data_dir = |name: &str| std::path::Path::new("/simulated").join(name);
    let mounted = disks.clone();
    let cluster = TestCluster::start_with(3, move |options| {
        let number = (0..3).position(|number| TestCluster::name(number) == options.node_name);
        mounted[number.unwrap()].mount(data_dir(&options.node_name));
        options.data_dir = Some(data_dir(&options.node_name));
    })
    .await;
    let (client, follower) = (client_with(&cluster, |_| {}), cluster.followers().await[0]);
    use_server(&client, follower);
    put_at_leader(&cluster, "k", 1).await;
    let index = client.query(ANONYMOUS, &key("k"), DEFAULT).await.unwrap().index;
    let reader = block(&client, ANONYMOUS, "k", index);
    rt::sleep(SECOND).await;
    assert_eq!(in_use(&client), follower);
    disks[usize::from(follower)].set_full();
    put_at_leader(&cluster, "k", 2).await;
    assert_eq!(flags(&soon(reader).await.unwrap().unwrap()), Some(2));
    disks[usize::from(follower)].free_space();
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn stale_reads_work_without_a_quorum_at_a_server_that_lags() {
    let (mut cluster, client) = start().await;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    put_at_leader(&cluster, "old", 1).await;
    rt::sleep(SECOND).await;
    cluster.isolate(followers[0]);
    use_server(&client, leader);
    client.command(ANONYMOUS, put_command("new", 2)).await.unwrap();
    let before = client.query(ANONYMOUS, &key("new"), ReadOptions::STALE).await.unwrap();
    cluster.kill(leader).await;
    cluster.kill(followers[1]).await;
    rt::sleep(5 * SECOND).await;
    let read = client.query(ANONYMOUS, &key("old"), ReadOptions::STALE).await.unwrap();
    assert_eq!((flags(&read), read.known_leader), (Some(1), false));
    let after = client.query(ANONYMOUS, &key("new"), ReadOptions::STALE).await.unwrap();
    assert_eq!((flags(&after), after.index), (Some(2), before.index));
    assert!(!after.known_leader);
    let read = client.query(ANONYMOUS, &key("old"), DEFAULT).await;
    assert_eq!(read.unwrap_err(), RpcError::NoLeader);
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn stale_read_at_a_lagging_server_is_not_older_than_an_earlier_default_read() {
    let (mut cluster, client) = start().await;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    rt::sleep(SECOND).await;
    cluster.isolate(followers[0]);
    use_server(&client, leader);
    put_at_leader(&cluster, "k", 1).await;
    let before = client.query(ANONYMOUS, &key("k"), DEFAULT).await.unwrap();
    cluster.kill(leader).await;
    cluster.kill(followers[1]).await;
    rt::sleep(5 * SECOND).await;
    let after = client.query(ANONYMOUS, &key("k"), ReadOptions::STALE).await.unwrap();
    assert_eq!((flags(&after), after.index), (Some(1), before.index));
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn an_unchanged_result_is_reused_and_a_change_is_announced() {
    let (cluster, client) = start().await;
    put_at_leader(&cluster, "a", 1).await;
    let list = KvList { tenancy: Tenancy::default(), prefix: "".into() };
    (0..3).for_each(|number| cluster.client(number).serve_pages::<KvList>());
    let read = async || client.query_page(ANONYMOUS, &list, DEFAULT).await.unwrap().result;
    let first = read().await;
    client.remote_backend().upstream.servers.failed(&TestCluster::address(in_use(&client)));
    assert!(Arc::ptr_eq(&first, &read().await));

    let entry = client
        .remote_backend()
        .reads
        .entry(client.remote_backend().target(ANONYMOUS, &list), list.decoder())
        .unwrap();
    let upstream = &client.remote_backend().upstream;
    let full = upstream.read(&entry.target, Consistency::Default, None).await.unwrap();
    let again = upstream.read(&entry.target, Consistency::Default, Some(full.meta.version)).await;
    assert!(full.body.is_some() && again.unwrap().body.is_none());

    for number in 0..3 {
        use_server(&client, number);
        assert!(rt::timeout_at(rt::now() + SECOND, first.changed()).await.is_err());
    }
    put_at_leader(&cluster, "b", 2).await;
    soon(first.changed()).await;
    assert_eq!(read().await.value().len(), 2);
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn held_results_follow_changes_and_outlast_the_servers() {
    // A single server sends no heartbeats, which makes the long waits cheap.
    let cluster = TestCluster::start(1).await;
    let client = client_with(&cluster, |_| {});
    let held = || client.query_stale(ANONYMOUS, &key("k")).map(|row| row.map(|row| row.flags));
    assert_eq!(held(), Err(RpcError::NotCached));
    assert_eq!(client.fetch_stale(ANONYMOUS, &key("k")).await, Ok(None));
    put_at_leader(&cluster, "k", 1).await;
    wait_for("the held result", || (held() == Ok(Some(1))).then_some(())).await;
    for number in 2..10 {
        client.command(ANONYMOUS, put_command("k", number)).await.unwrap();
        let read = client.query(ANONYMOUS, &key("k"), ReadOptions::STALE).await.unwrap();
        assert_eq!(flags(&read), Some(number), "a stale read includes the agent's own writes");
    }

    report_servers(&cluster, MemberStatus::Failed);
    rt::sleep(100 * SECOND).await;
    let read = client.query(ANONYMOUS, &key("k"), ReadOptions::STALE).await.unwrap();
    assert_eq!((held(), flags(&read), read.known_leader), (Ok(Some(9)), Some(9), false));
    assert!(read.last_contact >= 99 * SECOND);
    for (name, options) in [("k", DEFAULT), ("other", ReadOptions::STALE)] {
        let error = client.query(ANONYMOUS, &key(name), options).await.unwrap_err();
        assert_eq!(error.to_string(), "No known Consul servers");
    }
    assert_eq!(client.command(ANONYMOUS, put_command("k", 0)).await, Err(RpcError::NoServers));

    put_at_leader(&cluster, "k", 10).await;
    report_servers(&cluster, MemberStatus::Alive);
    wait_for("the held result", || (held() == Ok(Some(10))).then_some(())).await;
    rt::sleep(LOOKUP_HOLD + 10 * SECOND).await;
    assert_eq!(held(), Err(RpcError::NotCached), "an unused subscription ends");
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn only_the_latest_dormant_results_stay_subscribed() {
    let cluster = TestCluster::start(1).await;
    let client = client_with(&cluster, |_| {});
    for number in 0..cache::MAX_DORMANT + 10 {
        client.fetch_stale(ANONYMOUS, &key(&number.to_string())).await.unwrap();
        rt::sleep(SECOND / 100).await;
    }
    rt::sleep(IDLE_TTL + 2 * SWEEP_INTERVAL).await;
    assert_eq!(cached(&client, "agent_results"), cache::MAX_DORMANT);
    assert_eq!(client.query_stale(ANONYMOUS, &key("9")), Err(RpcError::NotCached));
    assert_eq!(client.query_stale(ANONYMOUS, &key("10")), Ok(None));
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn follows_partitions_and_namespaces() {
    let (cluster, client) = start().await;
    let team = Tenancy { partition: "ops".into(), namespace: "team".into() };
    assert!(client.has_namespace(&team) && !client.knows_tenancy(&team), "nothing is known yet");
    client.refresh_tenancies().await;
    assert!(!client.has_partition("ops") && !client.has_namespace(&team));
    let partition: Partition = from_json(json!({"Name": "ops"}));
    client.command(ANONYMOUS, Command::PartitionPut { partition, create: true }).await.unwrap();
    assert_eq!(client.require_partition("ops"), Ok(()));
    let namespace: Namespace = from_json(json!({"Name": "team", "Partition": "ops"}));
    let leader = cluster.client(cluster.leader().await);
    leader.command(ANONYMOUS, Command::NamespacePut { namespace, create: true }).await.unwrap();
    wait_for("the namespace", || client.knows_tenancy(&team).then_some(())).await;
    assert_eq!(client.known_status().leader, leader.known_status().leader);
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn server_observes_no_tenancy_until_it_has_caught_up() {
    let (mut cluster, client) = start().await;
    let history = |it: &ClusterClient| it.tenancy_version(&Tenancy::default()).map(|it| it.history);
    cluster.isolate(3);
    cluster.add_server(3, |_| {}).await;
    let added = cluster.client(3);
    assert_eq!(history(&added), None);
    cluster.network.heal();
    let seen = wait_for("the history", || history(&added)).await;
    client.refresh_tenancies().await;
    assert_eq!(history(&client), Some(seen));
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn enforces_the_rate_limit_and_the_timeout() {
    let (cluster, client) = start().await;
    client.reload_limits(RpcLimits { rate: Some(0.1), max_burst: 2, timeout: SECOND });
    client.command(ANONYMOUS, put_command("k", 1)).await.unwrap();
    client.query(ANONYMOUS, &key("k"), DEFAULT).await.unwrap();
    let limited = client.query(ANONYMOUS, &key("k"), DEFAULT).await;
    assert_eq!(limited.unwrap_err(), RpcError::RpcRateExceeded);
    rt::sleep(10 * SECOND).await;
    cluster.isolate(CLIENT);
    let error = client.query(ANONYMOUS, &key("k"), DEFAULT).await.unwrap_err();
    assert!(error.to_string().contains("limits.rpc_client_timeout"), "{error}");
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn the_periodic_choice_of_server_spreads_over_those_that_answer() {
    let (cluster, client) = start().await;
    let mut used = std::collections::BTreeSet::new();
    for _ in 0..40 {
        used.insert(in_use(&client));
        client.remote_backend().upstream.rebalance().await;
    }
    assert_eq!(used.len(), 3);
    let silent = cluster.followers().await[0];
    cluster.network.cut(TestCluster::ip(silent), TestCluster::ip(CLIENT));
    for _ in 0..5 {
        client.remote_backend().upstream.rebalance().await;
        assert_ne!(in_use(&client), silent);
    }
    client.shutdown().await;
    cluster.shutdown().await;
}
