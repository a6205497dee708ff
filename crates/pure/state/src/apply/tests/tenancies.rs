//! Tests for the isolation and deletion of partitions and namespaces.

use model::{Namespace, Partition, Scope, Tenancy, tenancy::ALL_NAMESPACES};

use super::*;
use crate::{ServiceQuery, exports::Affected, query};

pub(super) fn tenancy(partition: &str, namespace: &str) -> Tenancy {
    Tenancy { partition: partition.into(), namespace: namespace.into() }
}

pub(super) fn partition_put(name: &str) -> Command {
    let partition = Partition { name: name.into(), ..Partition::builtin() };
    Command::PartitionPut { partition, create: false }
}

pub(super) fn namespace_put(partition: &str, name: &str) -> Command {
    let namespace = Namespace { name: name.into(), ..Namespace::builtin(partition) };
    Command::NamespacePut { namespace, create: false }
}

pub(super) fn register_in(
    tenancy: &Tenancy,
    node: &str,
    service: &str,
    id: &str,
    status: &str,
) -> Command {
    let Command::Register(mut registration) = register(node, service, id, status) else {
        panic!("not a registration")
    };
    registration.scope = Scope::local(&tenancy.partition);
    registration.service.as_mut().unwrap().namespace = tenancy.namespace.clone();
    registration.checks[0].namespace = tenancy.namespace.clone();
    Command::Register(registration)
}

pub(super) fn kv_put_in(tenancy: &Tenancy, key: &str, kv_value: &str) -> Command {
    let Command::KvPut { mut entry, cas } = kv_put(key, kv_value) else { panic!("not a put") };
    entry.partition = tenancy.partition.clone();
    entry.namespace = tenancy.namespace.clone();
    Command::KvPut { entry, cas }
}

pub(super) fn export_in(tenancy: &Tenancy, service: &str, namespace: &str, peer: &str) -> Command {
    let json = json!({"Kind": "exported-services", "Name": tenancy.partition.to_string(),
        "Services": [{"Name": service, "Namespace": namespace.to_lowercase(),
                      "Consumers": [{"Peer": peer}]}]});
    let mut entry = ConfigEntry::decode(&json).unwrap();
    entry.set_tenancy(tenancy);
    entry.normalize().unwrap();
    Command::ConfigPut { tenancy: Tenancy::of_partition(&tenancy.partition), entry, cas: None }
}

fn web_instances(store: &Store, partition: &str, namespace: &str) -> Vec<String> {
    let query = ServiceQuery {
        scope: Scope::local(partition),
        namespace: namespace.into(),
        name: "WEB".into(),
        connect: false,
        tags: Vec::new(),
    };
    let rows = store.query(&query);
    let row = |row: &CheckServiceNode| format!("{} {}", row.service.id, row.status());
    rows.iter().map(row).collect()
}

fn kv_value(store: &Store, tenancy: &Tenancy) -> Option<Vec<u8>> {
    let query = query::KvGet { tenancy: tenancy.clone(), key: "k".into() };
    let keys = store.query(&query);
    keys.map(|key| key.value.clone())
}

/// Builds a store with the partition `team`, and the namespace `dev` in both `team` and `default`.
fn store_with_tenancies() -> Store {
    let mut store = Store::default();
    for command in
        [partition_put("team"), namespace_put("default", "dev"), namespace_put("team", "dev")]
    {
        assert_eq!(apply(&mut store, command).reply, Reply::Done);
    }
    store
}

const TENANCIES: [(&str, &str); 4] =
    [("default", "default"), ("default", "dev"), ("team", "default"), ("team", "dev")];

#[test]
fn same_names_are_isolated_by_tenancy() {
    let mut store = store_with_tenancies();
    for (number, (partition, namespace)) in TENANCIES.iter().enumerate() {
        let at = tenancy(partition, namespace);
        let status = if number % 2 == 0 { "passing" } else { "critical" };
        apply(&mut store, register_in(&at, "n", "web", "w", status));
        apply(&mut store, kv_put_in(&at, "k", &number.to_string()));
    }
    for (number, (partition, namespace)) in TENANCIES.iter().enumerate() {
        let at = tenancy(partition, namespace);
        let status = if number % 2 == 0 { "passing" } else { "critical" };
        assert_eq!(web_instances(&store, partition, namespace), [format!("w {status}")], "{at}");
        assert_eq!(kv_value(&store, &at), Some(number.to_string().into_bytes()), "{at}");
    }
    let all = query::InstanceList { scope: Scope::local("team"), namespace: ALL_NAMESPACES.into() };
    let all = store.query(&all);
    assert_eq!(all.len(), 2);
}

