//! Tests that one partition cannot use up a table that is bounded for the whole cluster, and for
//! the report of each partition's usage.

use model::{
    join::{HostId, MAX_REMOVALS, Removal, RemovalKind},
    peering::PeeringTerms,
};

use super::{
    removals::{cluster, join_host, remove},
    tenancies::partition_put,
    *,
};
use crate::{
    apply::{
        peering_history::{self, Event, MAX_RECORDS},
        peering_terms::MAX_ROWS,
        peering_tombstones::{self, MAX_TOMBSTONES},
        removals,
        reserved_names::{self, MAX_RESERVED_NAMES},
    },
    apply_version::PARTITION_SHARES_VERSION as SHARED,
    keys::{node_key, peering_key, removal_key},
};

/// The last version without shares, and the first with them.
const VERSIONS: [(u32, bool); 2] = [(SHARED - 1, false), (SHARED, true)];

fn with_team(version: u32) -> Store {
    let mut store = cluster(version);
    apply(&mut store, partition_put("team"));
    store
}

fn invite(store: &mut Store, partition: &str, name: &str) {
    let mut peering = peering(name, name);
    peering.peering.partition = partition.into();
    let establishment = secret(&store.index.to_string());
    let command =
        Command::PeeringGenerate { peering, establishment, expires_at: None, group: None };
    assert_eq!(apply(store, command).reply, Reply::Done);
}

fn delete(store: &mut Store, partition: &str, name: &str) {
    apply(store, Command::PeeringDelete { partition: partition.into(), name: name.into() });
    apply(store, Command::PeeringCleanup { id: name.into() });
}

fn usage(store: &Store) -> Vec<query::PartitionUsage> {
    store.query(&query::PartitionUsageList { partition: "default".into() })
}

/// Returns the rows of a kind that `default` and `team` have.
fn rows(store: &Store, kind: &str) -> [usize; 2] {
    let usage = usage(store);
    ["default", "team"].map(|name| {
        let partition = usage.iter().find(|it| &*it.partition == name).unwrap();
        partition.kinds.get(kind).map_or(0, |size| size.rows as usize)
    })
}

fn hiding(partition: &str, name: &str) -> PeeringTerms {
    PeeringTerms { hide_instances: true, ..PeeringTerms::new(partition.into(), name.into()) }
}

fn fill_terms(store: &mut Store, partition: &str, count: usize) {
    for name in (0..count).map(|number| format!("former-{number}")) {
        store.peering_terms.put(1, peering_key(partition, &name), hiding(partition, &name));
    }
}

fn accepts(store: &mut Store, terms: PeeringTerms) -> bool {
    apply(store, Command::PeeringTermsPut { terms, cas: None }).reply == Reply::Bool(true)
}

#[test]
fn full_table_of_terms_leaves_another_partition_its_equal_share() {
    for (version, is_shared) in VERSIONS {
        let mut store = with_team(version);
        fill_terms(&mut store, "team", MAX_ROWS);
        fill_terms(&mut store, "default", MAX_ROWS / 2 - 1);
        assert!(!accepts(&mut store, hiding("team", "a")));
        assert_eq!(accepts(&mut store, hiding("default", "a")), is_shared);
        assert!(!accepts(&mut store, hiding("default", "b")));
    }
}

#[test]
fn sole_partition_has_all_rows_of_terms_and_can_then_suspend_only_current_peers() {
    for (version, is_shared) in VERSIONS {
        let mut store = cluster(version);
        invite(&mut store, "default", "west");
        let group = Some("shops".into());
        let name = "west".into();
        apply(&mut store, Command::PeerGroupPut { partition: "default".into(), name, group });
        fill_terms(&mut store, "default", MAX_ROWS - 1);
        assert!(accepts(&mut store, hiding("default", "last")));
        assert!(!accepts(&mut store, hiding("default", "west")));
        for (name, has_peering) in
            [("west", true), ("group:shops", true), ("east", false), ("group:shop", false)]
        {
            let terms = PeeringTerms { suspended: true, ..hiding("default", name) };
            assert_eq!(accepts(&mut store, terms), has_peering && is_shared, "{name}");
        }
    }
}

#[test]
fn suspending_and_deleting_peers_cannot_grow_the_table_of_terms_without_bound() {
    let mut store = cluster(SHARED);
    fill_terms(&mut store, "default", MAX_ROWS);
    let accepted = ["a", "b", "c"].map(|name| {
        invite(&mut store, "default", name);
        let terms = PeeringTerms { suspended: true, ..hiding("default", name) };
        let is_accepted = accepts(&mut store, terms);
        delete(&mut store, "default", name);
        is_accepted
    });
    assert_eq!(accepted, [true, true, false]);
}

#[test]
fn flood_of_tokens_evicts_no_history_of_another_partition_even_after_a_restore() {
    for (version, is_shared) in VERSIONS {
        for (quiet, busy) in [("default", "team"), ("team", "default")] {
            let mut store = with_team(version);
            let archive = store.clone();
            invite(&mut store, quiet, "quiet");
            delete(&mut store, quiet, "quiet");
            restore::replace_store(&mut Transaction::new(&mut store), archive).unwrap();
            invite(&mut store, busy, "busy");
            for number in 1..MAX_RECORDS {
                let key = Key::of(&["busy", &number.to_string()]);
                store.peering_history.put(store.index, key, store.index);
            }
            invite(&mut store, busy, "busy");
            let is_kept = peering_history::index_of(&store, "quiet", Event::Deleted).is_some();
            assert_eq!((is_kept, store.peering_history.rows.len()), (is_shared, MAX_RECORDS));
            if is_shared {
                let team = if quiet == "team" { 2 } else { MAX_RECORDS - 2 };
                assert_eq!(rows(&store, "peering-history"), [MAX_RECORDS - team, team]);
            }
        }
    }
}

