//! The HTTP request that a trace sends if the operator gives a path.

use std::{fmt, str::FromStr, time::Duration};

use mesh::HostPort;

use crate::{
    call::settings::{REWRITE_KEYS, Settings},
    report::{Code, Finding},
};

/// Maximum wait for the response's headers. It exceeds a route's default timeout.
pub const TIMEOUT: Duration = Duration::from_secs(16);
const MAX_PATH_BYTES: usize = 1_024;

/// An absolute path with an optional query, in the characters of RFC 3986.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestPath(String);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "path must start with / and have at most {MAX_PATH_BYTES} bytes; percent-encode spaces and \
     other special characters"
)]
pub struct InvalidPath;

impl FromStr for RequestPath {
    type Err = InvalidPath;

    fn from_str(text: &str) -> Result<Self, InvalidPath> {
        let is_allowed =
            |it: char| it.is_ascii_alphanumeric() || "-._~!$&'()*+,;=:@/?%".contains(it);
        let is_valid =
            text.starts_with('/') && text.len() <= MAX_PATH_BYTES && text.chars().all(is_allowed);
        is_valid.then(|| Self(text.to_owned())).ok_or(InvalidPath)
    }
}

impl RequestPath {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A request and its result. It holds nothing of the response but the status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exchange {
    pub path: RequestPath,
    pub address: HostPort,
    /// The status, or a description of what came instead.
    pub result: Result<u16, String>,
    pub elapsed: Duration,
}

impl Exchange {
    /// Returns `true` if the request got no response, or an error status that a proxy may have
    /// sent.
    pub(super) const fn has_failed(&self) -> bool {
        matches!(self.result, Err(_) | Ok(401 | 403 | 408 | 429 | 500..))
    }

    pub fn finding(&self, settings: &Settings) -> Finding {
        let summary = self.to_string();
        match self.result {
            Ok(..400) => Finding::new(Code::Request, summary),
            Ok(400..500) => Finding::new(Code::RequestRefused, summary)
                .evidence_lines(settings.find(REWRITE_KEYS)),
            Ok(_) | Err(_) => Finding::new(Code::RequestFailed, summary),
        }
    }
}

impl fmt::Display for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GET {} to {} got ", self.path.0, self.address)?;
        match &self.result {
            Ok(status) => write!(f, "status {status} in {:.1?}", self.elapsed),
            Err(result) => f.write_str(result),
        }
    }
}

pub fn not_sent(reason: &str) -> Finding {
    Finding::new(Code::RequestNotSent, format!("the request was not sent: {reason}"))
}
