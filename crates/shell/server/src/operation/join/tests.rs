//! Tests of join tokens on a cluster in one process.

mod administrator;
mod confinement;
mod implied_access;
mod intro_token;
mod repeated_removal;

use model::{
    Caller, Timestamp,
    acl::{Policy, Token},
    agent_ca::AgentCaChange,
    catalog::{Deregistration, Registration},
    join::{HostRemoval, MAX_JOIN_TOKENS, Unrecorded},
    member::{IMPLEMENTATION, Member, SERVER_ROLE, tag},
    tenancy::DEFAULT,
};
use raft::rt;
use serde_json::{Value, json};
use state::query::JoinTokenList;

use super::*;
use crate::{
    ConsulFormat, RemoveHost, RestoreOptions, SaveArchive, Server, SetToken, SignLeaf,
    test_cluster::{FakeGossip, TestCluster},
};

struct Fixture {
    server: Server,
    replica: Replica,
    gossip: std::sync::Arc<FakeGossip>,
}

fn random_secret() -> Secret<String> {
    Secret::new(Uuid::new_v4().to_string())
}

fn creation(partition: &str, spec: Value) -> CreateJoinToken {
    let spec = serde_json::from_value(spec).unwrap();
    CreateJoinToken { partition: partition.into(), spec, secret: random_secret(), dry_run: false }
}

fn request(token: &JoinToken, node: &str) -> JoinRequest {
    JoinRequest {
        token_id: token.id.clone(),
        secret: token.secret.clone(),
        attempt: random_secret(),
        node: node.into(),
        server_csr_pem: None,
        gateway: false,
        check_only: false,
        listeners: Vec::new(),
        time: Timestamp::from_millis(rt::unix_millis()),
    }
}

async fn restore(server: &Server, archive: &[u8]) {
    let client = server.cluster();
    let upload = client.begin_restore(&Caller::Server).await.unwrap();
    let upload = upload.append(archive).await.unwrap();
    client.finish_restore(&Caller::Server, upload, RestoreOptions::default()).await.unwrap();
}

impl Fixture {
    async fn start() -> Self {
        Self::start_with(crate::tests::options(None)).await
    }

    async fn start_with(mut options: crate::ServerOptions) -> Self {
        let gossip = std::sync::Arc::new(FakeGossip::default());
        options.links.gossip = gossip.clone();
        let server = Server::open(options).await.unwrap();
        server.initialized().await;
        let replica = server.cluster().backend().replica.clone();
        let ca = pki::agent_ca::create("server.dc1.consul", rt::unix_millis() / 1_000).unwrap();
        replica.command(Command::AgentCa(AgentCaChange::Replace(Box::new(ca)))).await.unwrap();
        Self { server, replica, gossip }
    }

    async fn apply(&self, command: Value) {
        self.replica.command(serde_json::from_value(command).unwrap()).await.unwrap();
    }

    async fn add_partition(&self) {
        self.apply(json!({"PartitionPut": {"partition": {"Name": "team"}, "create": true}})).await;
    }

    async fn create(&self, partition: &str, spec: Value) -> Result<JoinToken, RpcError> {
        Ok(self.server.cluster().operate(&Caller::Server, creation(partition, spec)).await?.0)
    }

    async fn token(&self, spec: Value) -> JoinToken {
        self.create("default", spec).await.unwrap()
    }

    async fn join(&self, request: &JoinRequest) -> JoinResponse {
        *self.server.cluster().operate(&Caller::ANONYMOUS, request.clone()).await.unwrap()
    }

    async fn grant(&self, request: &JoinRequest) -> JoinGrant {
        self.join(request).await.unwrap().grant.unwrap()
    }

    async fn error(&self, request: &JoinRequest) -> JoinError {
        self.join(request).await.unwrap_err()
    }

