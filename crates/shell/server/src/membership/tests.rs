//! Tests of whole servers that form a cluster and change its members, in virtual time.

use std::time::Duration;

use model::{
    Caller, Tenancy,
    member::{CLIENT_ROLE, Member, MemberStatus, tag},
};
use raft::rt;
use serde_json::json;
use state::AgentNode;

use crate::{
    Bootstrap, CreateSession, RemoveServer, RenewSession, RpcError, TransferLeadership,
    membership::quorum_check::confirm_quorum,
    test_cluster::{TestCluster, wait_for},
};

const OPERATOR: &Caller = &Caller::Client(None);
const MINUTE: Duration = Duration::from_secs(60);
/// Time in which autopilot carries out any change that is due; longer than the stabilization time.
const SETTLE: Duration = Duration::from_secs(15);

/// Returns the leader's configuration as agent numbers, with a `?` after each learner.
async fn configuration(cluster: &TestCluster) -> String {
    let servers = cluster.server(cluster.leader().await).local_status().cluster.servers;
    let entry = |server: &crate::ServerStatus| {
        format!("{}{}", &server.node["node-".len()..], if server.is_voter { "" } else { "?" })
    };
    servers.iter().map(entry).collect::<Vec<_>>().join(" ")
}

async fn wait_for_configuration(cluster: &TestCluster, expected: &str) {
    let deadline = rt::now() + MINUTE;
    while configuration(cluster).await != expected && rt::now() < deadline {
        rt::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(configuration(cluster).await, expected);
}

async fn fail(cluster: &mut TestCluster, number: u8) {
    cluster.kill(number).await;
    cluster.gossip.set_status(&TestCluster::name(number), MemberStatus::Failed);
}

async fn catalog_row(cluster: &TestCluster, name: &str) -> Option<AgentNode> {
    cluster.server(cluster.leader().await).store().agent_node("default", name)
}

async fn serf_health(cluster: &TestCluster, name: &str) -> Option<String> {
    Some(catalog_row(cluster, name).await?.serf_health?.status.to_string())
}

fn client_member(name: &str, number: u8) -> Member {
    let id = TestCluster::node_id(number);
    let tags = [(tag::ROLE, CLIENT_ROLE), (tag::DATACENTER, "dc1"), (tag::NODE_ID, &id)];
    Member {
        name: name.into(),
        address: (TestCluster::ip(number), 8301).into(),
        tags: tags.map(|(name, value)| (name.into(), value.into())).into(),
        status: MemberStatus::Alive,
        versions: [0; 6],
    }
}

#[tokio::test(start_paused = true)]
async fn bootstrap_waits_for_every_known_server_and_later_servers_join_as_learners() {
    let mut cluster = TestCluster::new(|options| options.bootstrap = Bootstrap::Expect(3));
    for number in 0..4 {
        cluster.add_server(number, |_| {}).await;
        if number == 1 {
            rt::sleep(SETTLE).await;
        }
    }
    cluster.isolate(3);
    rt::sleep(SETTLE).await;
    for number in 0..4 {
        assert_eq!(cluster.server(number).local_status().cluster.servers, []);
    }
    cluster.network.heal();
    wait_for_configuration(&cluster, "0 1 2 3").await;

    cluster.add_server(4, |_| {}).await;
    cluster.add_server(5, |options| options.read_replica = true).await;
    cluster.add_server(6, |options| options.max_apply_version = Some(5)).await;
    cluster.add_server(7, |options| options.bootstrap = Bootstrap::Alone).await;
    let mut consul = client_member("consul", 8);
    consul
        .tags
        .extend([(tag::ROLE.into(), "consul".into()), (tag::RPC_PORT.into(), "8300".into())]);
    cluster.gossip.insert(consul);
    wait_for_configuration(&cluster, "0 1 2 3 4? 5?").await;
    rt::sleep(SETTLE).await;
    assert_eq!(configuration(&cluster).await, "0 1 2 3 4 5?");
    assert_eq!(cluster.server(7).local_status().cluster.servers.len(), 1);
    for number in 0..8 {
        let row = catalog_row(&cluster, &TestCluster::name(number)).await;
        assert_eq!(row.is_some_and(|row| row.consul_service.is_some()), number < 6, "{number}");
    }
    cluster.server(5).initialized().await;
    let event =
        ("consul:new-leader".into(), TestCluster::name(cluster.leader().await).as_bytes().into());
    assert!(cluster.gossip.events.lock().contains(&event));
    cluster.shutdown().await;
}

/// Covers cluster/C-4.
#[tokio::test(start_paused = true)]
async fn dead_voter_stays_until_it_is_replaced() {
    let mut cluster = TestCluster::start_with(3, |options| {
        options.autopilot.min_quorum = 3;
        options.reconnect_timeout = SETTLE;
    })
    .await;
    rt::sleep(Duration::from_secs(2)).await;
    let dead = cluster.leader().await;
    let name = TestCluster::name(dead);
    fail(&mut cluster, dead).await;
    rt::sleep(2 * SETTLE).await;
    assert_eq!(configuration(&cluster).await, "0 1 2");
    assert_eq!(serf_health(&cluster, &name).await.unwrap(), "critical");
    let follower = cluster.client(cluster.followers().await[0]);
    let health = follower.server_health(OPERATOR).await.unwrap();
    let unhealthy: Vec<_> = health.iter().filter(|it| !it.is_healthy()).collect();
    assert_eq!((unhealthy.len(), &unhealthy[0].server.node), (1, &name));
    assert!(unhealthy[0].removal.as_ref().unwrap().contains("MinQuorum"), "{unhealthy:?}");

    cluster.add_server(3, |_| {}).await;
    let remaining: Vec<_> = (0..4).filter(|it| *it != dead).map(|it| it.to_string()).collect();
    wait_for_configuration(&cluster, &remaining.join(" ")).await;
    rt::sleep(Duration::from_secs(2)).await;
    assert_eq!(catalog_row(&cluster, &name).await, None);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn old_servers_lose_their_votes_when_they_stop_after_their_replacements_started() {
    let mut cluster = TestCluster::start_with(3, |it| it.autopilot.min_quorum = 3).await;
    for number in 3..6 {
        cluster.add_server(number, |it| it.bootstrap = Bootstrap::Expect(1)).await;
    }
    wait_for_configuration(&cluster, "0 1 2 3 4 5").await;
    for (old, remaining) in [(0, "1 2 3 4 5"), (1, "2 3 4 5"), (2, "3 4 5")] {
        fail(&mut cluster, old).await;
        wait_for_configuration(&cluster, remaining).await;
    }
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn follower_with_an_old_disk_has_no_vote_until_it_has_caught_up() {
    let mut cluster = TestCluster::start(2).await;
    let on_disk = |options: &mut crate::ServerOptions| options.data_dir = Some("/simulated".into());
    let disk = raft::SimulatedDisk::default();
    disk.mount("/simulated");
    cluster.add_server(2, on_disk).await;
    rt::sleep(Duration::from_secs(2)).await;
    let image = disk.duplicate();
    wait_for_configuration(&cluster, "0 1 2").await;
    rt::sleep(Duration::from_secs(1)).await;
    cluster.kill(2).await;
    image.mount("/simulated");
    image.set_commit_delay(Duration::from_millis(900));
    cluster.add_server(2, on_disk).await;
    wait_for_configuration(&cluster, "0 1 2?").await;
    image.set_commit_delay(Duration::ZERO);
    wait_for_configuration(&cluster, "0 1 2").await;
    cluster.shutdown().await;
}

/// Covers cluster/C-7.
#[tokio::test(start_paused = true)]
async fn wiped_server_returns_as_a_learner_and_a_dead_one_expires() {
    let mut cluster = TestCluster::start_with(3, |it| it.reconnect_timeout = 2 * SETTLE).await;
    let wiped = cluster.followers().await[0];
    cluster.kill(wiped).await;
    cluster.add_server(wiped, |_| {}).await;
    let raft_id = cluster.replica(wiped).consensus().identity().server.raft_id;
    let leader = cluster.replica(cluster.leader().await);
    let has_vote = || {
        let servers = leader.consensus().configuration();
        servers.iter().find(|(server, _)| server.raft_id == raft_id).map(|(_, is_voter)| *is_voter)
    };
    assert!(!wait_for("the server is added", has_vote).await);
    wait_for_configuration(&cluster, "0 1 2").await;
    assert_eq!(has_vote(), Some(true));

    fail(&mut cluster, wiped).await;
    rt::sleep(SETTLE).await;
    assert_eq!(configuration(&cluster).await, "0 1 2");
    wait_for("the removal", || has_vote().is_none().then_some(())).await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn stopped_server_is_told_of_a_quorum_only_while_the_others_form_one() {
    let mut cluster = TestCluster::start(3).await;
    let leader = cluster.leader().await;
    let followers = cluster.followers().await;
    let id = cluster.server(leader).cluster_id().unwrap();
    cluster.kill(followers[0]).await;
    let rpc = cluster.links(followers[0], true).rpc;
    // The follower's description leads to the leader.
    let follower = [TestCluster::address(followers[1])];
    assert_eq!(confirm_quorum(&rpc, id, &follower).await, Ok(TestCluster::name(leader)));
    assert!(confirm_quorum(&rpc, raft::ClusterId::random(), &follower).await.is_err());
    rpc.shutdown().await;

    // The leader's lease outlasts its last follower.
    cluster.kill(followers[1]).await;
    let rpc = cluster.links(followers[0], true).rpc;
    assert!(confirm_quorum(&rpc, id, &[TestCluster::address(leader)]).await.is_err());
    rpc.shutdown().await;
    cluster.shutdown().await;
}

/// Covers cluster/C-5.
#[tokio::test(start_paused = true)]
async fn leave_is_refused_unless_the_rest_has_a_quorum() {
    let mut cluster = TestCluster::start(3).await;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    cluster.isolate(followers[0]);
    for number in [leader, followers[1]] {
        let refused = cluster.server(number).check_leave().await;
        assert!(matches!(refused, Err(RpcError::Conflict(_))), "{refused:?}");
    }
    cluster.network.heal();
    rt::sleep(Duration::from_secs(10)).await;
    assert_eq!(cluster.leader().await, leader);

    cluster.server(leader).leave().await.unwrap();
    rt::sleep(SETTLE).await;
    assert_eq!(configuration(&cluster).await, format!("{} {}", followers[0], followers[1]));
    cluster.kill(leader).await;
    let second = cluster.leader().await;
    cluster.server(second).leave().await.unwrap();
    cluster.kill(second).await;
    let last = cluster.leader().await;
    cluster.server(last).leave().await.unwrap();
    assert_eq!(configuration(&cluster).await, last.to_string());
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn operator_transfers_leadership_and_removes_a_peer_that_later_returns() {
    let cluster = TestCluster::start(3).await;
    let (first, followers) = (cluster.leader().await, cluster.followers().await);
    let client = cluster.client(followers[1]);
    let to = Some(TestCluster::node_id(followers[0]));
    client.operate(OPERATOR, TransferLeadership { to }).await.unwrap();
    assert_eq!(cluster.leader().await, followers[0]);
    rt::sleep(Duration::from_secs(1)).await;
    client.operate(OPERATOR, RemoveServer::ById(TestCluster::node_id(first))).await.unwrap();
    rt::sleep(Duration::from_secs(5)).await;
    assert_eq!(configuration(&cluster).await, format!("{} {}", followers[0], followers[1]));
    wait_for_configuration(&cluster, "0 1 2").await;
    cluster.server(followers[0]).step_down().await;
    assert_ne!(cluster.leader().await, followers[0]);
    assert_eq!(configuration(&cluster).await, "0 1 2");
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn removal_succeeds_if_another_has_just_removed_the_server() {
    let cluster = TestCluster::start(3).await;
    let client = cluster.client(cluster.leader().await);
    let id = TestCluster::node_id(cluster.followers().await[0]);
    let remove = || client.operate(OPERATOR, RemoveServer::ById(id.clone()));
    assert_eq!(tokio::join!(remove(), remove()), (Ok(()), Ok(())));
    cluster.shutdown().await;
}

/// Covers cluster/C-21.
#[tokio::test(start_paused = true)]
async fn node_that_gossip_forgot_fails_and_is_removed_after_reconnect_timeout() {
    let mut cluster = TestCluster::start_with(3, |it| it.reconnect_timeout = 2 * SETTLE).await;
    cluster.gossip.insert(client_member("client", 9));
    rt::sleep(Duration::from_secs(2)).await;
    assert_eq!(serf_health(&cluster, "client").await.unwrap(), "passing");
    let leader = cluster.leader().await;
    fail(&mut cluster, leader).await;
    cluster.gossip.forget("client");
    cluster.leader().await;
    rt::sleep(2 * SETTLE).await;
    assert_eq!(serf_health(&cluster, "client").await.unwrap(), "passing");
    rt::sleep(2 * SETTLE).await;
    // The deadline is in the store, so an election does not extend it.
    cluster.server(cluster.leader().await).step_down().await;
    assert_eq!(serf_health(&cluster, "client").await.unwrap(), "critical");
    rt::sleep(SETTLE).await;
    assert_eq!(catalog_row(&cluster, "client").await, None);
    cluster.shutdown().await;
}

/// Covers cluster/C-23.
#[tokio::test(start_paused = true)]
async fn session_survives_an_outage_and_a_deposed_leader() {
    let cluster = TestCluster::start(3).await;
    let first = cluster.leader().await;
    let session = json!({"ID": "", "Node": TestCluster::name(first), "TTL": "10s", "LockDelay": 0, "NodeChecks": []});
    let session = CreateSession(serde_json::from_value(session).unwrap());
    let id = cluster.client(first).operate(OPERATOR, session).await.unwrap();
    let renew = async |number| {
        let request = RenewSession { tenancy: Tenancy::default(), id: id.clone() };
        cluster.client(number).operate(OPERATOR, request).await.unwrap().is_some()
    };
    (0..3).for_each(|number| cluster.isolate(number));
    rt::sleep(2 * SETTLE).await;
    cluster.network.heal();
    let deposed = cluster.leader().await;
    rt::sleep(Duration::from_secs(15)).await;
    assert!(renew(deposed).await, "the time without a quorum does not count");

    cluster.isolate(deposed);
    rt::sleep(Duration::from_secs(10)).await;
    let successor = cluster.leader().await;
    for _ in 0..6 {
        assert!(renew(successor).await);
        rt::sleep(Duration::from_secs(5)).await;
    }
    assert_eq!(cluster.server(deposed).ttl_session_count(), 0);
    cluster.network.heal();
    rt::sleep(Duration::from_secs(8)).await;
    let to = Some(TestCluster::node_id(deposed));
    cluster.client(successor).operate(OPERATOR, TransferLeadership { to }).await.unwrap();
    rt::sleep(Duration::from_secs(15)).await;
    assert!(renew(successor).await, "the old timer is gone");
    rt::sleep(Duration::from_secs(21)).await;
    assert!(!renew(successor).await);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn apply_version_rises_only_when_every_server_supports_it() {
    let mut cluster = TestCluster::new(|options| options.bootstrap = Bootstrap::Expect(3));
    for number in 0..3 {
        cluster.add_server(number, |it| it.max_apply_version = (number == 2).then_some(5)).await;
    }
    wait_for_configuration(&cluster, "0 1 2").await;
    rt::sleep(SETTLE).await;
    assert_eq!(cluster.server(0).store().apply_version(), 5);
    cluster.kill(2).await;
    cluster.add_server(2, |_| {}).await;
    let is_raised = || cluster.server(0).store().apply_version() == state::APPLY_VERSION;
    wait_for("the new version", || is_raised().then_some(())).await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn removed_server_that_keeps_running_is_not_added_again() {
    let cluster = TestCluster::start(3).await;
    let leader = cluster.leader().await;
    let removed = cluster.followers().await[0];
    let request = crate::RemoveHost {
        partition: "default".into(),
        node: TestCluster::name(removed).into(),
        is_running: true,
        ..Default::default()
    };
    cluster.client(leader).operate(OPERATOR, request).await.unwrap();
    rt::sleep(MINUTE).await;
    let members = configuration(&cluster).await;
    assert!(members.len() == "0 1".len() && !members.contains(&removed.to_string()), "{members}");
    cluster.shutdown().await;
}
