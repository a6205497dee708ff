//! Tests of admission with whole servers, on virtual time.

use std::{path::Path, sync::Arc, time::Duration};

use model::{
    Caller, GossipKey, Secret, Tenancy,
    acl::{ANONYMOUS_SECRET, AclSettings, DefaultPolicy, Policy, Token},
    member::{Member, Members},
};
use parking_lot::Mutex;
use raft::rt::{self, channel::watch};
use rpc::Lane;
use serde_json::json;

use super::{ApproveServer, GRANT, holder::Grant};
use crate::{
    AclObject, Bootstrap, ClusterSecret, Gossip, RpcError, SecretStore, ServerOptions,
    SetAclObject, SetToken,
    forward::Forwarder,
    test_cluster::{TestCluster, wait_for},
};

const ROOT: &str = "7a1c0de0-0000-4000-8000-000000000001";
/// Time in which a server with a credential is added.
const SETTLE: Duration = Duration::from_secs(3);

struct KeyedGossip(Arc<dyn Gossip>, u8);

impl Gossip for KeyedGossip {
    fn members(&self) -> watch::Receiver<Members> {
        self.0.members()
    }

    fn remove_failed(&self, _: &str) {}

    fn fire_event(&self, _: &str, _: &[u8]) {}

    fn keys(&self) -> Vec<GossipKey> {
        vec![GossipKey::from_bytes(vec![self.1; 32]).unwrap()]
    }
}

#[derive(Default)]
struct Machine {
    disk: raft::SimulatedDisk,
    secret: Mutex<Option<ClusterSecret>>,
}

impl SecretStore for Machine {
    fn load(&self) -> Result<Option<ClusterSecret>, String> {
        Ok(self.secret.lock().clone())
    }

    fn save(&self, secret: Option<&ClusterSecret>) -> Result<(), String> {
        *self.secret.lock() = secret.cloned();
        Ok(())
    }
}

fn with_acls(options: &mut ServerOptions) {
    options.acl =
        AclSettings { enabled: true, default_policy: DefaultPolicy::Deny, ..Default::default() };
}

fn with_key(options: &mut ServerOptions, key: u8) {
    options.links.gossip = Arc::new(KeyedGossip(options.links.gossip.clone(), key));
}

fn with_root(options: &mut ServerOptions, token: &str) {
    options.acl.initial_management = Some(Secret::new(token.to_owned()));
}

fn with_agent_token(token: Secret<String>) -> impl FnOnce(&mut ServerOptions) {
    |it| it.links = it.links.clone().with_agent_token(Arc::new(move || Some(token.clone())))
}

/// Returns a cluster without servers, whose first four keep their data over a restart.
fn durable_cluster() -> (TestCluster, [Arc<Machine>; 4]) {
    let machines: [Arc<Machine>; 4] = Default::default();
    let mounted = machines.clone();
    let cluster = TestCluster::new(move |options| {
        with_acls(options);
        let number = (0..4).position(|number| TestCluster::name(number) == options.node_name);
        let Some(machine) = number.map(|number| mounted[number].clone()) else { return };
        let data_dir = Path::new("/simulated").join(&*options.node_name);
        machine.disk.mount(&data_dir);
        options.data_dir = Some(data_dir);
        options.links.secret_store = Some(machine);
        options.bootstrap = Bootstrap::Expect(2);
    });
    (cluster, machines)
}

fn is_enforced(cluster: &TestCluster, number: u8) -> bool {
    cluster.server(number).options().links.rpc.trust().requires_proof()
}

async fn wait_until_enforced(cluster: &TestCluster, count: u8) {
    wait_for("enforcement", || (0..count).all(|it| is_enforced(cluster, it)).then_some(())).await;
}

fn has_data(cluster: &TestCluster, number: u8) -> bool {
    cluster.server(number).store().index() > 0
}

async fn codes(cluster: &TestCluster) -> Vec<String> {
    let findings = cluster.server(cluster.leader().await).admission_findings();
    findings.into_iter().map(|finding| finding.code.to_string()).collect()
}

