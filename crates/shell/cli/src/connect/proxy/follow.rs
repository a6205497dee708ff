//! An answer of the agent that is read again as soon as it changes, however long the agent is away.

use std::time::Duration;

use model::Str;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::client::{Client, ClientError, Response};

/// How long one read waits for a change.
const WAIT: Duration = Duration::from_secs(60);
/// After this an agent that still says nothing counts as away.
const PATIENCE: Duration = Duration::from_secs(90);
/// The first pause after a failure, which doubles with each further one.
const PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

/// What is read.
pub(super) struct Followed {
    client: Client,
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
}

impl Followed {
    /// `what` is the answer's name in the log.
    pub(super) fn new(
        client: Client,
        what: &'static str,
        path: String,
        body: Option<Value>,
    ) -> Self {
        Self { client, what, path, body, namespace: Str::default(), index: 0, failures: 0 }
    }

    /// The same in this namespace.
    pub(super) fn in_namespace(self, namespace: &Str) -> Self {
        Self { namespace: namespace.clone(), ..self }
    }

    /// The first answer, then each other one.
    pub(super) async fn next<T: DeserializeOwned>(&mut self) -> T {
        loop {
            let answer = self.read().await.and_then(|answer| {
                let index = answer.index().unwrap_or_default();
                if index == self.index && index != 0 {
                    Ok(None)
                } else {
                    answer.json().map(|value| Some((index, value)))
                }
            });
            match answer {
                Ok(news) => {
                    if std::mem::take(&mut self.failures) > 0 {
                        tracing::info!("the agent answers again about {}", self.what);
                    }
                    if let Some((index, value)) = news {
                        self.index = index;
                        return value;
                    }
                }
                Err(error) => self.pause(&error).await,
            }
        }
    }

    async fn read(&self) -> Result<Response, ClientError> {
        let request = match &self.body {
            None => self.client.get(&self.path),
            Some(body) => self.client.post(&self.path).json(body),
        };
        let request = request.instead("ns", &self.namespace);
        let request = match self.index {
            0 => request,
            index => request
                .query("index", index.to_string())
                .query("wait", format!("{}s", WAIT.as_secs())),
        };
        let away = |_| ClientError::Decode(format!("there was none within {PATIENCE:?}"));
        timeout(PATIENCE, request.send_ok()).await.map_err(away)?
    }

    async fn pause(&mut self, error: &ClientError) {
        if self.failures == 0 {
            tracing::warn!("cannot read {}, trying again and again: {error}", self.what);
        }
        // Another run of the agent may count anew.
        self.index = 0;
        let pause = PAUSE.saturating_mul(1 << self.failures.min(10)).min(LONGEST_PAUSE);
        self.failures = self.failures.saturating_add(1);
        // Not all proxies of a machine at the same moment.
        sleep(pause.mul_f64(0.5 + rand::random::<f64>() / 2.0)).await;
    }
}
