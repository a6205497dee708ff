//! Tests which entries can be skipped, and what the log holds afterwards.

use model::Tenancy;
use state::{Command, Envelope, FORMAT, FreezeStep, RequestId};

use super::*;
use crate::{
    lineage,
    log::DiskLog,
    message::Recovery,
    snapshot::Snapshots,
    types::{EncodedCommand, Vote, log_id},
    version::StoreVersion,
};

const NODE_ID: &str = "id-a";

fn former_cluster() -> ClusterId {
    ClusterId::of_single(1)
}

fn encoded(request: u64, format: u16, command: Command) -> EncodedCommand {
    let envelope = Envelope { format, now: 1_000, request_id: RequestId(1, request), command };
    EncodedCommand::new(envelope.encode().unwrap().into())
}

fn delete(request: u64, key: &str) -> Option<EncodedCommand> {
    let tenancy = Tenancy::default();
    let command = Command::KvDelete { tenancy, key: key.into(), cas: None, recurse: false };
    Some(encoded(request, FORMAT, command))
}

/// Creates a log with a configuration of two servers at index 0, followed by `commands`.
fn data_dir(commands: Vec<Option<EncodedCommand>>) -> tempfile::TempDir {
    let data_dir = tempfile::tempdir().unwrap();
    fs::create_dir(data_dir.path().join("raft")).unwrap();
    let disk = DiskLog::open(&data_dir.path().join("raft/raft.db")).unwrap();
    let servers =
        [(disk.recover(None).unwrap().server_id, "a"), (2, "b")].map(|(raft_id, name)| {
            let node_id = format!("id-{name}").into();
            (
                raft_id,
                ServerInfo { raft_id, node_id, name: name.into(), address: format!("{name}:1") },
            )
        });
    let payloads =
        commands.into_iter().map(|it| it.map_or(EntryPayload::Blank, EntryPayload::Normal));
    let first = EntryPayload::Membership(BTreeMap::from(servers).into());
    for (index, payload) in (0..).zip([first].into_iter().chain(payloads)) {
        let entry = Entry { log_id: log_id(1, index), payload };
        let snapshot = StoreVersion::default();
        disk.append_recovery(&snapshot, &entry, &Vote::new(1, 2), former_cluster()).unwrap();
    }
    data_dir
}

/// Returns the entries and the cluster ID of the log in `directory`.
fn read_log(directory: &Path) -> (Vec<Entry>, ClusterId) {
    let disk = DiskLog::open(&directory.join("raft.db")).unwrap();
    let mut entries = Vec::new();
    disk.for_each_entry(0, |entry| entries.push(entry)).unwrap();
    (entries, disk.recover(None).unwrap().cluster_id.unwrap())
}

fn skip(data_dir: &Path, index: u64) -> Skipped {
    match prepare(data_dir, NODE_ID, index).unwrap() {
        Prepared::Pending(skip) => skip.commit().unwrap(),
        Prepared::Done(skipped) => skipped,
    }
}

#[test]
fn replaces_the_command_and_its_retries_and_saves_the_original_log() {
    // The large commands do not fit into one frame.
    let large = "x".repeat(600 << 10);
    let commands = [(1, "a"), (2, "bad\n"), (3, &large), (2, "bad\n"), (4, &large), (5, "bad\n")];
    let data_dir = data_dir(commands.map(|(request, key)| delete(request, key)).into());
    let directory = data_dir.path().join("raft");
    let original = read_log(&directory);

    let skipped = skip(data_dir.path(), 2);
    let header = "(KvDelete, written at 1970-01-01T00:00:01Z)";
    let omitted = [
        format!("log entry 2 {header}: key \"bad\\n\""),
        format!("log entry 4 {header}: a retry of the same request"),
    ];
    assert_eq!(skipped.omitted, omitted);
    assert_eq!(read_log(&skipped.originals), original);

    let (mut entries, _) = read_log(&directory);
    entries.pop();
    let mut expected = original.0;
    expected[2].payload = EntryPayload::Blank;
    expected[4].payload = EntryPayload::Blank;
    assert_eq!(entries, expected);
    let servers = super::super::stored_configuration(data_dir.path(), NODE_ID).unwrap();
    let servers: Vec<_> = servers.iter().map(|(it, is_voter)| (&*it.name, *is_voter)).collect();
    assert_eq!(servers, [("a", true)]);
}

