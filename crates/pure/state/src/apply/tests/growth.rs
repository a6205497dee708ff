//! Tests that the cost of queries and writes does not depend on unrelated data. Cost is measured in
//! rows visited, not in time.

use model::{QualifiedName, catalog::Deregistration};

use super::*;
use crate::{
    Touched,
    exports::Affected,
    table::{Table, visits},
};

/// Builds a store with `count` passing instances.
fn store_with_instances(count: usize) -> Store {
    let mut store = Store::default();
    for number in 0..count {
        let node = format!("n{number}");
        let id = format!("web-{number}");
        apply(&mut store, register(&node, "web", &id, "passing"));
    }
    store
}

fn export_everything(store: &mut Store) {
    let json = json!({"Kind": "exported-services", "Services": [
        {"Name": "*", "Consumers": [{"Peer": "beta"}]},
    ]});
    let mut entry = ConfigEntry::decode(&json).unwrap();
    entry.normalize().unwrap();
    apply(store, Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None });
}

fn count_checks_in_state(store: &Store, state: &str) -> usize {
    let scope = Scope::default();
    let namespace = "default".into();
    store.query(&query::ChecksInState { scope, namespace, state: state.into() }).len()
}

#[test]
fn critical_check_query_scales_with_matches() {
    let visited = |count: usize| {
        let mut store = store_with_instances(count);
        apply(&mut store, register("x", "db", "db-1", "critical"));
        apply(&mut store, register("x", "db", "db-2", "critical"));
        apply(&mut store, register("x", "db", "db-2", "passing"));
        let visited =
            visits::count_during(|| assert_eq!(count_checks_in_state(&store, "critical"), 1));
        assert_eq!(count_checks_in_state(&store, "any"), count + 2);
        visited
    };
    assert_eq!(visited(10), visited(300));
}

#[test]
fn wildcard_export_scales_with_names_not_instances() {
    let visited = |count: usize| {
        let mut store = store_with_instances(count);
        export_everything(&mut store);
        visits::count_during(|| {
            let names = crate::Reader::new(&store).exports("default").to_peer("beta");
            assert_eq!(names, [QualifiedName::in_default_namespace("web")]);
        })
    };
    assert_eq!(visited(10), visited(300));
}

#[test]
fn single_export_lookup_skips_other_services() {
    let visited = |count: usize| {
        let mut store = Store::default();
        for name in (0..count).map(|number| format!("Web-{number}")).chain(["consul".to_owned()]) {
            apply(&mut store, register("n", &name, &name, "passing"));
        }
        export_everything(&mut store);
        let candidates =
            ["web-7", "absent", "consul"].map(QualifiedName::in_default_namespace).into();
        visits::count_during(|| {
            let among = |peer| {
                crate::Reader::new(&store).exports("default").to_peer_among(peer, &candidates)
            };
            assert_eq!(among("beta"), [QualifiedName::in_default_namespace("Web-7")]);
            assert_eq!(among("gamma"), []);
        })
    };
    assert_eq!(visited(10), visited(300));
}

#[test]
fn removing_imported_instance_skips_others_on_node() {
    let visited = |count: usize| {
        let mut store = Store::default();
        let epoch = start_peering(&mut store, "beta", "id-1");
        for name in (0..count).map(|number| format!("web-{number}")) {
            let instances = vec![instance("n", &name, &name, "passing")];
            apply(&mut store, import("id-1", epoch, &name, instances));
        }
        let removal = import("id-1", epoch, "web-0", Vec::new());
        let visited = visits::count_during(|| drop(apply(&mut store, removal)));
        let has = |name| {
            store.has_imported("default", "beta", &QualifiedName::in_default_namespace(name))
        };
        assert_eq!(["web-0", "WEB-1"].map(has), [false, true]);
        visited
    };
    assert_eq!(visited(10), visited(300));
}

