//! Tests of the change feed, and of the results that follow it.

use std::collections::BTreeMap;

use model::{
    ServiceKind,
    acl::{Authorizer, DefaultPolicy, Rules},
    catalog::Deregistration,
};
use proptest::{prelude::*, test_runner::TestRunner};

use super::*;
use crate::{
    Dependency, Reader,
    feed::{InstanceDelta, InstanceGroup, InstanceSet, node_and_id},
    msgpack,
    table::visits,
};

fn lookup(scope: Scope, name: &str, connect: bool) -> ServiceQuery {
    ServiceQuery { scope, namespace: "default".into(), name: name.into(), connect, tags: vec![] }
}

fn web_group() -> InstanceGroup {
    InstanceGroup::named(&Scope::default(), "default", "web")
}

fn read_web(store: &Store, previous: Option<&InstanceSet>) -> InstanceSet {
    Reader::new(store).instance_set(&lookup(Scope::default(), "web", false), previous)
}

fn set_status(store: &mut Store, name: &str, numbers: std::ops::Range<usize>, status: &str) {
    for number in numbers {
        apply(store, register(&format!("n{number}"), name, name, status));
    }
}

fn web_store(count: usize) -> Store {
    let mut store = Store::default();
    set_status(&mut store, "web", 0..count, "passing");
    store
}

fn deregister(node: &str, service_id: &str, check_id: &str) -> Command {
    Command::Deregister(Deregistration {
        scope: Scope::default(),
        node: node.into(),
        namespace: "default".into(),
        service_id: service_id.into(),
        check_id: check_id.into(),
    })
}

fn edited(mut command: Command, edit: impl FnOnce(&mut Registration)) -> Command {
    let Command::Register(registration) = &mut command else { panic!("not a registration") };
    edit(registration);
    command
}

fn proxy(node: &str, id: &str, destination: &str, status: &str) -> Command {
    edited(register(node, "proxy", id, status), |it| {
        let service = it.service.as_mut().unwrap();
        service.kind = ServiceKind::ConnectProxy;
        service.proxy.destination_service_name = destination.into();
    })
}

fn link_gateway(gateway: &str, service: &str) -> Command {
    let json =
        json!({"Kind": "terminating-gateway", "Name": gateway, "Services": [{"Name": service}]});
    let mut entry = ConfigEntry::decode(&json).unwrap();
    entry.normalize().unwrap();
    Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None }
}

fn wakes(dependencies: &[Dependency], touched: &[Touched]) -> bool {
    dependencies.iter().any(|it| touched.iter().any(|row| it.is_triggered_by(row)))
}

fn round_trip<T: serde::Serialize + serde::de::DeserializeOwned>(value: &T) -> T {
    msgpack::read(&msgpack::write(Vec::new(), value).unwrap()).unwrap()
}

fn for_sequences<S: Strategy>(step: S, test: impl Fn(Vec<S::Value>)) {
    let config = ProptestConfig { cases: 32, failure_persistence: None, ..Default::default() };
    let mut runner = TestRunner::new(config);
    let result = runner.run(&prop::collection::vec(step, 1..120), |steps| {
        test(steps);
        Ok(())
    });
    result.unwrap();
}

/// Builds a command from random numbers. Few names are used, so that commands collide.
fn generated_command(store: &Store, epoch: u64, choices: [u8; 6]) -> Command {
    let [action, node, id, name, status, variant] = choices.map(usize::from);
    let node = ["a", "A", "ab", "b", "c"][node % 5];
    let id = ["x", "X", "y", "z"][id % 4];
    let name = ["web", "web", "Web", "db"][name % 4];
    let status = ["passing", "critical"][status % 2];
    let plain = register(node, name, id, status);
    match action % 18 {
        0 | 1 => plain,
        2 => edited(plain, |it| it.service.as_mut().unwrap().tags = ["v1".into()].into()),
        3 => edited(plain, |it| it.service.as_mut().unwrap().connect.native = true),
        4 | 5 => proxy(node, id, name, status),
        6 => edited(register(node, "out", id, status), |it| {
            it.service.as_mut().unwrap().kind = ServiceKind::TerminatingGateway;
        }),
        // A check that moves between the node and its instances.
        7..=9 => edited(plain, |it| {
            it.service = None;
            it.checks[0].check_id = "moving".into();
            it.checks[0].service_id = ["", id][variant % 2].into();
        }),
        // Reusing a node ID renames the node.
        10 => edited(plain, |it| {
            it.node.id = format!("00000000-0000-0000-0000-00000000000{}", variant % 3).into();
        }),
        11 => deregister(node, ["", id, id][variant % 3], ""),
        12 => deregister(node, "", "moving"),
        13 => link_gateway(["out", "db"][variant % 2], ["web", "*", "other"][variant % 3]),
        14 => Command::ReapTombstones { index: store.index() },
        _ => {
            let nodes = (0..3).filter(|bit| variant & (1 << bit) != 0);
            let rows = nodes.map(|bit| instance(&format!("n{bit}"), name, id, status));
            import("beta", epoch, name, rows.collect())
        }
    }
}

