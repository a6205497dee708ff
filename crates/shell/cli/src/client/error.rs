//! What can go wrong between a command and the agent. No message holds a token or a password.

/// A request that could not be made, sent, or answered as expected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ClientError {
    /// The address begins with something other than `http://`, `https://` or `unix://`.
    #[error("Unknown protocol scheme: {0}")]
    UnknownScheme(String),
    /// The address has a user or a password in it, which would show up in messages.
    #[error(
        "the address must not contain a user or password; set CONSUL_HTTP_AUTH=user:password instead"
    )]
    CredentialsInAddress,
    /// The address is not of any known form.
    #[error(
        "{0:?} is not an address; use host:port, http://host:port, https://host:port or unix:///path"
    )]
    BadAddress(String),
    /// A port alone, which would be taken for a host.
    #[error("{0} is a port: write 127.0.0.1:{0}")]
    OnlyPort(String),
    /// An environment variable that is neither true nor false.
    #[error("the environment variable {name} is {value:?}; use true or false")]
    BadVariable {
        /// The variable.
        name: &'static str,
        /// What it is set to.
        value: String,
    },
    /// The token file cannot be read.
    #[error("Error loading token file {path} : open {path}: {reason}")]
    TokenFile {
        /// The file.
        path: String,
        /// Why.
        reason: String,
    },
    /// A value that cannot stand in an HTTP header.
    #[error("the {0} contains characters that cannot be sent in an HTTP header")]
    BadHeader(&'static str),
    /// A certificate, key or trust store that cannot be used.
    #[error("Error loading {what} {path}: {reason}")]
    TlsFile {
        /// What it should have been.
        what: &'static str,
        /// The file or directory.
        path: String,
        /// Why.
        reason: String,
    },
    /// TLS cannot be set up.
    #[error("tls: {0}")]
    Tls(String),
    /// No connection, or a broken one.
    #[error("{method} \"{url}\": {reason}")]
    Transport {
        /// `Get`, `Put`, …
        method: String,
        /// With the query string.
        url: String,
        /// In the words of Go's network stack where there are such.
        reason: String,
    },
    /// An answer other than 200.
    #[error("Unexpected response code: {code} ({body})")]
    Status {
        /// The status code.
        code: u16,
        /// The trimmed body.
        body: String,
    },
    /// An answer that is not the JSON it should be.
    #[error("the agent's answer is not what was expected: {0}")]
    Decode(String),
}

/// A cause that the HTTP API reports only in the text of an error response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApiErrorKind<'a> {
    /// The token is valid, but lacks a permission.
    MissingPermission,
    /// The legacy intention endpoint was used for a destination that a config entry defines.
    IntentionInConfigEntry,
    /// An `exported-services` entry is not named after the partition to which it was written.
    WrongExportsName { partition: &'a str },
}

impl ClientError {
    /// Classifies an error response. Commands match on the result, never on the body.
    pub(crate) fn api_error_kind(&self) -> Option<ApiErrorKind<'_>> {
        let Self::Status { body, .. } = self else { return None };
        if body.contains("lacks permission") {
            return Some(ApiErrorKind::MissingPermission);
        }
        if body.contains("cannot use legacy intention API") {
            return Some(ApiErrorKind::IntentionInConfigEntry);
        }
        let (_, rest) = body.split_once("exported-services Name must be \"")?;
        rest.split_once('"').map(|(partition, _)| ApiErrorKind::WrongExportsName { partition })
    }
}

/// Why an exchange broke, without the layers around it.
pub(super) fn broken(error: &hyper::Error) -> String {
    if error.is_incomplete_message() || error.is_closed() || error.is_canceled() {
        return "EOF".to_owned();
    }
    if error.is_parse() {
        return "the answer is no HTTP; if the server speaks TLS there, use https://".to_owned();
    }
    let mut innermost: &dyn std::error::Error = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}
