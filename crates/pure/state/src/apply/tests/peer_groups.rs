//! Tests for the membership of peer groups.

use model::{Str, mesh::discovery_chain::ServiceId, peering::PeeringTerms};

use super::{
    tenancies::{export_in, partition_put},
    *,
};
use crate::{PEER_GROUPS_VERSION, Reader, exports::Affected, peer_groups::group_of};

fn put_group(name: &str, group: Option<&str>) -> Command {
    let group = group.map(Str::from);
    Command::PeerGroupPut { partition: "default".into(), name: name.into(), group }
}

fn invite(peering: StoredPeering) -> Command {
    let group = Some("shops".into());
    Command::PeeringGenerate { peering, establishment: secret("s"), expires_at: None, group }
}

fn suspend_shops() -> Command {
    let terms = PeeringTerms::new("default".into(), "group:shops".into());
    Command::PeeringTermsPut { terms: PeeringTerms { suspended: true, ..terms }, cas: None }
}

/// Returns a store that exports `web` to the group `shops`.
fn hub(members: &[&str]) -> Store {
    let mut store = Store { apply_version: PEER_GROUPS_VERSION, ..Store::default() };
    apply(&mut store, export_in(&Tenancy::default(), "web", "default", "group:shops"));
    for name in members {
        assert_eq!(apply(&mut store, invite(peering(name, name))).reply, Reply::Done);
    }
    store
}

/// Returns the peers that may call `web`, and checks that exactly their streams export it.
fn consumers(store: &Store) -> String {
    let reader = Reader::new(store);
    let web = ServiceId { tenancy: Tenancy::default(), name: "web".into() };
    let peers = reader.consumer_peers(&web);
    for row in store.all_peerings() {
        let name = &row.peering.name;
        assert_eq!(reader.exports("default").to_peer(name).len() == 1, peers.contains(name));
    }
    peers.iter().map(ToString::to_string).collect()
}

#[test]
fn membership_survives_a_new_token_and_ends_with_the_peering() {
    let mut store = hub(&["a", "b", "c", "d"]);
    assert_eq!(consumers(&store), "abcd");
    apply(&mut store, put_group("b", None));
    apply(&mut store, Command::PeeringTerminate { id: "c".into(), epoch: None });
    apply(&mut store, Command::PeeringDelete { partition: "default".into(), name: "d".into() });
    apply(&mut store, Command::PeeringCleanup { id: "d".into() });
    let status =
        store.query(&query::PeerGroupGet { partition: "default".into(), name: "c".into() });
    assert_eq!(status.unwrap().former_group.as_deref(), Some("shops"));
    for name in ["c", "d"] {
        assert_eq!(apply(&mut store, put_group(name, Some("shops"))).reply, Reply::Bool(false));
    }
    for name in ["a", "b", "c", "d"] {
        assert_eq!(generate_token(&mut store, name, &format!("{name}-2"), "t"), Reply::Done);
    }
    assert_eq!(consumers(&store), "a");
}

#[test]
fn a_dialer_joins_with_its_peering_and_stays_when_it_establishes_again() {
    let mut store = hub(&[]);
    for group in [Some(Str::from("shops")), None] {
        let peering = StoredPeering { manual_addresses: vec!["a:1".into()], ..peering("a", "a") };
        apply(&mut store, Command::PeeringEstablish { peering, active: secret("s"), group });
        assert_eq!(consumers(&store), "a");
    }
}

#[test]
fn a_member_affects_only_itself_and_the_terms_only_their_partition() {
    let mut store = hub(&["a", "b", "c"]);
    apply(&mut store, partition_put("team"));
    let mut other = peering("d", "d");
    other.peering.partition = "team".into();
    assert_eq!(apply(&mut store, invite(other)).reply, Reply::Done);
    let reader = Reader::new(&store);
    assert_eq!(reader.exports("default").to_peer("a").len(), 1);
    let dependencies = reader.finish().1;
    for (command, expected) in [(put_group("b", None), "b"), (suspend_shops(), "ac")] {
        assert_eq!(command.since(), PEER_GROUPS_VERSION);
        let touched = apply(&mut store, command).touched;
        let affected = Affected::from_touched(&store, "default", &touched);
        assert_eq!(affected.terms.iter().map(ToString::to_string).collect::<String>(), expected);
        let wakes = touched.iter().any(|row| dependencies.iter().any(|it| it.is_triggered_by(row)));
        assert_eq!(wakes, expected.contains('a'));
    }
    assert_eq!(consumers(&store), "");
    assert!(!Reader::new(&store).is_suspended("team", "d"));
}

fn roll_back(store: &mut Store, archive: Store) {
    store.index += 1;
    restore::replace_store(&mut Transaction::new(store), archive).unwrap();
}

#[test]
fn a_departure_in_the_snapshot_holds_unless_the_peer_joined_again() {
    let older = hub(&["a", "b", "c"]);
    let mut newer = older.clone();
    apply(&mut newer, put_group("b", None));
    apply(&mut newer, put_group("c", Some("trial")));
    let mut standby = hub(&[]);
    roll_back(&mut standby, older);
    let report = crate::restore_report::peer_changes(newer.clone(), &standby).unwrap();
    assert!(report.iter().any(|line| line.ends_with("-group): b")), "{report:?}");
    roll_back(&mut standby, newer.clone());
    assert_eq!(consumers(&standby), "a");
    assert_eq!(group_of(&Reader::new(&standby), "default", "c").as_deref(), Some("trial"));

    let mut rejoined = newer.clone();
    apply(&mut rejoined, put_group("b", Some("shops")));
    for _ in 0..2 {
        roll_back(&mut rejoined, newer.clone());
        assert_eq!(consumers(&rejoined), "ab");
    }
}

#[test]
fn a_deleted_member_returns_suspended() {
    let archive = hub(&["a", "b", "c"]);
    let mut store = archive.clone();
    apply(&mut store, put_group("b", None));
    apply(&mut store, Command::PeeringDelete { partition: "default".into(), name: "c".into() });
    roll_back(&mut store, archive);
    let suspended = ["a", "b", "c"].map(|name| Reader::new(&store).is_suspended("default", name));
    assert_eq!(suspended, [false, false, true]);
}

#[test]
fn no_restore_returns_a_peer_to_a_group_that_it_left() {
    let archive = hub(&["a", "b", "c", "d"]);
    let mut store = archive.clone();
    apply(&mut store, put_group("b", None));
    apply(&mut store, put_group("c", Some("trial")));
    apply(&mut store, Command::PeeringTerminate { id: "d".into(), epoch: None });
    let report = crate::restore_report::peer_changes(archive.clone(), &store).unwrap();
    assert!(report.iter().any(|line| line.ends_with("-group): b, d")), "{report:?}");
    roll_back(&mut store, archive.clone());
    assert_eq!(consumers(&store), "a");
    assert_eq!(group_of(&Reader::new(&store), "default", "c").as_deref(), Some("trial"));

    roll_back(&mut store, hub(&[]));
    roll_back(&mut store, archive.clone());
    let members = crate::peer_groups::members(&Reader::new(&store), "default", "shops");
    assert_eq!(members, [model::PeerName::from("a")]);

    let mut new_cluster = hub(&[]);
    roll_back(&mut new_cluster, Store::read_snapshot(&archive.write_snapshot().unwrap()).unwrap());
    assert_eq!(consumers(&new_cluster), "abcd");
}