    async fn remove(&self, node: &str) -> HostRemoval {
        let request =
            RemoveHost { partition: "default".into(), node: node.into(), ..RemoveHost::default() };
        self.server.cluster().operate(&Caller::Server, request).await.unwrap()
    }

    async fn add_acl_token(&self, grants: Value) {
        let mut token = Token::new(&Tenancy::default(), "".into(), Secret::default());
        token.grants = serde_json::from_value(grants).unwrap();
        self.server
            .cluster()
            .operate(&Caller::Server, SetToken::Create { token, ttl: 0 })
            .await
            .unwrap();
    }

    async fn save(&self, consul: Option<ConsulFormat>) -> Vec<u8> {
        let options = SaveArchive { is_stale: false, consul };
        let saved = self.server.cluster().save_archive(&Caller::Server, options).await.unwrap();
        let chunks: Vec<_> = futures_util::TryStreamExt::try_collect(saved.chunks).await.unwrap();
        chunks.concat()
    }

    fn uses_taken(&self) -> Vec<u32> {
        let tokens = self.replica.store().query(&JoinTokenList { partition: "default".into() });
        tokens.iter().map(|token| token.used).collect()
    }

    fn allows(&self, token: &HostToken, required: &Required) -> bool {
        let caller = Caller::Client(Some(token.secret_id.clone()));
        self.server.cluster().backend().acl.require(&caller, required).is_ok()
    }
}

#[tokio::test]
async fn rejects_wrong_used_revoked_and_expired_tokens() {
    let it = Fixture::start().await;
    let token = it.token(json!({})).await;
    let wrong = JoinRequest { secret: random_secret(), ..request(&token, "a") };
    assert_eq!(it.error(&wrong).await, JoinError::UnknownToken);
    let first = request(&token, "a");
    it.grant(&first).await;
    assert_eq!(it.error(&request(&token, "b")).await, JoinError::Used { uses: 1 });
    it.apply(json!({"JoinTokenRevoke": {"partition": "other", "id": token.id}})).await;
    it.grant(&first).await;
    it.apply(json!({"JoinTokenRevoke": {"partition": "default", "id": token.id}})).await;
    assert_eq!(it.error(&first).await, JoinError::Revoked);
    assert_eq!(it.error(&wrong).await, JoinError::UnknownToken);

    let token = it.token(json!({"TTL": "10m"})).await;
    rt::CLOCK_SKEW_MS.set(601_000);
    it.token(json!({})).await;
    assert!(matches!(it.error(&request(&token, "b")).await, JoinError::Expired { .. }));
    rt::CLOCK_SKEW_MS.set(26 * 3_600_000);
    it.token(json!({})).await;
    assert_eq!(it.uses_taken(), [0], "the expired rows are deleted");
    it.server.shutdown().await;
}

#[tokio::test]
async fn one_host_wins_a_race_for_the_last_use_or_for_a_name() {
    let it = Fixture::start().await;
    for (uses, names) in [(1, ["a", "b", "c"]), (3, ["d", "d", "D"])] {
        let token = it.token(json!({"Uses": uses})).await;
        let requests = names.map(|name| request(&token, name));
        let before = it.replica.store().index();
        let responses =
            futures_util::future::join_all(requests.iter().map(|one| it.join(one))).await;
        assert_eq!(responses.iter().flatten().count(), 1);
        assert!(it.replica.store().index() >= before + 3, "all passed the leader's check");
    }
    assert_eq!(it.uses_taken(), [1, 1]);
    it.server.shutdown().await;
}

