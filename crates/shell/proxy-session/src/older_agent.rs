//! Keeps the proxy from serving unprotected at an agent of 0.6.0, which ignores `caller_header`.
//! Newer servers close those listeners themselves, but the proxy cannot tell them from older ones.
//! Named ports need no such check, because that agent rejects their registration.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use mesh::plan::Plan;
use mesh::planner::Protections;
use model::mesh::caller_header;
use serde_json::Value;
use tokio::time::Instant;

use crate::errors::ApiError;
use crate::transport::{ApiRequest, Transport};

/// Minimum time between two reads of the setting, which changes no plan of such an agent.
const READ_INTERVAL: Duration = Duration::from_secs(4);
const UPGRADE: &str = "upgrade the agent";
const UNREADABLE: &str = "cannot tell whether caller_header is set, which this agent ignores: \
    upgrade the agent, or give the token service:read on the proxy's own name";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HeaderSetting {
    Off,
    On,
    /// The token suffices for a proxy of 0.6.0, so its listeners stay open.
    Unreadable,
}

#[derive(Debug)]
pub(crate) struct OlderAgent {
    /// The path of the document with the proxy's `Config`, and the JSON pointer to that.
    source: (String, &'static str),
    /// The setting and the time of its read; `None` while the agent applies it itself.
    header: Option<(HeaderSetting, Instant)>,
}

impl OlderAgent {
    /// `proxy_id` is `None` for a proxy that is configured by flags.
    pub(crate) fn new(proxy_id: Option<&str>) -> Self {
        let source = match proxy_id {
            Some(id) => (format!("/v1/agent/service/{id}"), "/Proxy/Config"),
            None => ("/v1/config/proxy-defaults/global".to_owned(), "/Config"),
        };
        Self { source, header: None }
    }

    /// Records that the stream comes from an agent that applies the setting.
    pub(crate) const fn forget(&mut self) {
        self.header = None;
    }

    pub(crate) fn is_read_due(&self) -> bool {
        self.header.is_some_and(|(setting, read_at)| {
            setting != HeaderSetting::Unreadable && Instant::now() >= read_at + READ_INTERVAL
        })
    }

    /// Reads `caller_header` from an older agent. Returns `true` if it has changed.
    pub(crate) async fn read(&mut self, agent: &dyn Transport) -> Result<bool, ApiError> {
        let (path, pointer) = &self.source;
        let response = agent.send(&ApiRequest::new(Method::GET, path)).await;
        agent.close_idle_connection();
        let setting = match response {
            Ok(body) => {
                let document: Value = serde_json::from_slice(&body)
                    .map_err(|error| ApiError::Decode(error.to_string()))?;
                let config = document.pointer(pointer).and_then(Value::as_object);
                let is_off = config.is_none_or(|it| caller_header::is_requested(it) == Ok(false));
                if is_off { HeaderSetting::Off } else { HeaderSetting::On }
            }
            Err(ApiError::Status { code: 404, .. }) => HeaderSetting::Off,
            // A lost permission does not prove that the setting is gone.
            Err(error) if error.is_auth_error() && self.is_requested() => HeaderSetting::On,
            Err(error) if error.is_auth_error() => {
                tracing::warn!("{UNREADABLE}");
                HeaderSetting::Unreadable
            }
            Err(error) => return Err(error),
        };
        let previous = self.header.replace((setting, Instant::now()));
        Ok(previous.is_none_or(|(previous, _)| previous != setting))
    }

    /// Closes the listeners of an older agent's plan that it leaves unprotected.
    pub(crate) fn protect(&self, plan: &mut Arc<Plan>) {
        if self.is_requested() {
            let required = Protections { has_caller_header: true, ..Protections::default() };
            required.enforce(Arc::make_mut(plan), UPGRADE);
        }
    }

    fn is_requested(&self) -> bool {
        self.header.is_some_and(|(setting, _)| setting == HeaderSetting::On)
    }
}
