//! Tests for session lifetime, locks and lock delays.

use model::{Session, Str, catalog::Deregistration};

use super::{
    probe::{Probe, probes},
    *,
};

const ID: &str = "6d1f0b52-8c3e-4a17-9d40-5e6f7a8b9c0d";
const OTHER_ID: &str = "7d1f0b52-8c3e-4a17-9d40-5e6f7a8b9c0d";

fn session(id: &str, extra: serde_json::Value) -> Session {
    let mut session = json!({"ID": id, "Node": "n", "LockDelay": 0});
    session.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
    serde_json::from_value(session).unwrap()
}

/// Builds a store with node `n`, its passing service check `web-1:overall-check`, and two sessions.
fn store_with_sessions(extra: serde_json::Value) -> Store {
    let mut store = Store::default();
    apply(&mut store, register("n", "web", "web-1", "passing"));
    for id in [ID, OTHER_ID] {
        let created = apply(&mut store, Command::SessionCreate(session(id, extra.clone())));
        assert_eq!(created.reply, Reply::Done);
    }
    store
}

fn entry(key: &str, session: &str) -> KvEntry {
    serde_json::from_value(json!({"Key": key, "Value": "aGk=", "Session": session})).unwrap()
}

fn acquire(store: &mut Store, key: &str, session: &str) -> Reply {
    apply(store, Command::KvAcquire { entry: entry(key, session) }).reply
}

fn release(store: &mut Store, key: &str, session: &str) -> Reply {
    apply(store, Command::KvRelease { entry: entry(key, session) }).reply
}

fn destroy(store: &mut Store, id: &str) -> Applied {
    apply(store, Command::SessionDestroy { tenancy: Tenancy::default(), id: id.into() })
}

/// Returns the session holding a key, and its `LockIndex`.
fn lock_holder(store: &Store, key: &str) -> Option<(Str, u64)> {
    let query = query::KvGet { tenancy: Tenancy::default(), key: key.into() };
    let found = store.query(&query);
    found.map(|entry| (entry.session.clone(), entry.lock_index))
}

fn held_by(id: &str, lock_index: u64) -> Option<(Str, u64)> {
    Some((id.into(), lock_index))
}

fn is_alive(store: &Store, id: &str) -> bool {
    store.session(&Tenancy::default(), id).is_some()
}

#[test]
fn lock_is_exclusive_and_lock_index_counts_holders() {
    let mut store = store_with_sessions(json!({}));
    assert_eq!(acquire(&mut store, "a", ID), Reply::Bool(true));
    assert_eq!(acquire(&mut store, "a", OTHER_ID), Reply::Bool(false));
    assert_eq!(
        acquire(&mut store, "a", &ID.to_uppercase()),
        Reply::Bool(true),
        "the holder may re-acquire"
    );
    assert_eq!(lock_holder(&store, "a"), held_by(ID, 1));
    apply(&mut store, kv_put("a", "written by another client"));
    assert_eq!(lock_holder(&store, "a"), held_by(ID, 1), "a plain write keeps the lock");
    assert_eq!(release(&mut store, "a", OTHER_ID), Reply::Bool(false));
    assert_eq!(release(&mut store, "a", ID), Reply::Bool(true));
    assert_eq!(acquire(&mut store, "a", OTHER_ID), Reply::Bool(true));
    assert_eq!(lock_holder(&store, "a"), held_by(OTHER_ID, 2));
    assert_eq!(release(&mut store, "nothing", ID), Reply::Bool(false));
}

#[test]
fn rejects_session_with_missing_node_or_unhealthy_check() {
    let mut store = store_with_sessions(json!({}));
    let text = |reply| match reply {
        Reply::Rejected(error) => error.to_string(),
        other => panic!("{other:?}"),
    };
    assert_eq!(text(acquire(&mut store, "a", "")), "missing session");
    assert_eq!(text(acquire(&mut store, "a", "gone")), "invalid session \"gone\"");
    let rejected = |store: &mut Store, extra| {
        text(apply(store, Command::SessionCreate(session("x", extra))).reply)
    };
    assert_eq!(rejected(&mut store, json!({"Node": "m"})), "Missing node registration");
    let missing = "Missing check 'no' registration";
    assert_eq!(rejected(&mut store, json!({"NodeChecks": ["no"]})), missing);
    apply(&mut store, register("n", "web", "web-1", "critical"));
    assert_eq!(
        rejected(&mut store, json!({"ServiceChecks": [{"ID": "web-1:overall-check"}]})),
        "Check 'web-1:overall-check' is in critical state"
    );
}

