//! Tests of the nodes that `cluster init -restore` keeps for the client hosts of a lost cluster.

use super::*;
use crate::{APPLY_VERSION, apply::awaited_nodes, pack_for_log};

type Merge = fn(&mut Store, &Store, Option<&Secret<String>>, Timestamp) -> Vec<String>;

fn run(store: &mut Store, command: serde_json::Value) -> Reply {
    apply(store, serde_json::from_value(command).unwrap()).reply
}

/// Joins with a join token. The host's agent token has the secret `NUMBER-0`.
fn join_with_token(store: &mut Store, name: &str, role: &str, number: usize) -> Reply {
    let id = format!("t{number}");
    let info = json!({
        "ID": id, "Role": role, "Partition": "default", "Description": "", "Uses": 1,
        "Services": [], "Gateway": false, "Used": 0, "Revoked": false,
        "CreateTime": "1970-01-01T00:00:00Z", "ExpirationTime": "2036-01-01T00:00:00Z",
    });
    run(store, json!({"JoinTokenPut": {"secret_hash": "h", "info": info}}));
    let claim = json!({"token_id": id, "secret_hash": "h", "attempt_hash": id, "role": role});
    let token = HostToken {
        purpose: TokenPurpose::Agent,
        accessor_id: format!("accessor-{number}").into(),
        secret_id: secret(&format!("{number}-0")),
    };
    let identity = NodeIdentity { node_name: name.into(), datacenter: "dc1".into() };
    let join = Command::HostJoin {
        partition: "default".into(),
        node: name.into(),
        claim: serde_json::from_value(claim).unwrap(),
        tokens: vec![token.propose(&identity, &"default".into(), Timestamp(0))],
    };
    apply(store, join).reply
}

fn register_member(store: &mut Store, name: &str, service: &str, number: usize) {
    let registration = json!({"Register": {
        "scope": {"partition": "default", "peer": ""}, "skip_node_update": false,
        "node": {"Node": name, "Address": "10.0.0.1", "ID": node_id(number)},
        "service": {"ID": service, "Service": service},
        "checks": [{"Node": name, "CheckID": "serfHealth", "Status": "passing"}],
    }});
    assert_eq!(run(store, registration), Reply::Bool(true));
}

fn new_cluster(version: u32) -> Store {
    let mut store = cluster(version);
    set_agent_ca(&mut store, 1);
    store
}

/// Returns a backup in which the server `s` and the clients `a` and `b` run `web`.
fn backup() -> Store {
    let mut lost = new_cluster(APPLY_VERSION);
    for (name, role, number) in [("s", "server", 1), ("a", "client", 2), ("b", "client", 3)] {
        assert_eq!(join_with_token(&mut lost, name, role, number), Reply::Done);
        register_member(&mut lost, name, "web", number);
    }
    register_member(&mut lost, "s", "consul", 1);
    let session = json!({"ID": "lock", "Node": "a", "LockDelay": 0, "NodeChecks": ["serfHealth"]});
    assert_eq!(run(&mut lost, json!({"SessionCreate": session})), Reply::Done);
    lost
}

fn restore_with(merge: Merge, store: &mut Store, mut archive: Store) -> Vec<String> {
    let warnings = merge(&mut archive, store, None, Timestamp::from_millis(store.now));
    let bytes = Secret::new(pack_for_log(&archive).unwrap().into());
    apply(store, Command::RestorePart { restore: "r".into(), number: 0, bytes });
    let last = Command::Restore { restore: "r".into(), parts: 1, node_grace: HOUR };
    assert!(matches!(apply(store, last).reply, Reply::Index(_)));
    warnings
}

fn rebuilt() -> Store {
    let mut store = new_cluster(APPLY_VERSION);
    restore_with(restore_access::keep_at_first_restore, &mut store, backup());
    store
}

