//! Tests the grace period for restored nodes whose agents have not joined.

use model::{Session, Str};

use super::{tenancies::partition_put, *};
use crate::{DEFAULT_NODE_GRACE_MS, RequestId, pack_for_log};

const HOUR: u64 = 3_600_000;

fn command(value: serde_json::Value) -> Command {
    serde_json::from_value(value).unwrap()
}

/// Builds a registration of a node with one service and a `serfHealth` check.
fn register_member(node: &str, service: &str, status: &str) -> Command {
    let sum: u32 = node.bytes().map(u32::from).sum();
    let id = format!("{sum:08x}-0000-4000-8000-000000000000");
    command(json!({"Register": {
        "scope": {"partition": "default", "peer": ""}, "skip_node_update": false,
        "node": {"Node": node, "Address": "10.0.0.1", "ID": id},
        "service": {"ID": service, "Service": service},
        "checks": [{"Node": node, "CheckID": "serfHealth", "Status": status}],
    }}))
}

/// Applies a command at log time `now`.
fn apply_at(store: &mut Store, now: u64, command: Command) -> Reply {
    let index = next_index(store);
    let request_id = RequestId(index, 2);
    store.apply(index, &Envelope { format: crate::FORMAT, now, request_id, command }).reply
}

/// Builds a store that was restored at a log time of 100 hours. It contains a server, the nodes
/// `One` and `two` whose agents have not joined, and the external node `outside`. A session on
/// `One` holds the lock on the key `lock`.
fn restored_store(node_grace: u64) -> Store {
    let mut old = Store::default();
    for command in [
        register_member("old-server", "consul", "passing"),
        register_member("One", "web", "passing"),
        register_member("two", "db", "critical"),
        register("outside", "mail", "mail", "passing"),
    ] {
        assert_eq!(apply(&mut old, command).reply, Reply::Bool(true));
    }
    let session = json!({"ID": "s", "Node": "One", "LockDelay": 0, "NodeChecks": ["serfHealth"]});
    let session: Session = serde_json::from_value(session).unwrap();
    assert_eq!(apply(&mut old, Command::SessionCreate(session)).reply, Reply::Done);
    let lock = json!({"KvAcquire": {"entry": {"Key": "lock", "Session": "s"}}});
    assert_eq!(apply(&mut old, command(lock)).reply, Reply::Bool(true));
    let Command::Register(registration) = register_member("server", "consul", "passing") else {
        panic!()
    };
    assert_eq!(restore::replace_servers(&mut old, vec![registration]).len(), 2);

    let mut store = Store::default();
    let bytes = Secret::new(pack_for_log(&old).unwrap().into());
    let part = Command::RestorePart { restore: "r".into(), number: 0, bytes };
    assert_eq!(apply_at(&mut store, 100 * HOUR, part), Reply::Done);
    let last = Command::Restore { restore: "r".into(), parts: 1, node_grace };
    assert!(matches!(apply_at(&mut store, 100 * HOUR, last), Reply::Index(_)));
    store
}

fn query_node_names(
    store: &Store,
    query: &impl query::StoreQuery<Rows = Vec<Arc<Node>>>,
) -> Vec<Str> {
    let nodes = store.query(query);
    nodes.iter().map(|node| node.node.clone().into()).collect()
}

fn nodes(store: &Store) -> Vec<Str> {
    query_node_names(store, &query::NodeList { scope: Scope::default() })
}

fn awaited_node_names(store: &Store) -> Vec<Str> {
    query_node_names(store, &query::AwaitedNodes { partition: "default".into() })
}

/// Returns `true` if the key `lock` is held.
fn is_locked(store: &Store) -> bool {
    let query = query::KvGet { tenancy: Tenancy::default(), key: "lock".into() };
    !store.query(&query).unwrap().session.is_empty()
}

/// Covers cluster/C-29.
#[test]
fn awaited_nodes_are_kept_until_grace_period_ends() {
    let mut store = restored_store(DEFAULT_NODE_GRACE_MS);
    assert_eq!(nodes(&store), ["One".into(), "outside".into(), "server".into(), Str::from("two")]);
    assert_eq!(awaited_node_names(&store), ["One".into(), Str::from("two")]);
    assert_eq!(crate::awaited_nodes::next_node_deadline(&store), Some(124 * HOUR));

    assert_eq!(apply_at(&mut store, 124 * HOUR - 1, Command::NodesExpire), Reply::Bool(false));
    assert_eq!(awaited_node_names(&store).len(), 2);
    assert!(crate::awaited_nodes::overdue_nodes(&store, 124 * HOUR - 1).is_empty());
    assert_eq!(
        crate::awaited_nodes::overdue_nodes(&store, 124 * HOUR),
        ["One".into(), Str::from("two")]
    );
    assert_eq!(instances(&store, Scope::default(), "web").len(), 1);
    assert!(is_locked(&store));

    assert_eq!(apply_at(&mut store, 124 * HOUR, Command::NodesExpire), Reply::Bool(false));
    assert_eq!(nodes(&store), ["outside".into(), Str::from("server")]);
    assert!(awaited_node_names(&store).is_empty());
    assert!(instances(&store, Scope::default(), "web").is_empty());
    assert!(!is_locked(&store), "the session should be invalidated with its node");
    assert_eq!(crate::awaited_nodes::next_node_deadline(&store), None);
}