#[test]
fn catalog_names_are_case_insensitive() {
    let mut store = Store::default();
    apply(&mut store, register("Node-1", "Web", "Web-1", "critical"));
    apply(&mut store, register("node-1", "web", "web-1", "passing"));
    assert_eq!(web_instances(&store, "default", "default"), ["web-1 passing"]);
    let nodes = store.query(&query::NodeList { scope: Scope::default() });
    assert_eq!(nodes.len(), 1);
}

#[test]
fn rejects_writes_to_unknown_tenancy() {
    let mut store = store_with_tenancies();
    let missing = tenancy("nope", "default");
    let unknown = Reply::Rejected(ApplyError::UnknownPartition("nope".into()));
    for command in [
        register_in(&missing, "n", "web", "w", "passing"),
        kv_put_in(&missing, "k", "v"),
        export_in(&missing, "web", "default", "p"),
        namespace_put("nope", "dev"),
    ] {
        assert_eq!(apply(&mut store, command).reply, unknown);
    }
    let missing = tenancy("team", "nope");
    for command in
        [register_in(&missing, "n", "web", "w", "passing"), kv_put_in(&missing, "k", "v")]
    {
        let reply = apply(&mut store, command).reply;
        assert!(matches!(reply, Reply::Rejected(ApplyError::UnknownNamespace { .. })), "{reply:?}");
    }
}

#[test]
fn rejects_deleting_builtin_and_creating_duplicate() {
    let mut store = store_with_tenancies();
    let rejected = |reply: Reply| match reply {
        Reply::Rejected(error) => error.to_string(),
        other => panic!("{other:?}"),
    };
    let delete = Command::PartitionDelete { name: "default".into() };
    assert!(rejected(apply(&mut store, delete).reply).contains("built in"));
    let delete = Command::NamespaceDelete { tenancy: tenancy("team", "default") };
    assert!(rejected(apply(&mut store, delete).reply).contains("built in"));
    let Command::PartitionPut { partition, .. } = partition_put("team") else { panic!() };
    let again = Command::PartitionPut { partition, create: true };
    assert!(rejected(apply(&mut store, again).reply).contains("already exists"));
}

#[test]
fn namespace_deletion_removes_only_its_rows() {
    let mut store = store_with_tenancies();
    for (partition, namespace) in TENANCIES {
        let at = tenancy(partition, namespace);
        apply(&mut store, register_in(&at, "n", "web", "w", "passing"));
        apply(&mut store, kv_put_in(&at, "k", "v"));
    }
    let deleted = tenancy("team", "dev");
    apply(&mut store, Command::NamespaceDelete { tenancy: deleted.clone() });
    let reply = apply(&mut store, kv_put_in(&deleted, "k", "late")).reply;
    assert!(matches!(reply, Reply::Rejected(ApplyError::TenancyDeleting { .. })), "{reply:?}");
    assert_eq!(tenancy::namespaces_pending_deletion(&store), std::slice::from_ref(&deleted));
    let cleanup =
        || Command::TenancyCleanup { partition: "team".into(), namespace: Some("dev".into()) };
    while apply(&mut store, cleanup()).reply == Reply::Bool(true) {}
    assert!(
        !store.has_namespace(&deleted) && tenancy::namespaces_pending_deletion(&store).is_empty()
    );
    assert!(
        web_instances(&store, "team", "dev").is_empty() && kv_value(&store, &deleted).is_none()
    );
    for (partition, namespace) in &TENANCIES[..3] {
        assert_eq!(web_instances(&store, partition, namespace).len(), 1, "{partition}/{namespace}");
        assert!(kv_value(&store, &tenancy(partition, namespace)).is_some());
    }
}

