//! Tests for the record of changes.

use model::{
    acl::{Authorizer, DefaultPolicy, Rules, Token},
    change::{Action, Change, ObjectKind},
    join::RemovalKind,
    peering::PeeringTerms,
};

use super::{
    removals::{ca, cluster, join_host, remove, set_agent_ca, set_ca},
    *,
};
use crate::{APPLY_VERSION, AclCommand, Annotations, Reader, TableId, query::ChangeList};

fn store_at(version: u32) -> Store {
    let mut store = Store::default();
    apply(&mut store, Command::RaiseApplyVersion { version });
    store
}

/// Applies `command` with the token `alice`, and describes what it recorded.
fn recorded(store: &mut Store, command: Command) -> String {
    let index = next_index(store);
    let annotations = Annotations { accessor: Some("alice".into()), ..Annotations::default() };
    store.apply_annotated(index, &envelope(index, command), &annotations);
    let list = ChangeList::default().select(&Reader::new(store));
    let new = list.changes.iter().filter(|it| it.index == store.index());
    new.map(|it| format!("{} {}", it.object(), it.action)).collect::<Vec<_>>().join(", ")
}

fn write_entry(raw: &serde_json::Value, cas: Option<u64>) -> Command {
    let mut entry = ConfigEntry::decode(raw).unwrap();
    entry.normalize().unwrap();
    Command::ConfigPut { tenancy: Tenancy::default(), entry, cas }
}

fn set_protocol(name: &str, protocol: &str, cas: Option<u64>) -> Command {
    write_entry(&json!({"Kind": "service-defaults", "Name": name, "Protocol": protocol}), cas)
}

fn add_change(store: &mut Store, change: Change, accessor: &str) {
    store.index += 1;
    changes::append(&mut Transaction::new(store), [change].into(), Some(&accessor.into()));
}

#[test]
fn records_only_writes_with_an_effect() {
    let store = &mut store_at(APPLY_VERSION);
    assert_eq!(recorded(store, set_protocol("a", "http", None)), "service-defaults a created");
    assert_eq!(recorded(store, set_protocol("a", "http", None)), "");
    assert_eq!(recorded(store, set_protocol("a", "tcp", Some(999))), "");
    assert_eq!(recorded(store, set_protocol("a", "tcp", None)), "service-defaults a updated");
    // A splitter needs HTTP, so this entry is written and then rolled back.
    let splitter = json!({"Kind": "service-splitter", "Name": "a", "Splits": [{"Weight": 100}]});
    assert_eq!(recorded(store, write_entry(&splitter, None)), "");
    for command in [kv_put("k", "v"), register("n", "web", "web", "critical")] {
        assert!(!changes::needs_accessor(store, &command));
        assert!(apply(store, command).touched.iter().all(|it| it.table != TableId::Changes));
    }
}

#[test]
fn records_gateways_and_maintenance() {
    let store = &mut store_at(APPLY_VERSION);
    let Command::Register(mut write) = register("n", "gw", "gw", "passing") else { panic!() };
    let gateway = write.service.as_mut().unwrap();
    gateway.kind = model::ServiceKind::MeshGateway;
    gateway.port = 8443;
    write.checks.push(HealthCheck::new("n".into(), "_node_maintenance".into()));
    let command = Command::Register(write);
    assert!(changes::needs_accessor(store, &command));
    let added = "mesh-gateway gw on n added, maintenance on n enabled";
    assert_eq!(recorded(store, command.clone()), added);
    assert_eq!(recorded(store, command), "");
    let command = Command::Deregister(model::catalog::Deregistration {
        scope: Scope::default(),
        node: "n".into(),
        namespace: "default".into(),
        service_id: "".into(),
        check_id: "".into(),
    });
    assert_eq!(recorded(store, command), "mesh-gateway gw on n removed, maintenance on n disabled");
}

#[test]
fn records_peerings_and_tokens_without_their_secrets() {
    let store = &mut store_at(APPLY_VERSION);
    generate_token(store, "east", "1", "hunter2");
    assert_eq!(changes::count(store), 1);
    let delete = Command::PeeringDelete { partition: "default".into(), name: "east".into() };
    assert_eq!(recorded(store, delete), "peering east deleted");
    assert_eq!(recorded(store, Command::PeeringCleanup { id: "1".into() }), "");
    let token = Token::new(&Tenancy::default(), "bob".into(), secret("hunter2"));
    let put = Command::Acl(AclCommand::TokenPut { token, create: true });
    assert_eq!(recorded(store, put), "acl-token bob created");
    assert!(!format!("{:?}", store.changes).contains("hunter2"));
}

