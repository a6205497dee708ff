//! Tests of the public Raft handle: on disk, in memory, and across restarts and crashes.

mod crash;
mod damaged;
mod durability;
mod failpoints;
mod memory;
mod reading;
mod recorded;
mod rejection;
mod snapshots;

use std::{collections::BTreeMap, path::Path, time::Duration};

use model::{KvEntry, Tenancy};
use raft::{Consensus, NotReady, OpenError, Options, ProposeError, Storage, rt};
use state::{Command, Reply, Store, query};

const ADDRESS: &str = "10.0.0.1:8300";
/// Timeout for every wait in these tests.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

fn options(directory: &Path) -> Options {
    Options::new(Storage::Directory(directory.into()), ADDRESS)
}

async fn ready(consensus: &Consensus) -> Result<(), NotReady> {
    consensus.ready(rt::now() + TEST_TIMEOUT).await
}

/// Opens Raft and waits until it is ready and the leader's initial writes are applied.
async fn open_ready(options: Options) -> Result<Consensus, OpenError> {
    let version = options.apply_version;
    let consensus = Consensus::open(options).await?;
    ready(&consensus).await.unwrap();
    let mut changes = consensus.subscribe();
    while consensus.store().apply_version() < version {
        changes.next().await;
    }
    Ok(consensus)
}

async fn start_in(directory: &Path) -> Consensus {
    open_ready(options(directory)).await.unwrap()
}

fn put_command(key: &str, value: &[u8]) -> Command {
    let entry = KvEntry {
        lock_index: 0,
        key: key.into(),
        flags: 0,
        value: value.to_vec(),
        session: "".into(),
        partition: "default".into(),
        namespace: "default".into(),
        create_index: 0,
        modify_index: 0,
    };
    Command::KvPut { entry, cas: None }
}

async fn try_put(consensus: &Consensus, key: &str, value: &[u8]) -> Result<(), ProposeError> {
    let reply = consensus.propose(rt::request_id(), put_command(key, value)).await?;
    assert_eq!(reply, Reply::Bool(true));
    Ok(())
}

async fn put(consensus: &Consensus, key: &str, value: &[u8]) {
    try_put(consensus, key, value).await.unwrap();
}

/// Returns all keys and values under `prefix`.
fn keys(store: &Store, prefix: &str) -> BTreeMap<String, Vec<u8>> {
    let query = query::KvList { tenancy: Tenancy::default(), prefix: prefix.into() };
    store.query(&query).iter().map(|entry| (entry.key.to_string(), entry.value.clone())).collect()
}

/// Returns the sorted file names in a directory.
fn file_names(directory: &Path) -> Vec<String> {
    let names =
        directory.read_dir().unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<String> = names.collect();
    names.sort();
    names
}

/// Copies a data directory.
fn copy_data_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to.join("raft")).unwrap();
    // Copy in reverse name order, so that the watermark is copied before the log. The copied
    // watermark is then never ahead of the copied log.
    for name in file_names(&from.join("raft")).into_iter().rev() {
        std::fs::copy(from.join("raft").join(&name), to.join("raft").join(&name)).unwrap();
    }
}