#[test]
fn partition_deletion_waits_for_its_peerings() {
    let mut store = store_with_tenancies();
    let at = tenancy("team", "default");
    apply(&mut store, register_in(&at, "n", "web", "w", "passing"));
    let mut row = peering("beta", "id-1");
    row.peering.partition = "team".into();
    let generate = Command::PeeringGenerate {
        peering: row,
        establishment: secret("token"),
        expires_at: None,
        group: None,
    };
    assert_eq!(apply(&mut store, generate).reply, Reply::Done);
    apply(&mut store, Command::PartitionDelete { name: "team".into() });
    let cleanup = || Command::TenancyCleanup { partition: "team".into(), namespace: None };
    while apply(&mut store, cleanup()).reply == Reply::Bool(true) {}
    assert!(store.has_partition("team"), "the partition still has a peering");
    assert_eq!(
        store.peering_by_id("id-1").unwrap().peering.state,
        PeeringState::Deleting,
        "as if an operator had deleted it"
    );
    apply(&mut store, Command::PeeringCleanup { id: "id-1".into() });
    while apply(&mut store, cleanup()).reply == Reply::Bool(true) {}
    assert!(!store.has_partition("team"));
    assert!(web_instances(&store, "team", "default").is_empty());
    assert!(!store.has_namespace(&tenancy("team", "dev")));
}

#[test]
fn exports_are_scoped_to_tenancy() {
    let mut store = store_with_tenancies();
    for (partition, namespace) in TENANCIES {
        let at = tenancy(partition, namespace);
        apply(&mut store, register_in(&at, "n", "web", "w", "passing"));
    }
    apply(&mut store, export_in(&tenancy("team", "default"), "*", "*", "beta"));
    let reader = crate::Reader::new(&store);
    let names = |partition: &str| {
        let names = reader.exports(partition).to_peer("beta");
        names.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    assert_eq!(names("team"), ["web", "dev/web"]);
    assert!(names("default").is_empty());

    let change = register_in(&tenancy("team", "dev"), "n", "web", "w", "critical");
    let touched = apply(&mut store, change).touched;
    let affected = |partition: &str| {
        let affected = Affected::from_touched(&store, partition, &touched);
        affected.services.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    assert_eq!(affected("team"), ["dev/web"]);
    assert!(affected("default").is_empty());
}

#[test]
fn changing_name_case_updates_export_list() {
    let mut store = Store::default();
    apply(&mut store, register("n", "Web", "w", "passing"));
    apply(&mut store, export_in(&Tenancy::default(), "*", "default", "beta"));
    let mut register = |service: &str, status: &str| {
        let touched = apply(&mut store, register("n", service, "w", status)).touched;
        let names = crate::Reader::new(&store).exports("default").to_peer("beta");
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        let relisted = Affected::from_touched(&store, "default", &touched).listing_changed;
        (relisted.contains(&model::QualifiedName::in_default_namespace("web")), names.join(" "))
    };
    assert_eq!(register("Web", "critical"), (false, "Web".to_owned()));
    assert_eq!(register("web", "critical"), (true, "web".to_owned()));
    assert_eq!(register("web", "passing"), (false, "web".to_owned()));
}

#[test]
fn exports_among_agrees_with_full_export_list() {
    let mut store = store_with_tenancies();
    for (partition, namespace) in TENANCIES {
        apply(&mut store, register_in(&tenancy(partition, namespace), "n", "Web", "w", "passing"));
    }
    for (name, namespace) in
        [("*", "*"), ("*", "dev"), ("*", "default"), ("WEB", "dev"), ("db", "default")]
    {
        apply(&mut store, export_in(&tenancy("team", "default"), name, namespace, "beta"));
        let reader = crate::Reader::new(&store);
        let mut found = 0;
        for (partition, namespace) in TENANCIES {
            for (peer, name) in [("beta", "web"), ("beta", "db"), ("gamma", "web")] {
                let candidate =
                    model::QualifiedName { namespace: namespace.into(), name: name.into() };
                let mut expected = reader.exports(partition).to_peer(peer);
                expected.retain(|name| name.case_folded() == candidate);
                assert_eq!(
                    reader.exports(partition).to_peer_among(peer, &[candidate].into()),
                    expected
                );
                found += expected.len();
            }
        }
        assert!(found > 0, "{namespace}/{name}");
    }
}
