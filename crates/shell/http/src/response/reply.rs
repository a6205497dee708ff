//! What a handler answers: a status, headers, and a body with its type.

use std::{convert::Infallible, io};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, header::CONTENT_TYPE};
use http_body_util::{BodyExt, Either, Full, combinators::UnsyncBoxBody};
use serde::Serialize;
use server::{Encodings, Identity};

use crate::{
    error::Failure,
    response::{
        cached::Cached,
        json::{self, Layout},
        meta::{CUT, Meta, write_cached},
    },
};

/// Type of JSON bodies.
const JSON: HeaderValue = HeaderValue::from_static("application/json");
/// Type of archives, which are compressed already.
pub(crate) const ARCHIVE: &str = "application/x-gzip";
/// Type of profiles, which are compressed too.
pub(crate) const PROFILE: &str = "application/octet-stream";
/// Type of error texts.
const ERROR_TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
/// Name of the header for a warning. An answer may have several.
const WARNING: HeaderName = HeaderName::from_static("x-consul-warning");
/// How many headers an answer may have before it needs more room.
const HEADERS: usize = 12;
/// Headers that keep browsers from rendering what somebody else wrote as a page.
const NO_SNIFF: [(HeaderName, &str); 2] = [
    (HeaderName::from_static("x-content-type-options"), "nosniff"),
    (HeaderName::from_static("content-security-policy"), "sandbox"),
];

/// A body that is sent piece by piece.
pub(crate) type Stream = UnsyncBoxBody<Bytes, Infallible>;
/// A body that is sent piece by piece and may fail. Then the response is aborted, so that the
/// client does not take a part for the whole.
pub(crate) type Download = UnsyncBoxBody<Bytes, io::Error>;
/// The body of an answer: bytes, or a stream of them.
pub type ReplyBody = Either<Full<Bytes>, Download>;

/// An answer.
#[derive(Debug)]
pub(crate) struct Reply {
    /// Its status.
    pub(crate) status: StatusCode,
    /// Its headers, the body's type included.
    pub(crate) headers: HeaderMap,
    /// Its body.
    pub(crate) body: Bytes,
    /// Sent instead of `body`, piece by piece, if it is there.
    pub(crate) stream: Option<Stream>,
    /// Sent instead of `body`, if it is there.
    pub(crate) download: Option<Download>,
    /// Where the body is kept for the next reader, if it is.
    pub(crate) kept: Option<Kept>,
}

/// A body that was printed once for all who ask the same.
#[derive(Debug)]
pub(crate) struct Kept {
    /// The encodings of the result that the body was serialized from.
    pub(crate) encodings: Encodings,
    /// Its name among the forms of the answer.
    pub(crate) form: String,
}

/// A value as a body.
pub(crate) fn printed<T: Serialize + ?Sized>(
    value: &T,
    layout: Layout,
) -> Result<Vec<u8>, Failure> {
    json::to_bytes(value, layout)
        .map_err(|error| Failure::internal(format!("the answer cannot be printed: {error}")))
}

impl Reply {
    fn new(status: StatusCode, body: impl Into<Bytes>) -> Self {
        Self {
            status,
            headers: HeaderMap::with_capacity(HEADERS),
            body: body.into(),
            stream: None,
            download: None,
            kept: None,
        }
    }

    /// 200 with JSON that was printed before.
    pub(crate) fn encoded(body: Bytes) -> Self {
        Self::new(StatusCode::OK, body).typed(JSON)
    }

    /// 200 with JSON that is kept with the answer that it was printed from.
    pub(crate) fn kept(body: Bytes, encodings: Encodings, form: String) -> Self {
        Self { kept: Some(Kept { encodings, form }), ..Self::encoded(body) }
    }

    /// 200 without a body, for a request that was carried out. The type is JSON's all the same, as
    /// officially.
    pub(crate) fn done() -> Self {
        Self::new(StatusCode::OK, Bytes::new()).typed(JSON)
    }

    /// A status without a body and without a type.
    pub(crate) fn bare(status: StatusCode) -> Self {
        Self::new(status, Bytes::new())
    }

    /// 307: method and body are sent again to another address, unlike after a 301.
    pub(crate) fn moved(location: &str) -> Self {
        Self::bare(StatusCode::TEMPORARY_REDIRECT).with_header("location", location)
    }

    /// 200 with a text for people.
    pub(crate) fn text(text: impl Into<Bytes>) -> Self {
        Self::new(StatusCode::OK, text).typed(ERROR_TEXT)
    }

    /// 200 with a text for machines.
    pub(crate) fn plain(text: String) -> Self {
        Self::new(StatusCode::OK, text).typed(HeaderValue::from_static("text/plain"))
    }

    /// 200 with a text that has no end, such as the log.
    pub(crate) fn stream(stream: Stream) -> Self {
        Self { stream: Some(stream), ..Self::text(Bytes::new()) }
    }

    /// 200 with a body of this type.
    pub(crate) fn of_type(content_type: &'static str, body: impl Into<Bytes>) -> Self {
        Self::new(StatusCode::OK, body).typed(HeaderValue::from_static(content_type))
    }

