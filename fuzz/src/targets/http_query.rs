//! Fuzzes HTTP query strings and headers (`http_api`). The input is a query string followed by one
//! header per line.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use http_api::parsers::{self, WaitTimeLimits};

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "index=1",
    "wait=10s",
    "stale",
    "consistent",
    "cached",
    "max_stale=1s",
    "leader",
    "dc=dc1",
    "ns=a",
    "partition=a",
    "token=t",
    "passing",
    "filter=",
    "near=_agent",
    "&",
    ";",
    "=",
    "+",
    "%26",
    "%",
    "\nX-Consul-Token: t",
    "\nAuthorization: Bearer t",
    "\nX-Consul-Partition: a",
    "\nX-Consul-Namespace: b",
    "\nCache-Control: max-age=30",
];

const WAIT_LIMITS: WaitTimeLimits =
    WaitTimeLimits { default: Duration::from_secs(300), max: Duration::from_secs(600) };

/// Checks that query parameters round-trip, and that a blocking query's wait time never exceeds the
/// maximum plus 1/16 for jitter.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some(text) = invariant::as_utf8(data) else { return };
    let mut lines = text.split('\n');
    let raw = lines.next().unwrap_or_default();
    let headers: HeaderMap = lines.filter_map(parse_header).collect();
    let pairs = match parsers::parse_query(raw) {
        Ok(pairs) => pairs,
        Err(error) => return invariant::assert_one_line(&error, data),
    };
    let encoded: Vec<String> = pairs
        .iter()
        .map(|(name, value)| {
            format!("{}={}", parsers::encode_query(name), parsers::encode_query(value))
        })
        .collect();
    assert_eq!(parsers::parse_query(&encoded.join("&")), Ok(pairs));
    match parsers::parse_options(raw, &headers, WAIT_LIMITS) {
        Ok(options) => {
            assert!(options.wait <= WAIT_LIMITS.max + WAIT_LIMITS.max / 16, "{options:?}");
            let names = [&options.partition, &options.namespace];
            let is_lowercase = |name: &String| name.to_lowercase() == *name;
            assert!(names.into_iter().flatten().all(is_lowercase), "{options:?}");
        }
        Err(error) => invariant::assert_one_line(&error, data),
    }
}

fn parse_header(line: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = line.split_once(':')?;
    Some((name.parse().ok()?, value.trim().parse().ok()?))
}
