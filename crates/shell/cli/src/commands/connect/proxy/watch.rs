//! Watches an agent endpoint with blocking queries, retrying for as long as the agent is
//! unreachable.

use std::cell::Cell;
use std::time::Duration;

use model::Str;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::agent_client::{AgentClient, is_auth_error};
use super::errors::LastError;
use crate::client::{ClientError, Response};

/// The `wait` time of each blocking query.
const BLOCKING_WAIT: Duration = Duration::from_secs(60);
/// Time after which an unresponsive agent is considered unreachable.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(90);
/// Retry delay after the first failure. The delay doubles with each consecutive failure.
const INITIAL_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(10);

/// Error returned when the agent rejects the proxy's token.
#[derive(Debug)]
pub(super) struct TokenRejected;

/// State of a blocking-query watch on one agent endpoint.
pub(super) struct AgentWatch<'c> {
    client: AgentClient<'c>,
    resource: &'static str,
    path: String,
    /// Request body. If set, the endpoint is read with `POST` instead of `GET`.
    body: Option<Value>,
    /// Namespace of the service; empty to use the client's default.
    namespace: Str,
    /// Index of the last response.
    index: u64,
    /// Number of consecutive failures.
    failures: u32,
    last_error: LastError,
}

impl<'c> AgentWatch<'c> {
    /// Creates a watch. `resource` names the resource in log lines.
    pub(super) fn new(
        client: AgentClient<'c>,
        resource: &'static str,
        path: String,
        body: Option<Value>,
    ) -> Self {
        let (namespace, last_error) = Default::default();
        Self { client, resource, path, body, namespace, index: 0, failures: 0, last_error }
    }

    /// Sets the namespace to query.
    pub(super) fn in_namespace(self, namespace: &Str) -> Self {
        Self { namespace: namespace.clone(), ..self }
    }

    /// Makes the next read return without waiting for a change.
    pub(super) const fn reset_index(&mut self) {
        self.index = 0;
    }

    /// Returns the current value on the first call; later calls block until the value changes or
    /// the wait time elapses. Retries on any error except a token rejection, which the caller must
    /// handle before calling again.
    pub(super) async fn next<T: DeserializeOwned>(&mut self) -> Result<T, TokenRejected> {
        loop {
            self.back_off().await;
            let response = self.read().await;
            let error = match response.and_then(|response| Ok((response.index(), response.json()?)))
            {
                Ok((index, value)) => {
                    (self.index, self.failures) = (index.unwrap_or_default(), 0);
                    if self.last_error.clear() {
                        tracing::info!(
                            "reconnected to the agent; watching {} again",
                            self.resource
                        );
                    }
                    return Ok(value);
                }
                Err(error) => error,
            };
            if let Some(line) = self.last_error.record(&error) {
                tracing::warn!("failed to read {}; retrying: {line}", self.resource);
            }
            // Restart from index 0, because the agent may have restarted with lower indexes.
            self.reset_index();
            self.failures = self.failures.saturating_add(1);
            if is_auth_error(&error) {
                return Err(TokenRejected);
            }
        }
    }

    async fn read(&mut self) -> Result<Response, ClientError> {
        let Self { client, path, body, namespace, index, .. } = self;
        // Only the first attempt is a blocking query. A retry with a reloaded token must return
        // immediately.
        let index = Cell::new(*index);
        let response = client.send(|client| {
            let request = match &*body {
                None => client.get(path),
                Some(body) => client.post(path).json(body),
            };
            let request = request.override_query("ns", namespace);
            match index.take() {
                0 => request,
                index => request
                    .query("index", index.to_string())
                    .query("wait", format!("{}s", BLOCKING_WAIT.as_secs())),
            }
        });
        let timed_out =
            |_| ClientError::Decode(format!("request timed out after {REQUEST_TIMEOUT:?}"));
        timeout(REQUEST_TIMEOUT, response).await.map_err(timed_out)?
    }

    async fn back_off(&self) {
        let Some(doublings) = self.failures.checked_sub(1) else { return };
        let delay = INITIAL_BACKOFF.saturating_mul(1 << doublings.min(10)).min(MAX_BACKOFF);
        // Add jitter so that the proxies on one host do not retry in lockstep.
        sleep(delay.mul_f64(0.5 + rand::random::<f64>() / 2.0)).await;
    }
}
