//! Tests for the saved versions of config entries.

use model::{
    ServiceExport,
    acl::{Authorizer, DefaultPolicy, Rules},
    config_entry::history::{EntryHistory, RollbackError},
};
use serde_json::Value;

use super::{
    tenancies::{namespace_put, partition_put, tenancy},
    *,
};
use crate::{
    Reader,
    apply::config_history::{self, MAX_BYTES},
    archive::Archive,
    query::ConfigHistoryGet,
};

const DEFAULTS: &str = "service-defaults";

fn new_store() -> Store {
    Store { apply_version: CONFIG_HISTORY_VERSION, ..Store::default() }
}

fn write_in(store: &mut Store, tenancy: &Tenancy, raw: &Value) -> u64 {
    let mut entry = ConfigEntry::decode(raw).unwrap();
    entry.set_tenancy(tenancy);
    entry.normalize().unwrap();
    let command = Command::ConfigPut { tenancy: tenancy.clone(), entry, cas: None };
    assert_eq!(apply(store, command).reply, Reply::Bool(true));
    store.index()
}

fn write(store: &mut Store, raw: &Value) -> u64 {
    write_in(store, &Tenancy::default(), raw)
}

fn web(mark: &str) -> Value {
    json!({"Kind": DEFAULTS, "Name": "web", "ExternalSNI": mark})
}

fn delete(store: &mut Store, kind: &str, name: &str) -> u64 {
    let tenancy = Tenancy::default();
    apply(
        store,
        Command::ConfigDelete { tenancy, kind: kind.into(), name: name.into(), cas: None },
    );
    store.index()
}

fn query(kind: &str, name: &str) -> ConfigHistoryGet {
    ConfigHistoryGet { kind: kind.into(), name: name.into(), ..ConfigHistoryGet::default() }
}

fn history(store: &Store, kind: &str, name: &str) -> EntryHistory {
    query(kind, name).select(&Reader::new(store)).unwrap()
}

/// Describes each version by its action and its differences, or `?` if they are unknown.
fn describe(history: &EntryHistory) -> Vec<String> {
    let versions = history.versions.iter().map(|version| {
        let lines = version.differences.iter().flatten().map(|it| format!(" {it}"));
        let unknown = if version.differences.is_none() { " ?" } else { "" };
        format!("{}{unknown}{}", version.action, lines.collect::<String>().replace('"', ""))
    });
    versions.collect()
}

fn target(store: &Store, version: Option<u64>) -> Result<u64, RollbackError> {
    history(store, DEFAULTS, "web").rollback_target(version).map(|(version, _)| version)
}

#[test]
fn saves_five_versions_and_nothing_for_a_write_without_effect() {
    let store = &mut new_store();
    let indexes: Vec<u64> = (0..8).map(|n| write(store, &web(&n.to_string()))).collect();
    write(store, &web("7"));
    delete(store, DEFAULTS, "absent");
    let listed = history(store, DEFAULTS, "WEB");
    assert!(listed.versions.iter().map(|it| &it.version).eq(indexes[2..].iter().rev()));
    let lines = describe(&listed);
    assert_eq!(lines[0], "updated - ExternalSNI = 6 + ExternalSNI = 7");
    assert_eq!(lines[5], "updated ?");
    assert_eq!((listed.modify_index, store.config_history.rows.len()), (indexes[7], 1));
    assert_eq!(target(store, None), Ok(indexes[6]));
    assert_eq!(target(store, Some(indexes[2])), Ok(indexes[2]));
    assert_eq!(target(store, Some(indexes[1])), Err(RollbackError::UnknownVersion(indexes[1])));
}

#[test]
fn rollback_undoes_a_deletion_but_never_a_creation() {
    let store = &mut new_store();
    assert_eq!(target(store, None), Err(RollbackError::Unknown));
    let first = write(store, &web("a"));
    assert_eq!(target(store, None), Err(RollbackError::OnlyCreated));
    let deletion = delete(store, DEFAULTS, "web");
    assert_eq!((target(store, None), history(store, DEFAULTS, "web").modify_index), (Ok(first), 0));
    write(store, &web("a"));
    assert_eq!(
        describe(&history(store, DEFAULTS, "web")),
        ["created + ExternalSNI = a", "deleted - ExternalSNI = a", "created + ExternalSNI = a"]
    );
    assert_eq!(target(store, None), Err(RollbackError::Unchanged(first)));
    assert_eq!(target(store, Some(deletion)), Err(RollbackError::Deletion(deletion)));
}