#[test]
fn keys_are_released_or_deleted_with_their_session() {
    for (behavior, remaining) in [("release", held_by("", 1)), ("delete", None)] {
        let mut store = store_with_sessions(json!({"Behavior": behavior}));
        acquire(&mut store, "a", ID);
        acquire(&mut store, "b", OTHER_ID);
        let index = store.index();
        destroy(&mut store, ID);
        assert_eq!(
            (lock_holder(&store, "a"), is_alive(&store, ID)),
            (remaining, false),
            "{behavior}"
        );
        assert_eq!(lock_holder(&store, "b"), held_by(OTHER_ID, 1));
        let query = query::KvGet { tenancy: Tenancy::default(), key: "a".into() };
        assert!(store.query_tracked(&query).1 > index, "a blocking query on the key must wake");
        assert_eq!(destroy(&mut store, ID).touched, [], "the session is already destroyed");
    }
}

#[test]
fn session_is_invalidated_atomically_with_its_dependency() {
    let deregister = |service_id: &str, check_id: &str| {
        Command::Deregister(Deregistration {
            scope: Scope::default(),
            node: "N".into(),
            namespace: "default".into(),
            service_id: service_id.into(),
            check_id: check_id.into(),
        })
    };
    let with_check = json!({"ServiceChecks": [{"ID": "WEB-1:overall-check"}]});
    for cause in [
        register("n", "web", "web-1", "critical"),
        deregister("", "web-1:overall-check"),
        deregister("web-1", ""),
        deregister("", ""),
    ] {
        let mut store = store_with_sessions(with_check.clone());
        acquire(&mut store, "a", ID);
        apply(&mut store, register("n", "web", "web-1", "warning"));
        assert!(is_alive(&store, ID), "a warning status does not invalidate the session");
        apply(&mut store, cause.clone());
        assert_eq!(
            (is_alive(&store, ID), lock_holder(&store, "a")),
            (false, held_by("", 1)),
            "{cause:?}"
        );
    }
    let mut store = store_with_sessions(json!({}));
    apply(&mut store, deregister("", "web-1:overall-check"));
    assert!(is_alive(&store, ID), "it does not depend on the check");
    apply(&mut store, deregister("", ""));
    assert!(!is_alive(&store, ID));
}

#[test]
fn lock_delay_blocks_acquire_after_invalidation() {
    // The test clock advances one second per command.
    let mut store = store_with_sessions(json!({"LockDelay": 3_000_000_000_u64}));
    acquire(&mut store, "a", ID);
    acquire(&mut store, "b", ID);
    release(&mut store, "b", ID);
    destroy(&mut store, ID);
    assert_eq!(
        acquire(&mut store, "b", OTHER_ID),
        Reply::Bool(true),
        "a released key has no lock delay"
    );
    assert_eq!(acquire(&mut store, "a", OTHER_ID), Reply::Bool(false));
    assert_eq!(acquire(&mut store, "a", OTHER_ID), Reply::Bool(true));
    destroy(&mut store, OTHER_ID);
    assert_eq!(store.lock_delays.rows.len(), 2);
    for _ in 0..3 {
        apply(&mut store, Command::ReapTombstones { index: 0 });
    }
    assert!(store.lock_delays.rows.is_empty(), "expired lock delays must be pruned");
}

#[test]
fn deleting_keys_and_sessions_leaves_no_index_rows() {
    let mut store = store_with_sessions(json!({"NodeChecks": ["web-1:overall-check"]}));
    for key in ["a/1", "a/2", "b", "c"] {
        acquire(&mut store, key, ID);
    }
    let delete = |key: &str, recurse| {
        let tenancy = Tenancy::default();
        let key = key.into();
        Command::KvDelete { tenancy, key, cas: None, recurse }
    };
    apply(&mut store, delete("a/", true));
    apply(&mut store, delete("b", false));
    assert_eq!(store.locks.rows.len(), 1);
    let sessions = [ID, OTHER_ID].map(|id| (Tenancy::default(), Str::from(id))).into();
    apply(&mut store, Command::SessionsExpire { sessions });
    let remaining =
        [&store.locks.rows, &store.sessions_by_node.rows, &store.sessions_by_check.rows];
    assert_eq!(remaining.map(|rows| rows.len()), [0, 0, 0]);
    assert_eq!(lock_holder(&store, "a/1"), None);
}

#[test]
fn lock_query_wakes_only_when_the_sessions_locks_change() {
    let mut store = store_with_sessions(json!({}));
    store.apply_version = crate::APPLY_VERSION;
    let query = query::SessionLocks { tenancy: Tenancy::default(), id: ID.into() };
    let lock = |key, session| Command::KvAcquire { entry: entry(key, session) };
    let delete = |key: &str, recurse| {
        let tenancy = Tenancy::default();
        let key = key.into();
        Command::KvDelete { tenancy, key, cas: None, recurse }
    };
    for (command, expected) in [
        (lock("a/1", ID), &["a/1"][..]),
        (kv_put("other", "1"), &["a/1"]),
        (kv_put("a/1", "a new value"), &["a/1"]),
        (lock("d", OTHER_ID), &["a/1"]),
        (lock("b", ID), &["a/1", "b"]),
        (lock("c", ID), &["a/1", "b", "c"]),
        (Command::KvRelease { entry: entry("c", ID) }, &["a/1", "b"]),
        (delete("b", false), &["a/1"]),
        (delete("d", false), &["a/1"]),
        (delete("a/", true), &[]),
    ] {
        let (before, index, dependencies) = store.query_tracked(&query);
        let touched = apply(&mut store, command.clone()).touched;
        let (after, next, _) = store.query_tracked(&query);
        assert_eq!(after.iter().map(|key| &**key).collect::<Vec<_>>(), expected);
        let wakes = dependencies.iter().any(|on| touched.iter().any(|row| on.is_triggered_by(row)));
        assert_eq!([wakes, next > index], [before != after; 2], "{command:?}");
    }
}