/// A server's result, and a client agent's copy of it.
struct Subscriber<'a> {
    query: ServiceQuery,
    authorizer: Option<&'a Authorizer>,
    result: InstanceSet,
    dependencies: Vec<Dependency>,
    copy: InstanceSet,
}

impl Subscriber<'_> {
    fn refresh_and_check(&mut self, store: &Store, touched: &[Touched]) {
        let [full, incremental] = [self.authorizer; 2].map(|authorizer| {
            authorizer.map_or_else(|| Reader::new(store), |it| Reader::with_authorizer(store, it))
        });
        let expected = full.query(&self.query);
        let result = incremental.instance_set(&self.query, Some(&self.result));
        assert_eq!(result.to_vec(), expected, "{:?}", self.query);
        assert_eq!(incremental.filtered_by_acls(), full.filtered_by_acls());
        let tracked = incremental.finish();
        assert_eq!(tracked, full.finish(), "{:?}", self.query);
        let is_first = self.dependencies.is_empty();
        assert!(is_first || result == self.result || wakes(&self.dependencies, touched));
        self.copy = match result.delta_since(&self.result) {
            Some(delta) => self.copy.patched(&round_trip(&delta)).unwrap(),
            None => round_trip(&result),
        };
        assert_eq!(self.copy.to_vec(), expected);
        self.result = result;
        self.dependencies = tracked.1;
    }
}

#[test]
fn patched_results_equal_full_reads() {
    let [some_nodes, only_proxies] = [("", "a"), ("proxy", "")].map(|(service, node)| {
        let rules = format!(
            "service_prefix {service:?} {{ policy = \"read\" }}\n\
             node_prefix {node:?} {{ policy = \"read\" }}"
        );
        Authorizer::new(Rules::parse(&rules).unwrap(), DefaultPolicy::Deny)
    });
    let web = |connect| lookup(Scope::default(), "web", connect);
    for_sequences(any::<([u8; 6], bool)>(), |steps| {
        let mut store = Store::default();
        apply(&mut store, Command::RaiseApplyVersion { version: crate::APPLY_VERSION });
        let epoch = start_peering(&mut store, "beta", "beta");
        let queries = [
            (web(false), None),
            (web(true), None),
            (web(true), Some(&some_nodes)),
            (web(true), Some(&only_proxies)),
            (ServiceQuery { tags: vec!["V1".into()], ..web(false) }, Some(&some_nodes)),
            (lookup(Scope::peer("default", "beta"), "web", false), None),
        ];
        let mut subscribers = queries.map(|(query, authorizer)| Subscriber {
            query,
            authorizer,
            result: InstanceSet::default(),
            dependencies: Vec::new(),
            copy: InstanceSet::default(),
        });
        let mut touched = Vec::new();
        for (choices, is_read) in steps {
            let command = generated_command(&store, epoch, choices);
            touched.extend(apply(&mut store, command).touched);
            if is_read {
                for subscriber in &mut subscribers {
                    subscriber.refresh_and_check(&store, &touched);
                }
                touched.clear();
            }
        }
    });
}

#[test]
fn every_cursor_gets_all_changes_or_none() {
    let groups =
        [web_group(), InstanceGroup::of_kind(&Scope::default(), &ServiceKind::ConnectProxy)];
    for_sequences(any::<[u8; 6]>(), |steps| {
        let mut store = Store::default();
        let mut versions: Vec<(&InstanceGroup, u64, BTreeMap<Key, _>)> = Vec::new();
        for choices in steps {
            let command = generated_command(&store, 0, choices);
            apply(&mut store, command);
            if choices[5] < 8 {
                store = Store::read_snapshot(&store.write_snapshot().unwrap()).unwrap();
            }
            for group in &groups {
                let row = |key: Key| (key.clone(), group.instance(&store, &key).unwrap());
                let now: BTreeMap<Key, _> = group.keys(&store).into_iter().map(row).collect();
                for (_, cursor, then) in versions.iter().filter(|version| version.0 == group) {
                    let Some(changed) = group.changes_since(&store, *cursor) else { continue };
                    for key in then.keys().chain(now.keys()) {
                        assert!(changed.contains(key) || then.get(key) == now.get(key), "{key:?}");
                    }
                }
                versions.push((group, store.index(), now));
            }
        }
    });
}

#[test]
fn one_change_costs_little_in_a_large_service() {
    let mut store = web_store(1_000);
    let mut result = read_web(&store, None);
    let mut copy = round_trip(&result);
    assert_eq!(copy.digest(), result.digest());
    for command in [
        register("n500", "web", "web", "critical"),
        register("n500a", "web", "web", "passing"),
        deregister("n7", "", ""),
    ] {
        let visited = visits::count_during(|| {
            apply(&mut store, command);
            let next = read_web(&store, Some(&result));
            let delta = next.delta_since(&result).unwrap();
            assert_eq!(delta.len(), 1);
            copy = copy.patched(&delta).unwrap();
            result = next;
        });
        assert!(visited < 200, "{visited}");
        assert_eq!(copy, read_web(&store, None));
    }
}

