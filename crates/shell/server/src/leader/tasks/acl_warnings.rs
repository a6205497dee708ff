//! Logs a warning, once per term, for each stored ACL object whose effective permissions differ
//! from those that it appears to grant.

use raft::rt;

use crate::replica::Replica;

pub(super) async fn log_acl_warnings(replica: &Replica) {
    let store = replica.store();
    // The blocking task fails only when the server is stopping, so its error is ignored.
    for warning in rt::run_blocking(move || state::acl_warnings(&store)).await.unwrap_or_default() {
        failures::notice!(warn, "ACL check: {warning}");
    }
}