async fn operator_token(cluster: &TestCluster, access: &str) -> Secret<String> {
    let client = cluster.client(cluster.leader().await);
    let rules = format!("operator = {access:?}").into();
    let policy =
        Arc::new(Policy { name: access.into(), rules, ..Policy::new(&Tenancy::default()) });
    client.operate(&Caller::Server, SetAclObject(AclObject::Policy(policy))).await.unwrap();
    let mut token = Token::new(&Tenancy::default(), "".into(), Secret::default());
    token.grants = serde_json::from_value(json!({"Policies": [{"Name": access}]})).unwrap();
    let token = client.operate(&Caller::Server, SetToken::Create { token, ttl: 0 }).await;
    token.unwrap().secret_id.clone()
}

#[tokio::test(start_paused = true)]
async fn only_a_server_with_a_credential_receives_the_log() {
    let mut cluster = TestCluster::start_with(1, |options| {
        with_acls(options);
        if options.node_name == TestCluster::name(0) {
            with_key(options, 1);
            with_root(options, ROOT);
        }
    })
    .await;
    assert_eq!(codes(&cluster).await, ["admission.gossip-key"]);
    let writer = operator_token(&cluster, "write").await;
    let reader = operator_token(&cluster, "read").await;
    cluster.add_server(1, |options| with_key(options, 1)).await;
    cluster.add_server(2, |options| with_root(options, ROOT)).await;
    cluster.add_server(3, with_agent_token(writer)).await;
    cluster.add_server(4, |options| with_key(options, 2)).await;
    cluster.add_server(5, |options| with_root(options, "another")).await;
    cluster.add_server(6, with_agent_token(reader)).await;
    cluster.add_server(7, |options| options.acl.enabled = false).await;
    cluster.add_server(8, |options| options.links.admits_any_server = true).await;
    rt::sleep(SETTLE).await;
    assert_eq!(Vec::from_iter((1..=8).filter(|number| has_data(&cluster, *number))), [1, 2, 3]);
    assert_eq!(cluster.replica(0).consensus().configuration().len(), 4);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn anonymous_token_is_no_credential() {
    let mut cluster = TestCluster::start_with(1, |options| options.acl.enabled = true).await;
    cluster.add_server(1, with_agent_token(Secret::new(ANONYMOUS_SECRET.to_owned()))).await;
    rt::sleep(SETTLE).await;
    assert!(!has_data(&cluster, 1));
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn approval_needs_operator_write_and_outlasts_a_restart() {
    let (mut cluster, _machines) = durable_cluster();
    cluster.add_server(0, |_| {}).await;
    cluster.add_server(1, |_| {}).await;
    wait_until_enforced(&cluster, 2).await;
    // These two would be enough for a cluster of their own.
    cluster.add_server(2, |_| {}).await;
    cluster.add_server(3, |_| {}).await;
    rt::sleep(SETTLE).await;
    assert_eq!(codes(&cluster).await, ["admission.waiting"; 2]);
    let follower = cluster.client(1 - cluster.leader().await);
    let approve = |number| ApproveServer { address: TestCluster::address(number) };
    let reader = Caller::Client(Some(operator_token(&cluster, "read").await));
    let writer = Caller::Client(Some(operator_token(&cluster, "write").await));
    let denied = follower.operate(&reader, approve(2)).await;
    assert!(matches!(denied, Err(RpcError::PermissionDenied(_))), "{denied:?}");
    let unknown = follower.operate(&writer, approve(9)).await.unwrap_err();
    assert!(unknown.to_string().contains("no other living server"), "{unknown}");
    follower.operate(&writer, approve(2)).await.unwrap();
    rt::sleep(SETTLE).await;
    assert_eq!([2, 3].map(|number| has_data(&cluster, number)), [true, false]);
    cluster.kill(2).await;
    cluster.add_server(2, |_| {}).await;
    assert!(is_enforced(&cluster, 2));
    cluster.server(2).wait_ready().await.unwrap();
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn server_methods_reject_a_caller_without_the_secret() {
    let cluster = TestCluster::start_with(2, with_acls).await;
    let links = cluster.links(9, true);
    // This connection is older than the enforcement.
    links.rpc.connect(TestCluster::address(0), Lane::Request).await.unwrap();
    wait_until_enforced(&cluster, 2).await;
    let value = Secret::new("0".repeat(64));
    for address in [0, 1].map(TestCluster::address) {
        let secret = ClusterSecret { value: value.clone(), is_enforced: true };
        let forwarder = Forwarder::new(links.clone(), SETTLE, Arc::default());
        let grant = Grant { secret, term: 99, cluster: None };
        let granted = forwarder.call::<_, ()>(address, GRANT, &grant).await;
        assert!(format!("{granted:?}").contains("secret of another cluster"), "{granted:?}");
        for method in [
            crate::replica::raft_transport::RAFT,
            crate::read::barrier::READ_INDEX,
            crate::archives::SETTLE,
            crate::proxy_status::CHANGES_METHOD,
            crate::proxy_status::STREAMS_METHOD,
            crate::peers::RPC_PREFIX,
        ] {
            let result = links.rpc.call(address, Lane::Request, method, Default::default()).await;
            assert!(format!("{result:?}").contains("not admitted"), "{method}: {result:?}");
        }
        links.rpc.set_secret(&value, false);
    }
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn member_accepts_no_secret_from_another_cluster_or_an_earlier_term() {
    let cluster = TestCluster::start(1).await;
    let own = cluster.replica(0).consensus().identity().cluster_id;
    let forwarder = Forwarder::new(cluster.links(9, true), SETTLE, Arc::default());
    let other = Some(raft::ClusterId::random());
    for (term, id, is_accepted) in [(99, other, false), (0, own, false), (99, own, true)] {
        let secret = ClusterSecret { value: Secret::new("0".repeat(64)), is_enforced: false };
        let grant = Grant { secret, term, cluster: id };
        let granted = forwarder.call::<_, ()>(TestCluster::address(0), GRANT, &grant).await;
        assert_eq!(granted.is_ok(), is_accepted, "term {term}: {granted:?}");
    }
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn host_that_relays_to_a_member_receives_nothing() {
    let cluster = TestCluster::start_with(3, with_acls).await;
    wait_until_enforced(&cluster, 3).await;
    let follower = cluster.followers().await[0];
    let server = cluster.server(follower);
    let hello = server.options().links.rpc.hello().clone();
    let relay = rpc::Acceptor::new(hello, rpc::Tls::disabled(), server.rpc_handler());
    cluster.network.listen(TestCluster::address(9), relay);
    let member = Member::clone(&cluster.gossip.members().borrow()[&TestCluster::name(follower)]);
    cluster.gossip.insert(Member { address: (TestCluster::ip(9), 8301).into(), ..member });
    rt::sleep(SETTLE).await;
    let index = server.store().index();
    operator_token(&cluster, "read").await;
    rt::sleep(SETTLE).await;
    assert_eq!(server.store().index(), index);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn enforcement_waits_for_the_last_member() {
    let unguarded: [fn(&mut ServerOptions); 3] = [
        |options| options.max_apply_version = Some(6),
        |options| options.links.admits_any_server = true,
        |options| options.acl.enabled = false,
    ];
    for adjust in unguarded {
        let (mut cluster, _machines) = durable_cluster();
        cluster.add_server(0, adjust).await;
        cluster.add_server(1, |_| {}).await;
        cluster.leader().await;
        cluster.add_server(2, |_| {}).await;
        rt::sleep(SETTLE).await;
        assert!(has_data(&cluster, 2) && !is_enforced(&cluster, 1));
        if cluster.server(cluster.leader().await).options().acl.enabled {
            assert_eq!(codes(&cluster).await, ["admission.off"]);
        }
        cluster.kill(0).await;
        cluster.add_server(0, |_| {}).await;
        wait_until_enforced(&cluster, 3).await;
        cluster.server(2).wait_ready().await.unwrap();
        assert_eq!(codes(&cluster).await, [""; 0]);
        cluster.shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn member_that_lost_the_secret_is_admitted_without_a_leader() {
    let (mut cluster, machines) = durable_cluster();
    for number in 0..2 {
        cluster.add_server(number, |options| with_key(options, 1)).await;
    }
    wait_until_enforced(&cluster, 2).await;
    cluster.kill(0).await;
    cluster.kill(1).await;
    machines[1].save(None).unwrap();
    for number in 0..2 {
        cluster.add_server(number, |options| with_key(options, 1)).await;
    }
    cluster.leader().await;
    assert!(is_enforced(&cluster, 1));
    cluster.shutdown().await;
}
