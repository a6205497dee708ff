//! Key rotation and turning on encryption.

use std::{io, sync::Arc, time::Duration};

use model::{Keyring, member::MemberStatus::Alive};
use parking_lot::Mutex;
use serf::{KeyOperation, KeyReport, KeyringStore, SerfOptions};
use tokio::time::timeout;

use crate::member::{DEADLINE, TestMember, encrypted, key};

/// The saved keyring, and a flag that makes saving fail.
#[derive(Debug, Default)]
struct Store(Mutex<(Keyring, bool)>);

impl KeyringStore for Store {
    fn save(&self, keyring: &Keyring) -> io::Result<()> {
        let (saved, is_full) = &mut *self.0.lock();
        if *is_full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        *saved = keyring.clone();
        Ok(())
    }
}

async fn run(member: &TestMember, operation: KeyOperation) -> KeyReport {
    member.serf.keyring(operation, 0).await.unwrap()
}

/// Covers cluster/C-41.
#[tokio::test]
async fn key_becomes_primary_only_when_every_living_member_has_it() {
    let store = Arc::new(Store(Mutex::new((Keyring::default(), true))));
    let a = TestMember::start("a", |options| {
        encrypted(1)(options);
        options.config.timing.suspicion_mult = 1_000;
        options.config.timing.gossip_interval = Duration::from_millis(200);
    })
    .await;
    let b = TestMember::start("b", |options| {
        encrypted(1)(options);
        options.keyring_store = Some(store.clone());
    })
    .await;
    a.join(&b).await;

    let failed = run(&a, KeyOperation::Install(key(2))).await;
    assert!(failed.messages["b"].starts_with("failed to write the keyring file"));
    let refused = run(&a, KeyOperation::Use(key(2))).await;
    assert_eq!(refused.error().unwrap(), "1/2 nodes reported failure");
    assert_eq!(refused.messages["b"], "Requested key is not in the keyring");
    let usage = run(&a, KeyOperation::List).await.keys;
    let usage: Vec<_> = usage.into_iter().map(|row| (row.key, row.primary, row.missing)).collect();
    assert_eq!(usage, [(key(1), 2, vec![]), (key(2), 0, vec!["b".into()])]);

    store.0.lock().1 = false;
    let primary = run(&a, KeyOperation::Remove(key(1))).await;
    assert_eq!(primary.messages["a"], "Removing the primary key is not allowed");
    for step in [KeyOperation::Install, KeyOperation::Use] {
        assert_eq!(run(&a, step(key(2))).await.error(), None);
    }
    assert_eq!(run(&a, KeyOperation::Remove(key(1))).await.error(), None);
    assert_eq!(store.0.lock().0, Keyring::new([key(2)]));

    // A member that is alive but silent may lack the key.
    assert_eq!(run(&a, KeyOperation::Install(key(3))).await.error(), None);
    b.serf.shutdown().await;
    let unconfirmed = run(&a, KeyOperation::Use(key(3))).await;
    assert_eq!(unconfirmed.error().unwrap(), "1/2 nodes reported success");
    TestMember::start("c", encrypted(2)).await.join(&a).await;
}

#[tokio::test]
async fn adjacent_stages_of_turning_on_encryption_interoperate() {
    let stage = |stage: u8| {
        move |options: &mut SerfOptions| {
            if stage > 0 {
                encrypted(1)(options);
                options.verify_outgoing = stage > 1;
                options.verify_incoming = stage > 2;
            }
        }
    };
    for first in 0..3 {
        let a = TestMember::start("a", stage(first)).await;
        let b = TestMember::start("b", stage(first + 1)).await;
        a.join(&b).await;
        b.wait_for("a", Alive).await;
        // Responses to queries travel only over UDP.
        let report = timeout(DEADLINE, run(&b, KeyOperation::List)).await.unwrap();
        assert!(report.silent.is_empty(), "{report:?}");
        let expected = (first == 0).then_some("Keyring is empty (encryption not enabled)");
        assert_eq!(report.messages.get("a").map(String::as_str), expected);
    }
}

