//! Keeps the proxy registered with the agent while it runs.

use std::time::Duration;

use http::Method;
use mesh::HostPort;
use proxy::Counters;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::agent_client::AgentClient;
use crate::errors::{ApiError, LastError};
use crate::transport::{ApiRequest, Transport};

/// Interval between TTL check updates. The TTL is three intervals.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// The check's output is sent in a URL, whose length the agent limits.
const MAX_NOTE_CHARS: usize = 1_024;

/// The proxy's service registration.
#[derive(Debug)]
pub struct Registration {
    id: String,
    body: Value,
}

impl Registration {
    pub fn new(service: &str, id: &str, listen: &HostPort) -> Self {
        let name = format!("{service}-proxy");
        let id = if id.is_empty() { name.clone() } else { id.to_owned() };
        let body = json!({
            "Kind": "connect-proxy", "ID": id, "Name": name,
            "Address": listen.address, "Port": listen.port,
            "Proxy": {"DestinationServiceName": service},
            "Check": {
                "CheckID": check_id(&id), "Name": "Connect Proxy Alive",
                "TTL": format!("{}s", HEARTBEAT_INTERVAL.as_secs() * 3),
            },
        });
        Self { id, body }
    }

    /// Keeps the proxy registered with the agent and updates its TTL check. The check is critical
    /// while `suspended` is `true` or the public listener is closed, and its output lists the
    /// proxy's warnings. After any failure, the proxy is registered again. Never returns.
    pub async fn maintain(
        &self,
        mut client: AgentClient<'_>,
        mut suspended: watch::Receiver<bool>,
        counters: &Counters,
    ) {
        let mut is_registered = false;
        let mut last_error = LastError::default();
        loop {
            let status = counters.status();
            let (is_critical, note): (bool, String) = if *suspended.borrow_and_update() {
                (true, "The agent rejects the proxy's token; see the proxy's log".into())
            } else {
                let note = status.warnings.join("\n").chars().take(MAX_NOTE_CHARS).collect();
                (status.closed_listeners.iter().any(|name| name.starts_with("public_")), note)
            };
            let result = if is_registered {
                self.heartbeat(&mut client, is_critical, &note).await
            } else {
                self.register(&mut client, is_critical).await
            };
            match &result {
                Ok(()) => last_error = LastError::default(),
                Err(error) => {
                    if let Some(line) = last_error.record(error) {
                        tracing::warn!("failed to register the proxy; retrying: {line}");
                    }
                }
            }
            is_registered = result.is_ok();
            // Wait for the next heartbeat or a change in suspension. The channel cannot close,
            // because its sender outlives this loop.
            let _ = timeout(HEARTBEAT_INTERVAL, suspended.changed()).await;
        }
    }

    /// Deregisters the proxy.
    pub async fn deregister(&self, client: &dyn Transport) {
        let path = format!("/v1/agent/service/deregister/{}", self.id);
        if let Err(error) = client.send(&ApiRequest::new(Method::PUT, &path)).await {
            tracing::warn!("failed to deregister the proxy {:?}: {error}", self.id);
        }
    }

    async fn register(
        &self,
        client: &mut AgentClient<'_>,
        is_critical: bool,
    ) -> Result<(), ApiError> {
        let mut body = self.body.clone();
        body["Check"]["Status"] = json!(if is_critical { "critical" } else { "passing" });
        let request = ApiRequest::new(Method::PUT, "/v1/agent/service/register").json(&body);
        client.send(&request).await.map(drop)
    }

    async fn heartbeat(
        &self,
        client: &mut AgentClient<'_>,
        is_critical: bool,
        note: &str,
    ) -> Result<(), ApiError> {
        let action = if is_critical { "fail" } else { "pass" };
        let path = format!("/v1/agent/check/{action}/{}", check_id(&self.id));
        client.send(&ApiRequest::new(Method::PUT, &path).query("note", note)).await.map(drop)
    }
}

fn check_id(id: &str) -> String {
    format!("{id}-ttl")
}
