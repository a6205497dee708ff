//! Logs a warning, once per term, for each stored discovery chain that does not compile.

use raft::rt;

use crate::replica::Replica;

pub(super) async fn log_chain_warnings(replica: &Replica) {
    let store = replica.store();
    // The task fails only when the server is stopping.
    for warning in rt::run_blocking(move || state::chain_warnings(&store)).await.unwrap_or_default()
    {
        tracing::warn!("{warning}");
    }
}
