//! Reads request bodies within size and time limits, and decodes JSON as Consul does: keys match in
//! any case or spelling, and unknown keys are rejected.

use std::{pin::pin, time::Duration};

use bytes::{Bytes, BytesMut};
use http::StatusCode;
use http_body_util::BodyExt;
use hyper::body::Body;
use model::free_form::{self, RESERVED_KEY, Unstorable};
use serde_json::Value;
use syntax::{
    decoder::{self, Fields, Problem, is_spelling_of},
    json_escapes::without_lone_surrogates,
    text::{self, EncodingError},
};

use crate::error::HttpError;

/// Maximum size of a JSON body, in bytes. Raft log entries have the same limit.
pub(crate) const MAX_JSON_BYTES: usize = 1 << 20;
/// Maximum number of bytes drained from an oversized body. A client that is still sending when the
/// connection closes would miss the response.
const MAX_DISCARD_BYTES: u64 = 16 << 20;
/// Maximum time spent draining the body of a rejected request.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a body that is buffered without an admission check (permission and memory
/// budget), in bytes.
const MAX_SMALL_BODY_BYTES: u64 = 64 << 10;
/// Base timeout for receiving a body. [`TIMEOUT_PER_MIB`] is added for each MiB of the body's size
/// limit.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(60);
const TIMEOUT_PER_MIB: Duration = Duration::from_secs(1);
/// Keys of free-text fields, in which invalid UTF-8 is tolerated.
const FREE_TEXT_KEYS: [&str; 2] = ["Output", "Notes"];

/// The outcome of reading a body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ReceivedBody {
    Complete(Bytes),
    /// The body or its `Content-Length` exceeds the limit.
    TooLarge {
        /// The greater of the declared and the received size, in bytes.
        size: u64,
        /// Maximum allowed body size, in bytes.
        limit: usize,
    },
}

/// Reads a body of at most `limit` bytes. A larger one is drained, up to [`MAX_DISCARD_BYTES`], so
/// that the client sees the error.
///
/// `admit` is awaited before more than [`MAX_SMALL_BODY_BYTES`] is buffered, and may reject the
/// request. Its permit is held until the body has arrived.
pub(crate) async fn receive<B, Permit>(
    mut body: B,
    limit: usize,
    admit: impl Future<Output = Result<Permit, HttpError>>,
) -> Result<ReceivedBody, HttpError>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: std::fmt::Display,
{
    let declared = body.size_hint().lower();
    if declared > MAX_DISCARD_BYTES.max(limit as u64) {
        return Ok(ReceivedBody::TooLarge { size: declared, limit });
    }
    let read_error = |error: B::Error| {
        HttpError::bad_request(format!("failed to read the request body: {error}"))
    };
    let read = async {
        let (mut bytes, mut size) = (BytesMut::new(), 0);
        let (mut admit, mut permit) = (pin!(admit), None);
        loop {
            if permit.is_none()
                && (MAX_SMALL_BODY_BYTES + 1..=limit as u64).contains(&declared.max(size))
            {
                match admit.as_mut().await {
                    Ok(granted) => permit = Some(granted),
                    Err(failure) => {
                        discard(&mut body).await;
                        return Err(failure);
                    }
                }
            }
            let Some(frame) = body.frame().await else { break };
            let Ok(data) = frame.map_err(read_error)?.into_data() else { continue };
            size += data.len() as u64;
            if declared.max(size) <= limit as u64 {
                bytes.extend_from_slice(&data);
                continue;
            }
            bytes = BytesMut::new();
            if size > MAX_DISCARD_BYTES.max(limit as u64) {
                break;
            }
        }
        let size = size.max(declared);
        if size > limit as u64 {
            return Ok(ReceivedBody::TooLarge { size, limit });
        }
        Ok(ReceivedBody::Complete(bytes.freeze()))
    };
    let mibs = u32::try_from(limit >> 20).unwrap_or(u32::MAX);
    let timeout = RECEIVE_TIMEOUT.saturating_add(TIMEOUT_PER_MIB.saturating_mul(mibs));
    tokio::time::timeout(timeout, read).await.unwrap_or_else(|_| {
        let text = format!("timed out reading the request body after {} s", timeout.as_secs());
        Err(HttpError::new(StatusCode::REQUEST_TIMEOUT, text))
    })
}

/// Drains the body of a rejected request, up to [`MAX_DISCARD_BYTES`], so that the client sees the
/// response.
pub(crate) async fn discard<B: Body<Data = Bytes> + Unpin>(body: &mut B) {
    if body.size_hint().lower() > MAX_DISCARD_BYTES {
        return;
    }
    let read = async {
        let mut size = 0;
        while size <= MAX_DISCARD_BYTES {
            let Some(Ok(frame)) = body.frame().await else { break };
            size += frame.data_ref().map_or(0, Bytes::len) as u64;
        }
    };
    let _ = tokio::time::timeout(DISCARD_TIMEOUT, read).await;
}

