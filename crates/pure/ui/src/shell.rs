//! Agent settings and user identity shared by every page.

use model::Str;

const METRICS_SETTING: &str =
    r#"ui_config { metrics_provider = "prometheus" metrics_proxy { base_url = "URL" } }"#;

/// Per-request rendering settings: the serving agent's configuration and the user's identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shell {
    pub datacenter: Str,
    pub version: Str,
    /// The UI's base path (`ui_config.content_path`), with leading and trailing slashes.
    pub base: Str,
    /// Base URL of the HTTP API for `curl` commands, such as `http://127.0.0.1:8500`.
    pub address: Str,
    /// The state of `peering.enabled`.
    pub peering: FeatureState,
    /// `On` if the metrics proxy leads to Prometheus.
    pub metrics: FeatureState,
    /// Template of the URL of a service's dashboard, which starts with `http://` or `https://`.
    pub service_dashboard: Option<Str>,
    pub visitor: UserIdentity,
    /// Default policy for calls that match no intention.
    pub intention_policy: IntentionPolicy,
    /// The path prefixes of `http_config.block_endpoints`.
    pub blocked_endpoints: Vec<String>,
}

/// The agent's default intention policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IntentionPolicy {
    /// `true` if local callers are allowed.
    pub allows_local: bool,
    /// `true` if calls from peers are allowed by default, provided that the destination service is
    /// exported to them.
    pub allows_peers: bool,
}

/// The authentication state of the user who views a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UserIdentity {
    /// ACLs are disabled, so users are not identified.
    AclsDisabled,
    /// The request has no token.
    Anonymous,
    /// The request has a valid token.
    Authenticated {
        /// The token's description.
        name: Str,
        /// The token's accessor ID.
        accessor: Str,
    },
    /// The request's token was deleted or has expired. The page is rendered as it would be for an
    /// anonymous user.
    InvalidToken,
}

/// State of a feature that the operator can enable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FeatureState {
    On,
    Off {
        /// The configuration that would enable the feature, such as `peering { enabled = true }`.
        setting: Str,
    },
}

impl Shell {
    /// Creates a shell with default paths, peering enabled and ACLs disabled.
    pub fn new(datacenter: &str, version: &str) -> Self {
        Self {
            datacenter: datacenter.into(),
            version: version.into(),
            base: "/ui/".into(),
            address: "http://127.0.0.1:8500".into(),
            peering: FeatureState::On,
            metrics: FeatureState::Off { setting: METRICS_SETTING.into() },
            service_dashboard: None,
            visitor: UserIdentity::AclsDisabled,
            intention_policy: IntentionPolicy { allows_local: true, allows_peers: false },
            blocked_endpoints: Vec::new(),
        }
    }

    /// Returns the configuration that would enable peering, or `None` if it is enabled.
    pub(crate) fn peering_setting(&self) -> Option<&str> {
        match &self.peering {
            FeatureState::On => None,
            FeatureState::Off { setting } => Some(setting),
        }
    }
}