    /// The answer of another server. It may hold anything, so that browsers do not render it.
    pub(crate) fn passed_on(status: StatusCode, headers: HeaderMap, stream: Stream) -> Self {
        let reply = Self { headers, stream: Some(stream), ..Self::bare(status) };
        reply.never_a_page()
    }

    /// 200 with events for a page that is open.
    pub(crate) fn events(stream: Stream) -> Self {
        Self { stream: Some(stream), ..Self::of_type("text/event-stream", Bytes::new()) }
    }

    /// 200 with a text that Prometheus reads.
    pub(crate) fn prometheus(text: String) -> Self {
        let kind = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
        Self::new(StatusCode::OK, text).typed(kind)
    }

    /// 200 with PEM certificates.
    pub(crate) fn pem(text: String) -> Self {
        let pem = HeaderValue::from_static("application/pem-certificate-chain");
        Self::new(StatusCode::OK, text).typed(pem)
    }

    /// 200 with the value of a key. Its bytes may be anything that a client wrote.
    pub(crate) fn raw(bytes: Vec<u8>) -> Self {
        Self::new(StatusCode::OK, bytes)
            .typed(HeaderValue::from_static("text/plain"))
            .never_a_page()
    }

    fn never_a_page(mut self) -> Self {
        for (name, value) in NO_SNIFF {
            self.headers.insert(name, HeaderValue::from_static(value));
        }
        self
    }

    /// The same answer with another status.
    pub(crate) fn with_status(mut self, status: StatusCode) -> Self {
        self.status = status;
        self
    }

    /// The same answer with the headers that describe its data.
    pub(crate) fn with_meta(mut self, meta: &Meta) -> Self {
        meta.write(&mut self.headers);
        self
    }

    /// The same answer with a warning for its reader; the `consul` command prints it on stderr.
    pub(crate) fn with_warning(mut self, warning: &str) -> Self {
        if let Ok(value) = HeaderValue::from_str(warning) {
            self.headers.append(WARNING, value);
        }
        self
    }

    /// The same answer with the headers that tell whether it came from the cache.
    pub(crate) fn with_cached(mut self, cached: Cached) -> Self {
        write_cached(cached, &mut self.headers);
        self
    }

    /// The same answer, which says whether rows were left out that `identity` may not see. Who sent
    /// no token is not told.
    pub(crate) fn cut_for(mut self, identity: &Identity, is_cut: bool) -> Self {
        if is_cut && identity.token().is_some() {
            self.headers.insert(CUT, HeaderValue::from_static("true"));
        }
        self
    }

    /// The same answer with one more header. A value that no header can carry is left out.
    pub(crate) fn with_header(mut self, name: &'static str, value: &str) -> Self {
        if let Ok(value) = HeaderValue::from_str(value) {
            self.headers.insert(HeaderName::from_static(name), value);
        }
        self
    }

    fn typed(mut self, content_type: HeaderValue) -> Self {
        self.headers.insert(CONTENT_TYPE, content_type);
        self
    }

    /// The answer as hyper sends it.
    pub(crate) fn into_response(self) -> Response<ReplyBody> {
        let fallible = |stream: Stream| stream.map_err(|never| match never {}).boxed_unsync();
        let body = match self.stream.map(fallible).or(self.download) {
            Some(stream) => Either::Right(stream),
            None => Either::Left(Full::new(self.body)),
        };
        let mut response = Response::new(body);
        *response.status_mut() = self.status;
        *response.headers_mut() = self.headers;
        response
    }
}

impl From<Failure> for Reply {
    fn from(failure: Failure) -> Self {
        Self::new(failure.status, failure.text).typed(ERROR_TEXT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_have_their_types() {
        let kind = |reply: &Reply| {
            reply.headers.get(CONTENT_TYPE).map(|value| value.to_str().unwrap().to_owned())
        };
        let json = Reply::encoded(printed(&[1], Layout::Compact).unwrap().into());
        assert_eq!(
            (&json.body[..], kind(&json).unwrap()),
            (&b"[1]"[..], "application/json".into())
        );
        assert_eq!(kind(&Reply::done()).unwrap(), "application/json");
        assert_eq!(kind(&Reply::bare(StatusCode::NOT_FOUND)), None);
        let failure = Reply::from(Failure::not_found("gone"));
        assert_eq!((failure.status.as_u16(), &failure.body[..]), (404, &b"gone"[..]));
        assert_eq!(kind(&failure).unwrap(), "text/plain; charset=utf-8");
        let raw = Reply::raw(vec![1, 2]);
        assert_eq!(
            (kind(&raw).unwrap(), &raw.headers["x-content-type-options"]),
            ("text/plain".into(), &HeaderValue::from_static("nosniff"))
        );
    }

    #[test]
    fn a_header_that_cannot_be_is_left_out() {
        assert!(
            Reply::done()
                .with_header("x-consul-reason", "a\nb")
                .headers
                .get("x-consul-reason")
                .is_none()
        );
    }
}
