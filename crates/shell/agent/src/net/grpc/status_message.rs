//! Makes the message of a gRPC status readable in Envoy's log.
//!
//! Envoy logs `grpc-message` without decoding it. Tonic escapes spaces and quotes, although gRPC
//! requires that only for `%` and for bytes that are not printable ASCII.

use http::{HeaderMap, HeaderValue, Response};
use http_body_util::BodyExt;
use hyper::body::Body as _;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode, percent_encode};
use tonic::body::Body;

const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

pub(super) fn unescape(mut response: Response<Body>) -> Response<Body> {
    unescape_header(response.headers_mut());
    if response.body().is_end_stream() {
        return response;
    }
    response.map(|body| {
        Body::new(body.map_frame(|mut frame| {
            if let Some(trailers) = frame.trailers_mut() {
                unescape_header(trailers);
            }
            frame
        }))
    })
}

fn unescape_header(headers: &mut HeaderMap) {
    let Some(value) = headers.get_mut("grpc-message") else { return };
    let message: Vec<u8> = percent_decode(value.as_bytes()).collect();
    // HTTP/2 forbids a space at either end of a value.
    let escaped = percent_encode(message.trim_ascii(), ESCAPED).to_string();
    if let Ok(readable) = HeaderValue::try_from(escaped) {
        *value = readable;
    }
}

#[cfg(test)]
mod tests {
    use tonic::Status;

    use super::*;

    #[test]
    fn escapes_only_what_grpc_requires() {
        let response = unescape(Status::not_found("no \"wéb\":\n5% of it ").into_http());
        assert_eq!(response.headers()["grpc-message"], "no \"w%C3%A9b\":%0A5%25 of it");
    }
}
