//! Tests of the join token uses that adding a service to a host takes.

use model::{
    Timestamp,
    acl::NodeIdentity,
    join::{HostToken, RemovalKind, TokenPurpose},
};
use serde_json::json;

use super::{
    apply,
    removals::{cluster, join_host, remove},
    secret,
};
use crate::{Command, Reply, Store, command::HostServiceChange};

/// Returns a cluster with the hosts `a`, `b` and `c`, and a join token for `orders` and `db`.
fn with_token(version: u32, uses: u32) -> Store {
    let mut store = cluster(version);
    for (name, number) in [("a", 1), ("b", 2), ("c", 3)] {
        join_host(&mut store, name, number);
    }
    let put = json!({"JoinTokenPut": {"secret_hash": "h", "info": {
        "ID": "t", "Role": "client", "Partition": "default", "Description": "", "Uses": uses,
        "Services": ["db", "orders"], "Gateway": false, "Used": 0, "Revoked": false,
        "CreateTime": "1970-01-01T00:00:00Z", "ExpirationTime": "2036-01-01T00:00:00Z",
    }}});
    assert_eq!(apply(&mut store, serde_json::from_value(put).unwrap()).reply, Reply::Done);
    store
}

fn change(store: &mut Store, node: &str, change: HostServiceChange) -> bool {
    let command = Command::HostService { partition: "default".into(), node: node.into(), change };
    apply(store, command).reply == Reply::Done
}

fn add(store: &mut Store, node: &str, service: &str) -> bool {
    let identity = NodeIdentity { node_name: node.into(), datacenter: "dc1".into() };
    let token = HostToken {
        purpose: TokenPurpose::Service(service.into()),
        accessor_id: format!("accessor-{node}-{service}").into(),
        secret_id: secret(&format!("{node}-{service}")),
    };
    let token = Box::new(token.propose(&identity, &"default".into(), Timestamp(0)));
    let add = HostServiceChange::Add { join_token: "t".into(), secret_hash: "h".into(), token };
    change(store, node, add)
}

#[test]
fn each_host_takes_one_use_for_all_listed_services() {
    let mut store = with_token(10, 2);
    for node in ["a", "b"] {
        assert!(add(&mut store, node, "orders") && add(&mut store, node, "db"), "{node}");
        assert!(!add(&mut store, node, "unlisted"));
    }
    assert!(!add(&mut store, "c", "db"));
}

#[test]
fn each_service_takes_a_use_before_version_10() {
    let mut store = with_token(9, 1);
    assert!(add(&mut store, "a", "orders"));
    assert!(!add(&mut store, "a", "db"));
}

#[test]
fn earlier_use_restores_no_access_that_has_ended() {
    let mut store = with_token(10, 1);
    assert!(add(&mut store, "a", "orders"));
    assert!(change(&mut store, "a", HostServiceChange::Drop("orders".into())));
    assert!(!add(&mut store, "a", "orders"));

    let mut revoked = store.clone();
    apply(&mut revoked, Command::JoinTokenRevoke { partition: "default".into(), id: "t".into() });
    assert!(!add(&mut revoked, "a", "db"));

    let mut replaced = store.clone();
    remove(&mut replaced, "a", RemovalKind::Removed);
    join_host(&mut replaced, "a", 4);
    assert!(!add(&mut replaced, "a", "db"));

    assert!(add(&mut store, "a", "db"));
}
