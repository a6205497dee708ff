//! Tests who gets the gossip keys, and the leader's part in a rotation.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
};

use model::{
    Caller, Secret, Tenancy,
    acl::Token,
    agent_ca::AgentCaChange,
    join::{HostToken, Workloads},
    member::{Member, Members, tag},
};
use parking_lot::Mutex;
use raft::rt::channel::watch;
use serde_json::json;

use super::{
    fetch::{FetchKeyring, KeySource, KeyringOffer},
    *,
};
use crate::{
    AgentCaLink, Gossip, IssueHostTokens, RemoveHost, Server, SetToken,
    key_confirmations::{AgentName, CONFIRMATIONS, Confirmation},
    test_cluster::{TestCluster, wait_for},
    test_recordings::{check_message, check_method},
};

fn first_key() -> GossipKey {
    GossipKey::from_random([1; 32])
}

/// A pool whose members accept all keys that are sent to them.
#[derive(Default)]
struct Pool {
    members: watch::Sender<Members>,
    recipients: Mutex<BTreeSet<Str>>,
}

impl Gossip for Pool {
    fn members(&self) -> watch::Receiver<Members> {
        self.members.subscribe()
    }

    fn remove_failed(&self, _: &str) {}

    fn fire_event(&self, _: &str, _: &[u8]) {}

    fn keys(&self) -> Vec<GossipKey> {
        vec![first_key()]
    }

    fn send_keys<'a>(
        &'a self,
        _: &'a Keyring,
        targets: BTreeMap<Str, SocketAddr>,
    ) -> BoxFuture<'a, BTreeSet<Str>> {
        self.recipients.lock().extend(targets.keys().cloned());
        Box::pin(async { targets.into_keys().collect() })
    }
}

struct Fixture {
    cluster: TestCluster,
    pool: Arc<Pool>,
}

impl Fixture {
    async fn start() -> Self {
        let pool = Arc::new(Pool::default());
        let gossip = pool.clone();
        let cluster = TestCluster::start_with(1, move |options| {
            options.acl = crate::tests::options(None).acl;
            options.links.gossip = gossip.clone();
            let link = AgentCaLink { manages_keyring: true, ..AgentCaLink::default() };
            options.links.agent_ca = Some(Arc::new(link));
        });
        let it = Self { cluster: cluster.await, pool };
        let ca = pki::agent_ca::create("server.dc1.consul", rt::unix_millis() / 1_000).unwrap();
        let command = Command::AgentCa(AgentCaChange::Replace(Box::new(ca)));
        it.cluster.replica(0).command(command).await.unwrap();
        wait_for("the import", || it.stored().is_managed().then_some(())).await;
        it
    }

    fn server(&self) -> &Server {
        self.cluster.server(0)
    }

    fn stored(&self) -> Arc<StoredKeyring> {
        gossip_keyring::stored(&self.server().store())
    }

    /// Adds agent `number` to the pool, and to the catalog if it `is_registered` there.
    async fn add_member(&self, number: u8, is_registered: bool) {
        let name = TestCluster::name(number);
        let id = TestCluster::node_id(number);
        let ip = TestCluster::ip(number);
        if is_registered {
            let mut node = self.server().local_node();
            node.node = (&name).into();
            node.id = id.clone();
            node.address = ip.to_string().into();
            let scope = model::Scope::default();
            let checks = Vec::new();
            let rows = model::catalog::Registration {
                scope,
                node,
                skip_node_update: false,
                service: None,
                checks,
            };
            self.cluster.replica(0).command(Command::Register(rows)).await.unwrap();
        }
        let tags = [(tag::NODE_ID.into(), id)].into();
        let address = SocketAddr::new(ip, 8301);
        let member = Member { name, address, tags, status: MemberStatus::Alive, versions: [0; 6] };
        self.pool.members.send_modify(|members| {
            Arc::make_mut(members).insert(member.name.clone(), Arc::new(member));
        });
    }

    /// Returns the agent token and the DNS token of agent `number`.
    async fn host_tokens(&self, partition: &str, number: u8) -> Vec<HostToken> {
        let node = TestCluster::name(number).into();
        let workloads = Workloads { services: Default::default(), gateway: false };
        let request =
            IssueHostTokens { partition: partition.into(), node, workloads, dry_run: false };
        self.server().cluster().operate(&Caller::Server, request).await.unwrap()
    }

    async fn remove(&self, number: u8) {
        let node = TestCluster::name(number).into();
        let request = RemoveHost { partition: "default".into(), node, ..RemoveHost::default() };
        self.server().cluster().operate(&Caller::Server, request).await.unwrap();
    }

    /// Asks for the keys as agent `number`, bypassing the checks of the RPC handshake.
    async fn fetch(&self, number: u8, token: Option<&Secret<String>>) -> Result<Keyring, RpcError> {
        self.fetch_in("default", number, token).await
    }

    async fn fetch_in(
        &self,
        partition: &str,
        number: u8,
        token: Option<&Secret<String>>,
    ) -> Result<Keyring, RpcError> {
        let hello = self.cluster.links(number, false).rpc.hello().clone();
        let peer = rpc::Peer::new(TestCluster::address(number), hello);
        let client = self.server().cluster();
        let backend = client.backend();
        let source =
            KeySource { replica: &backend.replica, acl: &backend.acl, barrier: &backend.barrier };
        let request =
            FetchKeyring { token: token.cloned(), partition: partition.into(), revision: 0 };
        Ok(source.serve(&request, Some(&peer)).await?.keys)
    }