#[test]
fn starts_with_the_upgrade_and_takes_nothing_from_an_archive() {
    let mut archive = store_at(APPLY_VERSION);
    apply(&mut archive, set_protocol("a", "http", None));
    let store = &mut store_at(9);
    assert_eq!(recorded(store, set_protocol("a", "http", None)), "");
    restore::replace_store(&mut Transaction::new(store), archive).unwrap();
    assert!(store.changes.is_unused());
    assert!(!ChangeList::default().select(&Reader::new(store)).recording);
    let raise = Command::RaiseApplyVersion { version: APPLY_VERSION };
    assert_eq!(recorded(store, raise.clone()), "cluster upgraded");
    assert_eq!(recorded(store, raise), "");
    let loaded = Store::read_snapshot(&store.write_snapshot().unwrap()).unwrap();
    assert_eq!(changes::count(&loaded), 1);
}

#[test]
fn filters_objects_and_accessors_by_acls() {
    let store = &mut store_at(APPLY_VERSION);
    for name in ["web", "db"] {
        recorded(store, set_protocol(name, "http", None));
    }
    let long = Change::new(ObjectKind::ConfigEntry, &"web".repeat(50), Action::Created);
    let long = Change { subkind: "service-defaults".into(), ..long.within("default", "default") };
    add_change(store, long, "alice");
    generate_token(store, "east", "1", "token");
    let read = |rules: &str| {
        let authorizer = Authorizer::new(Rules::parse(rules).unwrap(), DefaultPolicy::Deny);
        let reader = Reader::with_authorizer(store, &authorizer);
        let list = ChangeList { limit: 1, ..ChangeList::default() }.select(&reader);
        assert!(reader.filtered_by_acls() && list.omitted == 0);
        list.changes.iter().map(|it| format!("{}:{}", it.name, it.accessor)).collect::<Vec<_>>()
    };
    let web = "service_prefix \"web\" { policy = \"read\" }";
    assert_eq!(read(web), ["web:"]);
    assert_eq!(read(&format!("{web}\nacl = \"read\"")), ["web:alice"]);
    assert_eq!(read("peering = \"read\""), ["east:"]);
}

#[test]
fn new_namespace_inherits_no_changes() {
    let store = &mut store_at(APPLY_VERSION);
    for namespace in ["team", "other"] {
        let change = Change::new(ObjectKind::AclRole, namespace, Action::Created);
        add_change(store, change.within("default", namespace), "");
    }
    apply(store, tenancies::namespace_put("default", "team"));
    let roles = stored_log(store, "default", "acl-role");
    assert_eq!(roles.changes.iter().map(|it| &*it.name).collect::<Vec<_>>(), ["other"]);
}

fn stored_log(store: &Store, partition: &str, kind: &str) -> Arc<model::change::ChangeLog> {
    store.changes.get(&Key::of(&[partition, kind])).unwrap().clone()
}

#[test]
fn flood_evicts_only_its_own_changes() {
    let store = &mut store_at(APPLY_VERSION);
    let mut add = |partition: &str, kind: &str, count: usize| {
        for _ in 0..count {
            let change = Change::new(kind.into(), "x", Action::Created);
            add_change(store, change.within(partition, ""), "");
        }
    };
    add("quiet", "terms", changes::MAX_OF_KIND);
    add("default", "acl-role", 10);
    for kind in ObjectKind::NAMES.iter().take(11) {
        add("default", kind, 600);
    }
    assert_eq!(changes::count(store), changes::MAX_CHANGES);
    assert_eq!(stored_log(store, "quiet", "terms").changes.len(), changes::MAX_OF_KIND);
    assert_eq!(stored_log(store, "default", "acl-role").changes.len(), 10);
    let list = ChangeList::default().select(&Reader::new(store));
    assert_eq!(list.changes[0].index, store.index());
    assert_eq!(list.evicted_until.len(), 11);
}

#[test]
fn stays_under_five_megabytes_with_long_names() {
    let store = &mut store_at(APPLY_VERSION);
    // A partition for each change also maximizes the number of rows.
    for number in 0..changes::MAX_CHANGES + 20 {
        let long = format!("{number}{}", "é".repeat(2_000));
        let change = Change::new(ObjectKind::ConfigEntry, &long, Action::TokenGenerated);
        let change = change.within(&long, &long).on_node(&long);
        add_change(store, Change { subkind: long.as_str().into(), ..change }, &long);
    }
    assert_eq!(changes::count(store), changes::MAX_CHANGES);
    assert!(changes::bytes(store) < 5_000_000, "{}", changes::bytes(store));
    assert!(store.write_snapshot().unwrap().len() < 5_000_000);
}

