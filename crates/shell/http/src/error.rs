//! HTTP errors, and the mapping from internal errors to status codes and messages.

use http::StatusCode;
use local_state::LocalError;
use server::RpcError;
use state::{AclApplyError, ApplyError, validation::ValidationError};
use syntax::filter::FilterError;

use crate::uri::{path::PathError, percent::EscapeError, query::QueryError};

/// An error response: a status and a plain-text message, which Consul's clients display verbatim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpError {
    /// A 4xx or 5xx status code.
    pub status: StatusCode,
    /// The error message. Must not contain a secret.
    pub text: String,
}

impl HttpError {
    pub(crate) fn new(status: StatusCode, text: impl Into<String>) -> Self {
        Self { status, text: text.into() }
    }

    /// Returns the error for a path in `http_config.block_endpoints`.
    pub(crate) fn blocked() -> Self {
        Self::new(StatusCode::FORBIDDEN, "Endpoint is blocked by agent configuration")
    }

    pub(crate) fn bad_request(text: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }

    pub(crate) fn not_found(text: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, text)
    }

    /// Returns the 503 error for long-running requests that are interrupted by shutdown.
    pub(crate) fn shutting_down() -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "the agent is shutting down")
    }

    /// Returns a 500 error. Consul also uses this status for some invalid parameters.
    pub(crate) fn internal(text: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, text)
    }

    /// Returns the 400 error for an undecodable body, with the endpoint's message prefix.
    pub(crate) fn decode_failed(prefix: &str, error: &impl std::fmt::Display) -> Self {
        Self::bad_request(format!("{prefix}{error}"))
    }

    /// Returns the 413 error for a body or value that exceeds the limit configured by `setting`.
    pub(crate) fn too_large(size: u64, limit: usize, setting: &str) -> Self {
        const DOCS_URL: &str = "https://developer.hashicorp.com/docs/agent/config/config-files";
        Self::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            format!(
                "Request body({size} bytes) too large, max size: {limit} bytes. See {DOCS_URL}#{setting}."
            ),
        )
    }
}

impl From<RpcError> for HttpError {
    fn from(error: RpcError) -> Self {
        let status = match &error {
            RpcError::TokenNotFound { .. }
            | RpcError::PermissionDenied(_)
            | RpcError::Rejected(ApplyError::Acl(
                AclApplyError::NotFound
                | AclApplyError::Bootstrapped(_)
                | AclApplyError::NotLoginToken
                | AclApplyError::NoPermissions,
            )) => StatusCode::FORBIDDEN,
            RpcError::RpcRateExceeded => StatusCode::TOO_MANY_REQUESTS,
            RpcError::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            // Consul returns 503 when it rate limits a write that only the leader can serve.
            RpcError::RateLimited(_) => StatusCode::SERVICE_UNAVAILABLE,
            // Consul returns 500 when a server rejects a request that passed HTTP validation.
            RpcError::NoLeader
            | RpcError::NoServers
            | RpcError::NotCached
            | RpcError::Rejected(_)
            | RpcError::InvalidRequest(_)
            | RpcError::NotLeader { .. }
            | RpcError::Conflict(_)
            | RpcError::Unavailable(_)
            | RpcError::OutcomeUnknown(_)
            | RpcError::PeerUnreachable(_)
            | RpcError::Internal(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, error.to_string())
    }
}

impl From<ValidationError> for HttpError {
    fn from(error: ValidationError) -> Self {
        RpcError::from(error).into()
    }
}

impl From<LocalError> for HttpError {
    fn from(error: LocalError) -> Self {
        let status = match &error {
            LocalError::Definition(_)
            | LocalError::Check(_)
            | LocalError::ReservedServiceId(_)
            | LocalError::PartitionMismatch { .. } => StatusCode::BAD_REQUEST,
            LocalError::CheckServiceNotFound(_)
            | LocalError::UnknownService(_)
            | LocalError::UnknownCheck(_) => StatusCode::NOT_FOUND,
            LocalError::ScriptsDisabled
            | LocalError::RemoteScriptsDisabled
            | LocalError::NoSidecarPort { .. }
            | LocalError::SidecarPortsDisabled
            | LocalError::NoTtl(_)
            | LocalError::Store(_)
            | LocalError::Stopping => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, error.to_string())
    }
}

impl From<FilterError> for HttpError {
    fn from(error: FilterError) -> Self {
        Self::internal(error.to_string())
    }
}

impl From<QueryError> for HttpError {
    fn from(error: QueryError) -> Self {
        Self::internal(error.to_string())
    }
}

impl From<EscapeError> for HttpError {
    fn from(error: EscapeError) -> Self {
        Self::bad_request(error.to_string())
    }
}

impl From<PathError> for HttpError {
    fn from(error: PathError) -> Self {
        Self::bad_request(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rpc_errors_map_to_consul_statuses() {
        let status = |error: RpcError| HttpError::from(error).status.as_u16();
        assert_eq!(status(RpcError::NoLeader), 500);
        assert_eq!(status(RpcError::InvalidRequest("x".into())), 500);
        assert_eq!(status(ApplyError::MarkedForDeletion.into()), 500);
        assert_eq!(status(RpcError::PermissionDenied("x".into())), 403);
        assert_eq!(status(RpcError::TokenNotFound { is_bootstrapped: true }), 403);
        assert_eq!(status(RpcError::TooLarge("x".into())), 413);
        assert_eq!(status(RpcError::RateLimited("x".into())), 503);
        assert_eq!(status(RpcError::Internal("x".into())), 500);
    }

    #[test]
    fn preserves_error_message() {
        assert_eq!(HttpError::from(RpcError::NoLeader).text, "No cluster leader");
        let rejected = HttpError::from(RpcError::from(ApplyError::IsDialer("a".into())));
        assert_eq!(
            rejected.text,
            "cannot create peering with name: \"a\"; there is already an established peering"
        );
    }
}
