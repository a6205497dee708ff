//! Why a request is not answered as asked, and the one table from errors to statuses and texts.

use agent::local::LocalError;
use http::StatusCode;
use server::RpcError;
use state::{AclRefusal, Refusal};
use syntax::filter::FilterError;

use crate::uri::{path::PathError, percent::EscapeError, query::QueryError};

/// An answer that is an error: a status and one text, which the official clients show as it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    /// 4xx or 5xx.
    pub(crate) status: StatusCode,
    /// What was wrong; never a secret.
    pub(crate) text: String,
}

impl Failure {
    /// An error with any status.
    pub(crate) fn new(status: StatusCode, text: impl Into<String>) -> Self {
        Self { status, text: text.into() }
    }

    /// 400: the request itself is wrong.
    pub(crate) fn bad_request(text: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }

    /// 404: what is asked for does not exist.
    pub(crate) fn not_found(text: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, text)
    }

    /// 503: the agent stops, and cuts what would take long.
    pub(crate) fn shutting_down() -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "the agent is shutting down")
    }

    /// 500. The official build also uses it for bad values of some parameters.
    pub(crate) fn internal(text: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, text)
    }

    /// A body that cannot be read, with the words that the endpoint puts before it.
    pub(crate) fn undecodable(prefix: &str, error: &impl std::fmt::Display) -> Self {
        Self::bad_request(format!("{prefix}{error}"))
    }

    /// 413: a body or a value has more bytes than a configured limit allows.
    pub(crate) fn too_large(size: u64, limit: usize, setting: &str) -> Self {
        const PAGE: &str = "https://developer.hashicorp.com/docs/agent/config/config-files";
        Self::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            format!(
                "Request body({size} bytes) too large, max size: {limit} bytes. See {PAGE}#{setting}."
            ),
        )
    }
}

impl From<RpcError> for Failure {
    fn from(error: RpcError) -> Self {
        let status = match &error {
            RpcError::TokenNotFound { .. }
            | RpcError::PermissionDenied(_)
            | RpcError::Rejected(Refusal::Acl(
                AclRefusal::NotFound
                | AclRefusal::Bootstrapped(_)
                | AclRefusal::NoLogin
                | AclRefusal::NoRights,
            )) => StatusCode::FORBIDDEN,
            RpcError::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            // The official build answers so when its rate limit stops writes that only the leader
            // can take.
            RpcError::RateLimited(_) => StatusCode::SERVICE_UNAVAILABLE,
            // The official build answers 500 when a server refuses what its HTTP layer has let
            // through.
            RpcError::NoLeader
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

impl From<LocalError> for Failure {
    fn from(error: LocalError) -> Self {
        let status = match &error {
            LocalError::Definition(_)
            | LocalError::Check(_)
            | LocalError::ReservedServiceId(_)
            | LocalError::OtherPartition { .. } => StatusCode::BAD_REQUEST,
            LocalError::CheckOfUnknownService(_)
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

impl From<FilterError> for Failure {
    fn from(error: FilterError) -> Self {
        Self::internal(error.to_string())
    }
}

impl From<QueryError> for Failure {
    fn from(error: QueryError) -> Self {
        Self::internal(error.to_string())
    }
}

impl From<EscapeError> for Failure {
    fn from(error: EscapeError) -> Self {
        Self::bad_request(error.to_string())
    }
}

impl From<PathError> for Failure {
    fn from(error: PathError) -> Self {
        Self::bad_request(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doors_have_the_official_statuses() {
        let status = |error: RpcError| Failure::from(error).status.as_u16();
        assert_eq!(status(RpcError::NoLeader), 500);
        assert_eq!(status(RpcError::InvalidRequest("x".into())), 500);
        assert_eq!(status(Refusal::MarkedForDeletion.into()), 500);
        assert_eq!(status(RpcError::PermissionDenied("x".into())), 403);
        assert_eq!(status(RpcError::TokenNotFound { is_bootstrapped: true }), 403);
        assert_eq!(status(RpcError::TooLarge("x".into())), 413);
        assert_eq!(status(RpcError::RateLimited("x".into())), 503);
        assert_eq!(status(RpcError::Internal("x".into())), 500);
    }

    #[test]
    fn the_text_is_the_errors_own() {
        assert_eq!(Failure::from(RpcError::NoLeader).text, "No cluster leader");
        let refused = Failure::from(RpcError::from(Refusal::IsDialer("a".into())));
        assert_eq!(
            refused.text,
            "cannot create peering with name: \"a\"; there is already an established peering"
        );
    }
}