/// An invalid request body. Messages never include a value, which could be a token.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BodyError {
    #[error("EOF")]
    Empty,
    /// Invalid JSON; the message includes line and column.
    #[error("{0}")]
    Syntax(serde_json::Error),
    /// The body is not UTF-8.
    #[error("{0} at line {line} column {column}", line = .0.line, column = .0.column)]
    Encoding(EncodingError),
    #[error(transparent)]
    Unstorable(#[from] Unstorable),
    /// An unrecognized key.
    #[error("json: unknown field {key:?}{}", suggestion.map_or_else(String::new, |suggestion| format!("; did you mean {suggestion}?")))]
    UnknownField {
        /// The key as the client wrote it.
        key: String,
        /// A known key with a similar spelling.
        suggestion: Option<&'static str>,
    },
    /// A value of the wrong type, or a key given in two spellings.
    #[error("{0}")]
    Field(Problem),
}

impl From<Problem> for BodyError {
    fn from(problem: Problem) -> Self {
        match problem {
            Problem::UnknownKey { path, suggestion } => {
                let key = path.rsplit('.').next().unwrap_or(&path).to_owned();
                Self::UnknownField { key, suggestion }
            }
            other => Self::Field(other),
        }
    }
}

/// Parses a body as JSON.
pub(crate) fn parse(bytes: &[u8]) -> Result<Value, BodyError> {
    if bytes.iter().all(u8::is_ascii_whitespace) {
        return Err(BodyError::Empty);
    }
    if spells_reserved_key(bytes) {
        return Err(Unstorable::ReservedKey.into());
    }
    let value = serde_json::from_slice(bytes).or_else(|error| parse_lenient(bytes, error))?;
    free_form::check(&value)?;
    Ok(value)
}

/// Finds the unescaped [`RESERVED_KEY`] before the parser can interpret it.
fn spells_reserved_key(bytes: &[u8]) -> bool {
    if !bytes.contains(&b'$') {
        return false;
    }
    let (text, key) = (String::from_utf8_lossy(bytes), format!("\"{RESERVED_KEY}\""));
    text.split(key.as_str()).skip(1).any(|rest| rest.trim_start().starts_with(':'))
}

/// Retries parsing JSON that is not plain UTF-8: it has a BOM, is UTF-16, contains a lone
/// surrogate, or has free text in another encoding.
fn parse_lenient(bytes: &[u8], error: serde_json::Error) -> Result<Value, BodyError> {
    match text::decode(bytes.to_vec()) {
        Ok(text) => {
            serde_json::from_str(&without_lone_surrogates(&text)).map_err(BodyError::Syntax)
        }
        Err(cause) => {
            let text = String::from_utf8_lossy(bytes);
            let text = without_lone_surrogates(&text);
            let value = serde_json::from_str(&text).map_err(|_| BodyError::Syntax(error))?;
            if has_valid_encoding_outside_free_text(&value) {
                Ok(value)
            } else {
                Err(BodyError::Encoding(cause))
            }
        }
    }
}

/// Returns `true` if Unicode replacement characters occur only in free-text fields. Consul accepts
/// them anywhere. Proconsul tolerates them in text such as check output, but not in names, where
/// they would silently change the name.
fn has_valid_encoding_outside_free_text(value: &Value) -> bool {
    let is_free_text = |key: &str| FREE_TEXT_KEYS.iter().any(|name| is_spelling_of(key, name));
    match value {
        Value::String(text) => !text.contains('\u{fffd}'),
        Value::Array(items) => items.iter().all(has_valid_encoding_outside_free_text),
        Value::Object(object) => object.iter().all(|(key, value)| {
            !key.contains('\u{fffd}')
                && (is_free_text(key) || has_valid_encoding_outside_free_text(value))
        }),
        _ => true,
    }
}

/// Decodes a JSON object. Keys that `read` does not consume and values of the wrong type are
/// errors.
pub(crate) fn decode<T>(
    bytes: &[u8],
    read: impl FnOnce(&mut Fields<'_, '_>) -> T,
) -> Result<T, BodyError> {
    // `decode_json` may not call `parse`, which limits the depth.
    if bytes.iter().filter(|byte| matches!(**byte, b'{' | b'[')).count() > free_form::MAX_DEPTH {
        return Ok(decoder::decode(&parse(bytes)?, read)?);
    }
    decoder::decode_json(bytes, parse, read)
}

