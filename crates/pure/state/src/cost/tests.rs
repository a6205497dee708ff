//! Tests of the limit on the cost of a write, and of the data that rows share.

use model::{ConfigEntry, Scope, Tenancy, catalog::Registration};
use serde_json::{Value, json};

use super::*;
use crate::{APPLY_VERSION, Envelope, FORMAT, Reply, RequestId, digest};

const LIMIT: usize = 1 << 20;

fn apply(store: &mut Store, command: Command) -> Reply {
    let index = store.index().max(1) + 1;
    let envelope =
        Envelope { format: FORMAT, now: index, request_id: RequestId(index, 1), command };
    store.apply(index, &envelope).reply
}

fn store_at(version: u32, commands: impl IntoIterator<Item = Command>) -> Store {
    let mut store = Store::default();
    apply(&mut store, Command::RaiseApplyVersion { version });
    for command in commands {
        assert_eq!(apply(&mut store, command), Reply::Bool(true));
    }
    store
}

fn register(service: Value, checks: Value) -> Command {
    let node = json!({"Node": "n", "Address": "10.0.0.1"});
    let rows =
        json!({"scope": Scope::default(), "node": node, "service": service, "checks": checks});
    Command::Register(serde_json::from_value(rows).unwrap())
}

/// Returns the service `name` with `count` tags of 1,000 bytes.
fn service(name: &str, count: usize) -> Value {
    json!({"ID": name, "Service": name, "Tags": vec![name.repeat(1_000 / name.len()); count]})
}

fn checks(service: &str, numbers: std::ops::Range<usize>, status: &str) -> Value {
    let check = |number| json!({"Node": "n", "CheckID": format!("{number}-{service}"), "ServiceID": service, "Status": status});
    numbers.map(check).collect()
}

fn resolver(name_bytes: usize, targets: usize) -> Command {
    let datacenters: Vec<String> = (0..targets).map(|number| format!("d{number}")).collect();
    let failover = json!({"Service": "x".repeat(name_bytes), "Datacenters": datacenters});
    config(&json!({"Kind": "service-resolver", "Name": "web", "Failover": {"*": failover}}))
}

fn config(json: &Value) -> Command {
    let entry = ConfigEntry::decode(json).unwrap();
    let mut command = Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None };
    command.validate(None).unwrap();
    command
}

fn is_accepted(store: &Store, command: &Command) -> bool {
    check(store, command, LIMIT).is_ok()
}

#[test]
fn counts_the_stored_side_of_tags_and_checks() {
    let with_checks = store_at(APPLY_VERSION, [register(service("a", 0), checks("a", 0..100, ""))]);
    assert!(is_accepted(&with_checks, &register(service("a", 10), json!([]))));
    let error = check(&with_checks, &register(service("a", 11), json!([])), LIMIT).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the write would need more than 1 MiB of memory on each server, because each check \
         repeats its service's name and tags; use fewer tags or checks, or raise \
         limits.max_write_cost on the servers (0 removes the limit)"
    );
    let with_tags = store_at(APPLY_VERSION, [register(service("a", 100), checks("a", 0..10, ""))]);
    assert!(!is_accepted(&with_tags, &register(Value::Null, checks("a", 10..11, ""))));
    let operation = json!([{"Check": ["set", checks("a", 10..11, "")[0]]}]);
    assert!(!is_accepted(&with_tags, &Command::Txn(serde_json::from_value(operation).unwrap())));
}

#[test]
fn rows_above_the_limit_can_change_health_shrink_and_enter_maintenance() {
    let store =
        store_at(APPLY_VERSION, [register(service("a", 100), checks("a", 0..50, "passing"))]);
    let maintenance = json!([{"Node": "n", "CheckID": "_service_maintenance:a", "ServiceID": "a"}]);
    for command in [
        register(Value::Null, checks("a", 0..50, "critical")),
        register(service("a", 100), checks("a", 0..1, "critical")),
        register(service("a", 99), json!([])),
        register(service("a", 100), maintenance),
    ] {
        assert!(is_accepted(&store, &command));
    }
    let larger = register(service("a", 101), checks("a", 49..51, "critical"));
    assert!(!is_accepted(&store, &larger));
    let Some(Command::Register(Registration { service: None, checks, .. })) =
        health_changes(&store, &larger)
    else {
        panic!("expected only checks");
    };
    let changes: Vec<_> = checks.iter().map(|it| (&*it.check_id, it.status.as_str())).collect();
    assert_eq!(changes, [("49-a", "critical")]);
}

