//! The first state of a cluster that takes over from Consul, and the freeze before a rollback.

use model::{Str, tenancy::DEFAULT};

use super::{awaited_nodes, restore::replace_store, transaction::Transaction};
use crate::{
    ApplyError, Command, Key, Reply, Store,
    feed_history::Histories,
    migration_state::{FreezeStep, Frozen, MigrationState},
};

fn current(store: &Store) -> Option<&MigrationState> {
    store.migration.rows.values().next().map(|row| &*row.value)
}

pub fn frozen(store: &Store) -> Option<&Frozen> {
    current(store)?.frozen.as_ref()
}

/// Returns the node IDs of the servers in the snapshot from which this cluster was formed.
pub fn former_servers(store: &Store) -> &[Str] {
    current(store).map_or(&[], |state| &state.former_servers)
}

/// Returns the store as of the freeze, which is the same on every server.
pub fn frozen_store(store: &Store) -> Option<Store> {
    let &Frozen { index, now, .. } = frozen(store)?;
    Some(Store { index, now, ..store.clone() })
}

/// Converts an archive's store into the state of a new cluster at Raft index 1, as a restore would.
/// `now` is the log time, and `node_grace` the time that agents have to appear, in milliseconds.
///
/// # Errors
/// Fails if the archive's index is out of range.
pub fn first_state(
    archive: Store,
    apply_version: u32,
    now: u64,
    node_grace: u64,
) -> Result<Store, ApplyError> {
    let names = awaited_nodes::server_node_names(&archive);
    let rows = names.iter().filter_map(|name| archive.agent_node(DEFAULT, name));
    let former_servers = rows.map(|row| row.node.id.clone()).collect();
    let mut store = Store { index: 1, now, apply_version, ..Store::default() };
    let tx = &mut Transaction::new(&mut store);
    replace_store(tx, archive)?;
    awaited_nodes::start_grace_period(tx, node_grace);
    let state = MigrationState { former_servers, frozen: None };
    tx.put(|store| &mut store.migration, Key::of(&[]), state);
    store.feed = Histories::starting_at(store.index);
    Ok(store)
}

pub(super) fn check_writable(store: &Store, command: &Command) -> Result<(), ApplyError> {
    if frozen(store).is_none() || matches!(command, Command::Freeze(_)) {
        return Ok(());
    }
    Err(ApplyError::Frozen)
}

/// Begins, seals or cancels the freeze of a rollback. Replies `Bool(false)` if the step conflicts
/// with the current state, as when a sealed freeze is cancelled.
pub(super) fn freeze(tx: &mut Transaction<'_>, step: &FreezeStep) -> Reply {
    let mut state = current(tx.store).cloned().unwrap_or_default();
    state.frozen = match (step, state.frozen) {
        (FreezeStep::Begin(rollback), None) => Some(Frozen {
            rollback: rollback.clone(),
            index: tx.index(),
            now: tx.store.now,
            is_sealed: false,
        }),
        (FreezeStep::Seal(id), Some(frozen)) if frozen.rollback.id == *id => {
            Some(Frozen { is_sealed: true, ..frozen })
        }
        (FreezeStep::Cancel, None | Some(Frozen { is_sealed: false, .. })) => None,
        _ => return Reply::Bool(false),
    };
    tx.put(|store| &mut store.migration, Key::of(&[]), state);
    Reply::Bool(true)
}

#[cfg(test)]
mod tests {
    use model::standby::Rollback;

    use super::*;
    use crate::{APPLY_VERSION, Archive, Envelope, FORMAT, RequestId};

    fn apply(store: &mut Store, command: Command) -> Reply {
        let index = store.index - store.shift + 1;
        let request_id = RequestId(index, 1);
        let envelope = Envelope { format: FORMAT, now: store.now + 1, request_id, command };
        store.apply(index, &envelope).reply
    }

    #[test]
    fn imported_state_continues_its_index_and_freezes_until_cancelled_or_for_good() {
        let archive = Archive::read(include_bytes!("../../tests/archives/1.22-dials.snap"));
        let archive = archive.unwrap().to_store().unwrap().store;
        let last = archive.index;
        let mut store = first_state(archive, APPLY_VERSION, 5, 0).unwrap();
        assert_eq!((store.index, store.shift, former_servers(&store).len()), (last + 1, last, 1));
        let begin = |id: &str| {
            FreezeStep::Begin(Rollback {
                id: id.into(),
                servers: Vec::new(),
                consul_version: "1.22".into(),
                omits_unsupported: false,
            })
        };
        for (step, succeeds, is_frozen) in [
            (begin("a"), true, true),
            (begin("b"), false, true),
            (FreezeStep::Cancel, true, false),
            (FreezeStep::Seal("a".into()), false, false),
            (begin("b"), true, true),
            (FreezeStep::Seal("a".into()), false, true),
            (FreezeStep::Seal("b".into()), true, true),
            (FreezeStep::Cancel, false, true),
        ] {
            assert_eq!(apply(&mut store, Command::Freeze(step)), Reply::Bool(succeeds));
            let reply = apply(&mut store, Command::NodesExpire);
            assert_eq!(reply == Reply::Rejected(ApplyError::Frozen), is_frozen);
        }
        assert_eq!(frozen_store(&store).unwrap().index, last + 10);
        assert!(frozen(&first_state(store, APPLY_VERSION, 5, 0).unwrap()).is_none());
    }
}
