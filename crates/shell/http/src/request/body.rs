//! The body of a request: bounded, and read as the official decoder reads it: keys in any case and
//! spelling, unknown keys refused.

use std::{pin::pin, time::Duration};

use bytes::{Bytes, BytesMut};
use http::StatusCode;
use http_body_util::BodyExt;
use hyper::body::Body;
use serde_json::Value;
use syntax::{
    decoder::{self, Fields, Problem, is_spelling_of},
    json_escapes::without_lone_surrogates,
    text::{self, EncodingError},
};

use crate::error::Failure;

/// Largest JSON body, in bytes. No entry of the log may be larger, either.
pub(crate) const MAX_JSON: usize = 1 << 20;
/// Bytes that are read and thrown away from a body that is too large: a client that still sends
/// when the connection closes would not see the answer.
const DISCARDED: u64 = 16 << 20;
/// How long the body of a rejected request is read and thrown away.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a body that is read without further checks, in bytes.
const MAX_SMALL_BODY: u64 = 64 << 10;
/// How long a client may take to send its body, and for each MiB that it may have besides.
const PATIENCE: Duration = Duration::from_secs(60);
const FOR_EACH_MIB: Duration = Duration::from_secs(1);
/// Keys with text that programs wrote for people.
const REPORTS: [&str; 2] = ["Output", "Notes"];

/// What arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Received {
    /// The whole body.
    Whole(Bytes),
    /// The body was larger than the limit, or its header said so.
    TooLarge {
        /// Size in bytes: what the header said or what came, whichever is more.
        size: u64,
        /// The limit, in bytes.
        limit: usize,
    },
}

/// Reads a body of at most `limit` bytes. The rest of a larger one is read too, as far as
/// [`DISCARDED`] allows, so that the client sees the refusal.
///
/// `admit` is awaited before more than [`MAX_SMALL_BODY`] is kept. It may reject the request; what
/// it yields is held until the body has arrived.
pub(crate) async fn receive<B, Permit>(
    mut body: B,
    limit: usize,
    admit: impl Future<Output = Result<Permit, Failure>>,
) -> Result<Received, Failure>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: std::fmt::Display,
{
    let said = body.size_hint().lower();
    if said > DISCARDED.max(limit as u64) {
        return Ok(Received::TooLarge { size: said, limit });
    }
    let broken = |error: B::Error| {
        Failure::bad_request(format!("the request's body did not arrive whole: {error}"))
    };
    let read = async {
        let (mut bytes, mut size) = (BytesMut::new(), 0);
        let (mut admit, mut permit) = (pin!(admit), None);
        loop {
            if permit.is_none() && (MAX_SMALL_BODY + 1..=limit as u64).contains(&said.max(size)) {
                match admit.as_mut().await {
                    Ok(granted) => permit = Some(granted),
                    Err(failure) => {
                        discard(&mut body).await;
                        return Err(failure);
                    }
                }
            }
            let Some(frame) = body.frame().await else { break };
            let Ok(data) = frame.map_err(broken)?.into_data() else { continue };
            size += data.len() as u64;
            if said.max(size) <= limit as u64 {
                bytes.extend_from_slice(&data);
                continue;
            }
            bytes = BytesMut::new();
            if size > DISCARDED.max(limit as u64) {
                break;
            }
        }
        let size = size.max(said);
        if size > limit as u64 {
            return Ok(Received::TooLarge { size, limit });
        }
        Ok(Received::Whole(bytes.freeze()))
    };
    let mibs = u32::try_from(limit >> 20).unwrap_or(u32::MAX);
    let patience = PATIENCE.saturating_add(FOR_EACH_MIB.saturating_mul(mibs));
    tokio::time::timeout(patience, read).await.unwrap_or_else(|_| {
        let text = format!("the request's body did not arrive within {} s", patience.as_secs());
        Err(Failure::new(StatusCode::REQUEST_TIMEOUT, text))
    })
}

/// Throws away the rest of a rejected request's body, as far as [`DISCARDED`] allows, so that the
/// client sees the response.
pub(crate) async fn discard<B: Body<Data = Bytes> + Unpin>(body: &mut B) {
    if body.size_hint().lower() > DISCARDED {
        return;
    }
    let read = async {
        let mut size = 0;
        while size <= DISCARDED {
            let Some(Ok(frame)) = body.frame().await else { break };
            size += frame.data_ref().map_or(0, Bytes::len) as u64;
        }
    };
    let _ = tokio::time::timeout(DISCARD_TIMEOUT, read).await;
}

/// A body that is not what it should be. No text repeats a value: it may be a token.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BodyError {
    /// The body is empty.
    #[error("EOF")]
    Empty,
    /// The body is no JSON; the text names line and column.
    #[error("{0}")]
    Syntax(serde_json::Error),
    /// The body is in another encoding than UTF-8.
    #[error("{0} at line {line} column {column}", line = .0.line, column = .0.column)]
    Encoding(EncodingError),
    /// A key that means nothing here.
    #[error("json: unknown field {key:?}{}", meant.map_or_else(String::new, |meant| format!("; did you mean {meant}?")))]
    UnknownField {
        /// As it was written.
        key: String,
        /// The official name of a key that is spelled nearly so.
        meant: Option<&'static str>,
    },
    /// A value of the wrong kind, or a key in two spellings.
    #[error("{0}")]
    Field(Problem),
}

impl From<Problem> for BodyError {
    fn from(problem: Problem) -> Self {
        match problem {
            Problem::Unknown { path, meant } => {
                let key = path.rsplit('.').next().unwrap_or(&path).to_owned();
                Self::UnknownField { key, meant }
            }
            other => Self::Field(other),
        }
    }
}

