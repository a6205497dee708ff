//! Static UI assets: style sheet, script and icon.

use bytes::Bytes;

use super::UiRequest;
use crate::response::{gzip, reply::Reply};

/// `Cache-Control` value for content-hashed asset names.
const CACHE_IMMUTABLE: &str = "public, max-age=31536000, immutable";

impl UiRequest {
    /// Returns the named asset, precompressed if the client accepts gzip.
    pub(super) fn asset_reply(&self, name: &str) -> Option<Reply> {
        let asset = ui::asset(name)?;
        let (body, encoding) = if gzip::is_accepted(&self.headers) {
            (&*asset.gzip, "gzip")
        } else {
            (asset.bytes, "identity")
        };
        let cache_control =
            if asset.matches_hashed_name(name) { CACHE_IMMUTABLE } else { "no-cache" };
        let reply = Reply::from_content(asset.content_type, Bytes::from_static(body))
            .with_header("cache-control", cache_control);
        Some(if encoding == "gzip" {
            reply.with_header("content-encoding", encoding)
        } else {
            reply
        })
    }
}
