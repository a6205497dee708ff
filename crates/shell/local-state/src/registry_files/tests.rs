//! Tests of registry persistence, using temporary directories.

use std::os::unix::fs::PermissionsExt;

use model::{HealthCheck, NodeService};

use super::*;
use crate::{Source, test_dir::TestDir};

fn service(id: &str) -> Box<StoredService> {
    Box::new(StoredService {
        token: None,
        row: NodeService::new(id.into(), "web".into()),
        source: Source::Api,
        sidecar: false,
        has_empty_tags: false,
    })
}

fn check(id: &str) -> Box<StoredCheck> {
    Box::new(StoredCheck {
        token: None,
        row: HealthCheck::new("n".into(), id.into()),
        definition: None,
        source: Source::Api,
    })
}

fn stored_state(id: &str, expires: i64) -> StoredState {
    StoredState {
        check_id: id.into(),
        namespace: "default".into(),
        status: "passing".into(),
        output: "".into(),
        expires,
    }
}

fn name(id: &str) -> String {
    file_name(&ScopedId::in_default_namespace(id))
}

fn loaded_ids(loaded: &LoadedRegistry) -> (Vec<&str>, Vec<&str>) {
    (
        loaded.services.iter().map(|service| &*service.row.id).collect(),
        loaded.checks.iter().map(|check| &*check.row.check_id).collect(),
    )
}

#[test]
fn loads_committed_changes() {
    let dir = TestDir::new();
    let store = RegistryFiles::open(dir.path()).unwrap();
    let puts = [Change::PutService(service("a/b")), Change::PutCheck(check("c:1"))];
    store.commit(&puts).unwrap();
    store.put_state(&stored_state("c:1", 100)).unwrap();
    let loaded = RegistryFiles::open(dir.path()).unwrap().load(50).unwrap();
    assert_eq!(loaded.services, [*service("a/b")]);
    assert_eq!(loaded.checks, [*check("c:1")]);
    assert_eq!(loaded.states[&ScopedId::in_default_namespace("c:1")], stored_state("c:1", 100));
    store
        .commit(&[
            Change::RemoveService(ScopedId::in_default_namespace("a/b")),
            Change::RemoveCheck(ScopedId::in_default_namespace("c:1")),
        ])
        .unwrap();
    let loaded = store.load(50).unwrap();
    assert_eq!(loaded_ids(&loaded), (vec![], vec![]));
    assert!(loaded.states.is_empty());
}

#[test]
fn files_are_owner_only() {
    let dir = TestDir::new();
    let store = RegistryFiles::open(dir.path()).unwrap();
    store.commit(&[Change::PutService(service("web"))]).unwrap();
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&store.services.join(name("web"))), 0o600);
    assert_eq!(mode(&store.states), 0o700);
}

#[test]
fn reports_and_skips_corrupt_files() {
    let dir = TestDir::new();
    let store = RegistryFiles::open(dir.path()).unwrap();
    store.commit(&[Change::PutService(service("good"))]).unwrap();
    fs::write(store.services.join("torn.json"), b"{\"Service\":{\"ID\":\"to").unwrap();
    fs::write(store.checks.join("zero.json"), b"").unwrap();
    fs::write(store.states.join("bytes.json"), [0xff, 0]).unwrap();
    let loaded = store.load(0).unwrap();
    assert_eq!(loaded_ids(&loaded).0, ["good"]);
    let messages: Vec<String> = loaded.damaged.iter().map(ToString::to_string).collect();
    assert_eq!(messages.len(), 3);
    for name in ["torn.json", "zero.json", "bytes.json"] {
        assert!(messages.iter().any(|text| text.contains(name)), "{name} in {messages:?}");
    }
    assert!(store.services.join("torn.json").exists());
}

#[test]
fn removes_temp_files_and_expired_states() {
    let dir = TestDir::new();
    let store = RegistryFiles::open(dir.path()).unwrap();
    fs::write(store.services.join("web.json.tmp"), b"half").unwrap();
    store.put_state(&stored_state("old", 10)).unwrap();
    let loaded = store.load(10).unwrap();
    assert!(loaded.states.is_empty() && loaded.damaged.is_empty());
    assert!(!store.services.join("web.json.tmp").exists());
    assert!(!store.states.join(name("old")).exists());
}

#[test]
fn migrates_released_file_names_once() {
    let dir = TestDir::new();
    let store = RegistryFiles::open(dir.path()).unwrap();
    let released = store.services.join("foo.json");
    fs::write(&released, service("foo").encode().unwrap()).unwrap();
    assert_eq!(loaded_ids(&store.load(0).unwrap()).0, ["foo"]);
    assert!(store.services.join(name("foo")).exists() && !released.exists());
    fs::write(&released, service("foo").encode().unwrap()).unwrap();
    assert_eq!(loaded_ids(&store.load(0).unwrap()).0, ["foo"]);
    assert!(!released.exists());
}

#[test]
fn keeps_the_newer_of_two_files_with_one_id() {
    for (older, port) in [("web.json".to_owned(), 0), (name("web"), 80)] {
        let dir = TestDir::new();
        let store = RegistryFiles::open(dir.path()).unwrap();
        store.commit(&[Change::PutService(service("web"))]).unwrap();
        let mut released = service("web");
        released.row.port = 80;
        fs::write(store.services.join("web.json"), released.encode().unwrap()).unwrap();
        File::open(store.services.join(older))
            .unwrap()
            .set_modified(std::time::UNIX_EPOCH)
            .unwrap();
        for _ in 0..2 {
            let services = store.load(0).unwrap().services;
            assert_eq!(services.iter().map(|it| it.row.port).collect::<Vec<_>>(), [port]);
        }
    }
}

#[test]
fn rewrites_released_checks_for_consul() {
    let dir = TestDir::new();
    let store = RegistryFiles::open(dir.path()).unwrap();
    let released = serde_json::json!({
        "Check": check("c").row, "ChkType": {"TTL": 5, "Partition": "default"}, "Source": "remote",
    });
    fs::write(store.checks.join("c.json"), released.to_string()).unwrap();
    assert_eq!(loaded_ids(&store.load(0).unwrap()).1, ["c"]);
    let text = fs::read_to_string(store.checks.join(name("c"))).unwrap();
    assert!(text.contains("TTL") && !text.contains("Partition"), "{text}");
}

#[test]
fn failed_commit_changes_nothing() {
    let dir = TestDir::new();
    let store = RegistryFiles::open(dir.path()).unwrap();
    // A directory at the temporary path makes the write fail, even for root.
    fs::create_dir(store.services.join(name("web") + ".tmp")).unwrap();
    let error = store.commit(&[Change::PutCheck(check("c")), Change::PutService(service("web"))]);
    let text = error.unwrap_err().to_string();
    assert!(text.starts_with("cannot write ") && text.contains(&name("web")), "{text}");
    assert_eq!(
        fs::read_dir(&store.checks).unwrap().count(),
        2,
        "only the subdirectories must remain"
    );
}

#[test]
fn removing_missing_file_succeeds() {
    let dir = TestDir::new();
    let store = RegistryFiles::open(dir.path()).unwrap();
    store
        .commit(&[
            Change::RemoveService(ScopedId::in_default_namespace("x")),
            Change::RemoveCheck(ScopedId::in_default_namespace("y")),
        ])
        .unwrap();
}