#[test]
fn only_the_first_and_the_last_instance_change_what_is_exported() {
    let mut store = store_with_instances(200);
    export_everything(&mut store);
    let lists = |store: &mut Store, command: Command| {
        let touched: Vec<Touched> = apply(store, command).touched;
        let mut affected = Affected::default();
        let visited =
            visits::count_during(|| affected = Affected::from_touched(store, "default", &touched));
        assert!(visited < 20 && !affected.export_list, "{visited} {affected:?}");
        affected.listing_changed.iter().map(ToString::to_string).collect::<String>()
    };
    let proxy = |id: &str| {
        let Command::Register(mut registration) =
            register("n1", "web-sidecar-proxy", id, "passing")
        else {
            panic!("not a registration")
        };
        let service = registration.service.as_mut().unwrap();
        service.kind = "connect-proxy".into();
        service.proxy.destination_service_name = "web".into();
        Command::Register(registration)
    };
    let removal = |id: &str| {
        Command::Deregister(Deregistration {
            scope: Scope::default(),
            node: "n1".into(),
            namespace: "default".into(),
            service_id: id.into(),
            check_id: "".into(),
        })
    };
    for (command, expected) in [
        (register("n1", "web", "more", "passing"), ""),
        (removal("more"), ""),
        (register("n1", "db", "db-1", "passing"), "db"),
        (register("n1", "db", "db-2", "passing"), ""),
        (removal("db-1"), ""),
        (removal("db-2"), "db"),
        (proxy("p-1"), "web"),
        (proxy("p-2"), ""),
        (removal("p-1"), ""),
        (removal("p-2"), "web"),
    ] {
        assert_eq!(lists(&mut store, command.clone()), expected, "{command:?}");
    }
}

#[test]
fn retain_imported_scales_with_names_and_removals() {
    let visited = |count: usize| {
        let mut store = Store::default();
        let epoch = start_peering(&mut store, "beta", "id-1");
        let rows = |name: &str, count: usize| {
            let row = |number| {
                instance(&format!("n{number}"), name, &format!("{name}-{number}"), "passing")
            };
            import("id-1", epoch, name, (0..count).map(row).collect())
        };
        apply(&mut store, rows("web", count));
        apply(&mut store, rows("db", 3));
        let services = vec![QualifiedName::in_default_namespace("web")];
        let retain = Command::RetainImported { id: "id-1".into(), epoch, services };
        let visited = visits::count_during(|| drop(apply(&mut store, retain)));
        let remaining = store.imported_names("default", "beta");
        assert_eq!(remaining, [QualifiedName::in_default_namespace("web")]);
        visited
    };
    assert_eq!(visited(10), visited(300));
}

/// Simulates a snapshot from a release that lacked the `checks_by_status` and `service_names`
/// indexes.
#[test]
fn backfills_indexes_missing_from_snapshot() {
    let mut store = store_with_instances(5);
    apply(&mut store, register("n1", "Web", "other", "critical"));
    apply(&mut store, register("n1", "Web", "other", "passing"));
    let index = |store: &Store| {
        let query = query::ChecksInState {
            scope: Scope::default(),
            namespace: "default".into(),
            state: "critical".into(),
        };
        store.query_tracked(&query).1
    };
    let mut old = store.clone();
    old.checks_by_status = Table::new(TableId::ChecksByStatus);
    old.service_names = Table::new(TableId::ServiceNames);
    let read = Store::read_snapshot(&old.write_snapshot().unwrap()).unwrap();
    assert_eq!(count_checks_in_state(&read, "critical"), 0);
    assert_eq!(count_checks_in_state(&read, "passing"), count_checks_in_state(&store, "passing"));
    assert!(index(&read) >= index(&store), "a blocking query would miss the change");
    assert!(read.service_names.rows.keys().eq(store.service_names.rows.keys()));
}

fn remove_node(node: &str) -> Command {
    Command::Deregister(Deregistration {
        scope: Scope::default(),
        node: node.into(),
        namespace: "default".into(),
        service_id: "".into(),
        check_id: "".into(),
    })
}

#[test]
fn finds_changed_nodes_without_reading_the_others() {
    let mut store = store_with_instances(300);
    let epoch = start_peering(&mut store, "beta", "id-1");
    let since = store.index();
    apply(&mut store, register("New", "db", "db", "passing"));
    apply(&mut store, remove_node("n150"));
    apply(&mut store, import("id-1", epoch, "db", vec![instance("far", "db", "db", "passing")]));
    let visited = visits::count_during(|| {
        let names = crate::AgentNode::changed_since(&store, since).unwrap();
        assert_eq!(names.iter().map(model::NodeName::as_str).collect::<Vec<_>>(), ["n150", "new"]);
    });
    assert!(visited < 120, "{visited}");
    let index = store.index();
    apply(&mut store, Command::ReapTombstones { index });
    assert_eq!(crate::AgentNode::changed_since(&store, since), None);
}