#[tokio::test]
async fn managed_member_neither_changes_nor_reveals_its_keys() {
    let store = Arc::new(Store(Mutex::new((Keyring::default(), true))));
    let managed = TestMember::start("managed", |options| {
        encrypted(1)(options);
        options.keyring_store = Some(store.clone());
    })
    .await;
    let other = TestMember::start("other", encrypted(1)).await;
    other.join(&managed).await;

    // Keys take effect although the disk is full, and are saved by the next call.
    let keys = Keyring::new([key(1), key(2)]);
    assert!(managed.serf.manage(keys.clone(), Vec::new()).await.is_err());
    assert_eq!(managed.serf.installed_keys(), keys.keys());
    store.0.lock().1 = false;
    managed.serf.manage(keys.clone(), Vec::new()).await.unwrap();
    assert_eq!(store.0.lock().0, keys);

    let listed = |report: KeyReport| Vec::from_iter(report.keys.into_iter().map(|it| it.key));
    assert_eq!(listed(run(&other, KeyOperation::List).await), [key(1)]);
    assert_eq!(listed(run(&managed, KeyOperation::List).await), keys.keys());
    for change in [KeyOperation::Install(key(3)), KeyOperation::Remove(key(2))] {
        assert!(run(&other, change).await.messages["managed"].contains("the servers manage"));
    }
    assert_eq!(managed.serf.installed_keys(), keys.keys());

    managed.serf.manage(Keyring::default(), Vec::new()).await.unwrap();
    assert_eq!(run(&other, KeyOperation::Remove(key(2))).await.error(), None);
    assert_eq!(managed.serf.installed_keys(), [key(1)]);
}

#[tokio::test]
async fn keys_that_are_sent_to_one_member_reach_no_other() {
    let sender = TestMember::start("sender", encrypted(1)).await;
    let target = TestMember::start("target", encrypted(1)).await;
    let bystander = TestMember::start("bystander", encrypted(1)).await;
    target.join(&sender).await;
    bystander.join(&sender).await;
    target.wait_for("bystander", Alive).await;
    // The target skips the second step of the rotation.
    for keys in [Keyring::new([key(1), key(2)]), Keyring::new([key(2)])] {
        sender.serf.manage(keys.clone(), Vec::new()).await.unwrap();
        let send = || sender.serf.send_keys(&keys, [("target".into(), target.address)].into());
        timeout(DEADLINE, async { while send().await.is_empty() {} }).await.unwrap();
        assert_eq!(target.serf.installed_keys(), keys.keys());
    }
    assert_eq!(bystander.serf.installed_keys(), [key(1)]);
}

#[tokio::test]
async fn new_primary_key_reaches_no_member_that_has_only_the_old_one() {
    // The response would travel in plaintext, or through a member that still uses the old key.
    for verify_outgoing in [false, true] {
        let options = move |options: &mut SerfOptions| {
            encrypted(1)(options);
            options.verify_incoming = false;
            options.verify_outgoing = verify_outgoing;
            options.config.timing.suspicion_mult = 1_000;
        };
        let ahead = TestMember::start("ahead", options).await;
        let behind = TestMember::start("behind", options).await;
        let removed = TestMember::start("removed", options).await;
        behind.join(&ahead).await;
        removed.join(&ahead).await;
        ahead.wait_for("behind", Alive).await;
        ahead.serf.manage(Keyring::new([key(2), key(1)]), Vec::new()).await.unwrap();
        behind.serf.manage(Keyring::new([key(1), key(2)]), Vec::new()).await.unwrap();
        let listed = removed.serf.keyring(KeyOperation::List, 5).await.unwrap().keys;
        assert_eq!(Vec::from_iter(listed.into_iter().map(|it| it.key)), [key(1)]);
    }
}