#[test]
fn saves_generated_exports_but_no_status_or_certificate() {
    let store = &mut new_store();
    for name in ["a", "b"] {
        let export = json!({"Name": name, "Services": [name], "Consumers": [{"Peer": "acme"}]});
        let export: ServiceExport = serde_json::from_value(export).unwrap();
        apply(store, Command::ServiceExportPut { export, cas: None });
    }
    let lines = describe(&history(store, "exported-services", "default"));
    assert_eq!((lines.len(), &*lines[0]), (2, "updated + b to peer acme"));

    let route = json!({"Kind": "tcp-route", "Name": "r", "Parents": [{"Name": "edge"}]});
    let created = write(store, &route);
    let listeners = json!([{"Name": "l", "Port": 80, "Protocol": "tcp"}]);
    write(store, &json!({"Kind": "api-gateway", "Name": "edge", "Listeners": listeners}));
    assert!(history(store, "tcp-route", "r").modify_index > created, "its status has changed");
    let pem = |label: &str| format!("-----BEGIN {label}-----\nAAAA\n-----END {label}-----\n");
    let certificate = json!({
        "Kind": "inline-certificate", "Name": "c",
        "Certificate": pem("CERTIFICATE"), "PrivateKey": pem("PRIVATE KEY"),
    });
    write(store, &certificate);
    delete(store, "inline-certificate", "c");
    assert_eq!(store.config_history.rows.len(), 1);
}

#[test]
fn earlier_apply_version_leaves_the_table_unused() {
    let store = &mut Store { apply_version: CONFIG_HISTORY_VERSION - 1, ..Store::default() };
    write(store, &web("a"));
    let last = write(store, &web("b"));
    apply(store, Command::CompareState { raises_indexes: true });
    assert!(store.config_history.is_unused());
    assert_eq!(target(store, None), Err(RollbackError::NotRecording));
    apply(store, Command::RaiseApplyVersion { version: CONFIG_HISTORY_VERSION });
    assert_eq!(target(store, None), Err(RollbackError::NoEarlierVersion));
    write(store, &web("c"));
    assert_eq!(target(store, None), Ok(last));
}

#[test]
fn reader_sees_only_the_versions_that_it_may_write() {
    let store = &mut new_store();
    let resolver =
        |to: &str| json!({"Kind": "service-resolver", "Name": "web", "Redirect": {"Service": to}});
    write(store, &resolver("web-old"));
    let hidden = write(store, &resolver("vault"));
    delete(store, "service-resolver", "web");
    write(store, &json!({"Kind": "terminating-gateway", "Name": "out"}));
    let read = |kind: &str, name: &str, rules: &str| {
        let authorizer = Authorizer::new(Rules::parse(rules).unwrap(), DefaultPolicy::Deny);
        query(kind, name).select(&Reader::with_authorizer(store, &authorizer))
    };
    let rule = |prefix, access| format!("service_prefix {prefix:?} {{ policy = {access:?} }}\n");
    assert_eq!(read("service-resolver", "web", &rule("", "read")), None);
    let own = read("service-resolver", "web", &rule("web", "write")).unwrap();
    assert_eq!(describe(&own), ["deleted ?", "updated ?", "created + Redirect.Service = web-old"]);
    assert!(!format!("{own:?}").contains("vault"));
    assert_eq!(own.rollback_target(None), Err(RollbackError::Hidden(hidden)));
    let all = read("service-resolver", "web", &(rule("web", "write") + &rule("", "read")));
    assert_eq!(all, Some(history(store, "service-resolver", "web")));
    let mesh = "mesh = \"write\"\n".to_owned();
    assert_eq!(read("terminating-gateway", "out", &mesh), None);
    assert!(read("terminating-gateway", "out", &(mesh + &rule("out", "read"))).is_some());
}

#[test]
fn purge_and_restore_erase_it_and_only_raft_snapshots_hold_it() {
    let store = &mut new_store();
    write(store, &web("a"));
    write(store, &web("b"));
    let loaded = Store::read_snapshot(&store.write_snapshot().unwrap()).unwrap();
    assert_eq!(history(&loaded, DEFAULTS, "web"), history(store, DEFAULTS, "web"));
    assert_eq!(loaded.config_history.rows.len(), 1);

    let mut archive = Vec::new();
    store.write_archive(1, 1, &mut archive).unwrap();
    let archived = Archive::read(&archive).unwrap().to_store().unwrap().store;
    assert!(archived.config_history.is_unused() && !archived.config.rows.is_empty());
    let mut restored = store.clone();
    restore::replace_store(&mut Transaction::new(&mut restored), loaded).unwrap();
    assert!(restored.config_history.rows.is_empty());

    let tenancy = Tenancy::default();
    let purge = Command::ConfigHistoryPurge { tenancy, kind: DEFAULTS.into(), name: "Web".into() };
    assert_eq!(apply(store, purge.clone()).reply, Reply::Bool(true));
    assert_eq!(apply(store, purge).reply, Reply::Bool(false));
    assert_eq!(describe(&history(store, DEFAULTS, "web")), ["updated ?"]);
}