#[tokio::test]
async fn only_the_same_host_can_repeat_a_join() {
    let it = Fixture::start().await;
    let token = it.token(json!({"Uses": 2})).await;
    let first = request(&token, "a");
    let tokens = it.grant(&first).await.tokens;
    let workloads = Workloads { services: vec!["db".into()], gateway: true };
    let more = IssueHostTokens {
        partition: "default".into(),
        node: "a".into(),
        workloads,
        dry_run: false,
    };
    let issued = it.server.cluster().operate(&Caller::Server, more).await.unwrap();
    assert_eq!((issued.len(), &issued[..2]), (4, &tokens[..]));
    assert_eq!(it.grant(&first).await.tokens, tokens, "the operator's additions are withheld");
    assert_eq!(it.uses_taken(), [1]);
    assert!(matches!(it.error(&request(&token, "a")).await, JoinError::NameInUse { .. }));

    let renewed =
        JoinRequest { attempt: first.attempt, ..request(&it.token(json!({})).await, "a") };
    assert_eq!(it.grant(&renewed).await.tokens, tokens);
    assert_eq!(it.uses_taken(), [1, 1]);
    let renamed = JoinRequest { node: "b".into(), ..renewed.clone() };
    assert_eq!(it.error(&renamed).await, JoinError::Used { uses: 1 });
    let deletion = json!({"tenancy": Tenancy::default(), "accessor": tokens[0].accessor_id});
    it.apply(json!({"Acl": {"TokenDelete": deletion}})).await;
    assert!(it.error(&renewed).await.to_string().contains("was deleted"));
    it.server.shutdown().await;
}

#[tokio::test]
async fn cached_reply_of_another_request_grants_nothing() {
    let it = Fixture::start().await;
    let token = it.token(json!({"Uses": 2})).await;
    let id = RequestId(1, 2);
    admit(&it.replica, id, request(&token, "a")).await.unwrap();
    let second = admit(&it.replica, id, request(&token, "b")).await;
    assert!(matches!(second, Err(RpcError::Conflict(_))));
    it.server.shutdown().await;
}

#[tokio::test]
async fn name_is_in_use_until_its_host_is_removed() {
    let it = Fixture::start().await;
    let token = it.token(json!({"Uses": 9, "Gateway": true})).await;
    let policies = || it.replica.store().query(&PolicyList { tenancy: Tenancy::default() }).len();
    let builtin = policies();
    let old = it.grant(&JoinRequest { gateway: true, ..request(&token, "joined") }).await;
    it.add_partition().await;
    it.grant(&request(&it.create("team", json!({})).await.unwrap(), "foreign")).await;
    let identity = |name: &str| json!({"NodeName": name, "Datacenter": "dc1"});
    it.add_acl_token(json!({"NodeIdentities": [identity("manual")]})).await;
    it.add_acl_token(json!({"NodeIdentities": [identity("shared"), identity("other")]})).await;
    it.gossip.insert(Member {
        name: "member".into(),
        address: ([127, 0, 0, 1], 1).into(),
        tags: Default::default(),
        status: MemberStatus::Failed,
        versions: [0; 6],
    });
    for (node, owner) in [
        ("JOINED", NameOwner::JoinedHost),
        ("Foreign", NameOwner::JoinedHost),
        ("N", NameOwner::Catalog),
        ("Manual", NameOwner::NodeIdentity),
        ("Member", NameOwner::Gossip),
    ] {
        assert_eq!(
            it.error(&request(&token, node)).await,
            JoinError::NameInUse { node: node.into(), owner }
        );
    }
    for (node, count) in [("joined", 3), ("manual", 1)] {
        assert_eq!(it.remove(node).await.deleted_tokens.len(), count);
        let repeated = it.remove(node).await;
        assert_eq!(repeated.record.as_ref().map(|it| it.is_denied), Some(node == "joined"));
        assert_eq!(HostRemoval { record: None, ..repeated }, HostRemoval::default());
        it.grant(&request(&token, node)).await;
    }
    let store = it.replica.store();
    assert!(
        old.tokens
            .iter()
            .all(|old| store.acl_token(old.secret_id.expose(), it.replica.now()).is_none())
    );
    assert_eq!(policies(), builtin);
    let unknown = HostRemoval { unrecorded: Some(Unrecorded::UnknownName), ..Default::default() };
    assert_eq!(it.remove("unknown").await, unknown);
    assert_eq!(it.remove("shared").await.name_held_by, Some(NameOwner::NodeIdentity));
    it.server.shutdown().await;
}

