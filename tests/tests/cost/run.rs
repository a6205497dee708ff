//! Takes a scenario through a store, as a server would: from the writes to their deletion.

use std::{
    fs::File,
    io::{BufWriter, Seek},
};

use model::{
    CheckServiceNode, ConfigEntry, Scope, Tenancy,
    intention::iter_intentions,
    mesh::discovery_chain::{ChainRequest, ServiceId},
};
use serde_json::{Value, json};
use state::{Command, Envelope, FORMAT, Reply, RequestId, Store, cost, msgpack, query};
use wire::Message;

use crate::scenarios::Scenario;

/// The outcome of a scenario's writes.
#[derive(Debug, Default)]
pub(crate) struct Written {
    pub(crate) store: Store,
    /// The leader's highest estimate, or the charge against the import quota.
    pub(crate) estimate: usize,
    /// Size of the largest log entry.
    pub(crate) entry_bytes: usize,
    pub(crate) rejection: Option<String>,
}

/// Applies the writes up to the first that is invalid. They get no estimate unless `estimates`.
pub(crate) fn write(scenario: &Scenario, writes: &[(String, Value)], estimates: bool) -> Written {
    let mut written = Written { store: scenario.initial_store(), ..Written::default() };
    for (path, body) in writes {
        let applied = scenario.command(path, body).and_then(|command| {
            if estimates {
                let estimate = cost::estimate(&written.store, &command, usize::MAX);
                written.estimate = written.estimate.max(estimate);
            }
            apply(&mut written.store, command)
        });
        match applied {
            Ok(size) => written.entry_bytes = written.entry_bytes.max(size),
            Err(error) => return Written { rejection: Some(error), ..written },
        }
    }
    let imported = state::imports::total_usage(&written.store).bytes;
    written.estimate = written.estimate.max(usize::try_from(imported).unwrap());
    written
}

/// Applies a command as a follower does, and returns the size of its entry.
fn apply(store: &mut Store, command: Command) -> Result<usize, String> {
    let index = store.index() + 1;
    let envelope =
        Envelope { format: FORMAT, now: store.now(), request_id: RequestId(index, 1), command };
    let entry = envelope.encode().unwrap();
    match store.apply(index, &Envelope::decode(&entry).map_err(|it| it.to_string())?).reply {
        Reply::Rejected(error) => Err(error.to_string()),
        _ => Ok(entry.len()),
    }
}

/// Writes, snapshots, reloads, exports, reads and deletes.
pub(crate) fn all_phases(scenario: &Scenario, writes: &[(String, Value)], mut file: &File) {
    let store = write(scenario, writes, false).store;
    file.set_len(0).unwrap();
    file.rewind().unwrap();
    store.write_snapshot_to(&mut BufWriter::new(file)).unwrap();
    drop(store);
    file.rewind().unwrap();
    let mut store = Store::read_snapshot_from(&mut file).unwrap();
    read_catalog(&store);
    let entries = read_entries(&store);
    for entry in entries.iter().rev() {
        let kind = entry.kind().into();
        let name = entry.name().clone();
        let delete = Command::ConfigDelete { tenancy: Tenancy::default(), kind, name, cas: None };
        // An entry that another one needs stays, after the same validation.
        drop(apply(&mut store, delete));
    }
    for node in store.query(&query::NodeList { scope: Scope::default() }) {
        let row = json!({"scope": Scope::default(), "node": node.node, "namespace": "default", "service_id": "", "check_id": ""});
        // A store that is frozen for a rollback rejects this.
        drop(apply(&mut store, Command::Deregister(serde_json::from_value(row).unwrap())));
    }
}

fn read_catalog(store: &Store) {
    for scope in [Scope::default(), Scope::peer("default", "beta")] {
        let list = query::InstanceList { scope, namespace: "default".into() };
        let rows = store.query(&query::MergeCentralConfig(list));
        drop(serde_json::to_vec(&rows).unwrap());
        drop(peering::export::service_payload(&rows).encode_to_vec());
        // A client agent decodes the rows, and the receiver of a Raft entry does so too.
        for row in &rows {
            let bytes = msgpack::write(Vec::new(), row).unwrap();
            drop(msgpack::read::<CheckServiceNode>(&bytes).unwrap());
        }
    }
    drop(serde_json::to_vec(&store.query(&query::SessionList { tenancy: Tenancy::default() })));
}

fn read_entries(store: &Store) -> Vec<std::sync::Arc<ConfigEntry>> {
    let list =
        |kind: &str| query::ConfigEntryList { tenancy: Tenancy::default(), kind: kind.into() };
    let entries: Vec<_> =
        model::config_entry::KINDS.iter().flat_map(|it| store.query(&list(it))).collect();
    for entry in &entries {
        drop(serde_json::to_vec(entry));
        let service = ServiceId { tenancy: Tenancy::default(), name: entry.name().into() };
        let chain =
            ChainRequest { service, datacenter: "dc1".into(), overrides: Default::default() };
        drop(serde_json::to_vec(&store.query(&chain)));
        // The API lists each source with its destination.
        let intentions = iter_intentions([&**entry]).map(|it| (it.destination(), it.source));
        drop(serde_json::to_vec(&intentions.collect::<Vec<_>>()));
    }
    let partition = || "default".into();
    drop(serde_json::to_vec(&store.query(&query::AllGatewayServices { partition: partition() })));
    drop(serde_json::to_vec(&store.query(&query::ExportedServices { partition: partition() })));
    entries
}
