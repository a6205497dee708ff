//! Tests for the tombstones of deleted peerings, and for reusing a terminated peering's name.

use super::*;
use crate::apply::peering_tombstones;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

fn store_at_latest_version() -> Store {
    let mut store = Store::default();
    apply(&mut store, Command::RaiseApplyVersion { version: crate::APPLY_VERSION });
    store
}

fn delete(store: &mut Store, name: &str) {
    let name = name.into();
    apply(store, Command::PeeringDelete { partition: "default".into(), name });
}

fn establish_dialer(name: &str, id: &str, peer_id: &str) -> Command {
    let mut row = peering(name, id);
    row.peering.peer_id = peer_id.into();
    row.peering.peer_ca_pems = vec!["PEM\n".into()];
    row.peering.peer_server_addresses = vec!["192.0.2.1:8503".into()];
    Command::PeeringEstablish { peering: row, active: secret("stream"), group: None }
}

fn clean_up(store: &mut Store, id: &str) {
    apply(store, Command::PeeringCleanup { id: id.into() });
}

#[test]
fn tombstone_is_kept_until_peer_is_notified() {
    let mut store = store_at_latest_version();
    start_peering(&mut store, "beta", "id-1");
    apply(&mut store, establish_dialer("gamma", "id-2", "far"));
    for (name, id) in [("beta", "id-1"), ("gamma", "id-2")] {
        delete(&mut store, name);
        clean_up(&mut store, id);
        assert!(store.peering_by_id(id).is_none());
    }
    // An acceptor's tombstone needs no secret. A dialer's tombstone keeps everything that is
    // required to dial the peer.
    assert_eq!(peering_tombstones::get(&store, "id-1").unwrap().secret, None);
    let tombstone = peering_tombstones::get(&store, "id-2").unwrap();
    assert!(tombstone.secret.as_ref().unwrap().constant_time_eq(&secret("stream")));
    assert_eq!(tombstone.row.dial_addresses(), ["192.0.2.1:8503".into()]);
    assert_eq!(tombstone.row.peering.peer_ca_pems, ["PEM\n"]);
    let snapshot = Store::read_snapshot(&store.write_snapshot().unwrap()).unwrap();
    assert_eq!(peering_tombstones::all(&snapshot).count(), 2);

    apply(&mut store, Command::PeeringTerminate { id: "id-2".into(), epoch: None });
    assert!(
        peering_tombstones::get(&store, "id-2").is_none()
            && peering_tombstones::get(&store, "id-1").is_some()
    );
}

#[test]
fn tombstones_are_bounded_by_age_and_count() {
    let mut store = store_at_latest_version();
    start_peering(&mut store, "beta", "id-1");
    delete(&mut store, "beta");
    let deleted_at = store.now();
    let wait = |store: &mut Store, days: u64| {
        let index = next_index(store);
        let command = Command::ReapTombstones { index: 0 };
        store.apply(
            index,
            &Envelope { now: deleted_at + days * DAY_MS, ..envelope(index, command) },
        );
    };
    wait(&mut store, 29);
    assert!(peering_tombstones::get(&store, "id-1").is_some() && store.has_peerings());
    wait(&mut store, 30);
    assert!(peering_tombstones::get(&store, "id-1").is_none());

    for number in 0..1_100 {
        let id = format!("gamma-{number}");
        generate_token(&mut store, "gamma", &id, "t");
        delete(&mut store, "gamma");
        clean_up(&mut store, &id);
    }
    assert_eq!(store.farewells.rows.len(), 1_024);
    assert!(
        peering_tombstones::get(&store, "gamma-0").is_none()
            && peering_tombstones::get(&store, "gamma-1099").is_some()
    );
}

/// The tombstone must be dropped, because its termination notice would end the new peering.
#[test]
fn reestablishing_peering_drops_its_tombstone() {
    let mut store = store_at_latest_version();
    apply(&mut store, establish_dialer("gamma", "id-2", "far"));
    delete(&mut store, "gamma");
    clean_up(&mut store, "id-2");
    apply(&mut store, establish_dialer("gamma", "id-3", "elsewhere"));
    assert!(peering_tombstones::get(&store, "id-2").is_some());
    apply(&mut store, establish_dialer("delta", "id-4", "far"));
    assert!(peering_tombstones::get(&store, "id-2").is_none());
}

#[test]
fn terminated_peering_name_is_reusable_in_either_role() {
    for was_dialer in [false, true] {
        for dials in [false, true] {
            let mut store = store_at_latest_version();
            if was_dialer {
                _ = apply(&mut store, establish_dialer("beta", "id-1", "far"));
            } else {
                _ = generate_token(&mut store, "beta", "id-1", "t");
            }
            apply(&mut store, Command::PeeringTerminate { id: "id-1".into(), epoch: None });
            let reply = if dials {
                apply(&mut store, establish_dialer("beta", "id-2", "farther")).reply
            } else {
                generate_token(&mut store, "beta", "id-2", "t")
            };
            assert_eq!(reply, Reply::Done, "{was_dialer} {dials}");
            let rows = store.all_peerings();
            assert!(rows.len() == 1 && rows[0].peering.state.is_live());
            assert_eq!(rows[0].is_dialer(), dials);
            assert!(store.peering_by_id(&rows[0].peering.id).is_some());
        }
    }
}

#[test]
fn a_terminated_peering_keeps_no_certificates() {
    let mut store = store_at_latest_version();
    apply(&mut store, establish_dialer("beta", "id-1", "far"));
    apply(&mut store, Command::PeeringTerminate { id: "id-1".into(), epoch: None });
    let row = |store: &Store| store.peering_by_id("id-1").unwrap();
    assert!(peering::needs_cleanup(&store, &row(&store)));
    clean_up(&mut store, "id-1");
    assert!(
        row(&store).peering.peer_ca_pems.is_empty()
            && !peering::needs_cleanup(&store, &row(&store))
    );
}

/// At an old apply version the behavior must not change, so that servers running the previous
/// release reach the same state.
#[test]
fn old_apply_version_rejects_reuse_of_terminated_name() {
    let mut store = Store::default();
    generate_token(&mut store, "beta", "id-1", "t");
    apply(&mut store, Command::PeeringTerminate { id: "id-1".into(), epoch: None });
    let rejected = Reply::Rejected(ApplyError::Terminated("beta".into()));
    assert_eq!(generate_token(&mut store, "beta", "id-2", "t"), rejected);
    delete(&mut store, "beta");
    assert_eq!(peering_tombstones::all(&store).count(), 0);
}