#[test]
fn no_server_of_the_former_cluster_can_adopt_the_new_one() {
    let data_dir = data_dir(vec![delete(1, "bad")]);
    skip(data_dir.path(), 1);
    let (entries, cluster) = read_log(&data_dir.path().join("raft"));
    let EntryPayload::Membership(servers) = &entries[2].payload else { panic!("{entries:?}") };
    let fork = (&entries[1].log_id).into();
    let offered = [Recovery { fork, servers: servers.into(), is_pending: true }];
    assert_ne!(cluster, former_cluster());
    assert!(lineage::first_missed(&offered, former_cluster(), cluster).is_none());
}

#[test]
fn repetition_changes_nothing_also_after_a_crash_between_the_renames() {
    let data_dir = data_dir(vec![delete(1, "bad"), delete(2, "later")]);
    let directory = data_dir.path().join("raft");
    let original = read_log(&directory);
    let skipped = skip(data_dir.path(), 1);
    let changed = read_log(&directory);
    assert_eq!(skip(data_dir.path(), 1), skipped);
    fs::rename(directory.join("raft.db"), directory.join("raft.db.tmp")).unwrap();
    assert_eq!(skip(data_dir.path(), 1), skipped);
    assert_eq!(read_log(&directory), changed);
    assert_eq!(read_log(&skipped.originals), original);
}

#[test]
fn second_skip_keeps_the_files_of_the_first() {
    let data_dir = data_dir(vec![delete(1, "bad"), delete(2, "worse")]);
    let directory = data_dir.path().join("raft");
    let original = read_log(&directory);
    let first = skip(data_dir.path(), 1);
    skip(data_dir.path(), 2);
    assert_eq!(read_log(&first.originals), original);
    let (entries, _) = read_log(&directory);
    assert!(entries[1..3].iter().all(|entry| entry.payload == EntryPayload::Blank));
}

#[test]
fn corrupt_command_can_be_skipped() {
    let data_dir = data_dir(vec![Some(EncodedCommand::new(b"nonsense"[..].into()))]);
    assert_eq!(skip(data_dir.path(), 1).omitted, ["log entry 1 (corrupt)"]);
}

#[test]
fn rejections_name_the_cause_and_change_nothing() {
    let bytes = model::Secret::new(serde_bytes::ByteBuf::new());
    let required = [
        Command::RaiseApplyVersion { version: 2 },
        Command::RestorePart { restore: "r".into(), number: 0, bytes },
        Command::Restore { restore: "r".into(), parts: 1, node_grace: 0 },
        Command::Freeze(FreezeStep::Cancel),
    ];
    let mut commands = vec![delete(1, "a"), None];
    commands.extend(required.map(|command| Some(encoded(2, FORMAT, command))));
    commands.push(Some(encoded(3, FORMAT + 1, Command::NodesExpire)));
    let data_dir = data_dir(commands);
    let directory = data_dir.path().join("raft");
    let original = read_log(&directory);
    let assert_rejected = |index, expected| {
        let error = prepare(data_dir.path(), NODE_ID, index).unwrap_err().to_string();
        assert!(error.contains(expected), "{index}: {error}");
    };
    for (index, expected) in [
        (0, "changes the Raft configuration"),
        (2, "holds no command"),
        (3, "(RaiseApplyVersion, written at 1970-01-01T00:00:01Z) cannot be skipped"),
        (4, "(RestorePart, written at 1970-01-01T00:00:01Z) cannot be skipped"),
        (5, "(Restore, written at 1970-01-01T00:00:01Z) cannot be skipped"),
        (6, "(Freeze, written at 1970-01-01T00:00:01Z) cannot be skipped"),
        (7, "run the newer release"),
        (8, "ends before entry 8"),
        (u64::MAX, "ends before entry"),
    ] {
        assert_rejected(index, expected);
    }
    let running = DiskLog::open(&directory.join("raft.db")).unwrap();
    assert_rejected(1, "is in use by another agent");
    drop(running);
    let snapshot = StoreVersion { applied: Some(log_id(1, 1)), ..StoreVersion::default() };
    Snapshots::empty_in(&directory).save(&snapshot).unwrap();
    assert_rejected(1, "snapshot of entry 1 already includes entry 1");
    fs::write(directory.join("peers.json"), "[]").unwrap();
    assert_rejected(1, "raft/peers.json belongs to another recovery");
    assert_eq!(read_log(&directory), original);
    assert!(!directory.join(DIRECTORY).exists());
}
