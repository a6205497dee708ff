//! Tests of tokens on a client agent.

use model::{
    Secret,
    acl::{Access, AclSettings, DefaultPolicy, Names, Permission, Policy, Resource, Token},
};
use state::{AclCommand, query::CaRootsGet};

use super::*;
use crate::{AclObject, RpcQuery, SetAclObject, SetToken};

pub(super) fn settings(down_policy: &str) -> AclSettings {
    let (default_policy, down_policy) = (DefaultPolicy::Deny, down_policy.to_owned());
    AclSettings { enabled: true, default_policy, down_policy, ..AclSettings::default() }
}

pub(super) async fn start() -> TestCluster {
    TestCluster::start_with(3, |options| options.acl = settings("deny")).await
}

/// Creates a token that may read the keys below `prefix`.
async fn create_token(cluster: &TestCluster, prefix: &str) -> (Caller, Command) {
    token_with_rules(cluster, prefix, &format!("key_prefix \"{prefix}\" {{ policy = \"read\" }}"))
        .await
}

/// Creates a token with the policy `name`, and also returns the command that deletes the token.
pub(super) async fn token_with_rules(
    cluster: &TestCluster,
    name: &str,
    rules: &str,
) -> (Caller, Command) {
    let leader = cluster.client(cluster.leader().await);
    let tenancy = Tenancy::default();
    let policy =
        Arc::new(Policy { name: name.into(), rules: rules.into(), ..Policy::new(&tenancy) });
    leader.operate(&Caller::Server, SetAclObject(AclObject::Policy(policy))).await.unwrap();
    let mut token = Token::new(&tenancy, "".into(), Secret::default());
    token.grants = from_json(json!({"Policies": [{"Name": name}]}));
    let token = leader.operate(&Caller::Server, SetToken::Create { token, ttl: 0 }).await.unwrap();
    let accessor = token.accessor_id.clone();
    let delete = AclCommand::TokenDelete { tenancy, accessor, caller_fingerprint: None };
    (Caller::Client(Some(token.secret_id.clone())), Command::Acl(delete))
}

async fn can_read(client: &ClusterClient, caller: &Caller, key: &str) -> Result<bool, RpcError> {
    client.prepare(caller).await;
    let (resource, access, names) = (Resource::Key, Access::Read, Names::One(key.into()));
    let permission = Permission { resource, access, names, tenancy: Tenancy::default() };
    Ok(client.identify(caller)?.allows(&permission))
}

