//! Agent-level context for rendering UI pages.

use http::{HeaderMap, Uri, header::HOST, uri::Authority};
use mesh::DefaultPolicy;
use ui::{FeatureState, IntentionPolicy, Shell, UserIdentity};

use super::UiRequest;
use crate::intention_policy;

/// Returns the request's host and port, if present and valid.
pub(super) fn request_host(uri: &Uri, headers: &HeaderMap) -> Option<String> {
    let from_header = || headers.get(HOST)?.to_str().ok()?.parse::<Authority>().ok();
    let authority = uri.authority().cloned().or_else(from_header)?;
    let port = authority.port().map_or_else(String::new, |port| format!(":{port}"));
    Some(format!("{}{port}", authority.host()))
}

impl UiRequest {
    pub(super) fn render_context(&self, visitor: UserIdentity) -> Shell {
        let peering = match self.api.agent().cluster().require_peering() {
            Ok(()) => FeatureState::On,
            Err(_) => FeatureState::Off { setting: "peering { enabled = true }".into() },
        };
        let host = self.host.as_deref().unwrap_or("127.0.0.1:8500");
        let address = format!("{}://{host}", self.api.views().scheme());
        let policy = intention_policy::effective_default(self.api.agent());
        let allows_peers = policy == DefaultPolicy::Explicit(true);
        let defaults = Shell::new(self.datacenter(), env!("CARGO_PKG_VERSION"));
        let config = self.api.agent().config();
        let has_metrics = config.ui.metrics_provider == "prometheus"
            && config.ui.metrics_proxy.base_url.is_some();
        let access = &self.api.agent().startup_config().http_access;
        Shell {
            blocked_endpoints: access.blocked_prefixes().to_vec(),
            metrics: if has_metrics { FeatureState::On } else { defaults.metrics.clone() },
            service_dashboard: config.ui.service_dashboard.as_deref().map(Into::into),
            intention_policy: IntentionPolicy { allows_local: policy.allows(), allows_peers },
            base: self.content_path().into(),
            address: address.into(),
            peering,
            visitor,
            ..defaults
        }
    }
}