#[tokio::test]
async fn client_token_yields_no_server_certificate_or_gateway() {
    let it = Fixture::start().await;
    let csr = Some(pki::agent_ca::generate_server_csr().unwrap().csr_pem);
    let plain = request(&it.token(json!({"Uses": 2})).await, "a");
    // The second round repeats a successful join.
    for _ in 0..2 {
        let server = JoinRequest { server_csr_pem: csr.clone(), ..plain.clone() };
        assert_eq!(it.error(&server).await, JoinError::ServerNotAllowed);
        let gateway = JoinRequest { gateway: true, ..plain.clone() };
        assert_eq!(it.error(&gateway).await, JoinError::GatewayNotAllowed);
        assert_eq!(it.grant(&plain).await.server_cert_pem, None);
    }
    let token = it.token(json!({"Role": "server"})).await;
    let malformed = JoinRequest { server_csr_pem: Some("x".into()), ..request(&token, "s") };
    assert!(matches!(it.error(&malformed).await, JoinError::Invalid(_)));
    let grant = it.grant(&JoinRequest { server_csr_pem: csr, ..request(&token, "s") }).await;
    let store = it.replica.store();
    assert!(pki::agent_ca::has_issued(
        state::query::agent_ca(&store).unwrap(),
        &grant.server_cert_pem.unwrap()
    ));
    it.server.shutdown().await;
}

#[tokio::test]
async fn grant_covers_only_the_partition_and_services_of_the_token() {
    let it = Fixture::start().await;
    it.add_partition().await;
    let namespace = json!({"Name": "blue", "Partition": "team"});
    it.apply(json!({"NamespacePut": {"namespace": namespace, "create": true}})).await;
    let spec = json!({"Services": ["web", "blue/db", "default/web"], "Gateway": true, "Uses": 2});
    let token = it.create("team", spec).await.unwrap();
    let tokens = it.grant(&JoinRequest { gateway: true, ..request(&token, "Host.a") }).await.tokens;
    let team = Tenancy::of_partition("team");
    let blue = Tenancy { namespace: "blue".into(), ..team.clone() };
    let default = Tenancy::default();
    let write = |resource, tenancy: &Tenancy, name: &str| {
        Permission::named(resource, Write, tenancy, &name.into())
    };
    // The tokens are those of the agent, DNS, the gateway, `blue/db` and `web`.
    for (required, expected) in [
        (write(Resource::Node, &team, "Host.a"), vec![0]),
        (write(Resource::Node, &team, "b"), vec![]),
        (write(Resource::Node, &default, "Host.a"), vec![]),
        (write(Resource::Service, &team, "mesh-gateway"), vec![2]),
        (write(Resource::Service, &blue, "db"), vec![3]),
        (write(Resource::Service, &team, "db"), vec![]),
        (write(Resource::Service, &team, "web"), vec![4]),
        (Permission::named(Resource::Service, Read, &blue, &"x".into()), vec![1, 3]),
        (Permission::named(Resource::Service, Read, &default, &"web".into()), vec![]),
        (Permission::unnamed(Resource::Mesh, Write, &team), vec![2]),
        (Permission::unnamed(Resource::Mesh, Write, &default), vec![]),
        (Permission::unnamed(Resource::Acl, Read, &team), vec![]),
    ] {
        let allowed = (0..tokens.len()).filter(|index| it.allows(&tokens[*index], &required));
        assert_eq!(allowed.collect::<Vec<_>>(), expected, "{required:?}");
    }
    let edge = request(&it.token(json!({"Gateway": true})).await, "edge");
    let edge = it.grant(&JoinRequest { gateway: true, ..edge }).await.tokens;
    for (partition, expected) in [("default", true), ("team", false)] {
        let tenancy = Tenancy { partition: partition.into(), ..blue.clone() };
        let read = Permission::named(Resource::Service, Read, &tenancy, &"x".into());
        assert_eq!(it.allows(&edge[2], &read), expected);
    }
    it.apply(json!({"PartitionDelete": {"name": "team"}})).await;
    for _ in 0..3 {
        it.apply(json!({"TenancyCleanup": {"partition": "team", "namespace": null}})).await;
    }
    it.add_partition().await;
    assert_eq!(it.error(&request(&token, "b")).await, JoinError::UnknownToken);
    it.server.shutdown().await;
}

