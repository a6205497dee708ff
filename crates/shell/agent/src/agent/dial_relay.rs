//! Passes a server's requests to test connections on to the agents that must dial the addresses.

use futures_util::{StreamExt, stream};
use serde_json::json;
use server::DialRequest;

use super::{Agent, diagnosis::gateway_dials, member_calls};

/// Maximum number of dial requests that are relayed at once. It limits the test connections that
/// peers can cause with their inquiries.
const MAX_CONCURRENT: usize = 8;

/// Relays the server's dial requests and never returns. Returns at once on a client agent.
pub(super) async fn run(agent: &Agent) {
    let Some(server) = agent.server() else { return };
    let mut queue = server.dial_requests();
    let requests = stream::poll_fn(move |context| queue.poll_recv(context));
    requests.for_each_concurrent(MAX_CONCURRENT, |request| relay(agent, request)).await;
}

async fn relay(agent: &Agent, DialRequest { node, addresses, results }: DialRequest) {
    if results.is_closed() {
        return;
    }
    let method = gateway_dials::METHOD;
    match member_calls::call(agent, &node, method, json!(addresses), DialRequest::TIMEOUT).await {
        Ok(response) => drop(results.send(serde_json::from_value(response).unwrap_or_default())),
        Err(error) => tracing::debug!(%error, %node, "cannot test connections from a gateway"),
    }
}
