//! Endpoint definitions and path lookup.

use std::{collections::HashMap, future::Future, pin::Pin};

use foldhash::fast::FixedState;
use http::Method;

use crate::{call::Call, error::HttpError, response::reply::Reply};

/// The 404 message for an unknown path under `/v1/`.
pub(crate) const UNKNOWN_ENDPOINT: &str = "Invalid URL path: not a recognized HTTP API endpoint\n";

/// The future returned by a handler.
pub(crate) type HandlerFuture = Pin<Box<dyn Future<Output = Result<Reply, HttpError>> + Send>>;

/// A route: its path, methods and handler.
pub(crate) struct Endpoint {
    /// The URL path. A trailing `/` makes it a prefix match.
    pub(crate) path: &'static str,
    /// The allowed methods, in the order of Consul's `Allow` header.
    pub(crate) methods: &'static [&'static str],
    pub(crate) body_type: BodyType,
    /// If `true`, the token is not validated before the handler runs, because the endpoint is
    /// public or authenticates the caller itself.
    pub(crate) skips_token_check: bool,
    pub(crate) handler: fn(Call) -> HandlerFuture,
}

/// The kind of request body, which determines its size limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BodyType {
    /// A single JSON object, or an empty body.
    Object,
    /// A KV value.
    Value,
    /// The operations of a transaction.
    Transaction,
    /// A snapshot archive.
    Archive,
}

/// The result of a path lookup.
pub(crate) enum RouteMatch<'p> {
    /// An endpoint and the path suffix after its prefix.
    Endpoint(&'static Endpoint, &'p str),
    /// The request path would match this prefix endpoint if it had a trailing `/`.
    MissingSlash(&'static str),
    NotFound,
}

/// Endpoints indexed by path.
pub(crate) struct RouteTable {
    /// Requests add no keys, so the hash needs no resistance to chosen collisions.
    by_path: HashMap<&'static str, &'static Endpoint, FixedState>,
    /// Length of the longest endpoint path, in bytes.
    max_path_len: usize,
}

impl RouteTable {
    pub(crate) fn new(endpoints: &'static [Endpoint]) -> Self {
        Self {
            by_path: endpoints.iter().map(|endpoint| (endpoint.path, endpoint)).collect(),
            max_path_len: endpoints.iter().map(|endpoint| endpoint.path.len()).max().unwrap_or(0),
        }
    }

    /// Finds the endpoint by exact match, or else by longest prefix.
    pub(crate) fn find<'p>(&self, path: &'p str) -> RouteMatch<'p> {
        if let Some(endpoint) = self.by_path.get(path) {
            return RouteMatch::Endpoint(endpoint, "");
        }
        // The root endpoint "/" never matches as a prefix. An untrusted path may have thousands of
        // slashes, so try only prefixes up to the length of the longest endpoint path.
        let ends = (2..=path.len().min(self.max_path_len)).rev();
        let ends = ends.filter(|end| path.as_bytes().get(end - 1) == Some(&b'/'));
        for (prefix, rest) in ends.map(|end| path.split_at(end)) {
            if let Some(endpoint) = self.by_path.get(prefix) {
                return RouteMatch::Endpoint(endpoint, rest);
            }
        }
        let with_slash = self.by_path.get(&*format!("{path}/")).filter(|_| !path.is_empty());
        with_slash.map_or(RouteMatch::NotFound, |endpoint| RouteMatch::MissingSlash(endpoint.path))
    }
}

impl Endpoint {
    pub(crate) fn allows(&self, method: &Method) -> bool {
        self.methods.contains(&method.as_str())
    }

    /// Returns the value of the `Allow` header.
    pub(crate) fn allow_header(&self) -> String {
        format!("OPTIONS,{}", self.methods.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routes::{ENDPOINTS, ROUTE_TABLE};

    fn lookup(path: &str) -> String {
        match ROUTE_TABLE.find(path) {
            RouteMatch::Endpoint(endpoint, rest) => format!("{} + {rest}", endpoint.path),
            RouteMatch::MissingSlash(path) => format!("to {path}"),
            RouteMatch::NotFound => "nothing".to_owned(),
        }
    }

    #[test]
    fn longest_prefix_wins() {
        assert_eq!(lookup("/v1/peering/token"), "/v1/peering/token + ");
        assert_eq!(lookup("/v1/peering/tokens"), "/v1/peering/ + tokens");
        assert_eq!(lookup("/v1/peering/"), "/v1/peering/ + ");
        assert_eq!(lookup("/v1/kv//a/%2F"), "/v1/kv/ + /a/%2F");
        let long_key = "é/".repeat(100);
        assert_eq!(lookup(&format!("/v1/kv/{long_key}")), format!("/v1/kv/ + {long_key}"));
        assert_eq!(lookup("/v1/config"), "/v1/config + ");
        assert_eq!(lookup("/v1/kv"), "to /v1/kv/");
        assert_eq!(lookup("/v1/nosuch"), "nothing");
        assert_eq!((lookup("/"), lookup("")), ("/ + ".to_owned(), "nothing".to_owned()));
    }

    #[test]
    fn paths_are_unique_and_have_methods() {
        let mut paths: Vec<_> = ENDPOINTS.iter().map(|endpoint| endpoint.path).collect();
        paths.sort_unstable();
        let count = paths.len();
        paths.dedup();
        assert_eq!(paths.len(), count);
        assert!(ENDPOINTS.iter().all(|endpoint| !endpoint.methods.is_empty()));
    }

    #[test]
    fn allow_header_starts_with_options() {
        let RouteMatch::Endpoint(endpoint, _) = ROUTE_TABLE.find("/v1/peering/token") else {
            panic!()
        };
        assert_eq!(endpoint.allow_header(), "OPTIONS,POST");
        assert!(endpoint.allows(&Method::POST) && !endpoint.allows(&Method::GET));
    }
}
