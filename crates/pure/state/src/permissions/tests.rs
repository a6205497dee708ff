//! Tests for the permissions that writes require, including those on every name that a write
//! overwrites.

use model::{
    Caller, HealthCheck, Namespace, Node, NodeService, Scope, Str, Tenancy, TxnOperation,
    acl::{Authorizer, DefaultPolicy, Names, Permission, Resource, Rules},
    catalog::{Deregistration, Registration},
    txn::{CatalogVerb, KvVerb},
};
use serde_json::json;

use crate::{Command, Envelope, FORMAT, RequestId, Store};

fn registration(service: &str) -> Registration {
    let node: Node = serde_json::from_value(json!({"Node": "n", "Address": "10.0.0.1"})).unwrap();
    let mut check = HealthCheck::new("n".into(), "alive".into());
    check.service_id = "1".into();
    Registration {
        scope: Scope::default(),
        node,
        skip_node_update: false,
        service: Some(NodeService::new("1".into(), service.into())),
        checks: vec![check],
    }
}

fn store_with_service(service: &str) -> Store {
    let mut store = Store::default();
    let command = Command::Register(registration(service));
    store.apply(2, &Envelope { format: FORMAT, now: 1, request_id: RequestId(1, 1), command });
    store
}

/// Returns `true` if write access to the nodes and services in `writable` is sufficient for the
/// command.
fn is_allowed(writable: &[&str], command: &Command, store: &Store) -> bool {
    let allows = |permission: &Permission| match &permission.names {
        Names::One(name) => {
            let kind = if permission.resource == Resource::Node { "node" } else { "service" };
            writable.contains(&&*format!("{kind} {name}"))
        }
        _ => false,
    };
    command.required_permissions(store).is_met(&Caller::ANONYMOUS, &allows)
}

#[test]
fn unchanged_node_needs_no_permission() {
    let register = Command::Register(registration("web"));
    assert!(is_allowed(&["node n", "service web"], &register, &Store::default()));
    assert!(!is_allowed(&["service web"], &register, &Store::default()));
    assert!(is_allowed(&["service web"], &register, &store_with_service("web")));
}

#[test]
fn overwriting_instance_requires_write_on_old_name() {
    let register = Command::Register(registration("shop"));
    let store = store_with_service("web");
    assert!(!is_allowed(&["service shop"], &register, &store));
    assert!(is_allowed(&["service shop", "service web"], &register, &store));
}

#[test]
fn overwriting_check_requires_write_on_existing_check() {
    // The check ID `alive` belongs to a check of the service `web`. The instance `2` belongs to the
    // service `mine`.
    let mut store = store_with_service("web");
    let mut other = registration("mine");
    other.service = Some(NodeService::new("2".into(), "mine".into()));
    other.checks = Vec::new();
    let envelope =
        |command| Envelope { format: FORMAT, now: 1, request_id: RequestId(1, 2), command };
    store.apply(3, &envelope(Command::Register(other.clone())));
    for id in ["alive", "ALIVE", ""] {
        let mut check = HealthCheck::new("n".into(), id.into());
        (check.name, check.service_id) = ("alive".into(), "2".into());
        let register =
            Command::Register(Registration { checks: vec![check.clone()], ..other.clone() });
        let operation = |verb| Command::Txn(vec![TxnOperation::Check(verb, check.clone().into())]);
        for command in [register, operation(CatalogVerb::Set), operation(CatalogVerb::Delete)] {
            assert!(!is_allowed(&["service mine"], &command, &store), "{command:?}");
            assert!(is_allowed(&["service mine", "service web"], &command, &store), "{command:?}");
        }
    }
}

#[test]
fn service_id_defaults_to_name() {
    let mut store = Store::default();
    let mut stored = registration("billing");
    stored.service = Some(NodeService::new("db".into(), "billing".into()));
    stored.checks = Vec::new();
    let command = Command::Register(stored.clone());
    store.apply(2, &Envelope { format: FORMAT, now: 1, request_id: RequestId(1, 1), command });
    let service = NodeService::new("".into(), "db".into());
    let set = TxnOperation::Service(CatalogVerb::Set, "n".into(), service.clone().into());
    let register = Command::Register(Registration { service: Some(service), ..stored });
    for command in [register, Command::Txn(vec![set])] {
        assert!(!is_allowed(&["service db"], &command, &store), "{command:?}");
        assert!(is_allowed(&["service db", "service billing"], &command, &store), "{command:?}");
    }
}

