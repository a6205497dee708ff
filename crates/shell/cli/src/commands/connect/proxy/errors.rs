//! Deduplicates the errors of a repeated agent request, logging each once with a suggested fix.

use super::agent_client::is_auth_error;
use crate::client::{ApiErrorKind, ClientError};

/// The most recent error of a repeated request, used to suppress duplicate log lines.
#[derive(Debug, Default)]
pub(super) struct LastError(Option<String>);

impl LastError {
    /// Records an error and returns the line to log, or `None` if it is the same as the previous
    /// one.
    pub(super) fn record(&mut self, error: &ClientError) -> Option<String> {
        // Compare transport errors without the URL, which differs between requests.
        let cause = match error {
            ClientError::Transport { reason, .. } => reason.clone(),
            other => other.to_string(),
        };
        let is_new = self.0.as_ref() != Some(&cause);
        self.0 = Some(cause);
        is_new.then(|| format!("{error}; {}", suggested_fix(error)))
    }

    /// Clears the last error after a successful request. Returns `true` if there was one.
    pub(super) fn clear(&mut self) -> bool {
        self.0.take().is_some()
    }
}

fn suggested_fix(error: &ClientError) -> &'static str {
    match error {
        _ if error.api_error_kind() == Some(ApiErrorKind::MissingPermission) => {
            "grant that permission, or use a token from `consul acl token create \
             -service-identity SERVICE` with -token-file"
        }
        _ if is_auth_error(error) => {
            "the token is missing, deleted or expired: create one with `consul acl token create \
             -service-identity SERVICE` and put it in the -token-file, or restart the proxy with it"
        }
        ClientError::Status { code: 404, .. } => {
            "check that the proxy is registered with this agent, and that both run the same release"
        }
        ClientError::Status { .. } => "see the agent's log",
        _ => "check that the agent is running at -http-addr",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_each_distinct_error_once_with_remedy() {
        let status = |code, body: &str| ClientError::Status { code, body: body.to_owned() };
        let transport_error = |url: &str| ClientError::Transport {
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
