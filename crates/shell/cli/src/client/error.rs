//! Errors of the HTTP client. No message contains a token or password.

/// A failure to build or send a request, or an unexpected response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ClientError {
    /// The address has a scheme other than `http`, `https` or `unix`.
    #[error("Unknown protocol scheme: {0}")]
    UnknownScheme(String),
    /// The address contains credentials, which would leak into messages.
    #[error(
        "the address must not contain a user or password; set CONSUL_HTTP_AUTH=user:password instead"
    )]
    CredentialsInAddress,
    #[error(
        "invalid address {0:?}; use host:port, http://host:port, https://host:port or unix:///path"
    )]
    BadAddress(String),
    /// The address is a bare port, which would be mistaken for a host name.
    #[error("{0} is only a port; use host:port, such as 127.0.0.1:{0}")]
    MissingHost(String),
    /// A boolean environment variable has an invalid value.
    #[error("the environment variable {name} is {value:?}; use true or false")]
    InvalidEnvVar { name: &'static str, value: String },
    #[error("Error loading token file {path} : open {path}: {reason}")]
    TokenFile { path: String, reason: String },
    /// A value is not valid in an HTTP header.
    #[error("the {0} contains characters that cannot be sent in an HTTP header")]
    BadHeader(&'static str),
    /// A certificate, key or trust store cannot be loaded.
    #[error("Error loading {what} {path}: {reason}")]
    TlsFile {
        /// Kind of file, such as `CA file`.
        what: &'static str,
        path: String,
        reason: String,
    },
    /// The TLS configuration is invalid.
    #[error("tls: {0}")]
    Tls(String),
    /// The connection failed or was interrupted.
    #[error("{method} \"{url}\": {reason}")]
    Transport {
        /// HTTP method as Go capitalizes it: `Get`, `Put`, …
        method: String,
        /// Full URL, including the query string.
        url: String,
        /// Cause of the failure, worded as in Go's `net` package where possible.
        reason: String,
    },
    /// The response status is not 200.
    #[error("Unexpected response code: {code} ({body})")]
    Status {
        code: u16,
        /// Response body, trimmed.
        body: String,
    },
    /// The response body is not the expected JSON.
    #[error("unexpected response from the agent: {0}")]
    Decode(String),
}

/// An error kind that the HTTP API reports only in the text of the response body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApiErrorKind<'a> {
    /// The legacy intentions API was used for a destination whose intentions are defined in a
    /// config entry.
    IntentionInConfigEntry,
    /// The name of an `exported-services` entry does not match the partition to which it was
    /// written.
    WrongExportsName { partition: &'a str },
    /// The request body has a field that the agent's version does not know.
    UnknownField,
    /// The peer rejected a peering token's secret, which was used or replaced.
    PeeringTokenRejected,
    /// A peering token was used in the cluster that generated it.
    PeeringWithItself,
}

impl ClientError {
    /// Classifies an error response by its body text, so that commands do not have to match on
    /// message strings.
    pub(crate) fn api_error_kind(&self) -> Option<ApiErrorKind<'_>> {
        let Self::Status { body, .. } = self else { return None };
        if body.contains("cannot use legacy intention API") {
            return Some(ApiErrorKind::IntentionInConfigEntry);
        }
        if body.contains("json: unknown field") {
            return Some(ApiErrorKind::UnknownField);
        }
        if body.starts_with("a new peering token must be generated") {
            return Some(ApiErrorKind::PeeringTokenRejected);
        }
        if body.contains(model::error_phrase::SAME_CLUSTER) {
            return Some(ApiErrorKind::PeeringWithItself);
        }
        let (_, rest) = body.split_once("exported-services Name must be \"")?;
        rest.split_once('"').map(|(partition, _)| ApiErrorKind::WrongExportsName { partition })
    }
}

/// Returns the root cause of a failed HTTP exchange.
pub(super) fn transport_reason(error: &hyper::Error) -> String {
    if error.is_incomplete_message() || error.is_closed() || error.is_canceled() {
        return "EOF".to_owned();
    }
    if error.is_parse() {
        return "the response is not HTTP; if the server uses TLS on this port, use https://"
            .to_owned();
    }
    let mut innermost: &dyn std::error::Error = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}
