//! Tests for the record of the group that a peer had when its peering ended.

use model::{Str, peering::PeeringTerms};

use super::{tenancies::partition_put, *};
use crate::{
    PEER_GROUPS_VERSION,
    apply::former_groups::{self, MAX_FORMER_GROUPS},
    apply_version::FORMER_GROUPS_VERSION,
    keys::peering_key,
};

fn invite(store: &mut Store, peering: StoredPeering) {
    let group = Some("shops".into());
    let command =
        Command::PeeringGenerate { peering, establishment: secret("s"), expires_at: None, group };
    assert_eq!(apply(store, command).reply, Reply::Done);
}

/// Returns a store in which `west` is a member of the group `shops`.
fn hub(apply_version: u32) -> Store {
    let mut store = Store { apply_version, ..Store::default() };
    invite(&mut store, peering("West", "id"));
    store
}

fn terminate(store: &mut Store) {
    apply(store, Command::PeeringTerminate { id: "id".into(), epoch: None });
    apply(store, Command::PeeringCleanup { id: "id".into() });
}

fn delete(store: &mut Store) {
    apply(store, Command::PeeringDelete { partition: "default".into(), name: "west".into() });
    apply(store, Command::PeeringCleanup { id: "id".into() });
}

fn status(store: &Store) -> model::peering::GroupStatus {
    store.query(&query::PeerGroupGet { partition: "default".into(), name: "west".into() }).unwrap()
}

fn has_record(store: &Store) -> bool {
    status(store).former_group.as_deref() == Some("shops")
}

fn roll_back(store: &mut Store, archive: &Store) {
    store.index += 1;
    restore::replace_store(&mut Transaction::new(store), archive.clone()).unwrap();
}

#[test]
fn record_outlasts_every_end_of_a_peering_until_the_name_peers_again() {
    let ends: [&[fn(&mut Store)]; 3] = [&[terminate], &[delete], &[terminate, delete]];
    for steps in ends {
        let mut store = hub(FORMER_GROUPS_VERSION);
        for step in steps {
            step(&mut store);
            assert!(has_record(&store));
        }
        let mut store = Store::read_snapshot(&store.write_snapshot().unwrap()).unwrap();
        assert!(has_record(&store));
        assert_eq!(generate_token(&mut store, "west", "id-2", "t"), Reply::Done);
        assert!(!has_record(&store));
    }
}

#[test]
fn leaving_the_group_on_purpose_leaves_no_record() {
    let mut store = hub(FORMER_GROUPS_VERSION);
    let name = "west".into();
    apply(&mut store, Command::PeerGroupPut { partition: "default".into(), name, group: None });
    terminate(&mut store);
    assert!(!has_record(&store));
}

#[test]
fn peering_that_ended_before_the_upgrade_gets_its_record_when_it_is_deleted() {
    let mut store = hub(PEER_GROUPS_VERSION);
    terminate(&mut store);
    assert!(has_record(&store));
    let mut held = store.clone();
    delete(&mut held);
    apply(&mut held, Command::CompareState { raises_indexes: true });
    assert!(held.former_groups.is_unused() && held.history_partitions.is_unused());
    apply(&mut store, Command::RaiseApplyVersion { version: FORMER_GROUPS_VERSION });
    delete(&mut store);
    assert!(has_record(&store));
}

#[test]
fn terms_and_intentions_that_do_more_than_allow_are_restrictions() {
    let terms = |terms| Command::PeeringTermsPut { terms, cas: None };
    let none = || PeeringTerms::new("default".into(), "group:shops".into());
    let intention = |peer: &str, action: &str| {
        let sources = json!([{"Name": "*", "Peer": peer, "Action": action}]);
        let entry = json!({"Kind": "service-intentions", "Name": "web", "Sources": sources});
        let mut entry = ConfigEntry::decode(&entry).unwrap();
        entry.set_tenancy(&Tenancy::default());
        entry.normalize().unwrap();
        Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None }
    };
    for (command, restricts) in [
        (terms(PeeringTerms { suspended: true, ..none() }), true),
        (terms(PeeringTerms { hide_instances: true, ..none() }), true),
        (terms(PeeringTerms { max_rate: Some(1), ..none() }), true),
        (terms(PeeringTerms { imports: Some(Vec::new()), ..none() }), true),
        (intention("group:shops", "deny"), true),
        (intention("group:shops", "allow"), false),
        (intention("group:others", "deny"), false),
    ] {
        let mut store = hub(FORMER_GROUPS_VERSION);
        delete(&mut store);
        assert_eq!(apply(&mut store, command.clone()).reply, Reply::Bool(true));
        assert_eq!(status(&store).former_group_restricts, restricts, "{command:?}");
    }
}

#[test]
fn restore_keeps_the_record_and_adds_one_for_a_member_that_it_removes() {
    let empty = Store::default();
    let member = hub(FORMER_GROUPS_VERSION);
    let mut ended = member.clone();
    terminate(&mut ended);
    for (running, archive, expected) in [
        (&ended, &empty, true),
        (&ended, &member, true),
        (&member, &empty, true),
        (&member, &member, false),
        (&hub(PEER_GROUPS_VERSION), &empty, false),
    ] {
        let mut store = running.clone();
        roll_back(&mut store, archive);
        assert_eq!(has_record(&store), expected);
    }
    let mut store = member.clone();
    roll_back(&mut store, &empty);
    roll_back(&mut store, &member);
    assert_eq!((status(&store).group.as_deref(), has_record(&store)), (Some("shops"), false));
    let mut held = Store { apply_version: PEER_GROUPS_VERSION, ..Store::default() };
    roll_back(&mut held, &ended);
    assert!(held.former_groups.is_unused());
}

#[test]
fn records_are_deleted_with_their_partition() {
    let mut store = Store { apply_version: FORMER_GROUPS_VERSION, ..Store::default() };
    apply(&mut store, partition_put("team"));
    let mut row = peering("west", "id");
    row.peering.partition = "team".into();
    invite(&mut store, row);
    apply(&mut store, Command::PartitionDelete { name: "team".into() });
    let cleanup = || Command::TenancyCleanup { partition: "team".into(), namespace: None };
    apply(&mut store, cleanup());
    assert_eq!(store.former_groups.rows.len(), 1);
    apply(&mut store, Command::PeeringCleanup { id: "id".into() });
    apply(&mut store, cleanup());
    assert!(store.former_groups.rows.is_empty());
}

#[test]
fn flood_of_one_partition_evicts_no_record_of_another() {
    let mut store = hub(FORMER_GROUPS_VERSION);
    delete(&mut store);
    store.index += 1;
    for number in 0..MAX_FORMER_GROUPS {
        let key = peering_key("team", &number.to_string());
        former_groups::record(&mut Transaction::new(&mut store), key, Str::from("g"));
    }
    assert_eq!((store.former_groups.rows.len(), has_record(&store)), (MAX_FORMER_GROUPS, true));
}
