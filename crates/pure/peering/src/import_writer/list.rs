//! A peer's list of services: what is stored and not on it is removed by name. So a list is written
//! to the log only when something goes, and the entry is as long as what goes.

use model::QualifiedName;
use state::{Command, Store};

use super::{ImportWriterOptions, removals::removals};
use crate::{PeerList, identity::proxy_of, pruning::Pruning};

/// Removes what `store` holds of the peer and `list` does not keep. The peer's rows must not change
/// before the commands are applied: its stream waits for them.
pub(super) fn without_unlisted(
    list: &PeerList,
    pruning: &mut Pruning,
    store: &Store,
    options: &ImportWriterOptions,
) -> Vec<Command> {
    let names = match pruning.advance(list) {
        Some(names) => names.into_iter().collect(),
        None => store.imported_names(&options.partition, &options.peer_name),
    };
    without(names.into_iter().filter(|name| !list.keeps(name)), store, options)
}

/// Removes the synthetic proxies of these services.
pub(super) fn without_proxies(
    services: &[QualifiedName],
    store: &Store,
    options: &ImportWriterOptions,
) -> Vec<Command> {
    without(services.iter().map(proxy_of), store, options)
}

fn without(
    names: impl Iterator<Item = QualifiedName>,
    store: &Store,
    options: &ImportWriterOptions,
) -> Vec<Command> {
    let ImportWriterOptions { id, epoch, partition, peer_name, .. } = options;
    removals(names.filter(|name| store.has_imported(partition, peer_name, name)), id, *epoch)
}
