//! Forwarded writes: retries, deduplication and authorization.

use model::{
    TxnOperation,
    acl::{Token, fingerprint},
    txn::KvVerb,
};
use raft::rt;
use state::{Accepted, AclCommand};

use super::*;
use crate::{
    BootstrapAcl, Establish, Operate, SetToken,
    forward::Failure,
    leader::request::{Forwarded, LeaderRequest, LeaderResponse, SUBMIT, Served, Submission},
    read::barrier::READ_INDEX,
    replica::raft_transport::RAFT,
    test_cluster::wait_for,
};

/// Makes one attempt, as a client agent does.
pub(super) async fn attempt(
    cluster: &TestCluster,
    caller: &Caller,
    submission: Submission,
    request: LeaderRequest,
) -> Result<LeaderResponse, RpcError> {
    let (forwarder, leader) = (forwarder(cluster, false), cluster.leader().await);
    let credentials = forwarder.credentials(caller);
    let forwarded = Forwarded { credentials, submission, may_relay: true, request };
    match forwarder.call::<_, Served>(TestCluster::address(leader), SUBMIT, &forwarded).await {
        Ok(served) => Ok(served.response),
        Err(Failure::Failed(error)) => Err(error),
        Err(failure) => panic!("{failure:?}"),
    }
}

/// Sends a request twice, as after a lost response, and returns both results.
async fn twice(
    cluster: &TestCluster,
    caller: &Caller,
    request: LeaderRequest,
) -> [Result<LeaderResponse, RpcError>; 2] {
    let first = Submission::new(0);
    [
        attempt(cluster, caller, first, request.clone()).await,
        attempt(cluster, caller, Submission { is_repeat: true, ..first }, request).await,
    ]
}

fn new_token() -> SetToken {
    SetToken::Create {
        token: Token::new(&Tenancy::default(), "".into(), Secret::default()),
        ttl: 0,
    }
}

