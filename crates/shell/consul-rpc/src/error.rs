//! The error of a call. Its text is the only thing that Consul's agents can react to.

use http_api::HttpError;
use server::RpcError;
use state::validation::ValidationError;
use tonic::{Code, Status};

/// The text after which an agent retries a request that only the leader can serve.
const RETRY_LATER: &str =
    "rate limit exceeded for operation that can only be performed by the leader, try again later";

/// The message for the `Error` field of a response. It must not contain a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Error(pub(crate) String);

impl From<RpcError> for Error {
    fn from(error: RpcError) -> Self {
        let no_leader = RpcError::NoLeader.to_string();
        Self(match error {
            RpcError::NotLeader { .. } => no_leader,
            // Remove the text of `NoLeader`: an agent repeats a write after it, which could apply
            // the write twice.
            RpcError::OutcomeUnknown(text) => text.replace(&no_leader, "leadership lost"),
            RpcError::RateLimited(text) => format!("{RETRY_LATER}: {text}"),
            other => other.to_string(),
        })
    }
}

impl From<ValidationError> for Error {
    fn from(error: ValidationError) -> Self {
        RpcError::from(error).into()
    }
}

impl From<HttpError> for Error {
    fn from(error: HttpError) -> Self {
        Self(error.text)
    }
}

impl From<String> for Error {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl From<&str> for Error {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        Self::new(Code::Unknown, error.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unwritten_requests_get_the_text_that_agents_retry() {
        let is_retried = |error: RpcError| Error::from(error).0.contains("No cluster leader");
        assert!(is_retried(RpcError::NoLeader));
        assert!(is_retried(RpcError::NotLeader { leader: "192.0.2.1:8300".into() }));
        assert!(!is_retried(RpcError::OutcomeUnknown("No cluster leader".into())));
    }
}
