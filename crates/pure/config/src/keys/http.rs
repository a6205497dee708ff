//! HTTP API keys.

use crate::key::Kind::{Bool, Int, StringList, StringMap};
use crate::key::{Key, key};

pub(super) const KEYS: &[Key] = &[
    key("http_config.response_headers", StringMap, "Headers added to every HTTP response."),
    key(
        "http_config.allow_write_http_from",
        StringList,
        "Networks (CIDR) that are allowed to call write endpoints.",
    )
    .flags(&["allow-write-http-from"]),
    key(
        "http_config.block_endpoints",
        StringList,
        "Path prefixes of HTTP API endpoints to block. Blocked requests receive status 403.",
    ),
    key(
        "http_config.use_cache",
        Bool,
        "Enables agent caching for requests that use the `?cached` query parameter.",
    )
    .default("true"),
    key(
        "http_config.max_header_bytes",
        Int,
        "Maximum size of request headers, in bytes: from 8 KiB to 16 MiB, and 128 KiB by default.",
    ),
    key(
        "disable_http_unprintable_char_filter",
        Bool,
        "Allows unprintable characters in URL paths.",
    )
    .default("false")
    .unimplemented("unprintable characters in URL paths; rename the keys that have them"),
];