#[test]
fn creator_needs_every_permission_that_the_grant_implies() {
    let keyring = "keyring = \"read\"\n";
    let admin = format!("{keyring}acl = \"write\"\n");
    let team = format!("{keyring}partition \"team\" {{ acl = \"write\" }}");
    let denied = format!("{admin}namespace \"blue\" {{ acl = \"deny\" }}");
    let operator = format!("{admin}operator = \"write\"");
    for (rules, partition, spec, expected) in [
        (&*admin, "default", json!({}), true),
        (keyring, "default", json!({}), false),
        ("acl = \"write\"", "default", json!({}), false),
        (&*team, "team", json!({}), true),
        (&*team, "default", json!({}), false),
        (&*team, "team", json!({"Role": "server"}), false),
        (&*denied, "default", json!({"Services": ["blue/db"]}), false),
        (&*admin, "default", json!({"Role": "server"}), false),
        (&*operator, "default", json!({"Role": "server"}), true),
    ] {
        let authorizer = Authorizer::new(Rules::parse(rules).unwrap(), DefaultPolicy::Deny);
        let required = creation(partition, spec).required_permissions();
        let is_met = required.is_met(&Caller::ANONYMOUS, &|it| authorizer.allows(it));
        assert_eq!(is_met, expected, "{rules}: {required:?}");
    }
}

#[tokio::test]
async fn checks_and_invalid_requests_take_no_use() {
    let it = Fixture::start().await;
    let services = [
        "consul",
        "Consul",
        "*",
        "*/a",
        "",
        "a\"",
        "a/b/c",
        "absent/a",
        "mesh-gateway",
        "a-sidecar-proxy",
    ];
    let limits =
        [json!({"Uses": 0}), json!({"TTL": ""}), json!({"TTL": "-1s"}), json!({"TTL": "721h"})];
    for spec in services.map(|name| json!({"Services": [name]})).into_iter().chain(limits) {
        assert!(it.create("default", spec.clone()).await.is_err(), "{spec}");
    }
    let token = it.token(json!({})).await;
    for node in ["", "*", "a\" { policy = \"write\" } node \"b", "\u{212a}", &"a".repeat(129)] {
        assert!(it.error(&request(&token, node)).await.to_string().contains("invalid node name"));
    }
    let valid = request(&token, "a");
    let guessable = JoinRequest { attempt: Secret::default(), ..valid.clone() };
    assert!(matches!(it.error(&guessable).await, JoinError::Invalid(_)));
    for time in [i64::MIN, valid.time.0 - 2 * MAX_CLOCK_SKEW.0, valid.time.0 + 2 * MAX_CLOCK_SKEW.0]
    {
        let skewed = JoinRequest { time: Timestamp(time), ..valid.clone() };
        assert!(matches!(it.error(&skewed).await, JoinError::ClockSkew { .. }));
    }
    assert!(it.join(&JoinRequest { check_only: true, ..valid }).await.unwrap().grant.is_none());
    assert_eq!(it.uses_taken(), [0]);
    it.server.shutdown().await;
}

#[tokio::test]
async fn only_active_tokens_count_against_the_limit() {
    let it = Fixture::start().await;
    let first = it.token(json!({})).await;
    for _ in 1..MAX_JOIN_TOKENS {
        it.token(json!({})).await;
    }
    assert!(it.create("default", json!({})).await.unwrap_err().to_string().contains("revoke some"));
    it.grant(&request(&first, "a")).await;
    it.token(json!({})).await;
    assert_eq!(it.uses_taken().len(), MAX_JOIN_TOKENS);
    it.server.shutdown().await;
}

