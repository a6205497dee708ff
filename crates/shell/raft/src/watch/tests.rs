//! Tests that watches fire for exactly the registered rows, lose no wakeups and leak no
//! registrations.

use std::{
    sync::atomic::AtomicU64,
    thread,
    time::{Duration, Instant},
};

use proptest::prelude::*;

use super::*;

const TABLES: [TableId; 2] = [TableId::Kv, TableId::Nodes];

fn dependency() -> impl Strategy<Value = Dependency> {
    (0..2_usize, "[ab]{0,3}", any::<bool>()).prop_map(|(table, text, exact)| Dependency {
        table: TABLES[table],
        key: if exact { Key::of(&["p", &text]) } else { Key::with_partial(&["p"], &text) },
        exact,
    })
}

fn touched() -> impl Strategy<Value = Touched> {
    (0..2_usize, "[ab]{0,3}")
        .prop_map(|(table, text)| Touched { table: TABLES[table], key: Key::of(&["p", &text]) })
}

proptest! {
    #[test]
    fn change_wakes_exactly_its_dependents(
        readers in prop::collection::vec(prop::collection::vec(dependency(), 0..5), 0..12),
        batches in prop::collection::vec(prop::collection::vec(touched(), 0..3), 0..6),
    ) {
        let watchers = Watchers::default();
        let registrations: Vec<Registration> =
            readers.iter().map(|dependencies| watchers.register(dependencies)).collect();
        let mut past: Vec<&Touched> = Vec::new();
        for batch in &batches {
            watchers.fire(batch);
            past.extend(batch);
            for (dependencies, registration) in readers.iter().zip(&registrations) {
                let expected = dependencies.iter().any(|d| past.iter().any(|t| d.is_triggered_by(t)));
                prop_assert_eq!(registration.has_changed(), expected);
            }
        }
        drop(registrations);
        prop_assert_eq!(watchers.watched_keys(), 0);
    }
}

fn key_dependency(name: &str) -> Dependency {
    Dependency { table: TableId::Kv, key: Key::of(&[name]), exact: true }
}

fn touched_key(name: &str) -> Touched {
    Touched { table: TableId::Kv, key: Key::of(&[name]) }
}

#[tokio::test]
async fn change_before_wait_is_observed() {
    let watchers = Watchers::default();
    let registration = watchers.register(&[key_dependency("a")]);
    watchers.fire(&[touched_key("a")]);
    registration.changed().await;
    registration.changed().await;
}

#[tokio::test]
async fn fire_all_wakes_every_registration() {
    let watchers = Watchers::default();
    let row = watchers.register(&[key_dependency("a")]);
    let range = watchers.register(&[Dependency { exact: false, ..key_dependency("b") }]);
    watchers.fire_all();
    row.changed().await;
    range.changed().await;
    assert_eq!(watchers.watched_keys(), 0);
}

#[test]
fn registrations_on_one_key_share_it_and_free_it() {
    let watchers = Watchers::default();
    let first = watchers.register(&[key_dependency("a"), key_dependency("b")]);
    let second = watchers.register(&[key_dependency("b")]);
    assert_eq!(watchers.watched_keys(), 2);
    drop(first);
    assert_eq!(watchers.watched_keys(), 1);
    watchers.fire(&[touched_key("b")]);
    assert!(second.has_changed());
    assert_eq!(watchers.watched_keys(), 0);
}

#[test]
fn tables_shrink_after_a_burst_of_registrations() {
    let watchers = Watchers::default();
    let names: Vec<_> = (0..10_000).map(|number| format!("key-{number}")).collect();
    let register = || -> Vec<_> {
        names.iter().map(|name| watchers.register(&[key_dependency(name)])).collect()
    };
    let capacity = || watchers.lock()[&TableId::Kv].rows.capacity();
    drop(register());
    assert!(capacity() <= 2 * MIN_CAPACITY);
    let _fired = register();
    watchers.fire(&names.iter().map(|name| touched_key(name)).collect::<Vec<_>>());
    assert!(capacity() <= 2 * MIN_CAPACITY);
}

/// Writers publish a version and then fire the watches. Readers register, recheck the version and
/// then wait. A lost wakeup makes a reader time out.
#[test]
fn no_wake_up_is_lost() {
    const LAST: u64 = 20_000;
    const NAMES: [&str; 3] = ["a", "b", "c"];
    let watchers = Watchers::default();
    let versions: Arc<[AtomicU64; 3]> = Arc::default();
    let deadline = Instant::now() + Duration::from_secs(60);

    let readers: Vec<_> = (0..6)
        .map(|reader| {
            let watchers = watchers.clone();
            let versions = versions.clone();
            thread::spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
                runtime.unwrap().block_on(async move {
                    let slot = reader % NAMES.len();
                    let mut seen = 0;
                    while seen < LAST {
                        let registration = watchers.register(&[key_dependency(NAMES[slot])]);
                        let version = versions[slot].load(Ordering::SeqCst);
                        if version == seen {
                            tokio::time::timeout_at(deadline.into(), registration.changed())
                                .await
                                .unwrap_or_else(|_| {
                                    panic!(
                                        "the reader of {} missed a wakeup at version {seen}",
                                        NAMES[slot]
                                    )
                                });
                        }
                        seen = versions[slot].load(Ordering::SeqCst);
                    }
                });
            })
        })
        .collect();
    let writers: Vec<_> = NAMES
        .into_iter()
        .enumerate()
        .map(|(slot, name)| {
            let watchers = watchers.clone();
            let versions = versions.clone();
            thread::spawn(move || {
                for version in 1..=LAST {
                    versions[slot].store(version, Ordering::SeqCst);
                    watchers.fire(&[touched_key(name)]);
                }
            })
        })
        .collect();
    for thread in writers.into_iter().chain(readers) {
        thread.join().unwrap();
    }
    assert_eq!(watchers.watched_keys(), 0);
}
