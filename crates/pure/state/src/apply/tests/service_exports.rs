//! Tests for v2 API service exports and the config entry derived from them.

use model::{ServiceExport, config_entry::ExportedServices};
use serde_json::Value;

use super::*;

fn export(name: &str, services: &[&str], peers: &[&str]) -> Command {
    let consumers: Vec<Value> = peers.iter().map(|peer| json!({"Peer": peer})).collect();
    let export = json!({"Name": name, "Services": services, "Consumers": consumers});
    let export: ServiceExport = serde_json::from_value(export).unwrap();
    Command::ServiceExportPut { export, cas: None }
}

fn delete(name: &str) -> Command {
    Command::ServiceExportDelete { tenancy: Tenancy::default(), name: name.into(), cas: None }
}

fn put_user_entry(meta: &Value) -> Command {
    let services = json!([{"Name": "own", "Consumers": [{"Peer": "p"}]}]);
    let entry = json!({"Kind": "exported-services", "Name": "default", "Services": services,
        "Meta": meta});
    let mut entry = ConfigEntry::decode(&entry).unwrap();
    entry.normalize().unwrap();
    Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None }
}

/// Returns the partition's exports, formatted as `service to peer, peer`.
fn exported_services(store: &Store) -> Vec<String> {
    let query = query::ConfigEntryGet {
        tenancy: Tenancy::default(),
        kind: "exported-services".into(),
        name: "default".into(),
    };
    let entry = store.query(&query);
    let Some(ConfigEntry::ExportedServices(ExportedServices { services, .. })) = entry.as_deref()
    else {
        return Vec::new();
    };
    let line = |service: &model::config_entry::ExportedService| {
        let peers: Vec<&str> = service.consumers.iter().map(|consumer| &*consumer.peer).collect();
        format!("{} to {}", service.name, peers.join(", "))
    };
    services.iter().map(line).collect()
}

#[test]
fn exports_are_merged_into_one_entry() {
    let mut store = Store::default();
    apply(&mut store, export("e1", &["web", "db"], &["west"]));
    apply(&mut store, export("e2", &["web"], &["east"]));
    assert_eq!(exported_services(&store), ["db to west", "web to east, west"]);
    apply(&mut store, delete("e1"));
    assert_eq!(exported_services(&store), ["web to east"]);
    apply(&mut store, delete("e2"));
    assert_eq!(exported_services(&store), [""; 0]);
    assert_eq!(apply(&mut store, delete("e2")).reply, Reply::Bool(true), "delete is idempotent");
}

#[test]
fn user_entry_is_kept_until_marked_as_managed() {
    let mut store = Store::default();
    apply(&mut store, put_user_entry(&json!({})));
    apply(&mut store, export("e1", &["web"], &["west"]));
    assert_eq!(exported_services(&store), ["own to p"]);
    let managed = json!({"managed-by-controller": "consul.io/exported-services-v1-compat"});
    apply(&mut store, put_user_entry(&managed));
    assert_eq!(exported_services(&store), ["web to west"]);
}

#[test]
fn change_that_resources_would_undo_is_an_error() {
    let managed = json!({"managed-by-controller": "consul.io/exported-services-v1-compat"});
    let delete_entry = Command::ConfigDelete {
        tenancy: Tenancy::default(),
        kind: "exported-services".into(),
        name: "default".into(),
        cas: None,
    };
    let commands = [put_user_entry(&json!({})), put_user_entry(&managed), delete_entry];
    let undone = |store: &Store| {
        commands.each_ref().map(|command| command.undone_export_error(store).is_some())
    };
    let mut store = Store::default();
    apply(&mut store, put_user_entry(&json!({})));
    assert_eq!(undone(&store), [false, false, false]);
    apply(&mut store, export("e1", &["web"], &["west"]));
    assert_eq!(undone(&store), [false, false, true], "the deletion would export web");
    apply(&mut store, put_user_entry(&managed));
    assert_eq!(undone(&store), [false, true, true]);
    let error = commands[2].undone_export_error(&store).unwrap().to_string();
    assert!(error.contains("(default/e1)"), "{error}");
}

#[test]
fn deleting_namespace_removes_its_exports() {
    let mut store = Store::default();
    let team = Tenancy { namespace: "team".into(), ..Tenancy::default() };
    let namespace = serde_json::from_value(json!({"Name": "team"})).unwrap();
    apply(&mut store, Command::NamespacePut { namespace, create: true });
    apply(&mut store, export("e1", &["web"], &["west"]));
    let mut team_export = export("e2", &["secret"], &["west"]);
    if let Command::ServiceExportPut { export, .. } = &mut team_export {
        export.namespace = team.namespace.clone();
    }
    apply(&mut store, team_export);
    assert_eq!(exported_services(&store), ["web to west", "secret to west"]);
    apply(&mut store, Command::NamespaceDelete { tenancy: team });
    let cleanup =
        || Command::TenancyCleanup { partition: "default".into(), namespace: Some("team".into()) };
    while apply(&mut store, cleanup()).reply == Reply::Bool(true) {}
    assert_eq!(exported_services(&store), ["web to west"]);
}

#[test]
fn export_requires_services_consumers_and_matching_cas() {
    let mut store = Store::default();
    let rejected = |store: &mut Store, command| match apply(store, command).reply {
        Reply::Rejected(error) => error.to_string(),
        other => panic!("{other:?}"),
    };
    let no_services = rejected(&mut store, export("e1", &[], &["west"]));
    assert_eq!(no_services, "invalid \"services\" field: at least one service must be set");
    let no_consumer = rejected(&mut store, export("e1", &["web"], &[""]));
    assert!(no_consumer.contains("index 0 of list \"consumers\""), "{no_consumer}");
    let mut stale = export("e1", &["web"], &["west"]);
    if let Command::ServiceExportPut { cas, .. } = &mut stale {
        *cas = Some(9);
    }
    assert_eq!(apply(&mut store, stale).reply, Reply::Bool(false));
}
