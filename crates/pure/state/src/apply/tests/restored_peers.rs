//! Tests for what a restore keeps and reports about peers.

use model::peering::PeeringTerms;

use super::{
    tenancies::{export_in, partition_put},
    *,
};
use crate::{apply::peering::is_deleted, apply_version::PEERING_HISTORY_VERSION, restore_report};

fn store_at(version: u32) -> Store {
    Store { apply_version: version, ..Store::default() }
}

/// Restores `archive`, and returns the report that preceded the restore.
fn roll_back(store: &mut Store, archive: &Store) -> String {
    let report = restore_report::peer_changes(archive.clone(), store).unwrap();
    store.index += 1;
    restore::replace_store(&mut Transaction::new(store), archive.clone()).unwrap();
    report.join("\n") + "\n"
}

/// Presents the token that is named after its peering.
fn use_token(store: &mut Store, id: &str) -> bool {
    let command =
        Command::PeeringExchange { id: id.into(), establishment: secret(id), pending: secret("s") };
    apply(store, command).reply == Reply::Done
}

fn delete_peer(store: &mut Store, name: &str) {
    apply(store, Command::PeeringDelete { partition: "default".into(), name: name.into() });
    apply(store, Command::PeeringCleanup { id: name.into() });
}

fn set_suspended(store: &mut Store, suspended: bool) {
    let terms = PeeringTerms { suspended, ..PeeringTerms::new("default".into(), "east".into()) };
    apply(store, Command::PeeringTermsPut { terms, cas: None });
}

#[test]
fn ended_tokens_stay_dead_through_several_restores() {
    let names = ["used", "replaced", "deleted", "unused"];
    for (version, revives) in [(PEERING_HISTORY_VERSION, false), (9, true)] {
        let mut store = store_at(version);
        for name in names {
            generate_token(&mut store, name, name, name);
        }
        let archive = store.clone();
        assert!(use_token(&mut store, "used"));
        generate_token(&mut store, "replaced", "replaced", "next");
        delete_peer(&mut store, "deleted");
        let report = roll_back(&mut store.clone(), &archive);
        for part in ["delete): deleted\n", "later one): used\n", "stops working: replaced\n"] {
            assert!(report.contains(part), "{part} in {report}");
        }
        assert_eq!(report.contains("generate-token): deleted, replaced, used\n"), revives);

        roll_back(&mut store, &store_at(version));
        roll_back(&mut store, &archive);
        let works = names.map(|name| use_token(&mut store.clone(), name));
        assert_eq!(works, [revives, revives, revives, true]);
    }
}

#[test]
fn only_a_real_deletion_is_announced_after_a_restore() {
    let empty = store_at(PEERING_HISTORY_VERSION);
    let mut store = empty.clone();
    start_peering(&mut store, "kept", "kept");
    start_peering(&mut store, "gone", "gone");
    let both = store.clone();
    delete_peer(&mut store, "gone");
    assert!(roll_back(&mut store, &empty).ends_with("with their peering: kept\n"));
    assert_eq!(["kept", "gone"].map(|id| is_deleted(&store, id)), [false, true]);
    let report = roll_back(&mut store, &both);
    assert!(report.contains("delete): gone\n") && report.contains("adds: kept\n"), "{report}");
    assert!(store.farewells.rows.is_empty());

    let mut terminated = both;
    apply(&mut terminated, Command::PeeringTerminate { id: "kept".into(), epoch: None });
    roll_back(&mut store, &terminated);
    assert!(is_deleted(&terminated, "kept") && !is_deleted(&store, "kept"));
}

#[test]
fn resumed_peer_is_suspended_only_by_a_later_snapshot() {
    let mut store = store_at(PEERING_HISTORY_VERSION);
    start_peering(&mut store, "east", "east");
    set_suspended(&mut store, true);
    let earlier = store.clone();
    set_suspended(&mut store, false);
    let mut later = store.clone();
    set_suspended(&mut later, true);
    assert_eq!(roll_back(&mut store, &earlier), "\n");
    assert!(store.peering_terms.rows.is_empty());
    assert_eq!(roll_back(&mut store, &later), "peers that the snapshot suspends: east\n");
}

#[test]
fn reversed_resumption_lifts_no_restored_suspension() {
    let empty = store_at(PEERING_HISTORY_VERSION);
    let mut store = empty.clone();
    apply(&mut store, partition_put("team"));
    let mut row = peering("east", "east");
    row.peering.partition = "team".into();
    let establishment = secret("token");
    apply(
        &mut store,
        Command::PeeringGenerate { peering: row, establishment, expires_at: None, group: None },
    );
    let [archive, ..] = [true, false, true].map(|suspended| {
        let terms = PeeringTerms { suspended, ..PeeringTerms::new("team".into(), "east".into()) };
        apply(&mut store, Command::PeeringTermsPut { terms, cas: None });
        store.clone()
    });
    roll_back(&mut store, &empty);
    assert!(roll_back(&mut store, &archive).contains("suspends: team/east\n"));
}

#[test]
fn report_names_only_the_peers_whose_grants_change() {
    let mut store = store_at(PEERING_HISTORY_VERSION);
    for name in ["east", "north", "west"] {
        start_peering(&mut store, name, name);
    }
    let archive = store.clone();
    let tenancy = Tenancy::default();
    apply(&mut store, export_in(&tenancy, "web", "default", "east"));
    let sources = json!([{"Name": "app", "Peer": "west", "Action": "deny"}]);
    let entry = json!({"Kind": "service-intentions", "Name": "web", "Sources": sources});
    let mut entry = ConfigEntry::decode(&entry).unwrap();
    entry.set_tenancy(&tenancy);
    entry.normalize().unwrap();
    apply(&mut store, Command::ConfigPut { tenancy, entry, cas: None });
    let expected = "peers whose exports change: east\npeers whose intentions change: west\n";
    assert_eq!(roll_back(&mut store, &archive), expected);
}

#[test]
fn history_evicts_its_oldest_record() {
    let mut store = store_at(PEERING_HISTORY_VERSION);
    let event = peering_history::Event::Deleted;
    for number in 0..=peering_history::MAX_RECORDS {
        store.index += 1;
        peering_history::record(&mut Transaction::new(&mut store), &number.to_string(), event);
    }
    assert_eq!(["0", "1"].map(|id| peering_history::index_of(&store, id, event)), [None, Some(2)]);
}
