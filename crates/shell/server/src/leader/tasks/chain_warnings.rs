//! Logs a warning, once per term, for each stored discovery chain that does not compile.

use raft::rt;

use crate::replica::Replica;

pub(super) async fn log_chain_warnings(replica: &Replica) {
    let store = replica.store();
    // The blocking task fails only when the server is stopping, so its error is ignored.
    for warning in rt::run_blocking(move || state::chain_warnings(&store)).await.unwrap_or_default()
    {
        failures::notice!(warn, "{warning}");
    }
}