    async fn status(&self, number: u8) -> KeyringStatus {
        status(&self.cluster.replica(0), &TestCluster::name(number).into()).await
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_agent_token_of_a_current_host_gets_the_keys() {
    let it = Fixture::start().await;
    let tokens = it.host_tokens("default", 1).await;
    let agent = Some(&tokens[0].secret_id);
    assert_eq!(it.fetch(1, agent).await.unwrap().keys(), [first_key()]);
    for (number, token) in [(1, None), (1, Some(&tokens[1].secret_id)), (2, agent)] {
        assert!(it.fetch(number, token).await.unwrap_err().is_denial());
    }

    // A token with two identities outlasts the removal, and must get no key under that name.
    let mut token = Token::new(&Tenancy::default(), "".into(), Secret::default());
    let identity = |name| json!({"NodeName": name, "Datacenter": "dc1"});
    token.grants.node_identities =
        serde_json::from_value(json!([identity("node-1"), identity("other")])).unwrap();
    let request = SetToken::Create { token, ttl: 0 };
    let shared = it.server().cluster().operate(&Caller::Server, request).await.unwrap();
    it.fetch(1, Some(&shared.secret_id)).await.unwrap();
    it.remove(1).await;
    for token in [agent, Some(&shared.secret_id)] {
        assert!(it.fetch(1, token).await.unwrap_err().is_denial());
    }
    it.cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn node_identity_from_the_administrator_of_a_partition_gets_no_keys() {
    let it = Fixture::start().await;
    let create = json!({"PartitionPut": {"partition": {"Name": "team"}, "create": true}});
    it.cluster.replica(0).command(serde_json::from_value(create).unwrap()).await.unwrap();
    let token = it.host_tokens("team", 1).await.remove(0).secret_id;
    assert!(it.fetch_in("team", 1, Some(&token)).await.unwrap_err().is_denial());
    it.cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn rotation_sends_keys_only_to_registered_members_and_names_the_others() {
    let it = Fixture::start().await;
    for (number, is_registered) in [(1, true), (2, true), (3, false)] {
        it.add_member(number, is_registered).await;
    }
    it.remove(1).await;
    it.pool.recipients.lock().clear();
    assert_eq!(it.status(1).await.state, RotationState::Rotating);
    wait_for("the rotation", || it.stored().is_rotating().then_some(())).await;
    let change = ChangeKeyring::Install(GossipKey::from_random([2; 32]));
    let refused = it.server().cluster().operate(&Caller::Server, change).await;
    assert!(matches!(refused, Err(RpcError::Conflict(_))), "{refused:?}");

    wait_for("the retirement", || (it.stored().retired_revision > 0).then_some(())).await;
    assert!(!it.stored().keys.keys().contains(&first_key()));
    assert_eq!(*it.pool.recipients.lock(), BTreeSet::from([TestCluster::name(2)]));
    let expected = KeyringStatus {
        state: RotationState::Retired,
        exposed: vec![TestCluster::name(2), TestCluster::name(3)],
        locked_out: vec![TestCluster::name(3)],
        ..KeyringStatus::default()
    };
    assert_eq!(it.status(1).await, expected);
    it.cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn removal_of_its_name_in_another_partition_keeps_no_key_from_a_member() {
    let it = Fixture::start().await;
    let create = json!({"PartitionPut": {"partition": {"Name": "team"}, "create": true}});
    it.cluster.replica(0).command(serde_json::from_value(create).unwrap()).await.unwrap();
    it.host_tokens("team", 2).await;
    it.add_member(2, true).await;
    let node = TestCluster::name(2).into();
    let request = RemoveHost { partition: "team".into(), node, ..RemoveHost::default() };
    it.server().cluster().operate(&Caller::Server, request).await.unwrap();
    it.pool.recipients.lock().clear();
    wait_for("the retirement", || (it.stored().retired_revision > 0).then_some(())).await;
    let status = it.status(2).await;
    assert_eq!(*it.pool.recipients.lock(), BTreeSet::from([TestCluster::name(2)]));
    assert_eq!(status.exposed, [TestCluster::name(2)]);
    it.cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn exposed_rotation_is_a_gap_until_the_next_one_even_if_the_agent_is_gone() {
    let it = Fixture::start().await;
    it.add_member(1, true).await;
    it.add_member(2, true).await;
    it.remove(1).await;
    wait_for("the retirement", || (it.stored().retired_revision > 0).then_some(())).await;
    let first = it.stored().retired_revision;
    it.pool.members.send_modify(|members| {
        Arc::make_mut(members).remove(&TestCluster::name(2));
    });
    assert_eq!(it.status(1).await.exposed.len(), 1);

    it.remove(1).await;
    wait_for("the next one", || (it.stored().retired_revision > first).then_some(())).await;
    let expected = KeyringStatus { state: RotationState::Retired, ..KeyringStatus::default() };
    assert_eq!(it.status(1).await, expected);
    it.cluster.shutdown().await;
}

#[test]
fn messages_keep_their_released_format() {
    check_method::<FetchKeyring, KeyringOffer>(rpc::KEYRING_METHOD);
    check_message::<Result<Vec<(AgentName, Confirmation)>, RpcError>>(CONFIRMATIONS, "response");
}