#[tokio::test]
async fn restore_revives_no_token() {
    let it = Fixture::start().await;
    let token = it.token(json!({})).await;
    let host = it.grant(&request(&it.token(json!({})).await, "host")).await.tokens;
    let archive = it.save(None).await;
    it.grant(&request(&token, "a")).await;
    let deletion = json!({"tenancy": Tenancy::default(), "accessor": host[1].accessor_id});
    it.apply(json!({"Acl": {"TokenDelete": deletion}})).await;
    restore(&it.server, &archive).await;
    assert_eq!(it.error(&request(&token, "b")).await, JoinError::UnknownToken);
    let store = it.replica.store();
    let kept = host.iter().map(|one| store.acl_token(one.secret_id.expose(), it.replica.now()));
    assert_eq!(kept.map(|token| token.is_some()).collect::<Vec<_>>(), [true, false]);
    it.server.shutdown().await;
}

#[tokio::test]
async fn cluster_without_agent_ca_does_not_adopt_that_of_a_snapshot() {
    let it = Fixture::start().await;
    let plain = Server::open(crate::tests::options(None)).await.unwrap();
    plain.initialized().await;
    restore(&plain, &it.save(None).await).await;
    assert!(state::query::agent_ca(&plain.store()).is_none());
    plain.shutdown().await;
    it.server.shutdown().await;
}

#[tokio::test]
async fn snapshot_for_consul_holds_the_policy_of_a_gateway() {
    let it = Fixture::start().await;
    let token = it.token(json!({"Gateway": true})).await;
    it.grant(&JoinRequest { gateway: true, ..request(&token, "a") }).await;
    let format = ConsulFormat { version: Default::default(), omit_unsupported: false };
    assert!(!it.save(Some(format)).await.is_empty());
    it.remove("a").await;
    let options = consul_format::export::ExportOptions {
        version: Default::default(),
        omit_unsupported: false,
        datacenter: "dc1".into(),
        now: it.replica.now(),
    };
    let export = consul_format::export::Export::new(&it.replica.store(), &options).unwrap();
    assert!(export.warnings.iter().any(|line| line.contains("certificates of removed hosts")));
    it.server.shutdown().await;
}

#[tokio::test]
async fn agent_certificate_names_only_localhost() {
    let it = Fixture::start().await;
    let tokens = it.grant(&request(&it.token(json!({})).await, "a")).await.tokens;
    let caller = Caller::Client(Some(tokens[0].secret_id.clone()));
    let id = pki::AgentId { partition: DEFAULT.into(), datacenter: "dc1".into(), node: "a".into() };
    for (name, address, is_signed) in [
        ("localhost", "127.0.0.1", true),
        ("web.ingress.consul", "::1", false),
        ("localhost", "192.0.2.1", false),
    ] {
        let csr_pem = id.generate_csr(&[name.into()], &[address.parse().unwrap()]).unwrap().csr_pem;
        let error = it.server.cluster().operate(&caller, SignLeaf { csr_pem }).await.err();
        assert_eq!(error.is_none(), is_signed, "{name} {address}: {error:?}");
    }
    it.server.shutdown().await;
}

#[tokio::test]
async fn new_hosts_learn_only_of_admitted_servers() {
    let it = Fixture::start().await;
    let tags =
        [(tag::ROLE, SERVER_ROLE), (tag::IMPLEMENTATION, IMPLEMENTATION), (tag::RPC_PORT, "1")];
    let member = Member {
        name: "false".into(),
        address: ([127, 0, 0, 1], 1).into(),
        tags: tags.into_iter().map(|(key, value)| (key.into(), value.into())).collect(),
        status: MemberStatus::Alive,
        versions: [0; 6],
    };
    let address = member.server_address().unwrap();
    it.gossip.insert(member);
    let token = it.token(json!({})).await;
    assert!(!token.servers.contains(&address));
    let accepted = it.join(&request(&token, "a")).await.unwrap();
    assert!(!accepted.retry_join.contains(&address.to_string()));
    it.server.shutdown().await;
}

