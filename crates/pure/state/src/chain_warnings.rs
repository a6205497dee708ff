//! Finds stored discovery chains that fail to compile, for example because Consul or an earlier
//! release accepted a chain that exceeds this release's limits.

use model::{mesh::config_graph::find_broken_chains, sanitize_name};

use crate::Store;

/// Returns a one-line ASCII warning for each discovery chain that fails to compile, in all
/// namespaces. Compiles every chain, so call it only at startup or after a restore.
pub fn chain_warnings(store: &Store) -> Vec<String> {
    let broken = find_broken_chains(&store.config).into_iter();
    let warnings = broken.map(|(service, problem)| {
        let text = format!(
            "the config entries of the service \"{}\" are kept, but its discovery chain cannot be compiled until they are fixed: {}",
            sanitize_name(&service.to_string()),
            problem.0
        );
        text.replace(|letter: char| !letter.is_ascii() || letter.is_ascii_control(), "?")
    });
    warnings.collect()
}
