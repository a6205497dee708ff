//! Tests of lookups that span several peers.

use model::ConfigEntry;
use state::query::{GroupInstances, MemberInstances};

use super::{
    acls::{settings, start, token_with_rules},
    *,
};

type Members = Option<Vec<MemberInstances>>;

pub(super) const READ_ALL: &str =
    r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;
const READ_LOCAL: &str = r#"service "db" { policy = "read" } node "n1" { policy = "read" }"#;

pub(super) async fn commit(cluster: &TestCluster, command: Value) {
    let leader = cluster.client(cluster.leader().await);
    leader.backend().replica.command(from_json(command)).await.unwrap();
}

async fn register(cluster: &TestCluster, peer: &str, port: u16) {
    let registration = json!({
        "scope": {"partition": "default", "peer": peer},
        "node": {"Node": "n1", "Address": "10.0.0.1", "PeerName": peer},
        "service": {"ID": "db", "Service": "db", "PeerName": peer, "Port": port},
        "skip_node_update": false, "checks": [],
    });
    commit(cluster, json!({"Register": registration})).await;
}

pub(super) async fn start_with_group() -> (TestCluster, GroupInstances) {
    let cluster = start().await;
    let group = json!({"Kind": "sameness-group", "Name": "regions", "IncludeLocal": true,
        "Members": [{"Peer": "west"}]});
    let entry = ConfigEntry::decode(&group).unwrap();
    commit(&cluster, json!({"ConfigPut": {"tenancy": Tenancy::default(), "entry": entry}})).await;
    register(&cluster, "", 1).await;
    register(&cluster, "west", 2).await;
    let query = GroupInstances {
        tenancy: Tenancy::default(),
        group: "regions".into(),
        service: "db".into(),
        connect: false,
        tags: Vec::new(),
    };
    (cluster, query)
}

fn ports(members: &Members) -> Vec<u16> {
    let instances = members.iter().flatten().flat_map(|member| member.instances.iter());
    instances.map(|instance| instance.service.port).collect()
}

#[tokio::test(start_paused = true)]
async fn a_change_at_any_member_wakes_group_lookups_and_executions() {
    let (cluster, group) = start_with_group().await;
    let query = json!({"ID": "4f3e2d1c-0b9a-4887-9665-544332211000", "Name": "db",
        "Service": {"Service": "db", "SamenessGroup": "regions"}});
    commit(&cluster, json!({"PreparedQueryPut": {"query": query, "create": true}})).await;
    let (caller, _) = token_with_rules(&cluster, "all", READ_ALL).await;
    // The newest change is at a member that the execution does not try.
    register(&cluster, "west", 3).await;
    let client = client_with(&cluster, |options| options.acl = settings("deny"));
    let execution: ExecuteRequest = from_json(json!({"partition": "default", "query": "db",
        "limit": 0, "connect": false, "near": "", "agent": "", "seed": 1, "tracks_all_targets": true}));
    let min_index = client.query(&caller, &execution, DEFAULT).await.unwrap().index;
    let blocking = ReadOptions { min_index, wait: 3_600 * SECOND, ..DEFAULT };
    let watch = execution.watch();
    let mut members = Box::pin(client.query(&caller, &group, blocking));
    let mut executed = Box::pin(client.query(&caller, &watch, blocking));
    assert!(rt::timeout_at(rt::now() + 5 * SECOND, &mut members).await.is_err());
    assert!(rt::timeout_at(rt::now() + 5 * SECOND, &mut executed).await.is_err());

    register(&cluster, "west", 4).await;
    assert_eq!(ports(soon(members).await.unwrap().result.value()), [1, 4]);
    assert!(soon(executed).await.unwrap().index > min_index);
    client.shutdown().await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn stale_reads_reuse_a_filtered_result_only_for_equal_permissions() {
    let (cluster, group) = start_with_group().await;
    let (all, _) = token_with_rules(&cluster, "all", READ_ALL).await;
    let (local, _) = token_with_rules(&cluster, "local", READ_LOCAL).await;
    let leader = cluster.client(cluster.leader().await);
    let read = |caller: &Caller| {
        let result = leader.query_stale_any(caller, crate::RpcQuery::erased(&group));
        result.unwrap().downcast::<Members>().unwrap()
    };
    for (caller, expected) in [(&all, &[1, 2][..]), (ANONYMOUS, &[]), (&local, &[1])] {
        let first = Arc::downgrade(&read(caller));
        let second = read(caller);
        assert_eq!(ports(second.value()), expected);
        assert!(Arc::ptr_eq(&first.upgrade().unwrap(), &second));
    }
    register(&cluster, "", 5).await;
    assert_eq!(ports(read(&local).value()), [5]);
    cluster.shutdown().await;
}
