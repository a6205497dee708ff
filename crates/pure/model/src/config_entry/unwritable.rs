//! Entry kinds that Consul recognizes but that cannot be written in Community Edition.

use thiserror::Error;

/// A known kind that cannot be written. Displays as Consul's error message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum UnwritableKind {
    /// An API gateway's bindings, which only servers may write.
    #[error("Permission denied: only writeable by controller")]
    BoundApiGateway,
    /// Per-IP request rate limits. Enterprise only.
    #[error("invalid config entry kind: control-plane-request-limit")]
    ControlPlaneRequestLimit,
}

impl UnwritableKind {
    pub const ALL: [Self; 2] = [Self::BoundApiGateway, Self::ControlPlaneRequestLimit];

    /// Returns the value of `Kind`.
    pub const fn kind(self) -> &'static str {
        match self {
            Self::BoundApiGateway => "bound-api-gateway",
            Self::ControlPlaneRequestLimit => "control-plane-request-limit",
        }
    }

    /// Looks up an unwritable kind by name.
    pub fn from_kind(kind: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|unwritable| unwritable.kind() == kind)
    }
}
