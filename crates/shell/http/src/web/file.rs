//! Static UI assets: style sheet, script and icon.

use bytes::Bytes;

use super::Visit;
use crate::response::{gzip, reply::Reply};

/// `Cache-Control` value for content-hashed asset names.
const FOR_EVER: &str = "public, max-age=31536000, immutable";

impl Visit {
    /// Returns the named asset, precompressed if the client accepts gzip.
    pub(super) fn file(&self, name: &str) -> Option<Reply> {
        let asset = ui::asset(name)?;
        let (body, coding) = match gzip::is_accepted(&self.headers) {
            true => (&*asset.gzip, "gzip"),
            false => (asset.bytes, "identity"),
        };
        let lasts = if asset.is_named(name) { FOR_EVER } else { "no-cache" };
        let reply = Reply::of_type(asset.content_type, Bytes::from_static(body))
            .with_header("cache-control", lasts);
        Some(if coding == "gzip" { reply.with_header("content-encoding", coding) } else { reply })
    }
}