#[test]
fn restore_without_grace_field_uses_default() {
    let decoded = command(json!({"Restore": {"restore": "r", "parts": 1}}));
    let expected =
        Command::Restore { restore: "r".into(), parts: 1, node_grace: DEFAULT_NODE_GRACE_MS };
    assert_eq!(decoded, expected);
}

#[test]
fn awaits_node_named_like_server_in_other_partition() {
    let mut old = Store::default();
    apply(&mut old, partition_put("team"));
    apply(&mut old, register_member("server", "consul", "passing"));
    let Command::Register(mut same_name) = register_member("server", "web", "passing") else {
        panic!()
    };
    same_name.scope = Scope::local("team");
    apply(&mut old, Command::Register(same_name));
    let awaited = crate::awaited_nodes::client_agent_nodes(&old);
    assert_eq!(awaited, [Key::of(&["team", "", "server"])]);
}

#[test]
fn joining_agent_ends_grace_period_regardless_of_node_id() {
    let mut store = restored_store(DEFAULT_NODE_GRACE_MS);
    let mut joined = json!({"Register": {
        "scope": {"partition": "default", "peer": ""}, "skip_node_update": false,
        "node": {"Node": "one", "Address": "10.0.0.9", "ID": "00000000-0000-4000-8000-000000000001"}, "service": null,
        "checks": [{"Node": "one", "CheckID": "serfHealth", "Status": "critical"}],
    }});
    assert_eq!(apply_at(&mut store, 101 * HOUR, command(joined.clone())), Reply::Bool(true));
    assert_eq!(awaited_node_names(&store).len(), 2, "the agent is not alive");
    joined["Register"]["checks"][0]["Status"] = "passing".into();
    assert_eq!(apply_at(&mut store, 101 * HOUR, command(joined)), Reply::Bool(true));
    assert_eq!(awaited_node_names(&store), [Str::from("two")]);
    apply_at(&mut store, 200 * HOUR, Command::NodesExpire);
    assert_eq!(nodes(&store), ["one".into(), "outside".into(), Str::from("server")]);
    assert_eq!(instances(&store, Scope::default(), "web").len(), 1);
}

#[test]
fn force_leave_removes_only_awaited_nodes() {
    let mut store = restored_store(DEFAULT_NODE_GRACE_MS);
    let mut leave = |node: &str| {
        let command = Command::NodeForceLeave { partition: "default".into(), node: node.into() };
        apply_at(&mut store, 101 * HOUR, command)
    };
    for other in ["server", "outside", "absent"] {
        assert_eq!(leave(other), Reply::Bool(false), "{other}");
    }
    assert_eq!(leave("one"), Reply::Bool(true));
    assert_eq!(nodes(&store), ["outside".into(), "server".into(), Str::from("two")]);
    assert!(!is_locked(&store));
}

#[test]
fn zero_grace_expires_nodes_immediately_in_batches() {
    let mut store = restored_store(0);
    assert_eq!(crate::awaited_nodes::next_node_deadline(&store), Some(100 * HOUR));
    assert_eq!(apply_at(&mut store, 100 * HOUR, Command::NodesExpire), Reply::Bool(false));
    assert_eq!(nodes(&store), ["outside".into(), Str::from("server")]);

    let mut old = Store::default();
    for number in 0..40 {
        apply(&mut old, register_member(&format!("n{number}"), "web", "passing"));
    }
    let bytes = Secret::new(pack_for_log(&old).unwrap().into());
    apply_at(&mut store, 1, Command::RestorePart { restore: "r".into(), number: 0, bytes });
    apply_at(&mut store, 1, Command::Restore { restore: "r".into(), parts: 1, node_grace: 0 });
    let mut remaining = Vec::new();
    while apply_at(&mut store, 100 * HOUR, Command::NodesExpire) == Reply::Bool(true) {
        remaining.push(nodes(&store).len());
    }
    assert_eq!(remaining, [24, 8]);
    assert_eq!(nodes(&store).len(), 0);
}

#[test]
fn awaiting_a_node_keeps_its_first_deadline_and_skips_external_nodes() {
    let mut store = Store::default();
    apply(&mut store, register_member("one", "web", "critical"));
    apply(&mut store, register("outside", "mail", "mail", "passing"));
    let nodes = ["ONE", "outside", "absent"].map(|name| ("default".into(), name.into())).to_vec();
    let command = Command::NodesAwait { nodes, grace: HOUR };
    assert_eq!(apply_at(&mut store, 100 * HOUR, command.clone()), Reply::Done);
    assert_eq!(apply_at(&mut store, 101 * HOUR, command), Reply::Done);
    assert_eq!(crate::awaited_nodes::overdue_nodes(&store, u64::MAX), [Str::from("one")]);
    assert_eq!(crate::awaited_nodes::next_node_deadline(&store), Some(101 * HOUR));
    let agents: Vec<_> =
        store.agent_nodes().map(|row| (row.node.node.clone(), row.is_awaited)).collect();
    assert_eq!(agents, [("one".into(), true)]);
}