#[test]
fn node_write_allows_deregistering_its_services_and_checks() {
    let deregister = |service_id: &str, check_id: &str| {
        Command::Deregister(Deregistration {
            scope: Scope::default(),
            node: "n".into(),
            namespace: "default".into(),
            service_id: service_id.into(),
            check_id: check_id.into(),
        })
    };
    let store = store_with_service("web");
    for command in [deregister("1", ""), deregister("", "alive")] {
        assert!(
            is_allowed(&["node n"], &command, &store)
                && is_allowed(&["service web"], &command, &store)
        );
        assert!(!is_allowed(&["service shop"], &command, &store));
    }
    assert!(
        !is_allowed(&["service web"], &deregister("", ""), &store),
        "deregistering the node requires node:write"
    );
    let mut store = store;
    let mut unnamed_check = registration("web");
    (unnamed_check.checks[0].check_id, unnamed_check.checks[0].name) = ("".into(), "".into());
    let command = Command::Register(unnamed_check);
    store.apply(3, &Envelope { format: FORMAT, now: 1, request_id: RequestId(1, 2), command });
    assert!(!is_allowed(&["service web"], &deregister("", ""), &store));
}

/// Returns `true` if a token with these rules may send the command.
fn is_allowed_by_rules(rules: &str, command: &Command, store: &Store) -> bool {
    let authorizer = Authorizer::new(Rules::parse(rules).unwrap(), DefaultPolicy::Deny);
    command
        .required_permissions(store)
        .is_met(&Caller::ANONYMOUS, &|permission| authorizer.allows(permission))
}

/// Regression test for acl/A-5 and acl/A-6 in `tests/inventory/acl.md`.
#[test]
fn deleting_key_tree_requires_write_on_all_keys() {
    let tenancy = Tenancy::default();
    let key = Str::from("a/");
    let entry = serde_json::from_value(json!({"Key": key, "Value": null})).unwrap();
    let tree = Command::Txn(vec![TxnOperation::Kv(KvVerb::DeleteTree, entry)]);
    let recurse = Command::KvDelete { tenancy, key, recurse: true, cas: None };
    for (rules, is_enough) in [
        (r#"key_prefix "a/" { policy = "write" }"#, true),
        (r#"key "a/" { policy = "write" }"#, false),
        (r#"key_prefix "a/" { policy = "write" } key "a/x" { policy = "read" }"#, false),
    ] {
        for command in [&recurse, &tree] {
            assert_eq!(
                is_allowed_by_rules(rules, command, &Store::default()),
                is_enough,
                "{rules}"
            );
        }
    }
}

/// Regression test for acl/A-58 in `tests/inventory/acl.md`.
#[test]
fn changing_namespace_acl_defaults_requires_acl_write() {
    let put = |acls: serde_json::Value| {
        let namespace = json!({"Name": "team", "ACLs": acls});
        let namespace: Namespace = serde_json::from_value(namespace).unwrap();
        Command::NamespacePut { namespace, create: false }
    };
    let plain = put(json!({}));
    let denying = put(json!({"PolicyDefaults": [{"Name": "denies"}]}));
    let operator = r#"operator = "write""#;
    let both = r#"operator = "write" acl = "write""#;
    let mut store = Store::default();
    assert!(
        is_allowed_by_rules(operator, &plain, &store)
            && !is_allowed_by_rules(operator, &denying, &store)
    );
    assert!(
        is_allowed_by_rules(both, &denying, &store)
            && !is_allowed_by_rules(r#"acl = "write""#, &denying, &store)
    );
    let request_id = RequestId(1, 1);
    store.apply(2, &Envelope { format: FORMAT, now: 1, request_id, command: denying });
    assert!(!is_allowed_by_rules(operator, &plain, &store), "it would remove a deny policy");
    assert!(is_allowed_by_rules(both, &plain, &store));
}

#[test]
fn changing_export_requires_write_on_previous_services() {
    let export = |service: &str| {
        let consumers = json!([{"Peer": "west"}]);
        let export = json!({"Name": "e", "Services": [service], "Consumers": consumers});
        let export = serde_json::from_value(export).unwrap();
        Command::ServiceExportPut { export, cas: None }
    };
    let web = r#"service "web" { policy = "write" }"#;
    let both = format!("{web} service \"db\" {{ policy = \"write\" }}");
    let mut store = Store::default();
    assert!(
        is_allowed_by_rules(web, &export("web"), &store)
            && !is_allowed_by_rules(web, &export("db"), &store)
    );
    let request_id = RequestId(1, 1);
    let command = export("db");
    store.apply(2, &Envelope { format: FORMAT, now: 1, request_id, command });
    assert!(!is_allowed_by_rules(web, &export("web"), &store), "it would unexport db");
    assert!(is_allowed_by_rules(&both, &export("web"), &store));
}

#[test]
fn internal_commands_are_server_only() {
    let id: Str = "1".into();
    let command = Command::PeeringCleanup { id };
    let store = Store::default();
    assert!(!command.required_permissions(&store).is_met(&Caller::ANONYMOUS, &|_| true));
    assert!(command.required_permissions(&store).is_met(&Caller::Server, &|_| true));
}
