//! Tests for peering terms and for tokens that expire.

use model::{Timestamp, mesh::discovery_chain::ServiceId, peering::PeeringTerms};

use super::{
    tenancies::{export_in, partition_put},
    *,
};
use crate::{Reader, exports::Affected};

const END_MILLIS: u64 = 1_000_000;

fn east() -> PeeringTerms {
    PeeringTerms::new("default".into(), "east".into())
}

fn suspended() -> PeeringTerms {
    PeeringTerms { suspended: true, ..east() }
}

fn put(terms: PeeringTerms) -> Command {
    Command::PeeringTermsPut { terms, cas: None }
}

fn apply_at(store: &mut Store, wall_clock: u64, command: Command) -> Reply {
    let index = next_index(store);
    let annotations = Annotations { wall_clock: Some(wall_clock), ..Annotations::default() };
    store.apply_annotated(index, &envelope(index, command), &annotations).reply
}

#[test]
fn compares_and_sets_and_stores_no_empty_terms() {
    let mut store = Store::default();
    let mut write =
        |terms, cas| apply(&mut store, Command::PeeringTermsPut { terms, cas: Some(cas) }).reply;
    assert_eq!(write(suspended(), 0), Reply::Bool(true));
    assert_eq!(write(east(), 0), Reply::Bool(false));
    assert_eq!(write(east(), 2), Reply::Bool(true));
    assert!(store.peering_terms.rows.is_empty());
}

#[test]
fn a_passed_end_date_needs_a_suspension() {
    let mut store = Store::default();
    let ending = PeeringTerms { ends_at: Some(Timestamp::from_millis(END_MILLIS)), ..east() };
    assert_eq!(apply_at(&mut store, END_MILLIS - 1, put(ending.clone())), Reply::Bool(true));
    let ended = PeeringTerms { suspended: true, ..ending.clone() };
    assert_eq!(apply_at(&mut store, END_MILLIS, put(ended)), Reply::Bool(true));
    let reply = apply_at(&mut store, END_MILLIS, put(ending));
    assert!(matches!(reply, Reply::Rejected(ApplyError::PeeringTerms(_))), "{reply:?}");
    assert!(Reader::new(&store).is_suspended("default", "EAST"));
}

#[test]
fn a_suspended_peer_consumes_nothing_even_after_peering_again() {
    let mut store = Store::default();
    generate_token(&mut store, "east", "id-1", "token");
    apply(&mut store, export_in(&Tenancy::default(), "web", "default", "east"));
    let consumes = |store: &Store| {
        let reader = Reader::new(store);
        let web = ServiceId { tenancy: Tenancy::default(), name: "web".into() };
        let listed = query::ExportedToPeer { partition: "default".into(), peer: "east".into() };
        let exported = reader.exports("default").to_peer("east").len();
        [exported, reader.consumer_peers(&web).len(), store.query(&listed).len()]
    };
    assert_eq!(consumes(&store), [1; 3]);
    let touched = apply(&mut store, put(suspended())).touched;
    let affected = Affected::from_touched(&store, "default", &touched);
    assert!(affected.export_list && affected.terms.contains("east"), "{affected:?}");
    assert_eq!(consumes(&store), [0; 3]);

    apply(&mut store, Command::PeeringDelete { partition: "default".into(), name: "east".into() });
    apply(&mut store, Command::PeeringCleanup { id: "id-1".into() });
    assert_eq!(generate_token(&mut store, "east", "id-2", "token"), Reply::Done);
    assert_eq!(consumes(&store), [0; 3]);
    apply(&mut store, put(east()));
    assert_eq!(consumes(&store), [1; 3]);
}

#[test]
fn a_restore_keeps_the_running_terms_and_adds_the_others() {
    let mut archive = Store::default();
    apply(&mut archive, put(PeeringTerms { hide_instances: true, ..east() }));
    apply(&mut archive, put(PeeringTerms { name: "west".into(), ..suspended() }));
    let mut store = Store::default();
    apply(&mut store, put(suspended()));
    restore::replace_store(&mut Transaction::new(&mut store), archive).unwrap();
    let reader = Reader::new(&store);
    assert!(reader.is_suspended("default", "east") && reader.is_suspended("default", "west"));
}

#[test]
fn terms_are_deleted_with_their_partition() {
    let mut store = Store::default();
    let terms = PeeringTerms { partition: "team".into(), ..suspended() };
    assert!(matches!(apply(&mut store, put(terms.clone())).reply, Reply::Rejected(_)));
    apply(&mut store, partition_put("team"));
    assert_eq!(apply(&mut store, put(terms)).reply, Reply::Bool(true));
    apply(&mut store, Command::PartitionDelete { name: "team".into() });
    apply(&mut store, Command::TenancyCleanup { partition: "team".into(), namespace: None });
    assert!(store.peering_terms.rows.is_empty());
}

#[test]
fn a_token_expires_by_the_wall_clock_and_its_successor_does_not() {
    let end = Timestamp::from_millis(END_MILLIS);
    let generate = Command::PeeringGenerate {
        peering: peering("east", "id"),
        establishment: secret("token"),
        expires_at: Some(end),
        group: None,
    };
    assert_eq!(generate.since(), crate::TERMS_VERSION);
    let mut issued = Store::default();
    apply(&mut issued, generate);
    let mut store = Store::read_snapshot(&issued.write_snapshot().unwrap()).unwrap();
    let exchange = |token: &str| Command::PeeringExchange {
        id: "id".into(),
        establishment: secret(token),
        pending: secret("stream"),
    };
    assert_eq!(apply_at(&mut issued, END_MILLIS - 1, exchange("token")), Reply::Done);
    assert_eq!(issued.peering_secrets("id").unwrap().expires_at, None);
    let expired = Reply::Rejected(ApplyError::TokenExpired(end));
    assert_eq!(apply_at(&mut store, END_MILLIS, exchange("token")), expired);
    generate_token(&mut store, "east", "id", "next");
    assert_eq!(apply_at(&mut store, END_MILLIS, exchange("next")), Reply::Done);
}

#[test]
fn the_exports_of_one_member_read_no_other_member() {
    let work = |members: usize| {
        let mut store = Store::default();
        apply(&mut store, export_in(&Tenancy::default(), "web", "default", "group:all"));
        for name in (0..members).map(|number| format!("peer-{number}")) {
            generate_token(&mut store, &name, &name, "token");
            let group = Some("all".into());
            let name = name.as_str().into();
            apply(&mut store, Command::PeerGroupPut { partition: "default".into(), name, group });
        }
        let reader = Reader::new(&store);
        let listed = query::ExportedToPeer { partition: "default".into(), peer: "peer-0".into() };
        assert_eq!(reader.query_unfiltered(&listed).len(), 1);
        let patterns = reader.exports("default").consumers_by_pattern();
        (patterns, reader.finish().1.len())
    };
    assert_eq!(work(50), work(1));
}
