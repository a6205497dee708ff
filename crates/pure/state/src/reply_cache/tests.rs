//! Tests that the reply cache is bounded by age, count and size, and that retried writes have no
//! effect.

use model::{KvEntry, Tenancy};
use proptest::prelude::*;

use super::*;
use crate::{Command, Envelope, FORMAT, Store};

fn request_id_for(number: u64) -> RequestId {
    RequestId(number, 7)
}

#[test]
fn replies_expire_after_five_minutes_of_leader_time() {
    let mut replies = ReplyCache::default();
    replies.put(1, 1_000, request_id_for(1), Reply::Bool(false));
    replies.put(2, 1_000 + TTL_MILLIS - 1, request_id_for(2), Reply::Done);
    assert_eq!(replies.get(request_id_for(1)), Some(&Reply::Bool(false)));
    replies.put(3, 1_000 + TTL_MILLIS, request_id_for(3), Reply::Done);
    assert_eq!(replies.get(request_id_for(1)), None);
    assert_eq!(replies.get(request_id_for(2)), Some(&Reply::Done));
}

#[test]
fn evicts_oldest_reply_above_max_count() {
    let mut replies = ReplyCache::default();
    for index in 0..MAX_REPLIES as u64 + 10 {
        replies.put(index, 0, request_id_for(index), Reply::Done);
    }
    assert_eq!(replies.iter().count(), MAX_REPLIES);
    assert_eq!(replies.get(request_id_for(9)), None);
    assert!(replies.get(request_id_for(10)).is_some());
    assert_eq!(replies.index_of.len(), MAX_REPLIES);
}

#[test]
fn long_errors_count_towards_byte_limit() {
    let mut replies = ReplyCache::default();
    for index in 0..50 {
        let error = ApplyError::Registration("x".repeat(100_000));
        replies.put(index, 0, request_id_for(index), Reply::Rejected(error));
    }
    assert_eq!(replies.iter().count(), MAX_BYTES / 100_000);
    assert!(replies.bytes <= MAX_BYTES);
    let again: ReplyCache = replies.iter().cloned().collect();
    assert_eq!(again.bytes, replies.bytes);
}

/// Serializes the store without its log index and clock.
fn normalized_snapshot(store: &Store) -> Vec<u8> {
    let mut normalized = store.clone();
    normalized.index = 0;
    normalized.now = 0;
    normalized.write_snapshot().unwrap()
}

fn commands() -> impl Strategy<Value = Command> {
    let key = || "[a-c]{1,2}".prop_map(|key: String| key.into());
    let cas = || prop::option::of(0..6_u64);
    prop_oneof![
        (key(), any::<[u8; 2]>(), cas()).prop_map(|(key, value, cas)| {
            let entry = KvEntry {
                lock_index: 0,
                key,
                flags: 0,
                value: value.to_vec(),
                session: "".into(),
                partition: "default".into(),
                namespace: "default".into(),
                create_index: 0,
                modify_index: 0,
            };
            Command::KvPut { entry, cas }
        }),
        (key(), cas(), any::<bool>()).prop_map(|(key, cas, recurse)| Command::KvDelete {
            tenancy: Tenancy::default(),
            key,
            cas: if recurse { None } else { cas },
            recurse,
        }),
        Just(Command::ImportBegin { id: "unknown".into(), peer_id: None }),
        (1..4_u32).prop_map(|version| Command::RaiseApplyVersion { version }),
    ]
}

proptest! {
    #[test]
    fn retried_write_returns_same_reply_and_changes_nothing(
        writes in prop::collection::vec((commands(), 0..3_000_u64), 1..30),
        retried in any::<prop::sample::Index>(),
    ) {
        let mut store = Store::default();
        let mut now = 0;
        let mut index = 1;
        let mut first_replies = Vec::new();
        for (number, (command, delay)) in writes.iter().enumerate() {
            index += 1;
            now += delay;
            let request_id = request_id_for(number as u64);
            let envelope = Envelope { format: FORMAT, now, request_id, command: command.clone() };
            first_replies.push((envelope.clone(), store.apply(index, &envelope).reply));
        }
        let (envelope, reply) = &first_replies[retried.index(first_replies.len())];
        let restored = Store::read_snapshot(&store.write_snapshot().unwrap()).unwrap();
        for mut store in [store, restored] {
            let before = normalized_snapshot(&store);
            let again = store.apply(index + 1, envelope);
            prop_assert_eq!((&again.reply, again.touched.len()), (reply, 0));
            prop_assert!(normalized_snapshot(&store) == before, "bytes changed");
            prop_assert_eq!(store.index(), index + 1);
        }
    }
}
