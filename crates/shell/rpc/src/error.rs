//! The ways in which a call fails, and their encoding in HTTP/2 headers.

use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};

/// The header of a rejection, and the trailer of a body that its sender could not finish.
const ERROR_HEADER: HeaderName = HeaderName::from_static("rpc-error");
const MAX_ERROR_CHARS: usize = 1024;

/// The failure of a call. The messages of `NotSent` and `Lost` name the server's address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// No handler saw the call, so it is always safe to retry.
    #[error("{0}")]
    NotSent(String),
    /// The call may or may not have taken effect.
    #[error("{0}")]
    Lost(String),
    #[error(transparent)]
    Rejected(#[from] Rejection),
}

/// A server's decision not to serve a call. Application errors belong in the response body.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Rejection {
    pub kind: RejectionKind,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectionKind {
    /// The server does not have the method, for example because it runs an older version.
    UnknownMethod,
    /// The caller's role does not permit the method.
    Forbidden,
    /// The request is malformed or incomplete.
    Invalid,
    TooLarge,
    /// The server cannot serve the call now. Another server or a later attempt may succeed.
    Unavailable,
    Internal,
}

/// The failure to read a body to its end.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    #[error("RPC message exceeds the limit of {limit} bytes")]
    TooLarge { limit: usize },
    #[error("too many large RPC requests are in transit; retry later")]
    Overloaded,
    #[error("the RPC request did not arrive in time; check the network to the server")]
    TimedOut,
    /// The sender's source failed, with this message.
    #[error("{0}")]
    Aborted(String),
    /// The connection failed or the other end cancelled the call.
    #[error("{0}")]
    Lost(String),
}

const STATUSES: [(RejectionKind, StatusCode); 5] = [
    (RejectionKind::UnknownMethod, StatusCode::NOT_FOUND),
    (RejectionKind::Forbidden, StatusCode::FORBIDDEN),
    (RejectionKind::Invalid, StatusCode::BAD_REQUEST),
    (RejectionKind::TooLarge, StatusCode::PAYLOAD_TOO_LARGE),
    (RejectionKind::Unavailable, StatusCode::SERVICE_UNAVAILABLE),
];

impl Rejection {
    pub fn new(kind: RejectionKind, message: impl ToString) -> Self {
        Self { kind, message: message.to_string() }
    }

    pub fn unknown_method(method: &str) -> Self {
        let message = format!("unknown RPC method {method:?}; upgrade the servers first");
        Self { kind: RejectionKind::UnknownMethod, message }
    }

    pub fn forbidden(message: impl ToString) -> Self {
        Self::new(RejectionKind::Forbidden, message)
    }

    pub fn invalid(message: impl ToString) -> Self {
        Self::new(RejectionKind::Invalid, message)
    }

    pub fn unavailable(message: impl ToString) -> Self {
        Self::new(RejectionKind::Unavailable, message)
    }

    pub fn internal(message: impl ToString) -> Self {
        Self::new(RejectionKind::Internal, message)
    }

    pub(crate) fn to_response(&self) -> Response<()> {
        let status = STATUSES.iter().find(|(kind, _)| *kind == self.kind);
        let mut response = Response::new(());
        *response.status_mut() = status.map_or(StatusCode::INTERNAL_SERVER_ERROR, |row| row.1);
        *response.headers_mut() = encode_message(&self.message);
        response
    }

    pub(crate) fn from_response(status: StatusCode, headers: &HeaderMap) -> Self {
        let kind = STATUSES.iter().find(|row| row.1 == status);
        Self {
            kind: kind.map_or(RejectionKind::Internal, |row| row.0),
            message: decode_message(headers),
        }
    }
}

impl From<BodyError> for Rejection {
    fn from(error: BodyError) -> Self {
        let kind = match error {
            BodyError::TooLarge { .. } => RejectionKind::TooLarge,
            BodyError::Overloaded | BodyError::TimedOut => RejectionKind::Unavailable,
            BodyError::Aborted(_) | BodyError::Lost(_) => RejectionKind::Invalid,
        };
        Self::new(kind, error)
    }
}

impl From<BodyError> for CallError {
    fn from(error: BodyError) -> Self {
        match error {
            // Not `Lost`, because a retry would transfer the same response again.
            BodyError::TooLarge { .. } => Self::Rejected(error.into()),
            _ => Self::Lost(error.to_string()),
        }
    }
}

/// Shortens text from the network to one line that is safe to log.
pub(crate) fn one_line(text: &str) -> String {
    let line = text.chars().take(MAX_ERROR_CHARS).map(|c| if c.is_control() { ' ' } else { c });
    line.collect::<String>().trim().to_owned()
}

pub(crate) fn encode_message(message: &str) -> HeaderMap {
    let value = HeaderValue::from_bytes(one_line(message).as_bytes());
    value.into_iter().map(|value| (ERROR_HEADER, value)).collect()
}

pub(crate) fn decode_message(headers: &HeaderMap) -> String {
    match headers.get(ERROR_HEADER) {
        Some(value) => one_line(&String::from_utf8_lossy(value.as_bytes())),
        None => "the RPC failed without a reason".to_owned(),
    }
}