/// The value of a JSON text.
pub(crate) fn parse(bytes: &[u8]) -> Result<Value, BodyError> {
    if bytes.iter().all(u8::is_ascii_whitespace) {
        return Err(BodyError::Empty);
    }
    serde_json::from_slice(bytes).or_else(|error| reread(bytes, error))
}

/// Reads a JSON text that is not plain UTF-8: one that Windows saved, one with half a surrogate
/// pair, or one with a report in another encoding.
fn reread(bytes: &[u8], error: serde_json::Error) -> Result<Value, BodyError> {
    match text::decode(bytes.to_vec()) {
        Ok(text) => {
            serde_json::from_str(&without_lone_surrogates(&text)).map_err(BodyError::Syntax)
        }
        Err(cause) => {
            let text = String::from_utf8_lossy(bytes);
            let text = without_lone_surrogates(&text);
            let value = serde_json::from_str(&text).map_err(|_| BodyError::Syntax(error))?;
            if has_whole_names(&value) { Ok(value) } else { Err(BodyError::Encoding(cause)) }
        }
    }
}

/// Whether letters are missing in reports at most. Official agents take any text with missing
/// letters; what a check has to say is worth having so, but a name would become another one.
fn has_whole_names(value: &Value) -> bool {
    let is_report = |key: &str| REPORTS.iter().any(|name| is_spelling_of(key, name));
    match value {
        Value::String(text) => !text.contains('\u{fffd}'),
        Value::Array(items) => items.iter().all(has_whole_names),
        Value::Object(object) => object.iter().all(|(key, value)| {
            !key.contains('\u{fffd}') && (is_report(key) || has_whole_names(value))
        }),
        _ => true,
    }
}

/// Reads the one object of a JSON text; every key that `read` does not take is an error, and so is
/// a value of another kind.
pub(crate) fn decode<T>(
    bytes: &[u8],
    read: impl FnOnce(&mut Fields<'_, '_>) -> T,
) -> Result<T, BodyError> {
    Ok(decoder::decode(&parse(bytes)?, read)?)
}

#[cfg(test)]
mod tests {
    use http_body_util::Full;
    use proptest::prelude::*;

    use super::*;

    fn name(body: &str) -> Result<String, String> {
        decode(body.as_bytes(), |fields| fields.text("PeerName").to_string())
            .map_err(|error| error.to_string())
    }

    /// peering/T-28
    #[test]
    fn keys_are_read_in_any_spelling_and_unknown_ones_refused() {
        for body in [r#"{"PeerName":"a"}"#, r#"{"peername":"a"}"#, r#" {"peer_name":"a"}"#] {
            assert_eq!(name(body), Ok("a".to_owned()), "{body}");
        }
        assert_eq!(name(r#"{"Nope":1}"#), Err(r#"json: unknown field "Nope""#.to_owned()));
        let near = r#"json: unknown field "PeerNmae"; did you mean PeerName?"#;
        assert_eq!(name(r#"{"PeerNmae":1}"#), Err(near.to_owned()));
    }

    #[test]
    fn what_is_no_json_is_named_with_its_place() {
        assert_eq!(name(" \n"), Err("EOF".to_owned()));
        assert_eq!(name("not json"), Err("expected ident at line 1 column 2".to_owned()));
        assert!(name("{\n\"PeerName\": }").unwrap_err().ends_with("at line 2 column 13"));
    }

    #[test]
    fn other_encodings_are_read_or_named() {
        let read = |body: &[u8]| {
            let read = |fields: &mut Fields<'_, '_>| (fields.text("Name"), fields.text("Notes"));
            decode(body, read).map_err(|error| error.to_string())
        };
        let utf16 = "{\"Name\":\"grün\"}".encode_utf16().flat_map(u16::to_le_bytes);
        assert_eq!(read(&utf16.collect::<Vec<u8>>()).unwrap().0, "grün".into());
        assert_eq!(read(b"\xef\xbb\xbf{\"Name\":\"a\"}").unwrap().0, "a".into());
        assert_eq!(read(b"{\"notes\":\"gr\xfcn\"}").unwrap().1, "gr\u{fffd}n".into());
        let refused = read(b"{\"Name\":\"gr\xfcn\"}").unwrap_err();
        assert!(refused.contains("Latin-1") && refused.ends_with("line 1 column 12"), "{refused}");
    }

    #[test]
    fn values_are_not_repeated() {
        let error = name(r#"{"PeerName": ["hunter2"], "X": "hunter2"}"#).unwrap_err();
        assert!(!error.contains("hunter2"), "{error}");
    }

    /// A body that never comes.
    struct Stalled;

    impl Body for Stalled {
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
    async fn a_body_that_does_not_come_is_given_up() {
        let failure = receive(Stalled, 5, async { Ok(()) }).await.unwrap_err();
        assert_eq!(failure.status, StatusCode::REQUEST_TIMEOUT);
        assert_eq!(failure.text, "the request's body did not arrive within 60 s");
    }

    #[tokio::test]
    async fn bodies_are_bounded() {
        let whole = receive(Full::from("12345"), 5, async { Ok(()) }).await.unwrap();
        assert_eq!(whole, Received::Whole(Bytes::from("12345")));
        let large = receive(Full::from("123456"), 5, async { Ok(()) }).await.unwrap();
        assert_eq!(large, Received::TooLarge { size: 6, limit: 5 });
    }

    proptest! {
        #[test]
        fn no_bytes_make_it_panic(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let _ = decode(&bytes, |fields| fields.text("PeerName"));
        }
    }
}