fn web_nodes(store: &Store) -> Vec<&str> {
    let runs_web = |node: &&str| {
        let key = crate::keys::service_key(&Scope::default(), node, "default", "web");
        store.services.get(&key).is_some()
    };
    ["a", "b", "s"].into_iter().filter(runs_web).collect()
}

fn unverified_names(store: &Store) -> Vec<&str> {
    awaited_nodes::unverified_nodes(store).map(|node| node.node.as_str()).collect()
}

#[test]
fn init_keeps_the_instances_of_client_hosts_without_tokens_or_sessions() {
    let mut store = new_cluster(APPLY_VERSION);
    let warnings = restore_with(restore_access::keep_at_first_restore, &mut store, backup());
    assert!(warnings.iter().any(|line| line.contains("unverified: a, b;")), "{warnings:?}");
    assert!(warnings.iter().any(|line| line.ends_with("free to join: s")), "{warnings:?}");
    assert_eq!(web_nodes(&store), ["a", "b"]);
    assert_eq!(unverified_names(&store), ["a", "b"]);
    assert!((1..=3).all(|number| marks(&store, number).is_empty()));
    assert!(!hosts::has_joined_hosts(&store) && store.sessions.rows.is_empty());
}

#[test]
fn other_restores_and_earlier_versions_keep_no_instance() {
    let mut with_host = new_cluster(APPLY_VERSION);
    join_with_token(&mut with_host, "new", "server", 9);
    let cases: [(Merge, Store); 3] = [
        (restore_access::keep, new_cluster(APPLY_VERSION)),
        (restore_access::keep_at_first_restore, with_host),
        (restore_access::keep_at_first_restore, new_cluster(10)),
    ];
    for (merge, mut store) in cases {
        restore_with(merge, &mut store, backup());
        assert_eq!(web_nodes(&store), [""; 0]);
    }
}

#[test]
fn new_server_inherits_no_instance_with_the_name_of_a_client() {
    let mut store = new_cluster(APPLY_VERSION);
    register_member(&mut store, "A", "consul", 9);
    restore_with(restore_access::keep_at_first_restore, &mut store, backup());
    assert_eq!(web_nodes(&store), ["b"]);
}

#[test]
fn join_and_removal_drop_the_instances_at_once() {
    let mut store = rebuilt();
    let during_grace = store.clone();
    assert_eq!(join_with_token(&mut store, "a", "client", 4), Reply::Done);
    assert_eq!(web_nodes(&store), ["b"]);
    assert!(marks(&store, 2).is_empty());

    assert_eq!(remove(&mut store, "b", RemovalKind::Removed), Reply::Bool(true));
    assert_eq!(web_nodes(&store), [""; 0]);
    assert!(removals::latest(&store, "default", "b").unwrap().is_denied);
    assert_eq!(denials(&store).len(), 1);

    // Each server saves a backup right after the restore.
    restore_with(restore_access::keep, &mut store, during_grace);
    assert_eq!(web_nodes(&store), [""; 0]);
}

#[test]
fn names_are_free_after_the_grace_period() {
    let mut store = rebuilt();
    apply(&mut store, Command::NodesExpire);
    assert_eq!(web_nodes(&store), ["a", "b"]);
    let index = next_index(&store);
    let now = store.now + HOUR;
    store.apply(index, &Envelope { now, ..envelope(index, Command::NodesExpire) });
    assert_eq!(web_nodes(&store), [""; 0]);
    assert_eq!(join_with_token(&mut store, "a", "client", 4), Reply::Done);
}

#[test]
fn awaited_node_of_a_later_agent_holds_its_name() {
    let mut store = rebuilt();
    register_member(&mut store, "a", "web", 7);
    apply(
        &mut store,
        Command::NodesAwait { nodes: vec![("default".into(), "a".into())], grace: HOUR },
    );
    assert_eq!(unverified_names(&store), ["b"]);
    assert_ne!(join_with_token(&mut store, "a", "client", 4), Reply::Done);
    assert_eq!(web_nodes(&store), ["a", "b"]);
}