#[test]
fn session_destroy_raises_only_affected_indexes() {
    let default_tenancy = Tenancy::default();
    let all_namespaces = Tenancy::all_namespaces("default");
    let get_session =
        |id: &str| query::SessionGet { tenancy: default_tenancy.clone(), id: id.into() };
    let node_sessions = |tenancy: &Tenancy, node: &str| query::NodeSessions {
        tenancy: tenancy.clone(),
        node: node.into(),
    };
    let index = |store: &Store, query: &dyn Probe| query.probe(store).1;
    let mut store = store_with_sessions(json!({}));
    destroy(&mut store, ID);
    let unaffected = probes![
        get_session(ID),
        get_session(OTHER_ID),
        node_sessions(&default_tenancy, "elsewhere")
    ];
    let indexes = |store: &Store| -> Vec<u64> {
        unaffected.iter().map(|query| index(store, &**query)).collect()
    };
    let before = indexes(&store);
    for number in 0..50 {
        let id = format!("{number:08}-8c3e-4a17-9d40-5e6f7a8b9c0d");
        apply(&mut store, Command::SessionCreate(session(&id, json!({}))));
        destroy(&mut store, &id);
        let lists = [&default_tenancy, &all_namespaces]
            .map(|at| probes![query::SessionList { tenancy: at.clone() }, node_sessions(at, "N")]);
        for query in lists.iter().flatten().chain(&probes![get_session(&id)]) {
            assert_eq!(index(&store, &**query), store.index(), "{query:?}");
        }
    }
    assert_eq!(indexes(&store), before);
    assert_eq!(store.sessions_by_node.tombstones.len(), 1, "one tombstone for the node");
}

#[test]
fn session_check_tracks_named_session() {
    let mut store = Store::default();
    let Command::Register(mut registration) = register("n", "web", "web-1", "passing") else {
        panic!("not a registration")
    };
    let mut check = HealthCheck::new("n".into(), "leader".into());
    check.kind = "session".into();
    check.definition.insert("SessionName".into(), "leader".into());
    registration.checks.push(check);
    apply(&mut store, Command::Register(registration));
    let status = |store: &Store| {
        let query = query::NodeChecks {
            scope: Scope::default(),
            namespace: "default".into(),
            node: "n".into(),
        };
        let checks = store.query(&query);
        let check = checks.iter().find(|check| &*check.check_id == "leader").unwrap();
        format!("{}: {}", check.status, check.output)
    };
    let extra = json!({"Name": "leader", "NodeChecks": ["leader"]});
    apply(&mut store, Command::SessionCreate(session(ID, extra)));
    assert_eq!(status(&store), format!("passing: Session '{ID}' in force"));
    destroy(&mut store, ID);
    assert_eq!(status(&store), format!("critical: Session '{ID}' is invalid"));
}

/// All sessions depend on one session check, and invalidating any of them makes that check fail.
#[test]
fn cascading_invalidation_does_not_overflow_stack() {
    const SESSION_COUNT: usize = 1_000;
    let chain = || {
        let mut store = Store::default();
        let Command::Register(mut registration) = register("n", "web", "web-1", "passing") else {
            panic!("not a registration")
        };
        let mut check = HealthCheck::new("n".into(), "worker".into());
        check.kind = "session".into();
        check.definition.insert("SessionName".into(), "worker".into());
        registration.checks.push(check);
        apply(&mut store, Command::Register(registration));
        for number in 0..SESSION_COUNT {
            let extra = json!({"Name": "worker", "NodeChecks": ["worker"]});
            let session = session(&format!("{number:08}-8c3e-4a17-9d40-5e6f7a8b9c0d"), extra);
            apply(&mut store, Command::SessionCreate(session));
        }
        assert_eq!(store.sessions.rows.len(), SESSION_COUNT);
        destroy(&mut store, "00000000-8c3e-4a17-9d40-5e6f7a8b9c0d");
        let remaining = [&store.sessions_by_node.rows, &store.sessions_by_check.rows];
        assert_eq!((store.sessions.rows.len(), remaining.map(|rows| rows.len())), (0, [0, 0]));
    };
    std::thread::Builder::new().stack_size(256 << 10).spawn(chain).unwrap().join().unwrap();
}
