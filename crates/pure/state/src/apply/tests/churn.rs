//! Tests that objects with unique names leave nothing in the store once they are deleted.

use model::{
    Timestamp,
    acl::{Policy, Role, Token},
    catalog::Deregistration,
};

use super::{tenancies::*, *};
use crate::{APPLY_VERSION, AclCommand, TableId, history_sizes, table_view::STORED_TABLES};

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
/// ID of the peering that lasts for the whole test.
const LASTING: &str = "lasting-id";

fn from_json<T: serde::de::DeserializeOwned>(value: serde_json::Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn uuid(round: usize) -> String {
    format!("aaaaaaaa-0000-0000-0000-{round:012}")
}

fn apply_all(store: &mut Store, commands: impl IntoIterator<Item = Command>) {
    for command in commands {
        let name = command.name();
        let reply = apply(store, command).reply;
        assert!(!matches!(reply, Reply::Rejected(_)), "{name}: {reply:?}");
    }
}

/// Reaps all tombstones, `days` from now.
fn reap(store: &mut Store, days: u64) {
    let index = next_index(store);
    let now = store.now() + days * DAY_MS;
    let command = Command::ReapTombstones { index: u64::MAX };
    store.apply(index, &Envelope { now, ..envelope(index, command) });
}

fn sidecar(service: &str) -> CheckServiceNode {
    let name = format!("{service}-sidecar-proxy");
    let mut row = instance(service, &name, &name, "passing");
    let proxy = Arc::make_mut(&mut row.service);
    proxy.kind = "connect-proxy".into();
    proxy.port = 21_000;
    proxy.proxy.destination_service_name = service.into();
    row
}

fn register_sidecar(service: &str, node_id: &str) -> Command {
    let row = sidecar(service);
    Command::Register(Registration {
        scope: Scope::default(),
        node: Node { id: node_id.into(), ..node(service) },
        skip_node_update: false,
        service: Some(NodeService::clone(&row.service)),
        checks: row.checks.iter().map(|check| HealthCheck::clone(check)).collect(),
    })
}

fn deregister(node: &str) -> Command {
    Command::Deregister(Deregistration {
        scope: Scope::default(),
        node: node.into(),
        namespace: "default".into(),
        service_id: "".into(),
        check_id: "".into(),
    })
}

/// Creates one object of each kind, named after the round.
fn create(store: &mut Store, epoch: u64, round: usize) {
    let name = format!("pod-{round}");
    let id = uuid(round);
    let local = Tenancy::default();
    let mut token = Token::new(&local, id.as_str().into(), secret(&name));
    token.expiration_time = Some(Timestamp::from_millis(365 * DAY_MS));
    let policy =
        Policy { id: id.as_str().into(), name: name.as_str().into(), ..Policy::new(&local) };
    let role = Role { id: id.as_str().into(), name: name.as_str().into(), ..Role::new(&local) };
    let intentions = json!({
        "Kind": "service-intentions", "Name": name, "Sources": [{"Name": "web", "Action": "allow"}],
    });
    let mut entry = ConfigEntry::decode(&intentions).unwrap();
    entry.set_tenancy(&local);
    entry.normalize().unwrap();
    let session = json!({
        "ID": id, "Node": name, "LockDelay": 15_000_000_000_u64, "Behavior": "delete",
        "NodeChecks": [format!("{name}:overall-check")],
    });
    let query = json!({"ID": id, "Name": name, "Session": id, "Service": {"Service": name}});
    let lock = json!({"Key": name, "Value": "aGk=", "Session": id});
    let commands = [
        register(&name, &name, &name, "passing"),
        register_sidecar(&name, &id),
        Command::CoordinatesPut(vec![from_json(json!({"Node": name, "Coord": {}}))]),
        Command::Acl(AclCommand::PolicyPut { policy, create: true }),
        Command::Acl(AclCommand::RolePut { role, create: true }),
        Command::Acl(AclCommand::TokenPut { token, create: true }),
        Command::SessionCreate(from_json(session)),
        Command::KvAcquire { entry: from_json(lock) },
        Command::PreparedQueryPut { query: from_json(query), create: true },
        Command::ConfigPut { tenancy: local, entry, cas: None },
        namespace_put("default", &name),
        kv_put_in(&tenancy("default", &name), "key", "value"),
        import(LASTING, epoch, &name, vec![instance(&name, &name, &name, "passing")]),
        import(LASTING, epoch, &format!("{name}-sidecar-proxy"), vec![sidecar(&name)]),
    ];
    apply_all(store, commands);
    let own_epoch = start_peering(store, &name, &id);
    let bundle = TrustBundle { root_pems: vec!["PEM".into()], ..TrustBundle::default() };
    let commands = [
        import(&id, own_epoch, "web-sidecar-proxy", vec![sidecar("web")]),
        Command::TrustBundlePut { id: id.as_str().into(), epoch: own_epoch, bundle },
    ];
    apply_all(store, commands);
}

fn delete(store: &mut Store, epoch: u64, round: usize) {
    let name = format!("pod-{round}");
    let id: model::Str = uuid(round).into();
    let local = Tenancy::default;
    let commands = [
        deregister(&name),
        Command::Acl(AclCommand::TokenDelete {
            tenancy: local(),
            accessor: id.clone(),
            caller_fingerprint: None,
        }),
        Command::Acl(AclCommand::RoleDelete { tenancy: local(), id: id.clone() }),
        Command::Acl(AclCommand::PolicyDelete { tenancy: local(), id: id.clone() }),
        Command::ConfigDelete {
            tenancy: local(),
            kind: "service-intentions".into(),
            name: name.as_str().into(),
            cas: None,
        },
        Command::NamespaceDelete { tenancy: tenancy("default", &name) },
        import(LASTING, epoch, &name, Vec::new()),
        import(LASTING, epoch, &format!("{name}-sidecar-proxy"), Vec::new()),
        Command::PeeringDelete { partition: "default".into(), name: name.as_str().into() },
        Command::PeeringCleanup { id },
    ];
    apply_all(store, commands);
    let cleanup = || Command::TenancyCleanup {
        partition: "default".into(),
        namespace: Some(name.as_str().into()),
    };
    while apply(store, cleanup()).reply == Reply::Bool(true) {}
}

/// Returns a store with one service in the mesh and one peering, and that peering's epoch.
fn lasting_state(version: u32) -> (Store, u64) {
    let mut store = Store::default();
    apply_all(&mut store, [Command::RaiseApplyVersion { version }, register_sidecar("web", "")]);
    let epoch = start_peering(&mut store, "lasting", LASTING);
    (store, epoch)
}

/// Creates objects in each round, and deletes those from `alive` rounds before.
fn churn(store: &mut Store, epoch: u64, rounds: usize, alive: usize) {
    for round in 0..rounds + alive {
        if round < rounds {
            create(store, epoch, round);
        }
        if let Some(earlier) = round.checked_sub(alive) {
            delete(store, epoch, earlier);
        }
    }
}

fn row_counts(store: &Store) -> Vec<(TableId, usize)> {
    let counts = STORED_TABLES.iter().copied().zip(store.each_table().map(|it| it.row_count()));
    // These histories must outlast their objects, and are bounded by their size instead.
    let lasting = [
        TableId::PeeringHistory,
        TableId::HistoryPartitions,
        TableId::Changes,
        TableId::ConfigHistory,
    ];
    counts.filter(|(table, _)| !lasting.contains(table)).collect()
}

fn history(store: &Store, name: &str) -> crate::HistorySize {
    history_sizes(store).into_iter().find(|size| size.name == name).unwrap()
}

#[test]
fn churn_of_unique_names_leaves_no_row_in_any_table() {
    let (mut store, epoch) = lasting_state(APPLY_VERSION);
    let rows = row_counts(&store);
    let groups = history(&store, "change_feed").entries;
    let usage = store.import_usage.clone();
    churn(&mut store, epoch, 30, 5);
    for name in ["tombstones", "replies", "lock_delays", "free_virtual_ips", "deleted_peerings"] {
        let size = history(&store, name);
        assert!(size.entries > 0 && size.bytes > size.entries, "{size:?}");
    }
    reap(&mut store, 30);
    reap(&mut store, 0);
    assert_eq!(row_counts(&store), rows);
    assert_eq!(store.import_usage, usage);
    let entries = ["tombstones", "replies", "change_feed"].map(|it| history(&store, it).entries);
    assert_eq!(entries, [0, 2, groups]);
}

#[test]
fn rows_that_an_earlier_version_left_are_removed_only_after_the_upgrade() {
    let (mut store, epoch) = lasting_state(8);
    churn(&mut store, epoch, 4, 4);
    let leftovers = |store: &Store| {
        ["free_virtual_ips", "deleted_peerings"].map(|name| history(store, name).entries)
    };
    reap(&mut store, 30);
    assert_eq!(leftovers(&store), [12, 4]);
    apply(&mut store, Command::RaiseApplyVersion { version: APPLY_VERSION });
    let mut schedule = tombstones::Schedule::new(&store);
    let index = (0..1_200).find_map(|_| schedule.tick(&store)).unwrap();
    apply(&mut store, Command::ReapTombstones { index });
    assert_eq!(leftovers(&store), [0, 0]);
}

#[test]
fn scheduled_reaping_keeps_tombstones_within_the_budget_and_lowers_no_index() {
    let (mut store, epoch) = lasting_state(APPLY_VERSION);
    let mut schedule = tombstones::Schedule::new(&store);
    let index_of_first = |store: &Store| {
        let reader = crate::Reader::new(store);
        let prefix = crate::keys::name_prefix(&Scope::default(), "default", "pod-0");
        reader.watch(&store.services_by_name, &prefix);
        reader.finish().0
    };
    let mut last_index = 0;
    let mut reapings = 0;
    for round in 0..400 {
        create(&mut store, epoch, round);
        delete(&mut store, epoch, round);
        if let Some(index) = schedule.tick(&store) {
            apply(&mut store, Command::ReapTombstones { index });
            reapings += 1;
        }
        assert!(tombstones::bytes(&store) <= tombstones::budget(&store));
        let index = index_of_first(&store);
        assert!(index >= last_index);
        last_index = index;
    }
    assert!((1..20).contains(&reapings), "{reapings}");
}

#[test]
fn trimming_free_virtual_ips_changes_no_later_allocation() {
    let (mut kept, _) = lasting_state(APPLY_VERSION);
    apply_all(&mut kept, ["a", "b", "c", "d", "e"].map(|name| register_sidecar(name, "")));
    apply_all(&mut kept, ["a", "c", "e", "d"].map(deregister));
    let mut trimmed = kept.clone();
    reap(&mut trimmed, 0);
    assert_eq!([&kept, &trimmed].map(|it| it.free_virtual_addresses.rows.len()), [4, 1]);
    for mut store in [kept, trimmed] {
        apply_all(&mut store, ["f", "g", "h", "i", "j"].map(|name| register_sidecar(name, "")));
        let rows = store.virtual_addresses.rows.values();
        let offsets: Vec<u32> = rows.map(|row| row.value.number).collect();
        // The services in key order: b, f to j, and web.
        assert_eq!(offsets, [3, 2, 4, 5, 6, 7, 1]);
    }
}