#[test]
fn purge_needs_the_permission_for_the_saved_spelling() {
    let store = &mut new_store();
    write(store, &web("a"));
    delete(store, DEFAULTS, "web");
    let tenancy = Tenancy::default();
    let purge = Command::ConfigHistoryPurge { tenancy, kind: DEFAULTS.into(), name: "WEB".into() };
    let is_allowed = |rules: &str| {
        let authorizer = Authorizer::new(Rules::parse(rules).unwrap(), DefaultPolicy::Deny);
        let reader = Reader::with_authorizer(store, &authorizer);
        reader.missing_permission(&purge.required_permissions(store)).is_none()
    };
    assert!(!is_allowed(r#"service "WEB" { policy = "write" }"#));
    assert!(is_allowed(r#"service_prefix "" { policy = "write" }"#));
}

#[test]
fn deleted_tenancy_loses_its_history_and_its_cleanup_saves_none() {
    let store = &mut new_store();
    apply(store, partition_put("team"));
    let tenancies = [tenancy("default", "a"), tenancy("team", "a"), tenancy("team", "default")];
    for tenancy in tenancies.iter().chain([&Tenancy::default()]) {
        apply(store, namespace_put(&tenancy.partition, &tenancy.namespace));
        write_in(store, tenancy, &web("a"));
        write_in(store, tenancy, &web("b"));
    }
    for (deletion, partition, namespace, remaining) in [
        (Command::NamespaceDelete { tenancy: tenancy("default", "a") }, "default", Some("a"), 3),
        (Command::PartitionDelete { name: "team".into() }, "team", None, 1),
    ] {
        apply(store, deletion);
        assert_eq!(store.config_history.rows.len(), remaining);
        let namespace = namespace.map(Into::into);
        let cleanup = Command::TenancyCleanup { partition: partition.into(), namespace };
        while apply(store, cleanup.clone()).reply == Reply::Bool(true) {}
        let rows = [store.config.rows.len(), store.config_history.rows.len()];
        assert_eq!(rows, [remaining; 2]);
    }
}

#[test]
fn flood_evicts_the_oldest_versions_of_its_own_partition() {
    let store = &mut new_store();
    apply(store, partition_put("team"));
    let kept = write(store, &web("a"));
    write(store, &web("b"));
    let team = tenancy("team", "default");
    let padding = "x".repeat(400_000);
    for round in 0..56 {
        let mut entry = web(&format!("{round}{padding}"));
        entry["Name"] = format!("flood-{}", round / 6).into();
        write_in(store, &team, &entry);
        assert!(config_history::size(store).1 <= MAX_BYTES);
    }
    assert!(config_history::size(store).1 > MAX_BYTES * 9 / 10);
    assert_eq!(target(store, None), Ok(kept));
    let saved = |name: &str| {
        let row = store.config_history.get(&crate::keys::config_key(&team, DEFAULTS, name));
        row.map_or(0, |row| row.versions.len())
    };
    assert_eq!([saved("flood-0"), saved("flood-8")], [0, 5]);
}

/// Servers of different releases must evict the same versions. If this fails, keep the former
/// charge below a new apply version.
#[test]
fn charges_are_stable() {
    let samples = [
        (1101, json!({"Kind": "mesh"})),
        (1142, json!({"Kind": "proxy-defaults", "Name": "global"})),
        (1129, json!({"Kind": "service-defaults", "Name": "a"})),
        (1080, json!({"Kind": "service-resolver", "Name": "a"})),
        (1093, json!({"Kind": "terminating-gateway", "Name": "t"})),
        (1104, json!({"Kind": "ingress-gateway", "Name": "i"})),
        (
            1136,
            json!({"Kind": "service-intentions", "Name": "a",
            "Sources": [{"Name": "b", "Action": "allow"}]}),
        ),
        (
            1124,
            json!({"Kind": "exported-services", "Name": "default",
            "Services": [{"Name": "a", "Consumers": [{"Peer": "b"}]}]}),
        ),
    ];
    let charges = samples.iter().map(|(_, raw)| {
        let mut entry = ConfigEntry::decode(raw).unwrap();
        entry.normalize().unwrap();
        config_history::charge(&Key::of(&[]), Some(&entry))
    });
    assert_eq!(charges.collect::<Vec<_>>(), samples.map(|(bytes, _)| bytes));
}
