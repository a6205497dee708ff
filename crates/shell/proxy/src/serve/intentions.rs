//! Applies the intentions in the plan to a TCP connection, when it opens and while it lasts.

use std::time::Duration;

use mesh::{Decision, plan::Forwarding};
use model::intention::Service;
use tokio::time::{Instant, timeout_at};

use crate::chain::{Chain, ChainHandle};

/// Maximum delay before an intention change that the `Authority` already enforces appears in the
/// proxy's plan.
const MAX_PLAN_LAG: Duration = Duration::from_secs(90);

/// Returns the service whose intentions decide the chain's connections as a whole.
pub(super) fn tcp_destination(chain: &Chain) -> Option<Service> {
    let authorization = chain.config.authorization.as_ref()?;
    let is_tcp = matches!(chain.config.forwarding, Forwarding::Tcp { .. });
    is_tcp.then(|| authorization.destination.clone())
}

/// Returns `None` if the chain has no authorization.
pub(super) fn authorize_by_plan(chain: &Chain, uri: &str) -> Option<Decision> {
    let authorization = chain.config.authorization.as_ref()?;
    Some(mesh::authorize(&authorization.rules, uri, &chain.trust, authorization.default))
}

/// Waits until the intentions in the plan no longer allow the client `uri`, or its bytes may no
/// longer be relayed unparsed.
///
/// The `Authority` may have allowed the client because of an intention that has not reached the
/// plan yet. An initial denial by the plan therefore counts as a revocation only if it persists for
/// [`MAX_PLAN_LAG`].
pub(super) async fn wait_for_revocation(uri: &str, server_name: &str, mut handle: ChainHandle) {
    let deadline = Instant::now() + MAX_PLAN_LAG;
    let mut was_allowed = false;
    while let Some(chain) = handle.configured().filter(|it| !it.guards_caller_header()) {
        let is_allowed = !chain.denies_name(uri, server_name)
            && authorize_by_plan(&chain, uri).is_none_or(|decision| decision.allowed);
        drop(chain);
        if is_allowed {
            handle.changed().await;
        } else if was_allowed || timeout_at(deadline, handle.changed()).await.is_err() {
            return;
        }
        was_allowed = is_allowed;
    }
}
