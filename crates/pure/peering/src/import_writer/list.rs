//! Applies a peer's service list by removing stored services that are not on it. A list therefore
//! causes a Raft write only if something is removed, and the entry size is proportional to the
//! removals.

use model::QualifiedName;
use state::{Command, Store};

use super::{ImportWriterOptions, removals::removal_commands};
use crate::{PeerList, identity::qualified_proxy_name, pruning::Pruning};

/// Returns commands that remove the peer's stored services that are not on `list`. The peer's rows
/// must not change before the commands are applied. The stream guarantees this by writing nothing
/// else in between.
pub(super) fn remove_unlisted(
    list: &PeerList,
    pruning: &mut Pruning,
    store: &Store,
    options: &ImportWriterOptions,
) -> Vec<Command> {
    let names = match pruning.advance(list) {
        Some(names) => names.into_iter().collect(),
        None => store.imported_names(&options.partition, &options.peer_name),
    };
    remove_if_stored(names.into_iter().filter(|name| !list.retains(name)), store, options)
}

/// Returns commands that remove the synthetic proxies of `services`.
pub(super) fn remove_proxies(
    services: &[QualifiedName],
    store: &Store,
    options: &ImportWriterOptions,
) -> Vec<Command> {
    remove_if_stored(services.iter().map(qualified_proxy_name), store, options)
}

fn remove_if_stored(
    names: impl Iterator<Item = QualifiedName>,
    store: &Store,
    options: &ImportWriterOptions,
) -> Vec<Command> {
    let ImportWriterOptions { id, epoch, partition, peer_name, .. } = options;
    removal_commands(
        names.filter(|name| store.has_imported(partition, peer_name, name)),
        id,
        *epoch,
    )
}