#[test]
fn node_check_above_the_limit_can_fail_with_a_longer_output() {
    let disk = |notes: usize, status: &str, output: usize| {
        let check = json!({"Node": "n", "CheckID": "disk", "Notes": "x".repeat(notes), "Status": status, "Output": "x".repeat(output)});
        register(Value::Null, json!([check]))
    };
    let instance =
        |number| register(json!({"ID": format!("i{number}"), "Service": "web"}), json!([]));
    let store = store_at(APPLY_VERSION, (0..30).map(instance).chain([disk(50_000, "passing", 0)]));
    assert!(is_accepted(&store, &disk(50_000, "critical", 4_000)));
    assert!(is_accepted(&store, &instance(0)));
    assert!(!is_accepted(&store, &disk(50_001, "passing", 0)));
    assert!(!is_accepted(&store, &instance(30)));

    let small = json!([{"Node": "n", "CheckID": "another"}]);
    assert!(!is_accepted(&store, &register(Value::Null, small)));
    let verbose = disk(50_000, "critical", 100_000);
    assert!(!is_accepted(&store, &verbose));
    assert!(is_accepted(&store, &health_changes(&store, &verbose).unwrap()));

    let in_transaction = |command: Command| {
        let Command::Register(rows) = command else { panic!("expected a registration") };
        let operation = json!([{"Check": ["set", rows.checks[0]]}]);
        Command::Txn(serde_json::from_value(operation).unwrap())
    };
    assert!(is_accepted(&store, &in_transaction(disk(50_000, "critical", 4_000))));
    assert!(!is_accepted(&store, &in_transaction(verbose)));
}

#[test]
fn second_instance_counts_the_stored_checks_of_its_node() {
    let instance = |id: &str, name: &str| register(json!({"ID": id, "Service": name}), json!([]));
    let check = json!([{"Node": "n", "CheckID": "disk", "Notes": "x".repeat(600_000)}]);
    let rows = [register(Value::Null, check), instance("a", "web"), instance("b", "api")];
    let store = store_at(APPLY_VERSION, rows);
    assert!(is_accepted(&store, &instance("a", "web")));
    assert!(is_accepted(&store, &instance("c", "db")));
    assert!(!is_accepted(&store, &instance("c", "web")));
    assert!(!is_accepted(&store, &instance("b", "web")));
}

#[test]
fn counts_the_chains_that_lead_to_an_entry_and_lets_them_shrink() {
    let store = store_at(APPLY_VERSION, [resolver(1, 100)]);
    assert!(is_accepted(&store, &resolver(1_000, 100)));
    assert!(!is_accepted(&store, &resolver(10_000, 100)));
    let redirect = json!({"Kind": "service-resolver", "Name": "x", "Redirect": {"Service": "y".repeat(10_000)}});
    assert!(!is_accepted(&store, &config(&redirect)));

    let store = store_at(APPLY_VERSION, [resolver(10_000, 100)]);
    assert!(is_accepted(&store, &resolver(10_000, 100)));
    assert!(is_accepted(&store, &resolver(10_000, 90)));
    assert!(!is_accepted(&store, &resolver(10_000, 110)));
}

#[test]
fn validation_tells_long_targets_apart_and_names_a_cycle_in_full() {
    let [a, b] = ["a", "b"].map(|end| "x".repeat(600) + end);
    let redirect = |from: &str, to: &str| {
        config(&json!({"Kind": "service-resolver", "Name": from, "Redirect": {"Service": to}}))
    };
    let mut store = store_at(APPLY_VERSION, [redirect(&a, &b)]);
    let error = apply(&mut store, redirect(&b, &a)).into_result().unwrap_err().to_string();
    let [a, b] = [a, b].map(|name| name + ".default.default.dc1");
    assert!(error.ends_with(&format!("[{b} -> {a} -> {b}]")), "{error}");
}

#[test]
fn checks_share_their_tags_also_after_a_reload() {
    for version in [10, APPLY_VERSION] {
        let commands = ["a", "b"].map(|name| register(service(name, 10), checks(name, 0..50, "")));
        let store = store_at(version, commands);
        let snapshot = store.write_snapshot().unwrap();
        // Release 0.6.0 expects each check to have its own copy.
        assert_eq!(snapshot.len() > 100 * 10_000, version == 10);
        let mut archived = store.clone();
        crate::limit_encoding(&mut archived, &store_at(10, []));
        assert!(archived.write_snapshot().unwrap().len() > 100 * 10_000);
        let reloaded = Store::read_snapshot(&snapshot).unwrap();
        let rows = |store: &Store| {
            let rows = store.checks.rows.values();
            rows.map(|row| (row.index, row.value.clone())).collect::<Vec<_>>()
        };
        assert!(rows(&reloaded) == rows(&store));
        assert_eq!(digest::compute(&reloaded).unwrap(), digest::compute(&store).unwrap());
        for store in [&store, &reloaded] {
            for (_, check) in rows(store) {
                let key =
                    crate::keys::service_key(&Scope::default(), "n", "default", &check.service_id);
                assert!(check.service_tags.is_shared_with(&store.services.get(&key).unwrap().tags));
            }
        }
    }
}

#[test]
fn validation_drops_only_the_large_copies_that_the_store_overwrites() {
    let check = |service_id: &str, count| json!({"Node": "n", "CheckID": "c", "ServiceID": service_id, "ServiceTags": service("a", count)["Tags"]});
    let mut command =
        register(service("a", 5), json!([check("a", 5), check("a", 1), check("", 5)]));
    command.validate(None).unwrap();
    let Command::Register(rows) = command else { unreachable!() };
    assert_eq!(rows.checks.iter().map(|it| it.service_tags.len()).collect::<Vec<_>>(), [0, 1, 5]);
}