#[test]
fn partition_of_a_peering_is_dropped_with_its_last_record() {
    let mut store = with_team(SHARED);
    invite(&mut store, "team", "west");
    let tx = &mut Transaction::new(&mut store);
    let events = [Event::TermsLifted, Event::Deleted];
    events.iter().for_each(|event| peering_history::record(tx, "west", *event));
    for (event, left) in events.into_iter().zip([1, 0]) {
        peering_history::forget(tx, "west", event);
        assert_eq!(tx.store.history_partitions.rows.len(), left);
    }
}

#[test]
fn flood_of_deleted_peerings_evicts_no_tombstone_of_another_partition() {
    for (version, is_shared) in VERSIONS {
        let mut store = with_team(version);
        for (partition, name) in [("default", "quiet"), ("team", "model")] {
            invite(&mut store, partition, name);
            delete(&mut store, partition, name);
        }
        let model = peering_tombstones::get(&store, "model").unwrap().clone();
        for number in 2..MAX_TOMBSTONES {
            store.farewells.put(store.index, Key::of(&[&number.to_string()]), model.clone());
        }
        invite(&mut store, "team", "last");
        delete(&mut store, "team", "last");
        let kept = usize::from(is_shared);
        assert_eq!(rows(&store, "deleted-peerings"), [kept, MAX_TOMBSTONES - kept]);
    }
}

#[test]
fn flood_of_deregistrations_releases_no_name_of_another_partition() {
    for (version, is_shared) in VERSIONS {
        let mut store = with_team(version);
        store.reserved_names.put(1, node_key(&Scope::default(), "quiet"), ());
        for number in 0..MAX_RESERVED_NAMES {
            store.reserved_names.put(2, node_key(&Scope::local("team"), &number.to_string()), ());
        }
        reserved_names::release_oldest(&mut Transaction::new(&mut store));
        assert_eq!(rows(&store, "reserved-names")[0], usize::from(is_shared));
    }
}

/// Returns a full table with one ended denial of `default`. All other records are `team`'s.
fn full_of_removals(version: u32, kind: RemovalKind) -> Store {
    let mut store = with_team(version);
    join_host(&mut store, "quiet", 0);
    remove(&mut store, "quiet", RemovalKind::Removed);
    let model = removals::all(&store).next().unwrap().clone();
    store.removals.put(1, removal_key(&model), Removal { is_denied: false, ..model.clone() });
    for number in 1..MAX_REMOVALS {
        let host = HostId(number as u64);
        let record = Removal { host, partition: "team".into(), kind, ..model.clone() };
        store.removals.put(1, removal_key(&record), record);
    }
    store
}

#[test]
fn removal_displaces_a_leave_of_the_largest_partition_but_no_forced_removal() {
    for (version, is_shared) in VERSIONS {
        for (kind, gives_way) in [(RemovalKind::Left, is_shared), (RemovalKind::Removed, false)] {
            let full = full_of_removals(version, kind);
            for is_confined in [false, true] {
                let mut store = full.clone();
                join_host(&mut store, "a", 1);
                let leave = json!({"Removal": {"Remove": {
                    "partition": "default", "node": "a", "kind": "left", "node_id": "",
                    "raft_ids": [], "is_confined": is_confined,
                }}});
                apply(&mut store, serde_json::from_value(leave).unwrap());
                assert!(removals::latest(&store, "default", "a").is_some());
                assert_eq!(removals::latest(&store, "default", "quiet").is_some(), gives_way);
                assert_eq!(store.removals.rows.len(), MAX_REMOVALS);
            }
        }
    }
}

#[test]
fn administrator_can_remove_a_host_while_another_partitions_leaves_fill_the_table() {
    for (version, is_shared) in VERSIONS {
        let can_remove =
            |kind| removals::has_confined_capacity(&full_of_removals(version, kind), "third");
        assert_eq!([RemovalKind::Left, RemovalKind::Removed].map(can_remove), [is_shared, false]);
    }
}

#[test]
fn usage_lists_the_largest_partition_first_and_separates_imports() {
    let mut store = with_team(SHARED);
    apply(&mut store, partition_put("idle"));
    join_host(&mut store, "gone", 0);
    remove(&mut store, "gone", RemovalKind::Removed);
    apply(&mut store, register("n1", "web", "web-1", "passing"));
    let epoch = start_peering(&mut store, "beta", "id");
    apply(&mut store, import("id", epoch, "web", vec![instance("n1", "web", "web-1", "passing")]));
    let Command::KvPut { entry, cas } = kv_put("large", &"x".repeat(100_000)) else { panic!() };
    apply(&mut store, Command::KvPut { entry: KvEntry { partition: "team".into(), ..entry }, cas });
    let usage = usage(&store);
    let names: Vec<&str> = usage.iter().map(|it| &*it.partition).collect();
    assert_eq!(names, ["team", "default", "idle"]);
    let kv = usage[0].kinds["kv"];
    assert!(kv.rows == 1 && (100_000..100_300).contains(&kv.bytes), "{kv:?}");
    assert_eq!(usage[0].total.bytes, usage[0].kinds.values().map(|it| it.bytes).sum::<u64>());
    let own = store.query(&query::PartitionUsageList { partition: "team".into() });
    assert_eq!(own, usage[..1]);
    let kinds = ["nodes", "service-instances", "checks", "imported", "peerings", "removed-hosts"];
    assert_eq!(kinds.map(|kind| rows(&store, kind)[0]), [1, 1, 1, 3, 1, 1]);
}
