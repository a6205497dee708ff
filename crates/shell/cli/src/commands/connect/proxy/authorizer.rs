//! Asking the agent about each caller.

use mesh::{Decision, Plan};
use proxy::Authority;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{Mutex, mpsc, oneshot};

use super::access::Access;
use super::agent_client::{AgentClient, is_rejection};
use crate::client::ClientError;

/// Callers that wait for their turn to be asked about.
const QUEUE: usize = 64;

/// A caller, and who wants to know.
#[derive(Debug)]
pub(super) struct Question {
    uri: String,
    answer: oneshot::Sender<Option<Decision>>,
}

/// The agent, as the proxy's tasks see it.
#[derive(Debug)]
pub(super) struct Agent(mpsc::Sender<Question>);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Verdict {
    authorized: bool,
    reason: String,
}

impl Agent {
    /// The agent, and the questions to it, for [`answer`].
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

/// Answers questions, one after the other, until there can be none any more. Several of these share
/// the work, each over a connection of its own.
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
        // Whoever asked may have given up.
        let _ = answer.send(decision);
    }
}

async fn next(questions: &Mutex<mpsc::Receiver<Question>>) -> Option<Question> {
    questions.lock().await.recv().await
}

async fn ask(client: &mut AgentClient<'_>, body: &Value) -> Result<Verdict, ClientError> {
    client.send(|client| client.post("/v1/agent/connect/authorize").json(body)).await?.json()
}
