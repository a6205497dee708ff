//! Authorizes inbound connections through the agent's API.

use mesh::{Decision, Plan};
use proxy::Authority;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{Mutex, mpsc, oneshot};

use super::access::Access;
use super::agent_client::{AgentClient, is_rejection};
use crate::client::ClientError;

/// Capacity of the queue of pending authorization requests.
const QUEUE: usize = 64;

/// A downstream's SPIFFE ID, and the channel for the decision.
#[derive(Debug)]
pub(super) struct Question {
    uri: String,
    answer: oneshot::Sender<Option<Decision>>,
}

/// An [`Authority`] that forwards requests to the authorization workers.
#[derive(Debug)]
pub(super) struct Agent(mpsc::Sender<Question>);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Verdict {
    authorized: bool,
    reason: String,
}

impl Agent {
    /// Returns the authority and the request queue to pass to [`answer`].
    pub(super) fn new() -> (Self, Mutex<mpsc::Receiver<Question>>) {
        let (sender, receiver) = mpsc::channel(QUEUE);
        (Self(sender), Mutex::new(receiver))
    }
}

impl Authority for Agent {
    async fn ask(&self, uri: &str) -> Option<Decision> {
        let (answer, decision) = oneshot::channel();
        self.0.send(Question { uri: uri.to_owned(), answer }).await.ok()?;
        decision.await.ok()?
    }
}

/// Serves authorization requests sequentially until the queue closes. Several workers share the
/// queue, each with its own connection.
pub(super) async fn answer(
    mut client: AgentClient<'_>,
    questions: &Mutex<mpsc::Receiver<Question>>,
    plan: &Plan,
    access: &Access,
) {
    while let Some(Question { uri, answer }) = next(questions).await {
        let body = json!({
            "Target": plan.service, "ClientCertURI": uri, "ClientCertSerial": "",
            "Namespace": plan.tenancy.namespace, "Partition": plan.tenancy.partition,
        });
        let decision = match ask(&mut client, &body).await {
            Ok(Verdict { authorized, reason }) => {
                Some(Decision { allowed: authorized, reason, rule: None })
            }
            Err(error) if is_rejection(&error) => {
                access.suspend();
                access.recheck.notify_one();
                let reason = format!("the agent rejects the proxy's token: {error}");
                Some(Decision { allowed: false, reason, rule: None })
            }
            Err(error) => {
                tracing::debug!(
                    "the plan decides about {uri}, because the agent does not: {error}"
                );
                None
            }
        };
        // The requester may have given up.
        let _ = answer.send(decision);
    }
}

async fn next(questions: &Mutex<mpsc::Receiver<Question>>) -> Option<Question> {
    questions.lock().await.recv().await
}

async fn ask(client: &mut AgentClient<'_>, body: &Value) -> Result<Verdict, ClientError> {
    client.send(|client| client.post("/v1/agent/connect/authorize").json(body)).await?.json()
}
