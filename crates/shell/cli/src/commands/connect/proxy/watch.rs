//! Follows the agent's stream of proxy configuration, reconnecting for as long as the agent is
//! unreachable.

use std::sync::Arc;
use std::time::Duration;

use mesh::plan::{Message, StreamError, Update};
use proxy::Counters;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::agent_client::{AgentClient, is_auth_error};
use super::errors::LastError;
use crate::client::{ClientError, LineStream};

/// Time after which a silent agent is considered unreachable.
const SILENCE_TIMEOUT: Duration = Message::HEARTBEAT_INTERVAL.saturating_mul(6);
/// Retry delay after the first failure. The delay doubles with each consecutive failure.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
/// Maximum delay while the agent is down. A refused connection costs the agent nothing.
const MAX_RECONNECT_BACKOFF: Duration = Duration::from_millis(500);
/// Maximum delay while the agent responds with errors.
const MAX_BACKOFF: Duration = Duration::from_secs(5);

/// A response of the agent that the proxy must react to.
#[derive(Debug)]
pub(super) enum Event {
    Update(Update),
    TokenRejected,
    NotRegistered,
}

pub(super) struct ConfigWatch<'c> {
    client: AgentClient<'c>,
    path: String,
    /// Request body. If set, the stream is opened with `POST` instead of `GET`.
    body: Option<Value>,
    stream: Option<LineStream>,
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
    pub(super) fn new(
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

    pub(super) const fn position(&self) -> (u64, u64) {
        self.position
    }

    /// Closes the stream, so that the next update is complete and proves that the token is valid.
    pub(super) fn restart(&mut self) {
        self.stream = None;
    }

    /// Waits for the next event. Retries on all errors.
    pub(super) async fn next(&mut self) -> Event {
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
                    ClientError::Status { code: 403, body }
                }
                Ok(Message::Error(StreamError::NotRegistered(body))) => {
                    ClientError::Status { code: 404, body }
                }
                Err(error) => error,
            };
            self.record(&error);
            match error {
                _ if is_auth_error(&error) => return Event::TokenRejected,
                ClientError::Status { code: 404, .. } => return Event::NotRegistered,
                _ => {}
            }
        }
    }

    fn record(&mut self, error: &ClientError) {
        if let Some(line) = self.last_error.record(error) {
            tracing::warn!("failed to read the proxy's configuration; retrying: {line}");
            self.counters.set_config_error(Some(line));
        }
        let max = match error {
            ClientError::Transport { .. } | ClientError::Status { code: 503, .. } => {
                MAX_RECONNECT_BACKOFF
            }
            _ => MAX_BACKOFF,
        };
        (self.stream, self.has_update) = (None, false);
        self.backoff = (self.backoff * 2).clamp(INITIAL_BACKOFF, max);
    }

    async fn read(&mut self) -> Result<Message, ClientError> {
        if self.stream.is_none() {
            // Add jitter so that the proxies on one host do not retry in lockstep.
            sleep(self.backoff.mul_f64(0.5 + rand::random::<f64>() / 2.0)).await;
            self.open().await?;
        }
        let line = match &mut self.stream {
            Some(stream) => timeout(SILENCE_TIMEOUT, stream.next_whole(Message::MAX_BYTES)).await,
            None => Ok(Ok(None)),
        };
        let line = line.map_err(|_| self.interrupted("timed out"))??;
        let line = line.ok_or_else(|| self.interrupted("the agent closed the stream"))?;
        Message::decode(&line).map_err(|error| ClientError::Decode(error.to_string()))
    }

    async fn open(&mut self) -> Result<(), ClientError> {
        let key = rand::random::<u64>();
        self.position = (key, 0);
        let Self { client, path, body, .. } = self;
        let opening = client.with_current_token(async |client| {
            let request = match &*body {
                None => client
                    .get(path)
                    .query("version", env!("CARGO_PKG_VERSION"))
                    .query("stream", key.to_string()),
                Some(body) => client.post(path).json(body),
            };
            request.send_lines().await
        });
        let stream = timeout(SILENCE_TIMEOUT, opening).await;
        self.stream = Some(stream.map_err(|_| self.interrupted("timed out"))??);
        Ok(())
    }

    fn interrupted(&self, reason: &str) -> ClientError {
        let method = if self.body.is_some() { "Post" } else { "Get" }.to_owned();
        ClientError::Transport { method, url: self.path.clone(), reason: reason.to_owned() }
    }
}