#[tokio::test(start_paused = true)]
async fn results_are_filtered_by_token_and_end_with_it() {
    let cluster = start().await;
    let client = client_with(&cluster, |options| options.acl = settings("extend-cache"));
    use_server(&client, cluster.followers().await[0]);
    put_at_leader(&cluster, "a", 1).await;
    put_at_leader(&cluster, "b", 2).await;
    let list = KvList { tenancy: Tenancy::default(), prefix: "".into() };
    let (b, _) = create_token(&cluster, "b").await;
    let (a, delete) = create_token(&cluster, "a").await;
    assert_eq!(can_read(&client, &a, "a").await, Ok(true), "a new token is found at a follower");
    assert_eq!(can_read(&client, &a, "b").await, Ok(false));
    for (caller, expected) in [(&a, &[1][..]), (&b, &[2]), (&Caller::Agent, &[])] {
        let read = client.query(caller, &list, DEFAULT).await.unwrap();
        assert_eq!(read.result.value().iter().map(|row| row.flags).collect::<Vec<_>>(), expected);
        assert_eq!(read.filtered_by_acls, !expected.is_empty());
    }

    client.fetch_stale(&a, &key("a")).await.unwrap();
    let index = client.query(&a, &key("a"), DEFAULT).await.unwrap().index;
    let (reader, identity) = (block(&client, &a, "a", index), client.identify(&a).unwrap());
    assert!(rt::timeout_at(rt::now() + 70 * SECOND, identity.changed()).await.is_err());
    cluster.client(cluster.leader().await).command(&Caller::Server, delete).await.unwrap();
    assert!(matches!(soon(reader).await.unwrap(), Err(RpcError::TokenNotFound { .. })));
    rt::sleep(SECOND).await;
    assert_eq!(client.query_stale(&a, &key("a")), Err(RpcError::NotCached));
    assert_eq!(can_read(&client, &a, "a").await, Ok(true), "local checks wait for the TTL");
    soon(identity.changed()).await;
    assert!(matches!(client.identify(&a), Err(RpcError::TokenNotFound { .. })));
    report_servers(&cluster, MemberStatus::Failed);
    assert!(matches!(can_read(&client, &a, "a").await, Err(RpcError::TokenNotFound { .. })));
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn the_down_policy_applies_once_the_ttl_has_passed() {
    let cluster = start().await;
    let (cached, _) = create_token(&cluster, "a").await;
    let (unseen, _) = create_token(&cluster, "b").await;
    // The cached token on its own key and on another, the unseen token, and a held result.
    for (policy, expected) in [
        ("allow", [true, true, true, true]),
        ("deny", [false, false, false, false]),
        ("extend-cache", [true, false, false, true]),
        ("async-cache", [true, false, false, true]),
    ] {
        let client = client_with(&cluster, |options| options.acl = settings(policy));
        assert_eq!(can_read(&client, &cached, "a").await, Ok(true));
        client.fetch_stale(&cached, &key("a")).await.unwrap();
        cluster.isolate(CLIENT);
        rt::sleep(20 * SECOND).await;
        assert_eq!(can_read(&client, &cached, "b").await, Ok(false), "{policy}");
        assert_eq!(can_read(&client, &cached, "a").await, Ok(true), "{policy}");
        rt::sleep(20 * SECOND).await;
        let waits = rt::timeout_at(rt::now() + SECOND / 10, client.prepare(&cached)).await.is_err();
        assert_eq!(waits, policy != "async-cache");
        let outcome = [
            can_read(&client, &cached, "a").await.unwrap(),
            can_read(&client, &cached, "b").await.unwrap(),
            can_read(&client, &unseen, "b").await.unwrap(),
            client.query_stale(&cached, &key("a")).is_ok(),
        ];
        assert_eq!(outcome, expected, "{policy}");
        assert!(client.identify(&cached).unwrap().last_resolved().token().is_some(), "{policy}");
        cluster.network.heal();
        client.query(&unseen, &key("b"), DEFAULT).await.unwrap();
        client.prepare(&unseen).await;
        assert!(!client.identify(&unseen).unwrap().is_unresolved(), "{policy}");
        rt::sleep(10 * SECOND).await;
        assert_eq!(can_read(&client, &cached, "b").await, Ok(false), "{policy}");
        assert_eq!(can_read(&client, &unseen, "b").await, Ok(true), "{policy}");
        client.shutdown().await;
    }
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_server_drops_deleted_and_idle_tokens_without_a_request() {
    let cluster = TestCluster::start_with(1, |options| options.acl = settings("deny")).await;
    let server = cluster.client(0);
    let (idle, _) = create_token(&cluster, "a").await;
    let (deleted, delete) = create_token(&cluster, "b").await;
    let entries = || {
        let sizes = cluster.server(0).options().metrics.cache_sizes();
        ["identities", "rules"].map(|name| sizes[name].entries)
    };
    assert_eq!(can_read(&server, &idle, "a").await, Ok(true));
    assert_eq!(can_read(&server, &deleted, "b").await, Ok(true));
    assert_eq!(entries(), [2, 2]);
    server.command(&Caller::Server, delete).await.unwrap();
    rt::sleep(2 * SWEEP_INTERVAL).await;
    assert_eq!(entries(), [1, 1]);
    rt::sleep(IDLE_TTL).await;
    assert_eq!(entries(), [0, 0]);
    assert_eq!(can_read(&server, &idle, "a").await, Ok(true));
    cluster.shutdown().await;
}

/// Leaves two tokens unused, deletes one, and later begins an outage. Returns the number of tokens
/// that the agent still caches, and the outcome of a request with the deleted token.
async fn outage_after_a_deletion(down_policy: &str) -> (usize, Result<bool, RpcError>) {
    let cluster = TestCluster::start_with(1, |options| options.acl = settings("deny")).await;
    let client = client_with(&cluster, |options| options.acl = settings(down_policy));
    let (unused, _) = create_token(&cluster, "a").await;
    let (deleted, delete) = create_token(&cluster, "b").await;
    assert_eq!(can_read(&client, &unused, "a").await, Ok(true));
    assert_eq!(can_read(&client, &deleted, "b").await, Ok(true));
    // A server sends the roots to any token, so it never ends this subscription.
    client.keep_cached(&deleted, CaRootsGet.erased());
    cluster.client(0).command(&Caller::Server, delete).await.unwrap();
    rt::sleep(3 * IDLE_TTL).await;
    assert_eq!([cached(&client, "rules"), cached(&client, "agent_results")], [1, 0]);

    report_servers(&cluster, MemberStatus::Failed);
    rt::sleep(10 * IDLE_TTL).await;
    let tokens = cached(&client, "agent_tokens");
    assert!(!client.identify(&unused).unwrap().is_unresolved());
    assert_eq!(can_read(&client, &unused, "a").await, Ok(true));
    let outcome = can_read(&client, &deleted, "b").await;
    client.shutdown().await;
    cluster.shutdown().await;
    (tokens, outcome)
}

#[tokio::test(start_paused = true)]
async fn an_agent_drops_a_deleted_token_and_keeps_an_unused_one_for_an_outage() {
    assert_eq!(outage_after_a_deletion("extend-cache").await, (1, Ok(false)));
}

#[tokio::test(start_paused = true)]
async fn a_rejection_does_not_expire_if_the_down_policy_allows_unknown_tokens() {
    let (tokens, outcome) = outage_after_a_deletion("allow").await;
    assert!(tokens == 2 && matches!(outcome, Err(RpcError::TokenNotFound { .. })), "{outcome:?}");
}
