//! The error type for cluster requests.
//!
//! Each variant corresponds to a way in which the caller can react. The type is serializable, so
//! that a forwarding agent can decide whether to retry without parsing the message. HTTP and gRPC
//! each map the variants to status codes. Messages reach users unchanged, and Consul clients match
//! on some of them.

use std::fmt::Display;

use raft::{MembershipError, NotReady, ProposeError};
use serde::{Deserialize, Serialize};
use state::{ApplyError, validation::ValidationError};

/// The error returned when a request fails or its outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum RpcError {
    /// No leader became ready within `rpc_hold_timeout`. Retry later.
    #[error("No cluster leader")]
    NoLeader,
    /// This client agent knows of no live server. Retry later.
    #[error("No known Consul servers")]
    NoServers,
    /// A synchronous read on a client agent needs a result that must be fetched first.
    #[error("the result is not in this agent's cache yet; try again")]
    NotCached,
    /// This server is a follower. Retry at the leader.
    #[error("this server is not the leader; the leader is {leader}")]
    NotLeader {
        /// The leader's RPC address, `host:port`.
        leader: String,
    },
    /// The token is unknown or has expired. Retry with a different token.
    #[error("{}ACL not found", if *.is_bootstrapped { "" } else { NOT_BOOTSTRAPPED_PREFIX })]
    TokenNotFound {
        /// `false` until ACLs have been bootstrapped, that is, until the first management token
        /// exists.
        is_bootstrapped: bool,
    },
    /// The caller lacks a permission, or a peer or an auth method rejected its credentials.
    #[error("{0}")]
    PermissionDenied(String),
    /// The request is malformed, or is not supported by the current configuration.
    #[error("{0}")]
    InvalidRequest(String),
    /// The state store rejected the command and changed nothing.
    #[error(transparent)]
    Rejected(#[from] ApplyError),
    /// A concurrent write interfered. Read the current state before trying again.
    #[error("{0}")]
    Conflict(String),
    /// The request exceeds a size limit. Retry only with a smaller request.
    #[error("{0}")]
    TooLarge(String),
    /// The request was rejected by a rate limit or a full write queue. Retry with backoff.
    #[error("{0}")]
    RateLimited(String),
    /// This client agent has exceeded its `limits.rpc_rate`. Retry with backoff.
    #[error("RPC rate limit exceeded; the limits are limits.rpc_rate and limits.rpc_max_burst")]
    RpcRateExceeded,
    /// The server cannot serve the request yet, for example because its disk is full or its CA is
    /// not initialized. Retry later.
    #[error("{0}")]
    Unavailable(String),
    /// The write may or may not be committed. Only a retry with the same request ID is
    /// deduplicated.
    #[error("{0}")]
    OutcomeUnknown(String),
    /// No server of a peered cluster responded. The peer may still have seen the request and
    /// consumed its peering token.
    #[error("{0}")]
    PeerUnreachable(String),
    /// An internal error: a bug, or a local fault that requires operator intervention.
    #[error("{0}")]
    Internal(String),
}

const NOT_BOOTSTRAPPED_PREFIX: &str =
    "ACL system must be bootstrapped before making any requests that require authorization: ";

impl RpcError {
    /// Returns `true` if the request failed because of its token.
    pub const fn is_denial(&self) -> bool {
        matches!(self, Self::PermissionDenied(_) | Self::TokenNotFound { .. })
    }

    /// Returns `true` if the request was not committed and the cause is transient, so that it can
    /// be resent unchanged, even under a new request ID.
    pub const fn is_retry_safe(&self) -> bool {
        match self {
            Self::NoLeader
            | Self::NoServers
            | Self::NotCached
            | Self::NotLeader { .. }
            | Self::RateLimited(_)
            | Self::RpcRateExceeded
            | Self::Unavailable(_) => true,
            Self::TokenNotFound { .. }
            | Self::PermissionDenied(_)
            | Self::InvalidRequest(_)
            | Self::Rejected(_)
            | Self::Conflict(_)
            | Self::TooLarge(_)
            | Self::OutcomeUnknown(_)
            | Self::PeerUnreachable(_)
            | Self::Internal(_) => false,
        }
    }

    pub(crate) fn peering_disabled() -> Self {
        Self::InvalidRequest(
            "peering must be enabled to use this endpoint: set peering { enabled = true } in the server's configuration"
                .into(),
        )
    }

    pub(crate) fn internal(error: &dyn Display) -> Self {
        Self::Internal(error.to_string())
    }
}

