//! The warning for `-upstream peer:PEER/a/b:PORT`, which is `b` in the namespace `a`, if the peer
//! instead exports a service whose own name is `a/b`.

use std::time::Duration;

use model::FullName;
use serde_json::Value;
use syntax::strconv::quote;

use crate::client::Client;

/// Maximum delay of a proxy's start, for each upstream that names a peer's namespace.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the warning if only the other reading of `upstream` is imported. `home` is the caller's
/// namespace, which an upstream without one uses.
pub(super) async fn warning(client: &Client, upstream: FullName<'_>, home: &str) -> Option<String> {
    let FullName { peer, namespace, name, .. } = upstream;
    if peer.is_empty() || namespace.is_empty() {
        return None;
    }
    let is_imported = async |namespace: &str, name: &str| {
        let request = client.get(&format!("/v1/health/connect/{name}")).query("peer", peer);
        let instances = request.override_query("ns", namespace).fetch::<Vec<Value>>().await;
        instances.ok().map(|instances| !instances.is_empty())
    };
    let literal = format!("{namespace}/{name}");
    let check =
        async { Some(is_imported(home, &literal).await? && !is_imported(namespace, name).await?) };
    let is_misread = Box::pin(tokio::time::timeout(TIMEOUT, check)).await.ok()??;
    is_misread.then(|| {
        format!(
            "the upstream {upstream} is {name} in the namespace {namespace}, which is not imported; \
             for the service {0}, set destination_name = {0} in a service definition",
            quote(&literal)
        )
    })
}