/// Covers cluster/C-12.
#[tokio::test(start_paused = true)]
async fn write_with_a_lost_response_is_applied_once_by_the_next_leader() {
    for is_client_agent in [false, true] {
        let mut cluster = TestCluster::start(3).await;
        let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
        let (server, agent) = (cluster.client(follower), client_agent(&cluster, follower));
        let write = async |command| {
            if is_client_agent {
                agent.command(ANONYMOUS, command).await
            } else {
                server.command(ANONYMOUS, command).await
            }
        };
        write(put("opens-the-connection", 1)).await.unwrap();
        cluster.network.cut(TestCluster::ip(leader), TestCluster::ip(follower));
        let crash = async {
            let (client, key) = (cluster.client(leader), "once");
            let query = query::KvGet { tenancy: Tenancy::default(), key: key.into() };
            wait_for("the write", || client.query_stale(ANONYMOUS, &query).unwrap()).await;
            cluster.kill(leader).await;
        };
        assert_eq!(tokio::join!(write(create("once")), crash).0, Ok(Accepted::Bool(true)));
        assert_eq!(write(create("once")).await, Ok(Accepted::Bool(false)));
        cluster.shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn deposed_leader_passes_its_own_write_to_its_successor() {
    let cluster = TestCluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.isolate(leader);
    let heal = async {
        rt::sleep(3 * SECOND).await;
        assert_ne!(cluster.leader().await, leader);
        cluster.network.heal();
    };
    let client = cluster.client(leader);
    let written = tokio::join!(client.command(ANONYMOUS, create("key")), heal).0;
    assert_eq!(written, Ok(Accepted::Bool(true)));
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn error_without_quorum_says_whether_the_write_may_be_applied() {
    let cluster = TestCluster::start(3).await;
    let follower = cluster.client(cluster.followers().await[0]);
    (0..3).for_each(|number| cluster.isolate(number));
    let sent = follower.command(ANONYMOUS, put("key", 1)).await.unwrap_err();
    assert!(
        matches!(&sent, RpcError::OutcomeUnknown(text) if text.starts_with("No cluster leader; "))
    );
    assert_eq!(follower.command(ANONYMOUS, put("key", 2)).await, Err(RpcError::NoLeader));
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn repeat_fails_if_its_reply_may_have_been_evicted() {
    let cluster = TestCluster::start(1).await;
    let (first, client) = (Submission::new(cluster.server(0).store().index()), cluster.client(0));
    let request = || LeaderRequest::Command(put("key", 1));
    attempt(&cluster, ANONYMOUS, first, request()).await.unwrap();
    // Large transaction results fill the reply cache quickly.
    let filler = vec![TxnOperation::Kv(KvVerb::Set, entry("filler", 1)); 25];
    while cluster.server(0).store().cached_reply(first.id).is_some() {
        client.transact(ANONYMOUS, filler.clone(), Consistency::Default).await.unwrap().unwrap();
    }
    client.command(ANONYMOUS, put("key", 2)).await.unwrap();
    let repeat = Submission { is_repeat: true, ..first };
    let error = attempt(&cluster, ANONYMOUS, repeat, request()).await.unwrap_err();
    assert!(!error.is_retry_safe() && error.to_string().contains("is unknown"), "{error}");
    let delayed = attempt(&cluster, ANONYMOUS, first, request()).await;
    assert!(matches!(delayed, Ok(LeaderResponse::Outdated)), "{delayed:?}");
    assert_eq!(flags(&get(&client, ANONYMOUS, "key", ReadOptions::STALE).await.unwrap()), Some(2));
    // A new client agent knows no index, and must still be able to write.
    client_agent(&cluster, 0).command(ANONYMOUS, put("key", 3)).await.unwrap();
    assert_eq!(flags(&get(&client, ANONYMOUS, "key", ReadOptions::STALE).await.unwrap()), Some(3));
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn repeat_succeeds_although_its_first_attempt_revoked_its_permission() {
    let configure = |options: &mut ServerOptions| {
        with_acls(options);
        options.acl.initial_management = None;
    };
    let cluster = TestCluster::start_with(1, configure).await;
    let secret = Some(Secret::new(ROOT_TOKEN.to_owned()));
    let bootstrap = LeaderRequest::Operation(BootstrapAcl { secret }.into());
    let [first, second] = twice(&cluster, ANONYMOUS, bootstrap)
        .await
        .map(|result| BootstrapAcl::outcome(result.unwrap().into_outcome().unwrap()).unwrap());
    assert_eq!(first, second);

    let (tenancy, accessor) = (first.tenancy(), first.accessor_id.clone());
    let delete = json!({"TokenDelete": {"tenancy": tenancy, "accessor": accessor}});
    let delete: AclCommand = from_json(delete);
    for result in twice(&cluster, &root(), LeaderRequest::Command(Command::Acl(delete))).await {
        assert!(result.unwrap().into_accepted().unwrap().is_success());
    }
    let self_query = query::TokenGetSelf { fingerprint: fingerprint(ROOT_TOKEN) };
    assert_eq!(cluster.server(0).store().query(&self_query), None);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn repeated_establish_warns_that_its_token_may_be_used() {
    let cluster = TestCluster::start(1).await;
    let establish = Establish {
        peer_name: "east".into(),
        partition: "default".into(),
        peering_token: Secret::new("rejected".into()),
        meta: Default::default(),
        one_way: false,
        group: None,
    };
    let results = twice(&cluster, ANONYMOUS, LeaderRequest::Operation(establish.into())).await;
    let warns = |result: Result<_, RpcError>| {
        result.unwrap_err().to_string().ends_with("used the peering token, so get a new one")
    };
    assert_eq!(results.map(warns), [false, true]);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn accessor_id_does_not_reveal_the_request_id() {
    let cluster = TestCluster::start_with(1, with_acls).await;
    let submission = Submission::new(0);
    let request = LeaderRequest::Operation(new_token().into());
    let response = attempt(&cluster, &root(), submission, request).await.unwrap();
    let token = SetToken::outcome(response.into_outcome().unwrap()).unwrap();
    assert!(!token.accessor_id.starts_with(&format!("{:08x}", submission.id.0 >> 32)));
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn only_tokens_carry_permissions_to_the_leader() {
    let cluster = TestCluster::start_with(3, with_acls).await;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    let (server, agent) = (cluster.client(follower), client_agent(&cluster, follower));
    let is_denied = |result| matches!(result, Err(RpcError::PermissionDenied(_)));
    for caller in [Caller::ANONYMOUS, Caller::Agent, Caller::Server, Caller::Recovery] {
        assert!(is_denied(server.command(&caller, put("key", 1)).await), "{caller:?}");
        assert!(is_denied(agent.command(&caller, put("key", 1)).await), "{caller:?}");
    }
    server.command(&root(), put("key", 1)).await.unwrap();
    agent.command(&root(), put("key", 1)).await.unwrap();

    let token = Arc::new(|| Some(Secret::new(ROOT_TOKEN.to_owned())));
    let links = cluster.links(CLIENT, false).with_agent_token(token);
    let route = OneServer(TestCluster::address(leader), AtomicU64::new(0));
    let agent = RemoteWrites::new(Forwarder::new(links, SECOND, Arc::default()), route);
    agent.command(&Caller::Agent, put("key", 2)).await.unwrap();
    assert!(is_denied(agent.command(&Caller::Server, Command::NodesExpire).await));

    let unfiltered = Command::Txn(vec![TxnOperation::Kv(KvVerb::GetTree, entry("", 0))]);
    let error = agent.command(ANONYMOUS, unfiltered).await.unwrap_err();
    assert_eq!(error.to_string(), "Txn cannot be sent as a plain command");
    for method in [RAFT, READ_INDEX] {
        let forwarder = forwarder(&cluster, false);
        let result = forwarder.call::<_, ()>(TestCluster::address(leader), method, &()).await;
        assert!(matches!(result, Err(Failure::Failed(RpcError::PermissionDenied(_)))), "{method}");
    }
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn server_that_cannot_catch_up_does_not_call_a_new_token_unknown() {
    let disks: Vec<_> = (0..3).map(|_| raft::SimulatedDisk::default()).collect();
    let mounted = disks.clone();
    let cluster = TestCluster::start_with(3, move |options| {
        with_acls(options);
        let number = (0..3).position(|number| TestCluster::name(number) == options.node_name);
        let data_dir = std::path::Path::new("/simulated").join(&*options.node_name);
        mounted[number.unwrap()].mount(options.data_dir.insert(data_dir).clone());
    })
    .await;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    let (client, disk) = (cluster.client(follower), &disks[usize::from(follower)]);
    disk.set_full();
    let token = cluster.client(leader).operate(&root(), new_token()).await.unwrap();
    let caller = Caller::Client(Some(token.secret_id.clone()));
    client.prepare(&caller).await;
    let error = client.identify(&caller).unwrap_err();
    assert!(matches!(error, RpcError::Unavailable(_)), "{error}");

    disk.free_space();
    wait_for("the token", || client.identify(&caller).ok()).await;
    let unknown = Caller::Client(Some(Secret::new("unknown".to_owned())));
    client.prepare(&unknown).await;
    assert!(matches!(client.identify(&unknown), Err(RpcError::TokenNotFound { .. })));
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn empty_server_does_not_call_a_valid_token_unknown() {
    let mut cluster = TestCluster::start_with(3, with_acls).await;
    cluster.isolate(3);
    cluster.add_server(3, |_| {}).await;
    let empty = cluster.client(3);
    let caller = root();
    // The second round is after the time at which a server falls back to its stored state.
    for _ in 0..2 {
        empty.prepare(&caller).await;
        let required = empty.require(&caller, &model::acl::Required::Nothing);
        for result in [empty.identify(&caller).map(drop), required] {
            assert!(matches!(result, Err(RpcError::Unavailable(_))), "{result:?}");
        }
        rt::sleep(10 * SECOND).await;
    }
    cluster.shutdown().await;
}

/// Covers acl/A-45.
#[tokio::test(start_paused = true)]
async fn follower_knows_a_token_as_soon_as_it_can_be_presented() {
    let cluster = TestCluster::start_with(3, with_acls).await;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    let (near, far) = (cluster.client(followers[0]), cluster.client(followers[1]));
    cluster.network.cut(TestCluster::ip(leader), TestCluster::ip(followers[1]));
    let token = near.operate(&root(), new_token()).await.unwrap();
    let caller = Caller::Client(Some(token.secret_id.clone()));
    near.identify(&caller).unwrap();
    far.identify(&caller).unwrap_err();
    let prepared = async {
        far.prepare(&caller).await;
        far.identify(&caller).map(drop)
    };
    let (read, prepared, ()) = tokio::join!(
        biased;
        far.query(&caller, &query::CaRootsGet, ReadOptions::STALE),
        prepared,
        async { cluster.network.heal() },
    );
    assert!(read.unwrap().last_contact.is_zero() && prepared.is_ok());
    cluster.shutdown().await;
}

/// Covers cluster/C-3.
#[tokio::test(start_paused = true)]
async fn servers_are_found_through_gossip_despite_outdated_addresses() {
    let mut cluster = TestCluster::new(|_| {});
    for number in 0..2 {
        cluster.add_server(number, |_| {}).await;
    }
    let swapped = |number: u8| raft::ServerInfo {
        address: TestCluster::address(1 - number).to_string(),
        ..cluster.replica(number).consensus().identity().server
    };
    let (servers, first) = (vec![swapped(0), swapped(1)], cluster.replica(0));
    first.consensus().initialize(raft::ClusterId::of(&servers), servers).await.unwrap();
    let follower = cluster.client(cluster.followers().await[0]);
    follower.command(ANONYMOUS, put("key", 1)).await.unwrap();
    cluster.shutdown().await;
}
