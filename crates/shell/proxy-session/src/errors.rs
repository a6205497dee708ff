//! Errors of a session. Each error of a repeated request is logged once, with a suggested fix.

use std::io;

use model::error_phrase::names_missing_permission;

use tokio::task::JoinError;

/// An error that ends a session.
#[derive(Debug, thiserror::Error)]
pub enum SessionError {
    /// The settings of the agent client are invalid.
    #[error("Error connecting to Consul agent: {0}")]
    Client(String),
    #[error("Error starting the worker threads: {0}")]
    Workers(io::Error),
    #[error("The proxy failed: {0}")]
    Proxy(JoinError),
    #[error("The proxy's active process ended ({0}); start the proxy again")]
    Process(std::process::ExitStatus),
}

/// A failed request to the agent. No message contains a token.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    /// The connection failed or was interrupted.
    #[error("{method} \"{url}\": {reason}")]
    Transport { method: String, url: String, reason: String },
    #[error("Unexpected response code: {code} ({body})")]
    Status { code: u16, body: String },
    #[error("unexpected response from the agent: {0}")]
    Decode(String),
    /// The request cannot be sent.
    #[error("{0}")]
    InvalidRequest(String),
}

impl ApiError {
    /// Returns `true` if the agent rejected the proxy's credentials.
    pub const fn is_auth_error(&self) -> bool {
        matches!(self, Self::Status { code: 401 | 403, .. })
    }
}

/// The most recent error of a repeated request, used to suppress duplicate log lines.
#[derive(Debug, Default)]
pub(crate) struct LastError(Option<String>);

impl LastError {
    /// Records an error and returns the line to log, or `None` if it is the same as the previous
    /// one.
    pub(crate) fn record(&mut self, error: &ApiError) -> Option<String> {
        // Compare transport errors without the URL, which differs between requests.
        let cause = match error {
            ApiError::Transport { reason, .. } => reason.clone(),
            other => other.to_string(),
        };
        let is_new = self.0.as_ref() != Some(&cause);
        self.0 = Some(cause);
        is_new.then(|| format!("{error}; {}", suggested_fix(error)))
    }

    /// Clears the last error after a successful request. Returns `true` if there was one.
    pub(crate) fn clear(&mut self) -> bool {
        self.0.take().is_some()
    }
}

fn suggested_fix(error: &ApiError) -> &'static str {
    match error {
        // Only the text distinguishes a missing permission from an unknown token.
        ApiError::Status { body, .. } if names_missing_permission(body) => {
            "grant that permission, or use a token from `consul acl token create \
             -service-identity SERVICE` with -token-file"
        }
        _ if error.is_auth_error() => {
            "the token is missing, deleted or expired: create one with `consul acl token create \
             -service-identity SERVICE` and put it in the -token-file, or restart the proxy with it"
        }
        ApiError::Status { code: 404, .. } => {
            "check that the proxy is registered with this agent, and that both run the same release"
        }
        ApiError::Status { .. } => "see the agent's log",
        _ => "check that the agent is running at -http-addr",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_each_distinct_error_once_with_remedy() {
        let status = |code, body: &str| ApiError::Status { code, body: body.to_owned() };
        let transport_error = |url: &str| ApiError::Transport {
            method: "Get".to_owned(),
            url: url.to_owned(),
            reason: "connection refused".to_owned(),
        };
        let mut last = LastError::default();
        for (error, suggested_fix) in [
            (status(503, "the agent is shutting down"), Some("see the agent's log")),
            (transport_error("/plan?index=7"), Some("-http-addr")),
            (transport_error("/plan"), None),
            (status(403, "ACL not found"), Some("deleted or expired")),
            (status(403, "ACL not found"), None),
            (status(403, "token lacks permission 'service:write'"), Some("grant that permission")),
        ] {
            match (last.record(&error), suggested_fix) {
                (Some(line), Some(suggested_fix)) => {
                    assert!(
                        line.starts_with(&error.to_string()) && line.contains(suggested_fix),
                        "{line}"
                    );
                }
                (None, None) => {}
                other => panic!("{error}: {other:?}"),
            }
        }
        assert_eq!((last.clear(), last.clear()), (true, false));
    }
}