#[test]
fn usage_follows_writes_and_reads_no_rows() {
    let mut store = store_with_instances(20);
    export_everything(&mut store);
    let epoch = start_peering(&mut store, "beta", "id-1");
    apply(&mut store, import("id-1", epoch, "far", vec![instance("n", "far", "far", "passing")]));
    apply(&mut store, register("n1", "renamed", "web-1", "passing"));
    apply(&mut store, register("n2", "removed", "web-2", "passing"));
    apply(&mut store, remove_node("n2"));
    let Command::Register(mut native) = register("n3", "web", "web-3", "passing") else {
        panic!("not a registration")
    };
    native.service.as_mut().unwrap().connect.native = true;
    apply(&mut store, Command::Register(native));
    assert_eq!(visits::count_during(|| drop(store.usage())), 0);
    let usage = store.usage();
    assert_eq!([usage.nodes, usage.service_instances, usage.checks], [19; 3]);
    assert_eq!([usage.services, usage.mesh_instances["connect-native"]], [2, 1]);
    assert_eq!(Vec::from_iter(usage.config_entries), [("exported-services", 1)]);
}

#[test]
fn checking_the_tombstone_budget_reads_no_tombstones() {
    let mut store = store_with_instances(3);
    let mut schedule = tombstones::Schedule::new(&store);
    apply(&mut store, remove_node("n1"));
    assert_ne!(tombstones::bytes(&store), 0);
    assert_eq!(visits::count_during(|| assert_eq!(schedule.tick(&store), None)), 0);
}

#[test]
fn suggesting_a_service_name_skips_most_instances() {
    use crate::references::{CheckReferences, Reference};

    let store = store_with_instances(300);
    let service = QualifiedName::in_default_namespace("wbe");
    let reference = Reference::Service { scope: Scope::default(), service, subset: "".into() };
    let query = CheckReferences { references: vec![reference] };
    let visited = visits::count_during(|| {
        let missing = query.read(&crate::Reader::new(&store));
        assert!(missing[0].problem.ends_with("did you mean web?"), "{missing:?}");
    });
    // Computing the index visits each block of keys, and blocks are small in tests.
    assert!(visited < 150, "{visited}");
}

#[test]
fn listing_imported_services_skips_most_instances() {
    let mut store = Store::default();
    let epoch = start_peering(&mut store, "beta", "id-1");
    let rows = (0..50).map(|it| instance(&format!("n{it}"), "Db", "db", "passing")).collect();
    apply(&mut store, import("id-1", epoch, "Db", rows));
    let visited = visits::count_during(|| {
        let names = Vec::from_iter(store.imported_services("default", "beta"));
        assert_eq!(names, [QualifiedName::in_default_namespace("Db")]);
    });
    assert!(visited < 10, "{visited}");
}

#[test]
fn key_listing_scales_with_folder_count() {
    let visited = |count: usize| {
        let mut store = Store::default();
        for number in 0..count {
            apply(&mut store, kv_put(&format!("app/{number}/x"), ""));
        }
        apply(&mut store, kv_put("web/x", ""));
        let prefix = "".into();
        let separator = "/".into();
        let query = query::KvListKeys { tenancy: Tenancy::default(), prefix, separator };
        visits::count_during(|| {
            let listed = store.query(&query);
            assert_eq!(listed.len(), 2);
        })
    };
    // The cost may grow slightly, because computing the query's index visits blocks of keys. It
    // must not visit every key.
    assert!(visited(2_000) < visited(100) + 1_000);
}

#[test]
fn individual_kv_tombstones_are_scanned_in_blocks() {
    let visited = |count: usize| {
        let mut store = Store::default();
        let names = || (0..count).map(|number| format!("app/{number}/x"));
        names().for_each(|name| drop(apply(&mut store, kv_put(&name, ""))));
        for name in names() {
            let tenancy = Tenancy::default();
            let key = name.into();
            apply(&mut store, Command::KvDelete { tenancy, key, cas: None, recurse: false });
        }
        let index = store.index();
        apply(&mut store, kv_put("other", ""));
        let tenancy = Tenancy::default();
        let prefix = "app/".into();
        let query = query::KvList { tenancy, prefix };
        visits::count_during(|| assert_eq!(store.query_tracked(&query).1, index))
    };
    assert!(visited(2_000) < visited(100) + 1_000);
}

