//! Tests for node renames, lookups by ID, and the permissions required for renames and reserved
//! checks.

use model::{
    Caller, TxnOperation,
    acl::{Names, Permission},
    txn::CatalogVerb,
};

use super::*;
use crate::{APPLY_VERSION, TableId, table::Table};

const ID: &str = "ab12cd34-2222-3333-4444-555555555555";
const OTHER_ID: &str = "ab99cd34-2222-3333-4444-555555555555";

fn store_at_latest_version() -> Store {
    let mut store = Store::default();
    apply(&mut store, Command::RaiseApplyVersion { version: APPLY_VERSION });
    store
}

/// Builds a registration of a node with an instance of `db` and one passing check.
fn register_with_check(name: &str, id: &str, check_id: &str, service_id: &str) -> Command {
    let Command::Register(mut registration) = register(name, "db", "db", "passing") else {
        panic!("not a registration")
    };
    registration.node.id = id.into();
    registration.checks[0].check_id = check_id.into();
    registration.checks[0].service_id = service_id.into();
    Command::Register(registration)
}

fn register_with_id(name: &str, id: &str) -> Command {
    register_with_check(name, id, "alive", "db")
}

fn txn_set_node(name: &str, id: &str) -> Command {
    let node = Box::new(Node { id: id.into(), ..node(name) });
    Command::Txn(vec![TxnOperation::Node(CatalogVerb::Set, node)])
}

fn node_names(store: &Store) -> Vec<&str> {
    store.nodes.rows.values().map(|row| &*row.value.node).collect()
}

fn lookup_query(text: &str) -> query::NodeServicesByNameOrId {
    query::NodeServicesByNameOrId {
        scope: Scope::default(),
        namespace: "*".into(),
        node: text.into(),
    }
}

fn find_node_name(store: &Store, text: &str) -> Option<String> {
    let result = store.query(&lookup_query(text));
    result.map(|(node, _)| node.node.to_string())
}

/// Returns `true` if a token with write access to the `owned` nodes and services may send the
/// command.
fn is_authorized(owned: &[&str], command: &Command, store: &Store) -> bool {
    let allows = |permission: &Permission| matches!(&permission.names, Names::One(name) if owned.contains(&&**name));
    command.required_permissions(store).is_met(&Caller::ANONYMOUS, &allows)
}

#[test]
fn rename_deletes_old_node_and_its_contents() {
    let mut store = store_at_latest_version();
    apply(&mut store, register_with_id("old", ID));
    apply(&mut store, register_with_id("new", &ID.to_uppercase()));
    assert_eq!(node_names(&store), ["new"]);
    assert_eq!((store.services.rows.len(), store.checks.rows.len()), (1, 1));
    apply(&mut store, register_with_id("NEW", ID));
    assert_eq!((node_names(&store), store.services.rows.len()), (vec!["NEW"], 1));
    apply(&mut store, txn_set_node("third", ID));
    assert_eq!((node_names(&store), store.services.rows.len()), (vec!["third"], 0));
    assert_eq!(store.nodes_by_id.rows.len(), 1);
}

#[test]
fn a_rename_onto_a_live_node_is_rejected_and_deletes_nothing() {
    for id in [OTHER_ID, ""] {
        let mut store = store_at_latest_version();
        apply(&mut store, register_with_id("old", ID));
        apply(&mut store, register_with_check("taken", id, "serfHealth", ""));
        let reply = apply(&mut store, register_with_id("taken", ID)).reply;
        assert!(matches!(reply, Reply::Rejected(ApplyError::NodeNameTaken { .. })), "{reply:?}");
        assert_eq!(node_names(&store), ["old", "taken"]);
    }
}

#[test]
fn a_rename_requires_permission_on_both_nodes() {
    let mut store = store_at_latest_version();
    apply(&mut store, register_with_id("old", ID));
    for rename in [register_with_id("new", ID), txn_set_node("new", ID)] {
        assert!(!is_authorized(&["new", "db"], &rename, &store));
        assert!(!is_authorized(&["old", "db"], &rename, &store));
        assert!(is_authorized(&["old", "new", "db"], &rename, &store));
    }
    assert!(is_authorized(&["new", "db"], &register_with_id("new", OTHER_ID), &store));
}

#[test]
fn duplicates_from_an_old_log_stay_and_are_reported() {
    let mut store = Store::default();
    apply(&mut store, Command::RaiseApplyVersion { version: 4 });
    apply(&mut store, register_with_id("a", ID));
    apply(&mut store, register_with_id("b", ID));
    apply(&mut store, Command::RaiseApplyVersion { version: APPLY_VERSION });
    apply(&mut store, register_with_id("b", ID));
    let duplicates: Vec<_> = crate::node_ids::duplicate_node_ids(&store).into_values().collect();
    assert_eq!(duplicates, [["a", "b"]]);
    apply(&mut store, register_with_id("c", ID));
    assert_eq!(node_names(&store), ["c"]);
}

#[test]
fn a_node_is_found_by_its_id_or_a_unique_prefix() {
    let mut store = store_at_latest_version();
    apply(&mut store, register_with_id("one", ID));
    for text in ["one", ID, "ab", "AB1", "ab12cd34-2"] {
        assert_eq!(find_node_name(&store, text).as_deref(), Some("one"), "{text}");
    }
    assert_eq!((find_node_name(&store, "a"), find_node_name(&store, "ab3")), (None, None));
    apply(&mut store, register_with_id("ab12", OTHER_ID));
    assert_eq!(find_node_name(&store, "ab"), None, "ambiguous");
    assert_eq!(
        find_node_name(&store, "ab12").as_deref(),
        Some("ab12"),
        "an exact name takes precedence over an ID prefix"
    );

    store.nodes_by_id = Table::new(TableId::NodesById);
    let loaded = Store::read_snapshot(&store.write_snapshot().unwrap()).unwrap();
    assert_eq!(
        find_node_name(&loaded, ID).as_deref(),
        Some("one"),
        "after a snapshot without the index"
    );
}

#[test]
fn a_blocking_query_by_id_wakes_when_the_node_appears_or_is_renamed() {
    let mut store = store_at_latest_version();
    for name in ["old", "new"] {
        let (_, index, dependencies) = store.query_tracked(&lookup_query(ID));
        let touched = apply(&mut store, register_with_id(name, ID)).touched;
        assert!(touched.iter().any(|row| dependencies.iter().any(|on| on.is_triggered_by(row))));
        assert!(store.query_tracked(&lookup_query(ID)).1 > index);
    }
}

#[test]
fn reserved_check_id_always_requires_node_permission() {
    let mut store = store_at_latest_version();
    apply(&mut store, register_with_id("n", ID));
    for id in ["serfHealth", "_node_maintenance", "_service_maintenance:web"] {
        let command = register_with_check("n", ID, id, "db");
        assert!(!is_authorized(&["db"], &command, &store), "{id}");
        assert!(is_authorized(&["db", "n"], &command, &store), "{id}");
    }
    assert!(is_authorized(
        &["db"],
        &register_with_check("n", ID, "_service_maintenance:db", "db"),
        &store
    ));
}
