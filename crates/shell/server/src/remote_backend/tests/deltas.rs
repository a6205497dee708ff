//! Tests of results that a client agent patches.

use futures_util::TryStreamExt;
use mesh::plan::EndpointsQuery;
use model::{Scope, acl::Policy};
use state::{
    ServiceQuery,
    feed::InstanceSet,
    query::{PolicyGetByName, ServiceInstances},
};

use super::{
    acls::{self, settings, token_with_rules},
    discovery::{READ_ALL, commit, start_with_group},
    upstream::Fetched,
    *,
};
use crate::{
    AclObject, AnyQuery, RpcQuery, SetAclObject,
    forward::decode,
    read::{
        delta::Delta,
        message::Version,
        result::{Output, ResultState},
    },
};

const READ_PUBLIC: &str =
    r#"service "db" { policy = "read" } node_prefix "public" { policy = "read" }"#;

fn lookup(peer: &str) -> ServiceInstances {
    ServiceInstances(ServiceQuery {
        scope: Scope { peer: peer.into(), ..Scope::default() },
        namespace: "default".into(),
        name: "db".into(),
        connect: false,
        tags: vec!["v1".into()],
    })
}

/// Registers an instance. Those from 100 are on private nodes, and only the tag `v1` is looked up.
async fn register(cluster: &TestCluster, peer: &str, number: u16, tag: &str, status: &str) {
    let node = format!("{}-{number}", if number < 100 { "public" } else { "private" });
    let registration = json!({
        "scope": {"partition": "default", "peer": peer},
        "node": {"Node": node, "Address": "10.0.0.1", "PeerName": peer},
        "service": {"ID": "db", "Service": "db", "PeerName": peer, "Port": 8_000 + number, "Tags": [tag]},
        "checks": [{"Node": node, "CheckID": "up", "ServiceID": "db", "PeerName": peer, "Status": status}],
        "skip_node_update": false,
    });
    commit(cluster, json!({"Register": registration})).await;
}

async fn fill(cluster: &TestCluster, peer: &str, numbers: std::ops::Range<u16>) {
    for number in numbers {
        register(cluster, peer, number, "v1", "passing").await;
    }
    rt::sleep(SECOND).await;
}

/// Returns the numbers of applied and of rejected deltas.
fn deltas(client: &ClusterClient) -> [u64; 2] {
    let (_, readings) = client.remote_backend().upstream.metrics.read();
    ["client.rpc.delta", "client.rpc.delta_mismatch"].map(|name| {
        readings.iter().find(|it| it.series.name == name).map_or(0, |it| it.total.count())
    })
}

/// Waits until the held result is the leader's, and the subscription is renewed.
async fn converge(
    cluster: &TestCluster,
    client: &ClusterClient,
    caller: &Caller,
    query: AnyQuery<'_>,
) {
    let leader = cluster.client(cluster.leader().await);
    let expected = leader.query_any(caller, query, DEFAULT).await.unwrap().result;
    soon(async {
        while !client.query_stale_any(caller, query).unwrap().output().equals(expected.output()) {
            rt::sleep(SECOND / 100).await;
        }
    })
    .await;
    rt::sleep(SECOND / 10).await;
}