#[test]
fn recursive_delete_adds_constant_read_cost() {
    let visited = |count: usize| {
        let mut store = Store::default();
        apply(&mut store, Command::RaiseApplyVersion { version: crate::APPLY_VERSION });
        for number in 0..count {
            apply(&mut store, kv_put(&format!("app/{number}/x"), ""));
        }
        let delete = |store: &mut Store, key: &str| {
            let tenancy = Tenancy::default();
            let key = key.into();
            let delete = Command::KvDelete { tenancy, key, cas: None, recurse: true };
            assert!(!apply(store, delete).touched.is_empty());
            store.index()
        };
        delete(&mut store, "app/1/");
        let index = delete(&mut store, "app/");
        apply(&mut store, kv_put("other", ""));
        let read = |prefix: &str| {
            let tenancy = Tenancy::default();
            let prefix = prefix.into();
            store.query_tracked(&query::KvList { tenancy, prefix }).1
        };
        for prefix in ["app/", "ap", "app/1/x"] {
            assert_eq!(read(prefix), index, "{prefix}");
        }
        assert!(read("other") > index && read("apps") < index);
        visits::count_during(|| assert_eq!(read("app/"), index))
    };
    assert_eq!(visited(10), visited(300));
}

#[test]
fn unrelated_config_write_skips_gateway_routes() {
    let visited = |count: usize| {
        let mut store = Store::default();
        apply(&mut store, Command::RaiseApplyVersion { version: crate::APPLY_VERSION });
        let mut put = |json: serde_json::Value| {
            let mut entry = ConfigEntry::decode(&json).unwrap();
            entry.normalize().unwrap();
            let put = Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None };
            assert_eq!(apply(&mut store, put).reply, Reply::Bool(true));
        };
        for number in 0..count {
            put(json!({"Kind": "tcp-route", "Name": format!("r-{number}"),
                "Services": [{"Name": "web"}]}));
        }
        visits::count_during(|| {
            put(json!({"Kind": "service-intentions", "Name": "web",
                "Sources": [{"Name": "*", "Action": "allow"}]}));
        })
    };
    assert_eq!(visited(3), visited(60));
}

#[test]
fn intention_query_skips_other_services() {
    let visited = |others: usize| {
        let mut store = Store::default();
        let names = (0..others).map(|number| format!("other-{number}"));
        for name in names.chain(["*".to_owned(), "Db".to_owned()]) {
            let json = json!({"Kind": "service-intentions", "Name": name,
                "Sources": [{"Name": "web", "Action": "allow"}]});
            let mut entry = ConfigEntry::decode(&json).unwrap();
            entry.normalize().unwrap();
            apply(&mut store, Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None });
        }
        let services =
            ["db", "DB", "*", "unknown"].map(model::intention::Service::in_default_tenancy);
        visits::count_during(|| {
            let found = store.query(&query::IntentionsTo { services: services.into() });
            assert_eq!(found.iter().map(|entry| &**entry.name()).collect::<Vec<_>>(), ["*", "Db"]);
        })
    };
    assert_eq!(visited(3), visited(60));
}

/// Before apply version 4, a recursive delete leaves one tombstone per key. That behavior must be
/// kept, because replaying an old log must reproduce the original state.
#[test]
fn single_tombstone_for_recursive_delete_requires_version_4() {
    let tombstones = |version: u32| {
        let mut store = Store::default();
        apply(&mut store, Command::RaiseApplyVersion { version });
        for key in ["a/1", "a/2", "a/3"] {
            apply(&mut store, kv_put(key, ""));
        }
        let tenancy = Tenancy::default();
        let key = "a/".into();
        apply(&mut store, Command::KvDelete { tenancy, key, cas: None, recurse: true });
        store.kv.tombstones.len()
    };
    assert_eq!([3, 4].map(tombstones), [3, 1]);
}
