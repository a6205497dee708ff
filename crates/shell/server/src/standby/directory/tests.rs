//! Recovery from a crash between any two steps.

use super::*;

/// Creates the files, each with its own path as its content. A pledge is to the server `a`.
fn create(files: &str) -> (tempfile::TempDir, Directories) {
    let folder = tempfile::tempdir().unwrap();
    for name in files.split(' ') {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        let pledge = r#"{"coordinator": "a", "has_moved": true}"#;
        fs::write(path, if name.ends_with(PLEDGE_FILE) { pledge } else { name }).unwrap();
    }
    let directories = Directories(folder.path().into());
    (folder, directories)
}

#[test]
fn consuls_data_returns_only_to_a_coordinator_that_did_not_commit() {
    for (files, is_in_place) in [
        ("raft/peers.info raft.standby/pledge.json", [true, true]),
        ("raft.consul/peers.info raft.standby/pledge.json", [true, false]),
        ("raft.consul/peers.info raft/pledge.json", [true, false]),
        ("raft.consul/peers.info raft/pledge.json raft/snapshot-first.tmp", [true, false]),
        ("raft.consul/peers.info raft/pledge.json raft/snapshot-1", [false, false]),
        ("raft.consul/peers.info raft/raft.db", [false, false]),
        ("backup/peers.info raft.standby/raft.db", [false, false]),
    ] {
        for (server, is_in_place) in ["a", "b"].into_iter().zip(is_in_place) {
            let (_folder, directories) = create(files);
            let layout = directories.recover(server).unwrap();
            assert_eq!(layout.is_consul, is_in_place, "{server}: {files}");
            assert_eq!(layout.pledge.is_some(), !is_in_place && files.contains(PLEDGE_FILE));
            assert!(layout.expects_import && !directories.has(STANDBY).unwrap());
            assert_eq!(directories.recover(server).unwrap(), layout);
        }
    }
}

#[test]
fn withdrawal_restores_the_latest_of_consuls_directories() {
    let (folder, directories) =
        create("raft/peers.info raft.consul/peers.info raft.standby/raft.db");
    let content = |name| fs::read_to_string(folder.path().join(name)).unwrap();
    let pledge = Pledge { coordinator: "a".into(), has_moved: true };
    for _ in 0..2 {
        directories.pledge(&pledge).unwrap();
        assert_eq!(content("raft/raft.db"), "raft.standby/raft.db");
    }
    for _ in 0..2 {
        directories.withdraw(&pledge).unwrap();
        assert_eq!(content("raft/peers.info"), "raft/peers.info");
        assert_eq!(content("raft.consul.1/peers.info"), "raft.consul/peers.info");
    }
}

#[test]
fn only_a_sealed_export_replaces_the_log() {
    for (files, log) in [
        ("raft/raft.db raft.export/peers.info", RAFT),
        ("raft/raft.db raft.sealed/peers.info", FORMER_OWN),
        ("raft.proconsul/raft.db raft.sealed/peers.info", FORMER_OWN),
        ("raft/raft.db raft.proconsul/earlier raft.sealed/peers.info", FORMER_OWN),
    ] {
        let (folder, directories) = create(files);
        assert_eq!(directories.recover("a").unwrap().is_consul, log != RAFT, "{files}");
        assert!(folder.path().join(log).join("raft.db").exists(), "{files}");
    }
}
