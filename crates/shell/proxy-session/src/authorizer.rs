//! Authorizes inbound connections through the agent's API.

use http::Method;
use mesh::Decision;
use model::intention::Service;
use proxy::{Authority, PendingDecision};
use serde::Deserialize;
use serde_json::json;
use tokio::sync::{Mutex, mpsc, oneshot};

use crate::access::TokenStatus;
use crate::agent_client::AgentClient;
use crate::transport::ApiRequest;

/// Capacity of the queue of pending authorization requests.
const QUEUE_CAPACITY: usize = 64;

/// A request to authorize an inbound connection by the downstream's SPIFFE ID.
#[derive(Debug)]
pub(crate) struct AuthorizeRequest {
    destination: Service,
    uri: String,
    reply: oneshot::Sender<Option<Decision>>,
}

/// An [`Authority`] that forwards requests to the authorization workers.
#[derive(Debug)]
pub(crate) struct AgentAuthority(mpsc::Sender<AuthorizeRequest>);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AuthorizeResponse {
    authorized: bool,
    reason: String,
}

impl AgentAuthority {
    /// Returns the authority and the request queue to pass to [`serve_requests`].
    pub(crate) fn new() -> (Self, Mutex<mpsc::Receiver<AuthorizeRequest>>) {
        let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
        (Self(sender), Mutex::new(receiver))
    }
}

impl Authority for AgentAuthority {
    fn authorize(&self, destination: &Service, uri: &str) -> PendingDecision<'_> {
        let (reply, decision) = oneshot::channel();
        let destination = destination.clone();
        let uri = uri.to_owned();
        Box::pin(async move {
            self.0.send(AuthorizeRequest { destination, uri, reply }).await.ok()?;
            decision.await.ok()?
        })
    }
}

/// Serves authorization requests one at a time until the queue closes. Several workers share the
/// queue, and each worker has its own connection to the agent.
pub(crate) async fn serve_requests(
    mut client: AgentClient<'_>,
    requests: &Mutex<mpsc::Receiver<AuthorizeRequest>>,
    token_status: &TokenStatus,
) {
    while let Some(AuthorizeRequest { destination, uri, reply }) = next_request(requests).await {
        let body = json!({
            "Target": destination.name, "ClientCertURI": uri, "ClientCertSerial": "",
            "Namespace": destination.tenancy.namespace,
            "Partition": destination.tenancy.partition,
        });
        let request = ApiRequest::new(Method::POST, "/v1/agent/connect/authorize").json(&body);
        let decision = match client.fetch(&request).await {
            Ok(AuthorizeResponse { authorized, reason }) => {
                Some(Decision { allowed: authorized, reason, rule: None })
            }
            Err(error) if error.is_auth_error() => {
                token_status.suspend();
                token_status.recheck.notify_one();
                let reason = format!("the agent rejects the proxy's token: {error}");
                Some(Decision { allowed: false, reason, rule: None })
            }
            Err(error) => {
                tracing::debug!(
                    "authorization request for {uri} failed; falling back to the cached plan: \
                     {error}"
                );
                None
            }
        };
        // Sending fails if the requester has stopped waiting; the decision is then discarded.
        let _ = reply.send(decision);
    }
}

async fn next_request(
    requests: &Mutex<mpsc::Receiver<AuthorizeRequest>>,
) -> Option<AuthorizeRequest> {
    requests.lock().await.recv().await
}
