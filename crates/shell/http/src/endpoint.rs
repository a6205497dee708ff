//! One row of the table of endpoints, and how a path finds its row.

use std::{collections::HashMap, future::Future, pin::Pin};

use http::Method;

use crate::{call::Call, error::Failure, response::reply::Reply};

/// The text about a path below `/v1/` that leads to nothing.
pub(crate) const UNKNOWN: &str = "Invalid URL path: not a recognized HTTP API endpoint\n";

/// A handler's work.
pub(crate) type Answering = Pin<Box<dyn Future<Output = Result<Reply, Failure>> + Send>>;

/// A path, what may be done there, and who does it.
pub(crate) struct Endpoint {
    /// Ends in `/` when it stands for everything below it.
    pub(crate) path: &'static str,
    /// In the order of the official `Allow` header.
    pub(crate) methods: &'static [&'static str],
    /// What it takes for a body.
    pub(crate) takes: Takes,
    /// Whether callers with an unknown token are answered too: what is here, everybody may know, or
    /// the endpoint finds out by itself who asks.
    pub(crate) is_open: bool,
    /// Answers a request.
    pub(crate) handler: fn(Call) -> Answering,
}

/// What the body of a request is, because that has limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Takes {
    /// One JSON object, or nothing.
    Object,
    /// The value of a key.
    Value,
    /// The operations of a transaction.
    Transaction,
    /// An archive of all that the cluster knows.
    Archive,
}

/// What a path leads to.
pub(crate) enum Found<'p> {
    /// An endpoint, and the part of the path after its own.
    Endpoint(&'static Endpoint, &'p str),
    /// The path of an endpoint that needs something after its last `/`, but got nothing.
    Slash(&'static str),
    /// No endpoint.
    Nothing,
}

/// A table of endpoints, by their paths.
pub(crate) struct Table {
    by_path: HashMap<&'static str, &'static Endpoint>,
    /// Length of the longest path.
    longest: usize,
}

impl Table {
    pub(crate) fn new(endpoints: &'static [Endpoint]) -> Self {
        Self {
            by_path: endpoints.iter().map(|endpoint| (endpoint.path, endpoint)).collect(),
            longest: endpoints.iter().map(|endpoint| endpoint.path.len()).max().unwrap_or(0),
        }
    }

    /// Finds the endpoint of a path: the one with exactly this path, or else the longest one above
    /// it.
    pub(crate) fn find<'p>(&self, path: &'p str) -> Found<'p> {
        if let Some(endpoint) = self.by_path.get(path) {
            return Found::Endpoint(endpoint, "");
        }
        // Below "/" itself there is nothing. Paths of strangers may have thousands of slashes.
        let ends = path.match_indices('/').map(|(at, _)| at + 1).skip_while(|end| *end == 1);
        let ends: Vec<usize> = ends.take_while(|end| *end <= self.longest).collect();
        for (above, rest) in ends.into_iter().rev().map(|end| path.split_at(end)) {
            if let Some(endpoint) = self.by_path.get(above) {
                return Found::Endpoint(endpoint, rest);
            }
        }
        let below = self.by_path.get(&*format!("{path}/")).filter(|_| !path.is_empty());
        below.map_or(Found::Nothing, |endpoint| Found::Slash(endpoint.path))
    }
}

impl Endpoint {
    /// Whether the method is one of the endpoint's.
    pub(crate) fn allows(&self, method: &Method) -> bool {
        self.methods.contains(&method.as_str())
    }

    /// The value of the `Allow` header.
    pub(crate) fn allow(&self) -> String {
        format!("OPTIONS,{}", self.methods.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routes::{ENDPOINTS, TABLE};

    fn found(path: &str) -> String {
        match TABLE.find(path) {
            Found::Endpoint(endpoint, rest) => format!("{} + {rest}", endpoint.path),
            Found::Slash(path) => format!("to {path}"),
            Found::Nothing => "nothing".to_owned(),
        }
    }

    #[test]
    fn the_longest_path_wins() {
        assert_eq!(found("/v1/peering/token"), "/v1/peering/token + ");
        assert_eq!(found("/v1/peering/tokens"), "/v1/peering/ + tokens");
        assert_eq!(found("/v1/peering/"), "/v1/peering/ + ");
        assert_eq!(found("/v1/kv//a/%2F"), "/v1/kv/ + /a/%2F");
        assert_eq!(found("/v1/config"), "/v1/config + ");
        assert_eq!(found("/v1/kv"), "to /v1/kv/");
        assert_eq!(found("/v1/nosuch"), "nothing");
        assert_eq!((found("/"), found("")), ("/ + ".to_owned(), "nothing".to_owned()));
    }

    #[test]
    fn every_path_stands_once_and_has_methods() {
        let mut paths: Vec<_> = ENDPOINTS.iter().map(|endpoint| endpoint.path).collect();
        paths.sort_unstable();
        let all = paths.len();
        paths.dedup();
        assert_eq!(paths.len(), all);
        assert!(ENDPOINTS.iter().all(|endpoint| !endpoint.methods.is_empty()));
    }

    #[test]
    fn allow_begins_with_options() {
        let Found::Endpoint(endpoint, _) = TABLE.find("/v1/peering/token") else { panic!() };
        assert_eq!(endpoint.allow(), "OPTIONS,POST");
        assert!(endpoint.allows(&Method::POST) && !endpoint.allows(&Method::GET));
    }
}