#[test]
fn digest_of_released_rows_survives_serialization() {
    let snapshot = include_bytes!("../../../tests/data/release-0.1/snapshot.msgpack");
    let store = Store::read_snapshot(snapshot).unwrap();
    let reader = Reader::new(&store);
    let rows: Vec<_> = store.services.rows.keys().filter_map(|key| reader.instance(key)).collect();
    assert!(!rows.is_empty());
    let set = InstanceSet::from(rows);
    assert_eq!(round_trip(&set).digest(), set.digest());
}

#[test]
fn large_service_has_one_dependency() {
    let mut store = web_store(300);
    let dependencies = store.query_tracked(&lookup(Scope::default(), "web", false)).2;
    assert_eq!(dependencies.len(), 1);
    let mut is_woken_by = |name| {
        wakes(&dependencies, &apply(&mut store, register("n1", name, name, "critical")).touched)
    };
    assert!(!is_woken_by("db"));
    assert!(is_woken_by("web"));
}

#[test]
fn mesh_registrations_ignore_health() {
    let mut store = Store::default();
    apply(&mut store, proxy("n", "p", "web", "passing"));
    let reader = Reader::new(&store);
    assert_eq!(reader.mesh_registrations(&Scope::default(), "default", "web").len(), 1);
    let dependencies = reader.finish().1;
    let mut is_woken_by = |command| wakes(&dependencies, &apply(&mut store, command).touched);
    let failed = proxy("n", "p", "web", "critical");
    assert!(!is_woken_by(failed.clone()));
    assert!(is_woken_by(edited(failed, |it| it.node.address = "10.0.0.2".into())));
    assert!(is_woken_by(proxy("n", "p", "db", "critical")));
}

#[test]
fn history_is_bounded_for_each_service() {
    let mut store = web_store(20);
    let cursor = store.index();
    for status in ["critical", "passing"].repeat(15) {
        set_status(&mut store, "web", 3..4, status);
        set_status(&mut store, "db", 0..5, status);
    }
    let changed = web_group().changes_since(&store, cursor).unwrap();
    let changed: Vec<_> = changed.iter().filter_map(node_and_id).collect();
    assert_eq!(changed, [("n3".to_owned(), "web".to_owned())]);

    set_status(&mut store, "web", 0..20, "critical");
    assert_eq!(web_group().changes_since(&store, cursor), None);
    assert_eq!(web_group().changes_since(&store, store.index() + 1), None);
    for number in 0..20 {
        apply(&mut store, deregister(&format!("n{number}"), "", ""));
    }
    assert!(store.feed.groups.is_empty());
}

#[test]
fn replaced_store_is_read_in_full() {
    let mut store = web_store(3);
    let cursor = store.index();
    let result = read_web(&store, None);
    // The same indexes, for other commands.
    let mut other = Store::default();
    set_status(&mut other, "web", 0..3, "critical");
    let expected = read_web(&other, None);
    assert_ne!(result.digest(), expected.digest());
    assert_eq!(read_web(&other, Some(&result)), expected);

    let bytes = Secret::new(crate::pack_for_log(&other).unwrap().into());
    apply(&mut store, Command::RestorePart { restore: "r".into(), number: 0, bytes });
    apply(&mut store, Command::Restore { restore: "r".into(), parts: 1, node_grace: 0 });
    assert_eq!(web_group().changes_since(&store, cursor), None);
    assert_eq!(read_web(&store, Some(&result)), expected);
}

#[test]
fn delta_applies_only_if_it_is_in_range_and_has_the_right_digests() {
    let initial = read_web(&web_store(20), None);
    let row = instance("new", "web", "web", "passing");
    let edit = (prop_oneof![9 => 0..24_usize, 1 => Just(usize::MAX)], any::<[bool; 2]>());
    for_sequences(edit, |steps| {
        let mut set = initial.clone();
        for (position, [remove, insert]) in steps.into_iter().take(10) {
            let insert = insert.then(|| row.clone());
            let mut rows = set.to_vec();
            let end = position.saturating_add(usize::from(remove));
            let is_in_range = end <= rows.len();
            if is_in_range {
                rows.splice(position..end, insert.clone());
            }
            let expected = InstanceSet::from(rows);
            let patch = |before: u64, after: u64| {
                let edit = json!({"position": position, "remove": remove, "insert": insert});
                let delta = json!({"before": before, "after": after, "edits": [edit]});
                set.patched(&serde_json::from_value::<InstanceDelta>(delta).unwrap())
            };
            assert_eq!(patch(!set.digest(), expected.digest()), None);
            assert_eq!(patch(set.digest(), !expected.digest()), None);
            let patched = patch(set.digest(), expected.digest());
            assert_eq!(patched, is_in_range.then_some(expected));
            set = patched.unwrap_or(set);
        }
    });
}
