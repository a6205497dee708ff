//! [`Reply`], the response type returned by handlers.

use std::{convert::Infallible, io};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, header::CONTENT_TYPE};
use http_body_util::{BodyExt, Either, Full, combinators::UnsyncBoxBody};
use serde::Serialize;
use server::{Encodings, Identity};

use crate::{
    error::HttpError,
    response::{
        cached::CacheStatus,
        json::{self, Layout},
        meta::{FILTERED_BY_ACLS, Meta, write_cache_status},
    },
};

/// Content type of JSON bodies.
const JSON: HeaderValue = HeaderValue::from_static("application/json");
/// Content type of snapshot archives, which are already compressed.
pub(crate) const ARCHIVE_CONTENT_TYPE: &str = "application/x-gzip";
/// Content type of profiles, which are already compressed.
pub(crate) const PROFILE_CONTENT_TYPE: &str = "application/octet-stream";
/// Content type of error messages and other human-readable text.
const UTF8_TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
/// The `X-Consul-Warning` header, which may appear multiple times.
const WARNING: HeaderName = HeaderName::from_static("x-consul-warning");
/// Initial capacity of the header map.
const HEADER_CAPACITY: usize = 12;
/// Headers that stop browsers from rendering untrusted content as a page.
const SANDBOX_HEADERS: [(HeaderName, &str); 2] = [
    (HeaderName::from_static("x-content-type-options"), "nosniff"),
    (HeaderName::from_static("content-security-policy"), "sandbox"),
];

/// A streaming body.
pub(crate) type Stream = UnsyncBoxBody<Bytes, Infallible>;
/// A streaming body that can fail. A failure aborts the response, so that the client cannot mistake
/// a truncated body for a complete one.
pub(crate) type Download = UnsyncBoxBody<Bytes, io::Error>;
/// A response body, either buffered or streaming.
pub type ReplyBody = Either<Full<Bytes>, Download>;

/// A handler's response.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// A body that is streamed instead of `body`, if set.
    pub(crate) stream: Option<Stream>,
    /// A body that is streamed instead of `body` and may fail partway through.
    pub(crate) download: Option<Download>,
    /// The cache entry that holds `body`, if any.
    pub(crate) cached: Option<CachedBody>,
}

/// The cache and key under which a response body is shared between identical requests.
#[derive(Debug)]
pub(crate) struct CachedBody {
    /// Cache of the serialized forms of the query result from which the body was produced.
    pub(crate) encodings: Encodings,
    /// The body's key in `encodings`.
    pub(crate) key: String,
}

/// Serializes a value as a response body.
pub(crate) fn serialize<T: Serialize + ?Sized>(
    value: &T,
    layout: Layout,
) -> Result<Vec<u8>, HttpError> {
    json::to_bytes(value, layout)
        .map_err(|error| HttpError::internal(format!("cannot serialize the response: {error}")))
}

impl Reply {
    fn new(status: StatusCode, body: impl Into<Bytes>) -> Self {
        Self {
            status,
            headers: HeaderMap::with_capacity(HEADER_CAPACITY),
            body: body.into(),
            stream: None,
            download: None,
            cached: None,
        }
    }

    /// Returns 200 with already serialized JSON.
    pub(crate) fn from_json_bytes(body: Bytes) -> Self {
        Self::new(StatusCode::OK, body).with_content_type(JSON)
    }

    /// Returns 200 with JSON that is cached with its query result.
    pub(crate) fn cached(body: Bytes, encodings: Encodings, key: String) -> Self {
        Self { cached: Some(CachedBody { encodings, key }), ..Self::from_json_bytes(body) }
    }

    /// Returns 200 with an empty body. The content type is still JSON, as in Consul.
    pub(crate) fn empty_ok() -> Self {
        Self::new(StatusCode::OK, Bytes::new()).with_content_type(JSON)
    }

    /// Returns a response with no body and no content type.
    pub(crate) fn from_status(status: StatusCode) -> Self {
        Self::new(status, Bytes::new())
    }

    /// Returns a 307 redirect, which unlike 301 preserves the method and body.
    pub(crate) fn redirect(location: &str) -> Self {
        Self::from_status(StatusCode::TEMPORARY_REDIRECT).with_header("location", location)
    }

    /// Returns 200 with human-readable text.
    pub(crate) fn text(text: impl Into<Bytes>) -> Self {
        Self::new(StatusCode::OK, text).with_content_type(UTF8_TEXT)
    }

    /// Returns 200 with `text/plain` and no charset.
    pub(crate) fn plain_text(text: String) -> Self {
        Self::new(StatusCode::OK, text).with_content_type(HeaderValue::from_static("text/plain"))
    }

    /// Returns 200 with streamed text, such as the log.
    pub(crate) fn stream(stream: Stream) -> Self {
        Self { stream: Some(stream), ..Self::text(Bytes::new()) }
    }