#[cfg(test)]
mod tests {
    use http_body_util::Full;
    use proptest::prelude::*;

    use super::*;

    fn decode_peer_name(body: &str) -> Result<String, String> {
        decode(body.as_bytes(), |fields| fields.text("PeerName").to_string())
            .map_err(|error| error.to_string())
    }

    /// Covers peering/T-28 in `tests/inventory/peering.md`.
    #[test]
    fn accepts_any_key_spelling_and_rejects_unknown_keys() {
        for body in [r#"{"PeerName":"a"}"#, r#"{"peername":"a"}"#, r#" {"peer_name":"a"}"#] {
            assert_eq!(decode_peer_name(body), Ok("a".to_owned()), "{body}");
        }
        assert_eq!(
            decode_peer_name(r#"{"Nope":1}"#),
            Err(r#"json: unknown field "Nope""#.to_owned())
        );
        let near = r#"json: unknown field "PeerNmae"; did you mean PeerName?"#;
        assert_eq!(decode_peer_name(r#"{"PeerNmae":1}"#), Err(near.to_owned()));
    }

    #[test]
    fn rejects_values_that_might_not_be_read_back() {
        let error = |body: &str| decode_peer_name(body).unwrap_err();
        for body in [
            r#"{"a": {"$serde_json::private::RawValue" : "1"}}"#,
            r#"{"a": 1, "\u0024serde_json::private::RawValue": 1}"#,
        ] {
            assert_eq!(error(body), Unstorable::ReservedKey.to_string());
        }
        let deep = ["[".repeat(119), "]".repeat(119)].concat();
        assert_eq!(error(&deep), Unstorable::TooDeep.to_string());
        assert!(parse(br#"{"a": "$serde_json::private::RawValue"}"#).is_ok());
    }

    #[test]
    fn syntax_errors_report_position() {
        assert_eq!(decode_peer_name(" \n"), Err("EOF".to_owned()));
        assert_eq!(
            decode_peer_name("not json"),
            Err("expected ident at line 1 column 2".to_owned())
        );
        assert!(
            decode_peer_name("{\n\"PeerName\": }").unwrap_err().ends_with("at line 2 column 13")
        );
    }

    #[test]
    fn decodes_or_reports_other_encodings() {
        let read = |body: &[u8]| {
            let read = |fields: &mut Fields<'_, '_>| (fields.text("Name"), fields.text("Notes"));
            decode(body, read).map_err(|error| error.to_string())
        };
        let utf16 = "{\"Name\":\"grün\"}".encode_utf16().flat_map(u16::to_le_bytes);
        assert_eq!(read(&utf16.collect::<Vec<u8>>()).unwrap().0, "grün".into());
        assert_eq!(read(b"\xef\xbb\xbf{\"Name\":\"a\"}").unwrap().0, "a".into());
        assert_eq!(read(b"{\"notes\":\"gr\xfcn\"}").unwrap().1, "gr\u{fffd}n".into());
        let error = read(b"{\"Name\":\"gr\xfcn\"}").unwrap_err();
        assert!(error.contains("Latin-1") && error.ends_with("line 1 column 12"), "{error}");
    }

    #[test]
    fn errors_do_not_echo_values() {
        let error = decode_peer_name(r#"{"PeerName": ["hunter2"], "X": "hunter2"}"#).unwrap_err();
        assert!(!error.contains("hunter2"), "{error}");
    }

    /// A body that never yields data.
    struct StalledBody;

    impl Body for StalledBody {
        type Data = Bytes;
        type Error = std::convert::Infallible;

        fn poll_frame(
            self: std::pin::Pin<&mut Self>,
            _: &mut std::task::Context<'_>,
        ) -> std::task::Poll<Option<Result<hyper::body::Frame<Bytes>, Self::Error>>> {
            std::task::Poll::Pending
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_body_times_out() {
        let failure = receive(StalledBody, 5, async { Ok(()) }).await.unwrap_err();
        assert_eq!(failure.status, StatusCode::REQUEST_TIMEOUT);
        assert_eq!(failure.text, "timed out reading the request body after 60 s");
    }

    #[tokio::test]
    async fn enforces_size_limit() {
        let whole = receive(Full::from("12345"), 5, async { Ok(()) }).await.unwrap();
        assert_eq!(whole, ReceivedBody::Complete(Bytes::from("12345")));
        let large = receive(Full::from("123456"), 5, async { Ok(()) }).await.unwrap();
        assert_eq!(large, ReceivedBody::TooLarge { size: 6, limit: 5 });
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let _ = decode(&bytes, |fields| fields.text("PeerName"));
        }
    }
}
