//! An answer of the agent that is read again as soon as it changes, however long the agent is away.

use std::cell::Cell;
use std::time::Duration;

use model::Str;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::agent_client::{AgentClient, is_rejection};
use super::errors::LastError;
use crate::client::{ClientError, Response};

/// How long one read waits for a change.
const WAIT: Duration = Duration::from_secs(60);
/// After this an agent that still says nothing counts as away.
const PATIENCE: Duration = Duration::from_secs(90);
/// The first pause after a failure, which doubles with each further one.
const PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

/// The agent has rejected the token.
#[derive(Debug)]
pub(super) struct Rejected;

/// What is read.
pub(super) struct Followed<'c> {
    client: AgentClient<'c>,
    what: &'static str,
    path: String,
    /// Sent along with each read, if there is one.
    body: Option<Value>,
    /// Where the service is; empty for what flags and environment say.
    namespace: Str,
    /// Index of the last answer.
    index: u64,
    /// In a row.
    failures: u32,
    last_error: LastError,
}

impl<'c> Followed<'c> {
    /// `what` is the answer's name in the log.
    pub(super) fn new(
        client: AgentClient<'c>,
        what: &'static str,
        path: String,
        body: Option<Value>,
    ) -> Self {
        let (namespace, last_error) = Default::default();
        Self { client, what, path, body, namespace, index: 0, failures: 0, last_error }
    }

    /// The same in this namespace.
    pub(super) fn in_namespace(self, namespace: &Str) -> Self {
        Self { namespace: namespace.clone(), ..self }
    }

    /// Makes the next read return without waiting for a change.
    pub(super) const fn restart(&mut self) {
        self.index = 0;
    }

    /// The first answer, then one after each change or timeout. Retries after any error but a
    /// rejection, which the caller must act on before it calls again.
    pub(super) async fn next<T: DeserializeOwned>(&mut self) -> Result<T, Rejected> {
        loop {
            self.back_off().await;
            let response = self.read().await;
            let error = match response.and_then(|one| Ok((one.index(), one.json()?))) {
                Ok((index, value)) => {
                    (self.index, self.failures) = (index.unwrap_or_default(), 0);
                    if self.last_error.clear() {
                        tracing::info!("the agent answers again about {}", self.what);
                    }
                    return Ok(value);
                }
                Err(error) => error,
            };
            if let Some(line) = self.last_error.changed_to(&error) {
                tracing::warn!("cannot read {}, retrying: {line}", self.what);
            }
            // Another run of the agent may count anew.
            self.restart();
            self.failures = self.failures.saturating_add(1);
            if is_rejection(&error) {
                return Err(Rejected);
            }
        }
    }

    async fn read(&mut self) -> Result<Response, ClientError> {
        let Self { client, path, body, namespace, index, .. } = self;
        // Only the first attempt blocks: whether another token is accepted must be known at once.
        let index = Cell::new(*index);
        let response = client.send(|client| {
            let request = match &*body {
                None => client.get(path),
                Some(body) => client.post(path).json(body),
            };
            let request = request.instead("ns", namespace);
            match index.take() {
                0 => request,
                index => request
                    .query("index", index.to_string())
                    .query("wait", format!("{}s", WAIT.as_secs())),
            }
        });
        let away = |_| ClientError::Decode(format!("there was none within {PATIENCE:?}"));
        timeout(PATIENCE, response).await.map_err(away)?
    }

    async fn back_off(&self) {
        let Some(doublings) = self.failures.checked_sub(1) else { return };
        let pause = PAUSE.saturating_mul(1 << doublings.min(10)).min(LONGEST_PAUSE);
        // Not all proxies of a machine at the same moment.
        sleep(pause.mul_f64(0.5 + rand::random::<f64>() / 2.0)).await;
    }
}