/// Describes the changes of one kind that the reports about calls can read, oldest first.
fn on_paths(store: &Store, kind: &ObjectKind) -> Vec<String> {
    let found = query::visible_changes(&Reader::new(store), "default", &|it| it.kind == *kind);
    found.iter().map(|it| format!("{} {}", it.object(), it.action)).collect()
}

#[test]
fn records_a_join_and_a_removal_once_each() {
    let store = &mut cluster(APPLY_VERSION);
    join_host(store, "a", 1);
    for _ in 0..2 {
        remove(store, "a", RemovalKind::Removed);
    }
    assert_eq!(on_paths(store, &ObjectKind::Host), ["host a added", "host a removed"]);
}

#[test]
fn records_terms_and_groups() {
    let store = &mut store_at(APPLY_VERSION);
    generate_token(store, "east", "1", "token");
    for suspended in [true, true, false] {
        let terms =
            PeeringTerms { suspended, ..PeeringTerms::new("default".into(), "east".into()) };
        apply(store, Command::PeeringTermsPut { terms, cas: None });
    }
    assert_eq!(on_paths(store, &ObjectKind::Terms), ["terms east created", "terms east deleted"]);
    let changed = "peering east group-changed";
    for (group, expected) in [(Some("shops"), changed), (Some("shops"), ""), (None, changed)] {
        let group = group.map(model::Str::from);
        let put = Command::PeerGroupPut { partition: "default".into(), name: "east".into(), group };
        assert_eq!(recorded(store, put), expected);
    }
}

#[test]
fn records_rotations_and_settings_of_the_cas() {
    let store = &mut cluster(APPLY_VERSION);
    for (leaf_ttl, root) in [("72h", "first"), ("48h", "first"), ("48h", "second")] {
        set_ca(store, ca(leaf_ttl, root));
    }
    set_agent_ca(store, 1);
    set_agent_ca(store, 2);
    let expected = ["ca mesh updated", "ca mesh rotated", "ca agent rotated"];
    assert_eq!(on_paths(store, &ObjectKind::Ca), expected);
}

#[test]
fn comparison_leaves_the_tables_that_an_older_server_lacks() {
    for (version, is_unused) in [(9, true), (APPLY_VERSION, false)] {
        let store = &mut store_at(version);
        apply(store, Command::CompareState { raises_indexes: true });
        assert!(!store.kv.is_unused());
        let new_tables = [
            store.changes.is_unused(),
            store.peering_history.is_unused(),
            store.peer_groups.is_unused(),
            store.peer_group_members.is_unused(),
        ];
        assert_eq!(new_tables, [is_unused; 4]);
    }
}

#[test]
fn team_learns_of_an_eviction_but_not_of_another_teams_names() {
    let store = &mut store_at(APPLY_VERSION);
    apply(store, set_protocol("web", "http", None));
    for protocol in ["http", "tcp"].into_iter().cycle().take(changes::MAX_OF_KIND) {
        apply(store, set_protocol("db", protocol, None));
    }
    let rules = Rules::parse("service \"web\" { policy = \"read\" }").unwrap();
    let authorizer = Authorizer::new(rules, DefaultPolicy::Deny);
    let read = |service: &str| {
        let reader = Reader::with_authorizer(store, &authorizer);
        let list = ChangeList { service: service.into(), ..ChangeList::default() }.select(&reader);
        (list, reader.filtered_by_acls())
    };
    assert_eq!(read("db"), read("absent"));
    let own = read("web").0;
    assert!(own.changes.is_empty() && own.evicted_until.contains_key("config-entry"), "{own:?}");
}

#[test]
fn new_token_wakes_no_report_about_calls() {
    let store = &mut store_at(APPLY_VERSION);
    let reader = Reader::new(store);
    assert!(query::visible_changes(&reader, "default", &|_| true).is_empty());
    let dependencies = reader.finish().1;
    let token = Token::new(&Tenancy::default(), "bob".into(), secret("hunter2"));
    let put = Command::Acl(AclCommand::TokenPut { token, create: true });
    for (command, expected) in [(put, false), (set_protocol("a", "http", None), true)] {
        let touched = apply(store, command).touched;
        let wakes = touched.iter().any(|row| dependencies.iter().any(|it| it.is_triggered_by(row)));
        assert_eq!(wakes, expected);
    }
}