async fn request(client: &ClusterClient, target: &Target, known: Option<Version>) -> Fetched {
    client.remote_backend().upstream.read(target, Consistency::Default, known).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn one_changed_check_moves_at_most_two_kibibytes() {
    let (cluster, group) = start_with_group().await;
    fill(&cluster, "", 60..120).await;
    fill(&cluster, "west", 60..80).await;
    let (all, _) = token_with_rules(&cluster, "all", READ_ALL).await;
    let (public, _) = token_with_rules(&cluster, "public", READ_PUBLIC).await;
    let [local, imported] = ["", "west"].map(lookup);
    let endpoints = EndpointsQuery::Service {
        tenancy: Tenancy::default(),
        name: "db".into(),
        filter: "".into(),
        only_passing: false,
    };
    for (case, caller, peer, query) in [
        ("local", &all, "", local.erased()),
        ("filtered", &public, "", local.erased()),
        ("imported", &all, "west", imported.erased()),
        ("group", &all, "west", group.erased()),
        ("endpoints", &public, "", endpoints.erased()),
    ] {
        let client = client_with(&cluster, |options| options.acl = settings("extend-cache"));
        use_server(&client, cluster.leader().await);
        let first = client.fetch_stale_any(caller, query).await.unwrap();
        rt::sleep(SECOND).await;
        for status in ["critical", "passing"] {
            cluster.network.take_traffic(TestCluster::ip(CLIENT));
            register(&cluster, peer, 70, "v1", status).await;
            converge(&cluster, &client, caller, query).await;
            let bytes = cluster.network.take_traffic(TestCluster::ip(CLIENT));
            assert!(bytes <= 2_048, "{case}: {bytes} bytes");
        }
        assert_eq!(deltas(&client), [2, 0], "{case}");
        let last = client.query_stale_any(caller, query).unwrap();
        let [first, last] = [first, last].map(|result| result.state().derived.clone().unwrap());
        assert!(Arc::ptr_eq(&first, &last), "{case}: the DNS candidates outlast a change");
        client.shutdown().await;
    }
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_permission_change_replaces_the_result_of_an_open_subscription() {
    let cluster = acls::start().await;
    fill(&cluster, "", 92..102).await;
    let (caller, _) = token_with_rules(&cluster, "reader", READ_ALL).await;
    let client = client_with(&cluster, |options| options.acl = settings("extend-cache"));
    let query = lookup("");
    assert_eq!(client.fetch_stale(&caller, &query).await.unwrap().len(), 10);
    rt::sleep(SECOND).await;

    let leader = cluster.client(cluster.leader().await);
    let by_name = PolicyGetByName { tenancy: Tenancy::default(), name: "reader".into() };
    for (round, rules, visible) in [(0, READ_PUBLIC, 8), (1, READ_ALL, 10)] {
        let stored = leader.query_stale(&Caller::Server, &by_name).unwrap().unwrap();
        let policy = Arc::new(Policy { rules: rules.into(), ..Policy::clone(&stored) });
        leader.operate(&Caller::Server, SetAclObject(AclObject::Policy(policy))).await.unwrap();
        converge(&cluster, &client, &caller, query.erased()).await;
        assert_eq!(client.query_stale(&caller, &query).unwrap().len(), visible);
        assert_eq!(deltas(&client), [u64::from(round), 0], "the whole result is sent");

        register(&cluster, "", 92 + round, "v1", "critical").await;
        converge(&cluster, &client, &caller, query.erased()).await;
        assert_eq!(deltas(&client), [u64::from(round) + 1, 0], "deltas resume");
        let plain = client.query(&caller, &query.0, DEFAULT).await.unwrap();
        assert_eq!(client.query_stale(&caller, &query).unwrap().to_vec(), *plain.result.value());
    }
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_delta_reveals_no_hidden_instance() {
    let cluster = acls::start().await;
    let (all, _) = token_with_rules(&cluster, "all", READ_ALL).await;
    let (public, _) = token_with_rules(&cluster, "public", READ_PUBLIC).await;
    fill(&cluster, "", 0..4).await;
    let client = client_with(&cluster, |options| options.acl = settings("extend-cache"));
    let [all, public] = [all, public].map(|it| client.remote_backend().target(&it, &lookup("")));
    let mut known = request(&client, &public, None).await.meta.version;
    // A hidden instance is added, changed and removed.
    for (tag, status) in [("v1", "passing"), ("v1", "critical"), ("v2", "critical")] {
        register(&cluster, "", 100, tag, status).await;
        let reply = request(&client, &public, Some(known)).await;
        assert_eq!(decode::<Delta>(&reply.delta.unwrap().0).unwrap().row_count(), 0);
        assert_eq!(reply.meta.version.digest, known.digest);
        assert_eq!(reply.meta.filtered_by_acls, tag == "v1");
        known = reply.meta.version;
    }

    register(&cluster, "", 100, "v1", "passing").await;
    let privileged = request(&client, &all, None).await.meta.version;
    register(&cluster, "", 0, "v1", "critical").await;
    assert!(request(&client, &all, Some(privileged)).await.delta.is_some());
    assert!(request(&client, &public, Some(privileged)).await.delta.is_none());
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn only_a_recent_version_since_the_last_restore_is_patched() {
    let (cluster, client) = start().await;
    fill(&cluster, "", 0..4).await;
    let target = client.remote_backend().target(ANONYMOUS, &lookup(""));
    let is_whole = |reply: Fetched| reply.body.is_some() && reply.delta.is_none();
    let mut versions = Vec::new();
    for number in 4..24 {
        versions.push(request(&client, &target, None).await.meta.version);
        register(&cluster, "", number, "v1", "passing").await;
    }
    let recent = versions[17];
    assert!(!is_whole(request(&client, &target, Some(recent)).await));
    assert!(is_whole(request(&client, &target, Some(versions[0])).await));
    assert!(is_whole(request(&client, &target, Some(Version { digest: 1, ..recent })).await));
    let released = Target { accepts_delta: false, ..target.clone() };
    assert!(is_whole(request(&client, &released, Some(recent)).await));

    let saved = client
        .save_archive(ANONYMOUS, SaveArchive { is_stale: false, consul: None })
        .await
        .unwrap();
    let archive = saved.chunks.try_collect::<Vec<_>>().await.unwrap().concat();
    let upload = client.begin_restore(ANONYMOUS).await.unwrap().append(&archive).await.unwrap();
    client.finish_restore(ANONYMOUS, upload, RestoreOptions::default()).await.unwrap();
    assert!(is_whole(request(&client, &target, Some(recent)).await));
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_wrong_patch_is_counted_and_replaced_by_the_whole_result() {
    let (cluster, client) = start().await;
    fill(&cluster, "", 0..8).await;
    let query = lookup("");
    let mut rows = client.query(ANONYMOUS, &query, DEFAULT).await.unwrap().result.value().to_vec();
    rows.pop();
    let backend = client.remote_backend();
    let entry = backend.reads.find(&backend.target(ANONYMOUS, &query)).unwrap().unwrap();
    let damaged: Box<dyn Output> = Box::new(InstanceSet::from(rows));
    let result = damaged.into_result(ResultState::unshared(1));
    entry.accept(Snapshot { result, ..entry.latest().unwrap() });

    register(&cluster, "", 0, "v1", "critical").await;
    let read = client.query(ANONYMOUS, &query, DEFAULT).await.unwrap();
    let store = cluster.client(cluster.leader().await).backend().replica.store();
    assert_eq!(read.result.value().to_vec(), store.query(&query.0));
    assert_eq!(deltas(&client), [0, 1]);
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_quiet_subscription_still_gets_a_delta_and_an_empty_one_ends() {
    let cluster = TestCluster::start_with(1, |options| options.acl = settings("deny")).await;
    fill(&cluster, "", 0..4).await;
    let (caller, _) = token_with_rules(&cluster, "all", READ_ALL).await;
    let client = client_with(&cluster, |options| options.acl = settings("extend-cache"));
    let query = lookup("");
    let empty = ServiceInstances(ServiceQuery { tags: vec!["v0".into()], ..lookup("").0 });
    client.fetch_stale(&caller, &query).await.unwrap();
    client.fetch_stale(&caller, &empty).await.unwrap();
    assert_eq!(cached(&client, "agent_results"), 2);

    rt::sleep(IDLE_TTL / 2).await;
    assert_eq!(cached(&client, "agent_results"), 1, "the empty list was read only once");
    rt::sleep(3 * IDLE_TTL).await;
    assert_eq!(cached(&client, "agent_results"), 1);
    let histories = cluster.server(0).options().metrics.cache_sizes()["histories"].entries;
    assert_eq!(histories, 2, "the list has one history with the token's rules, and one without");
    register(&cluster, "", 0, "v1", "critical").await;
    converge(&cluster, &client, &caller, query.erased()).await;
    assert_eq!(deltas(&client), [1, 0]);
    client.shutdown().await;
    cluster.shutdown().await;
}
