//! Gzip compression of large responses.

use std::io::{self, Write};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http::{
    HeaderMap, HeaderValue,
    header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE},
};

use crate::response::reply::{ARCHIVE_CONTENT_TYPE, CachedBody, PROFILE_CONTENT_TYPE, Reply};

/// Minimum body size for compression, in bytes. Smaller bodies fit in one packet anyway.
const MIN_COMPRESS_BYTES: usize = 1400;
/// Gzip compression level (1 to 9) for cached bodies, which are shared by many readers.
const CACHED_GZIP_LEVEL: u32 = 6;
const UNCACHED_GZIP_LEVEL: u32 = 4;

/// Returns `true` if `Accept-Encoding` allows gzip.
pub(crate) fn is_accepted(headers: &HeaderMap) -> bool {
    let values = headers.get_all(ACCEPT_ENCODING);
    // Fast path for the header that Go's HTTP client sends.
    if values.iter().any(|value| value == "gzip") {
        return true;
    }
    let values = values.iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|coding| {
        let (name, quality) = coding.split_once(';').unwrap_or((coding, ""));
        let is_disallowed = quality
            .trim()
            .strip_prefix("q=")
            .and_then(|quality| quality.trim().parse::<f32>().ok())
            .is_some_and(|quality| quality <= 0.0);
        name.trim().eq_ignore_ascii_case("gzip") && !is_disallowed
    })
}

/// Compresses the body if worthwhile. A cached body is compressed once for all readers.
pub(crate) fn compress(reply: &mut Reply) {
    if reply.stream.is_some()
        || reply.body.len() < MIN_COMPRESS_BYTES
        || reply.headers.contains_key(CONTENT_ENCODING)
        || reply
            .headers
            .get(CONTENT_TYPE)
            .is_some_and(|kind| kind == ARCHIVE_CONTENT_TYPE || kind == PROFILE_CONTENT_TYPE)
    {
        return;
    }
    let compressed = match &reply.cached {
        Some(CachedBody { encodings, key }) => {
            encodings.get_or_insert(&format!("gzip {key}"), || gzip(&reply.body, CACHED_GZIP_LEVEL))
        }
        None => gzip(&reply.body, UNCACHED_GZIP_LEVEL).map(Bytes::from),
    };
    // Compressing into memory is not expected to fail. On an error, the body is sent uncompressed.
    if let Ok(compressed) = compressed {
        reply.body = compressed;
        reply.headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
}

fn gzip(body: &[u8], level: u32) -> io::Result<Vec<u8>> {
    let capacity = body.len() / 4;
    let mut encoder = GzEncoder::new(Vec::with_capacity(capacity), Compression::new(level));
    encoder.write_all(body)?;
    encoder.finish()
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::GzDecoder;

    use super::*;

    fn accepts_gzip(value: &'static str) -> bool {
        let mut headers = HeaderMap::new();
        headers.insert(ACCEPT_ENCODING, HeaderValue::from_static(value));
        is_accepted(&headers)
    }

    #[test]
    fn parses_accept_encoding() {
        assert!(accepts_gzip("gzip") && accepts_gzip("deflate, GZIP;q=0.5"));
        assert!(
            !accepts_gzip("identity")
                && !accepts_gzip("gzip;q=0")
                && !is_accepted(&HeaderMap::new())
        );
    }

    #[test]
    fn compresses_only_large_bodies() {
        let mut small = Reply::text("a".repeat(MIN_COMPRESS_BYTES - 1));
        compress(&mut small);
        assert!(
            !small.headers.contains_key(CONTENT_ENCODING)
                && small.body.len() == MIN_COMPRESS_BYTES - 1
        );

        let text = "abc".repeat(1000);
        let mut large = Reply::text(text.clone());
        compress(&mut large);
        assert_eq!(large.headers[CONTENT_ENCODING], "gzip");
        let mut plain = String::new();
        GzDecoder::new(&large.body[..]).read_to_string(&mut plain).unwrap();
        assert_eq!(plain, text);
    }
}
