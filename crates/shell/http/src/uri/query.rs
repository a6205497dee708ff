//! Query string parsing into ordered name-value pairs. Names are case-sensitive.

use crate::uri::percent::{EscapeError, decode_query, decode_query_lossy};

/// A malformed query string.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum QueryError {
    /// A malformed percent-escape.
    #[error(transparent)]
    Escape(#[from] EscapeError),
    /// An unescaped `;`, which some parsers treat as a separator.
    #[error("invalid semicolon separator in the query string: encode it as %3B")]
    Semicolon,
}

/// Decoded query parameters. Must not be logged, because they may include a token.
#[derive(Clone, Default)]
pub(crate) struct Params(Vec<(String, String)>);

impl Params {
    /// Parses a query string without the leading `?`.
    pub(crate) fn parse(raw: &str) -> Result<Self, QueryError> {
        let mut pairs = Vec::new();
        for pair in raw.split('&').filter(|pair| !pair.is_empty()) {
            if pair.contains(';') {
                return Err(QueryError::Semicolon);
            }
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decode_query(name)?;
            // `?note=` carries check output, which may be in any encoding, so decode it lossily.
            let value =
                if name == "note" { decode_query_lossy(value) } else { decode_query(value) }?;
            pairs.push((name, value));
        }
        Ok(Self(pairs))
    }

    /// Replaces all parameters named in `old` with one pair.
    pub(crate) fn replace(mut self, old: &[&str], name: &str, value: &str) -> Self {
        self.0.retain(|(key, _)| !old.contains(&key.as_str()));
        self.0.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Returns all pairs in order.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Returns `true` if the parameter is present, with or without a value.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(key, _)| key == name)
    }

    /// Returns the first value of `name`, or `""` if absent.
    pub(crate) fn get(&self, name: &str) -> &str {
        let pair = self.0.iter().find(|(key, _)| key == name);
        pair.map(|(_, value)| value.as_str()).unwrap_or_default()
    }

    /// Returns the first value of `name`, or `None` if it is absent or empty.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        Some(self.get(name)).filter(|value| !value.is_empty())
    }

    /// Returns all values of `name` in order.
    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Returns the parameter names, sorted and deduplicated.
    pub(crate) fn names(&self) -> Vec<&str> {
        let mut names: Vec<&str> = self.0.iter().map(|(name, _)| name.as_str()).collect();
        names.sort_unstable();
        names.dedup();
        names
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn looks_up_parameters_by_name() {
        let params = Params::parse("passing&tag=a&tag=b+c&near=&x=1%262").unwrap();
        assert!(params.has("passing") && params.has("near") && !params.has("Passing"));
        assert_eq!(params.all("tag").collect::<Vec<_>>(), ["a", "b c"]);
        assert_eq!((params.get("tag"), params.get("x"), params.get("y")), ("a", "1&2", ""));
        assert_eq!((params.value("near"), params.value("tag")), (None, Some("a")));
        assert_eq!(params.names(), ["near", "passing", "tag", "x"]);
        assert_eq!(Params::parse("note=gr%fcn").unwrap().get("note"), "gr\u{fffd}n");
    }

    #[test]
    fn rejects_malformed_query_strings() {
        assert!(matches!(Params::parse("a=%zz"), Err(QueryError::Escape(_))));
        assert!(matches!(Params::parse("a=1;b=2"), Err(QueryError::Semicolon)));
    }

    proptest! {
        #[test]
        fn arbitrary_input_does_not_panic(text in ".*") {
            let _ = Params::parse(&text);
        }
    }
}