#[tokio::test]
async fn absent_first_server_holds_its_name_in_every_partition() {
    let it = Fixture::start().await;
    it.add_partition().await;
    it.apply(json!({"AgentCa": {"AddServer": "first"}})).await;
    let host = request(&it.create("team", json!({})).await.unwrap(), "First");
    assert!(matches!(it.error(&host).await, JoinError::NameInUse { .. }));
    assert!(it.remove("first").await.has_ca_key);
    it.grant(&host).await;
    it.server.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn removing_a_server_removes_its_raft_peer() {
    let mut cluster = TestCluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = cluster.followers().await[0];
    cluster.kill(follower).await;
    for (partition, number, dry_run, peers) in [
        ("default", leader, false, 3),
        ("team", follower, false, 3),
        ("default", follower, true, 3),
        ("default", follower, false, 2),
    ] {
        let node = TestCluster::name(number).into();
        let request =
            RemoveHost { partition: partition.into(), node, dry_run, ..RemoveHost::default() };
        let outcome = cluster.client(leader).operate(&Caller::Server, request).await;
        assert_eq!(outcome.is_err(), number == leader, "{outcome:?}");
        assert_eq!(cluster.replica(leader).consensus().configuration().len(), peers);
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn write_rule_of_a_policy_holds_a_name() {
    let it = Fixture::start().await;
    it.add_partition().await;
    let rules = r#"node "Held" { policy = "write" } node_prefix "" { policy = "write" }
        node "default" { policy = "read" } service "team" { policy = "write" }"#;
    for partition in ["default", "team"] {
        let policy = Policy {
            id: Uuid::new_v4().to_string().into(),
            name: "agent".into(),
            rules: rules.into(),
            ..Policy::new(&Tenancy::of_partition(partition))
        };
        let put = state::AclCommand::PolicyPut { policy, create: true };
        it.replica.command(Command::Acl(put)).await.unwrap();
        let token = it.create(partition, json!({})).await.unwrap();
        assert!(it.error(&request(&token, "held")).await.to_string().contains("write rule"));
        it.grant(&request(&token, partition)).await;
    }
    it.server.shutdown().await;
}

#[tokio::test]
async fn deregistered_node_keeps_its_name_until_it_is_removed() {
    let it = Fixture::start().await;
    let archive = it.save(None).await;
    let scope = model::Scope::default();
    let mut node = model::Node::clone(&it.replica.store().agent_node("default", "n").unwrap().node);
    (node.node, node.id) = ("Manual".into(), Uuid::new_v4().to_string().into());
    let removal = Deregistration {
        scope: scope.clone(),
        node: node.node.clone(),
        namespace: "default".into(),
        service_id: "".into(),
        check_id: "".into(),
    };
    let rows = Registration { scope, node, skip_node_update: false, service: None, checks: vec![] };
    for (is_deregistered, is_restored) in [(true, false), (true, true), (false, true)] {
        it.replica.command(Command::Register(rows.clone())).await.unwrap();
        if is_deregistered {
            it.replica.command(Command::Deregister(removal.clone())).await.unwrap();
        }
        if is_restored {
            restore(&it.server, &archive).await;
        }
        let host = request(&it.token(json!({})).await, "manual");
        let in_use = JoinError::NameInUse { node: "manual".into(), owner: NameOwner::FormerNode };
        assert_eq!(it.error(&host).await, in_use);
        assert!(it.remove("manual").await.found);
        it.join(&JoinRequest { check_only: true, ..host }).await.unwrap();
    }
    it.server.shutdown().await;
}
