//! Follows the agent's stream of proxy configuration, reconnecting for as long as the agent is
//! unreachable.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use mesh::plan::{Message, StreamError, Update};
use proxy::Counters;
use serde_json::Value;
use throttle::{Backoff, jitter};
use tokio::time::{sleep, timeout};

use crate::agent_client::AgentClient;
use crate::errors::{ApiError, LastError};
use crate::transport::{ApiRequest, Lines};

/// Time after which a silent agent is considered unreachable.
const SILENCE_TIMEOUT: Duration = Message::HEARTBEAT_INTERVAL.saturating_mul(6);
/// Retry delays while the agent is down. A refused connection costs the agent nothing.
const RECONNECT_BACKOFF: Backoff = Backoff::from_millis(100, 500);
/// Retry delays while the agent responds with errors.
const ERROR_BACKOFF: Backoff = Backoff::from_millis(100, 5_000);

/// A response of the agent that the proxy must react to.
#[derive(Debug)]
pub(crate) enum Event {
    Update(Update),
    TokenRejected,
    NotRegistered,
}

pub(crate) struct ConfigWatch<'c> {
    client: AgentClient<'c>,
    path: String,
    /// Request body. If set, the stream is opened with `POST` instead of `GET`.
    body: Option<Value>,
    stream: Option<Box<dyn Lines>>,
    /// The random number that names the latest stream, and the number of updates read from it.
    position: (u64, u64),
    /// `true` if the token was accepted until the last stream ended.
    has_update: bool,
    /// Delay before the next attempt.
    backoff: Duration,
    last_error: LastError,
    counters: Arc<Counters>,
}

impl<'c> ConfigWatch<'c> {
    pub(crate) fn new(
        client: AgentClient<'c>,
        path: String,
        body: Option<Value>,
        counters: Arc<Counters>,
    ) -> Self {
        let (position, backoff, last_error) = Default::default();
        Self {
            client,
            path,
            body,
            stream: None,
            position,
            has_update: false,
            backoff,
            last_error,
            counters,
        }
    }

    pub(crate) const fn position(&self) -> (u64, u64) {
        self.position
    }

    /// Closes the stream, so that the next update is complete and proves that the token is valid.
    pub(crate) fn restart(&mut self) {
        self.stream = None;
    }

    /// Waits for the next event. Retries on all errors.
    pub(crate) async fn next(&mut self) -> Event {
        loop {
            let error = match self.read().await {
                Ok(Message::Heartbeat) => continue,
                Ok(Message::Update(update)) => {
                    (self.has_update, self.backoff) = (true, Duration::ZERO);
                    self.position.1 += 1;
                    if self.last_error.clear() {
                        tracing::info!("reconnected to the agent; following its configuration");
                    }
                    self.counters.set_config_error(None);
                    return Event::Update(update);
                }
                // The token may have been rotated, so the next request decides.
                Ok(Message::Error(StreamError::Denied(_) | StreamError::UnknownToken(_)))
                    if self.has_update =>
                {
                    (self.stream, self.has_update) = (None, false);
                    match self.open().await {
                        Ok(()) => continue,
                        Err(error) => {
                            self.record(&error);
                            return Event::TokenRejected;
                        }
                    }
                }
                Ok(Message::Error(StreamError::Denied(body) | StreamError::UnknownToken(body))) => {
                    ApiError::Status { code: 403, body }
                }
                Ok(Message::Error(StreamError::NotRegistered(body))) => {
                    ApiError::Status { code: 404, body }
                }
                Err(error) => error,
            };
            self.record(&error);
            match error {
                _ if error.is_auth_error() => return Event::TokenRejected,
                ApiError::Status { code: 404, .. } => return Event::NotRegistered,
                _ => {}
            }
        }
    }

    fn record(&mut self, error: &ApiError) {
        if let Some(line) = self.last_error.record(error) {
            tracing::warn!("failed to read the proxy's configuration; retrying: {line}");
            self.counters.set_config_error(Some(line));
        }
        let policy = match error {
            ApiError::Transport { .. } | ApiError::Status { code: 503, .. } => RECONNECT_BACKOFF,
            _ => ERROR_BACKOFF,
        };
        (self.stream, self.has_update) = (None, false);
        self.backoff = policy.after(self.backoff);
    }

    async fn read(&mut self) -> Result<Message, ApiError> {
        if self.stream.is_none() {
            // Add jitter so that the proxies on one host do not retry in lockstep.
            sleep(jitter(self.backoff, rand::random())).await;
            self.open().await?;
        }
        let line = match &mut self.stream {
            Some(stream) => timeout(SILENCE_TIMEOUT, stream.next_line(Message::MAX_BYTES)).await,
            None => Ok(Ok(None)),
        };
        let line = line.map_err(|_| self.interrupted("timed out"))??;
        let line = line.ok_or_else(|| self.interrupted("the agent closed the stream"))?;
        Message::decode(&line).map_err(|error| ApiError::Decode(error.to_string()))
    }

    async fn open(&mut self) -> Result<(), ApiError> {
        let key = rand::random::<u64>();
        self.position = (key, 0);
        let key = key.to_string();
        let request = match &self.body {
            None => ApiRequest::new(Method::GET, &self.path)
                .query("version", env!("CARGO_PKG_VERSION"))
                .query("stream", &key),
            Some(body) => ApiRequest::new(Method::POST, &self.path).json(body),
        };
        let opening = self.client.with_current_token(|client| client.open_stream(&request));
        let stream = timeout(SILENCE_TIMEOUT, opening).await;
        self.stream = Some(stream.map_err(|_| self.interrupted("timed out"))??);
        Ok(())
    }

    fn interrupted(&self, reason: &str) -> ApiError {
        let method = if self.body.is_some() { "Post" } else { "Get" }.to_owned();
        ApiError::Transport { method, url: self.path.clone(), reason: reason.to_owned() }
    }
}
