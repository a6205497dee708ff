//! Tests the removal of hosts by a partition's administrator.

use model::partitions::PARTITION_MANAGEMENT_RULES;
use state::{query::DeniedHosts, removals};

use super::*;

async fn administrator(it: &Fixture) -> Caller {
    it.add_partition().await;
    let tenancy = Tenancy::of_partition("team");
    let id: Str = Uuid::new_v4().to_string().into();
    let rules = PARTITION_MANAGEMENT_RULES.into();
    let policy = Policy { id: id.clone(), name: "admin".into(), rules, ..Policy::new(&tenancy) };
    let put = state::AclCommand::PolicyPut { policy, create: true };
    it.replica.command(Command::Acl(put)).await.unwrap();
    let mut token = Token::new(&tenancy, "".into(), Secret::default());
    token.grants.policies.push(model::acl::Link { id, name: "".into() });
    let create = SetToken::Create { token, ttl: 0 };
    let token = it.server.cluster().operate(&Caller::Server, create).await.unwrap();
    Caller::Client(Some(token.secret_id.clone()))
}

async fn remove(it: &Fixture, caller: &Caller, node: &str) -> Result<HostRemoval, String> {
    let request =
        RemoveHost { partition: "team".into(), node: node.into(), ..RemoveHost::default() };
    it.server.cluster().operate(caller, request).await.map_err(|error| error.to_string())
}

async fn register(it: &Fixture, node: &str) {
    it.apply(json!({"Register": {
        "scope": {"partition": "team", "peer": ""}, "skip_node_update": false, "checks": [],
        "node": {"Node": node, "ID": "", "Address": "192.0.2.9"}, "service": null,
    }}))
    .await;
}

#[tokio::test]
async fn names_that_did_not_join_the_partition_get_one_error_and_no_record() {
    let it = Fixture::start().await;
    let caller = administrator(&it).await;
    it.grant(&request(&it.token(json!({})).await, "decoy")).await;
    let unknown = remove(&it, &caller, "absent").await.unwrap_err();
    assert!(unknown.contains("no client host"), "{unknown}");
    for node in ["n", "decoy", "absent"] {
        assert_eq!(remove(&it, &caller, node).await.unwrap_err(), unknown);
        register(&it, node).await;
        let issue = IssueHostTokens {
            partition: "team".into(),
            node: node.into(),
            workloads: Workloads { services: Vec::new(), gateway: false },
            dry_run: false,
        };
        it.server.cluster().operate(&caller, issue).await.unwrap();
        assert_eq!(remove(&it, &caller, node).await.unwrap_err(), unknown);
    }
    assert_eq!(removals::all(&it.replica.store()).count(), 0);
    let created = it.server.cluster().operate(&caller, creation("team", json!({}))).await;
    assert!(created.is_err_and(|error| error.is_denial()));
    it.server.shutdown().await;
}

#[tokio::test]
async fn removal_drains_and_excludes_nothing_in_another_partition() {
    let it = Fixture::start().await;
    let caller = administrator(&it).await;
    let token = it.create("team", json!({"Services": ["web"]})).await.unwrap();
    it.grant(&request(&token, "a")).await;
    assert_eq!(remove(&it, &caller, "a").await.unwrap().deleted_tokens.len(), 3);
    let drains = |partition: &str| {
        it.replica.store().query(&DeniedHosts { partition: partition.into() })[0].denials[0].drains
    };
    assert!(drains("team") && !drains(DEFAULT));
    let excludes = |partition| removals::is_excluded(&it.replica.store(), partition, "a", "id");
    assert!(excludes("team") && !excludes(DEFAULT));

    assert!(remove(&it, &Caller::Server, "a").await.unwrap().raised);
    assert!(!remove(&it, &caller, "a").await.unwrap().found);
    assert_eq!(removals::all(&it.replica.store()).count(), 1);
    assert!(drains(DEFAULT), "the operator's removal must stay in force");
    it.server.shutdown().await;
}
