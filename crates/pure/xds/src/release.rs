//! Envoy's releases, and the first one that has each feature that the renderer uses.

use std::fmt;

/// The major and minor number of an Envoy. The default stands for an unknown one, which is assumed
/// to have every feature, because Envoy keeps its v3 API compatible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release(pub u32, pub u32);

/// A feature that the oldest supported Envoy lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// RBAC's `matcher`, which can read all names of a certificate at once.
    RbacMatcher,
    /// Weights of clusters that need not add up to `total_weight`.
    ImpliedTotalWeight,
    LuaDefaultSource,
    HeaderAppendAction,
    /// Regular expressions that do not name their engine. 1.23 and 1.24 can crash on them.
    ImpliedRegexEngine,
    CertificateByServerName,
    /// `allowed_headers` of the `ext_authz` filter itself, instead of its HTTP service.
    FilterAllowedHeaders,
    JwtFailureStatus,
    /// The bootstrap's backoff for reconnecting to the agent.
    XdsBackoff,
    /// Discovery (ECDS) of network filters. Without it, no filter is discovered.
    DiscoveredFilters,
    UpstreamSpans,
    CallReports,
    HandshakeFailureAttribute,
    /// Relaying the bytes after a WebSocket request only once the application has accepted it.
    CheckedUpgrades,
    /// ECDSA certificates with P-384 or P-521 keys.
    LargeCurves,
    /// `ignore_http_11_upgrade`.
    IgnoredUpgrades,
}

impl Feature {
    pub const fn since(self) -> Release {
        match self {
            Self::RbacMatcher | Self::ImpliedTotalWeight | Self::LuaDefaultSource => Release(1, 23),
            Self::HeaderAppendAction => Release(1, 24),
            Self::ImpliedRegexEngine
            | Self::CertificateByServerName
            | Self::FilterAllowedHeaders => Release(1, 25),
            Self::JwtFailureStatus | Self::XdsBackoff => Release(1, 26),
            Self::DiscoveredFilters | Self::UpstreamSpans | Self::CallReports => Release(1, 28),
            Self::HandshakeFailureAttribute => Release(1, 29),
            Self::CheckedUpgrades => Release(1, 31),
            Self::LargeCurves => Release(1, 33),
            Self::IgnoredUpgrades => Release(1, 34),
        }
    }
}

impl Release {
    /// The oldest release that is served, which is the oldest that Consul 1.14 supports.
    pub const OLDEST: Self = Self(1, 21);

    /// Parses the start of a version such as `1.35.2-dev` or `v1.24`.
    pub fn parse(version: &str) -> Option<Self> {
        let mut numbers = version.trim_start_matches('v').split('.');
        Some(Self(numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
    }

    pub fn has(self, feature: Feature) -> bool {
        self >= feature.since()
    }
}

impl Default for Release {
    fn default() -> Self {
        Self(u32::MAX, 0)
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}