    /// Returns a 200 response with the given content type and body.
    pub(crate) fn from_content(content_type: &'static str, body: impl Into<Bytes>) -> Self {
        Self::new(StatusCode::OK, body).with_content_type(HeaderValue::from_static(content_type))
    }

    /// Returns a response proxied from another server. The content is untrusted, so sandbox headers
    /// prevent browsers from rendering it.
    pub(crate) fn proxied(status: StatusCode, headers: HeaderMap, stream: Stream) -> Self {
        let reply = Self { headers, stream: Some(stream), ..Self::from_status(status) };
        reply.with_sandbox_headers()
    }

    /// Returns 200 with a stream of server-sent events.
    pub(crate) fn event_stream(stream: Stream) -> Self {
        Self { stream: Some(stream), ..Self::from_content("text/event-stream", Bytes::new()) }
    }

    /// Returns 200 in the Prometheus text format.
    pub(crate) fn prometheus(text: String) -> Self {
        let kind = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
        Self::new(StatusCode::OK, text).with_content_type(kind)
    }

    /// Returns 200 with PEM certificates.
    pub(crate) fn pem(text: String) -> Self {
        let pem = HeaderValue::from_static("application/pem-certificate-chain");
        Self::new(StatusCode::OK, text).with_content_type(pem)
    }

    /// Returns 200 with a raw KV value, which is untrusted content.
    pub(crate) fn raw(bytes: Vec<u8>) -> Self {
        Self::new(StatusCode::OK, bytes)
            .with_content_type(HeaderValue::from_static("text/plain"))
            .with_sandbox_headers()
    }

    fn with_sandbox_headers(mut self) -> Self {
        for (name, value) in SANDBOX_HEADERS {
            self.headers.insert(name, HeaderValue::from_static(value));
        }
        self
    }

    pub(crate) fn with_status(mut self, status: StatusCode) -> Self {
        self.status = status;
        self
    }

    /// Adds the query metadata headers.
    pub(crate) fn with_meta(mut self, meta: &Meta) -> Self {
        meta.write_headers(&mut self.headers);
        self
    }

    /// Adds a warning header, which the CLI prints to stderr.
    pub(crate) fn with_warning(mut self, warning: &str) -> Self {
        if let Ok(value) = HeaderValue::from_bytes(warning.as_bytes()) {
            self.headers.append(WARNING, value);
        }
        self
    }

    /// Adds the cache status headers.
    pub(crate) fn with_cache_status(mut self, cached: CacheStatus) -> Self {
        write_cache_status(cached, &mut self.headers);
        self
    }

    /// Adds `X-Consul-Results-Filtered-By-ACLs` if rows were filtered. The header is never sent to
    /// callers without a token.
    pub(crate) fn with_acl_filter_header(
        mut self,
        identity: &Identity,
        filtered_by_acls: bool,
    ) -> Self {
        if filtered_by_acls && identity.token().is_some() {
            self.headers.insert(FILTERED_BY_ACLS, HeaderValue::from_static("true"));
        }
        self
    }

    /// Sets a header. An invalid header value is ignored.
    pub(crate) fn with_header(mut self, name: &'static str, value: &str) -> Self {
        if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
            self.headers.insert(HeaderName::from_static(name), value);
        }
        self
    }

    fn with_content_type(mut self, content_type: HeaderValue) -> Self {
        self.headers.insert(CONTENT_TYPE, content_type);
        self
    }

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

impl From<HttpError> for Reply {
    fn from(failure: HttpError) -> Self {
        Self::new(failure.status, failure.text).with_content_type(UTF8_TEXT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_content_types() {
        let kind = |reply: &Reply| {
            reply.headers.get(CONTENT_TYPE).map(|value| value.to_str().unwrap().to_owned())
        };
        let json = Reply::from_json_bytes(serialize(&[1], Layout::Compact).unwrap().into());
        assert_eq!(
            (&json.body[..], kind(&json).unwrap()),
            (&b"[1]"[..], "application/json".into())
        );
        assert_eq!(kind(&Reply::empty_ok()).unwrap(), "application/json");
        assert_eq!(kind(&Reply::from_status(StatusCode::NOT_FOUND)), None);
        let failure = Reply::from(HttpError::not_found("gone"));
        assert_eq!((failure.status.as_u16(), &failure.body[..]), (404, &b"gone"[..]));
        assert_eq!(kind(&failure).unwrap(), "text/plain; charset=utf-8");
        let raw = Reply::raw(vec![1, 2]);
        assert_eq!(
            (kind(&raw).unwrap(), &raw.headers["x-content-type-options"]),
            ("text/plain".into(), &HeaderValue::from_static("nosniff"))
        );
    }

    #[test]
    fn omits_invalid_header_value() {
        assert!(
            Reply::empty_ok()
                .with_header("x-consul-reason", "a\nb")
                .headers
                .get("x-consul-reason")
                .is_none()
        );
    }
}