/// Wraps a validation error in [`RpcError::InvalidRequest`].
pub(crate) fn invalid_request(error: impl Display) -> RpcError {
    RpcError::InvalidRequest(error.to_string())
}

impl From<ValidationError> for RpcError {
    fn from(error: ValidationError) -> Self {
        match error {
            ValidationError::Invalid(message) => Self::InvalidRequest(message),
            ValidationError::TooLarge(message) => Self::TooLarge(message),
        }
    }
}

impl From<ProposeError> for RpcError {
    fn from(error: ProposeError) -> Self {
        let message = error.to_string();
        match error {
            ProposeError::NotLeader { leader } => Self::NotLeader { leader },
            ProposeError::TooLarge { .. } => Self::TooLarge(message),
            ProposeError::Busy { .. } => Self::RateLimited(message),
            ProposeError::Failed { .. } | ProposeError::TooNew { .. } => Self::Unavailable(message),
            // The entry may already be in the Raft log, so the next leader could still commit it.
            ProposeError::NoLeader | ProposeError::Unconfirmed { .. } | ProposeError::Stopped => {
                Self::OutcomeUnknown(message)
            }
            ProposeError::Unreadable => Self::InvalidRequest(message),
            // Another attempt cannot resolve an evicted reply.
            ProposeError::ReplyEvicted | ProposeError::Encode(_) => Self::Internal(message),
        }
    }
}

impl From<NotReady> for RpcError {
    fn from(error: NotReady) -> Self {
        match error {
            NotReady::Failed { .. } => Self::Unavailable(error.to_string()),
            NotReady::NoLeader | NotReady::NotLeader { .. } | NotReady::Stopped => Self::NoLeader,
        }
    }
}

impl From<MembershipError> for RpcError {
    fn from(error: MembershipError) -> Self {
        let message = error.to_string();
        match error {
            MembershipError::NotReady(error) => error.into(),
            MembershipError::UnknownServer { .. } | MembershipError::Rejected(_) => {
                Self::InvalidRequest(message)
            }
            MembershipError::Unconfirmed => Self::OutcomeUnknown(message),
        }
    }
}

#[cfg(test)]
mod tests {
    use state::AclApplyError;

    use super::*;

    #[test]
    fn every_variant_survives_msgpack() {
        let message = || "message".to_owned();
        for error in [
            RpcError::NoLeader,
            RpcError::NotLeader { leader: "10.0.0.1:8300".into() },
            RpcError::TokenNotFound { is_bootstrapped: false },
            RpcError::PermissionDenied(message()),
            RpcError::InvalidRequest(message()),
            RpcError::Rejected(ApplyError::MarkedForDeletion),
            RpcError::Rejected(ApplyError::Acl(AclApplyError::Bootstrapped(7))),
            RpcError::Rejected(ApplyError::Txn(vec![model::TxnError::new(1, "message")])),
            RpcError::Conflict(message()),
            RpcError::TooLarge(message()),
            RpcError::RateLimited(message()),
            RpcError::Unavailable(message()),
            RpcError::OutcomeUnknown(message()),
            RpcError::PeerUnreachable(message()),
            RpcError::Internal(message()),
        ] {
            let bytes = rmp_serde::to_vec_named(&error).unwrap();
            assert_eq!(rmp_serde::from_slice::<RpcError>(&bytes).unwrap(), error);
        }
    }

    #[test]
    fn unknown_token_uses_consul_messages() {
        let message = |is_bootstrapped| RpcError::TokenNotFound { is_bootstrapped }.to_string();
        assert_eq!(message(true), "ACL not found");
        assert_eq!(
            message(false),
            "ACL system must be bootstrapped before making any requests that require authorization: ACL not found"
        );
    }

    #[test]
    fn propose_error_is_retry_safe_only_if_unwritten() {
        let reason = || "disk full".into();
        for (error, is_safe) in [
            (ProposeError::NotLeader { leader: "10.0.0.1:8300".into() }, true),
            (ProposeError::Busy { limit: 1 }, true),
            (ProposeError::Failed { reason: reason() }, true),
            (
                ProposeError::TooNew { command: "Txn", required: 2, current: 1, remedy: "".into() },
                true,
            ),
            (ProposeError::TooLarge { size: 2, limit: 1 }, false),
            (ProposeError::NoLeader, false),
            (ProposeError::Unconfirmed { reason: reason() }, false),
            (ProposeError::Stopped, false),
        ] {
            let message = error.to_string();
            let error = RpcError::from(error);
            assert_eq!((error.to_string(), error.is_retry_safe()), (message, is_safe));
        }
    }
}
