//! The two sets of service, node and peer names with which the scenario was recorded. Set B is
//! derived from set A by whole-word substitution, longest match first.

/// Words of set A and their replacements in set B.
const WORD_REPLACEMENTS: [(&str, &str); 14] = [
    ("frontend-service", "web-shop"),
    ("backend-service", "orders"),
    ("cluster-ext", "afar"),
    ("alpha-node", "n0-east"),
    ("cluster-01", "east"),
    ("cluster-02", "west-2"),
    ("production", "staging"),
    ("frontend-1", "shop-7"),
    ("backend-1", "orders-x"),
    ("backend-2", "orders-y"),
    ("beta-node", "n0-west"),
    ("db-1", "ledger-1"),
    ("db", "ledger"),
    ("10m", "17m"),
];

/// Service tags of set A and their replacements in set B. The quotes are included so that the `v1`
/// in API paths is not replaced.
const TAG_REPLACEMENTS: [(&str, &str); 2] = [("\"v1\"", "\"blue\""), ("\"v2\"", "\"green\"")];

/// Service ports of set A and their replacements in set B.
const PORT_REPLACEMENTS: [(&str, &str); 5] =
    [("9001", "7311"), ("9002", "7312"), ("5432", "7401"), ("9100", "7500"), ("9191", "7591")];

/// A set of service, node and peer names with which the scenario was recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NameSet {
    /// Name set of the recording in `golden/1.22`.
    A,
    /// Name set of the recording in `golden/1.22-names-b`.
    B,
}

impl NameSet {
    /// Returns the name of the recording's directory.
    pub(crate) fn dir_name(self) -> &'static str {
        match self {
            Self::A => "1.22",
            Self::B => "1.22-names-b",
        }
    }

    /// Returns the base port of `cluster` in the recording. Each agent port is at a fixed offset
    /// from it.
    pub(crate) fn base_port(self, cluster: crate::step::Cluster) -> u16 {
        use crate::step::Cluster;
        match (self, cluster) {
            (Self::A, Cluster::Alpha) => 18_000,
            (Self::A, Cluster::Beta) => 28_000,
            (Self::B, Cluster::Alpha) => 19_000,
            (Self::B, Cluster::Beta) => 29_000,
        }
    }

    /// Translates `text` from set A to this set.
    pub(crate) fn translate(self, text: &str) -> String {
        match self {
            Self::A => text.to_owned(),
            Self::B => replace_words(
                text,
                TAG_REPLACEMENTS
                    .iter()
                    .chain(&WORD_REPLACEMENTS)
                    .chain(&PORT_REPLACEMENTS)
                    .copied(),
            ),
        }
    }

    /// Translates `text` from this set to set A.
    pub(crate) fn translate_back(self, text: &str) -> String {
        match self {
            Self::A => text.to_owned(),
            Self::B => {
                let pairs =
                    TAG_REPLACEMENTS.iter().chain(&WORD_REPLACEMENTS).chain(&PORT_REPLACEMENTS);
                replace_words(text, pairs.map(|&(set_a, set_b)| (set_b, set_a)))
            }
        }
    }
}

/// Replaces whole words, longest match first, without rescanning replacements.
fn replace_words<'a>(text: &str, pairs: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let mut pairs: Vec<_> = pairs.collect();
    pairs.sort_by_key(|(from, _)| std::cmp::Reverse(from.len()));
    let mut output = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let at_word_start = !output.ends_with(char::is_alphanumeric);
        let is_whole_word =
            |from: &str| at_word_start && !rest[from.len()..].starts_with(char::is_alphanumeric);
        match pairs.iter().find(|(from, _)| rest.starts_with(from) && is_whole_word(from)) {
            Some((from, to)) => {
                output.push_str(to);
                rest = &rest[from.len()..];
            }
            None => {
                output.push(first);
                rest = &rest[first.len_utf8()..];
            }
        }
    }
    output
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_longest_whole_word() {
        let a = r#"/v1/health/service/backend-service-sidecar-proxy?peer=cluster-01 "v1" db-1 dbx backend-1:9001"#;
        let b = r#"/v1/health/service/orders-sidecar-proxy?peer=east "blue" ledger-1 dbx orders-x:7311"#;
        assert_eq!(NameSet::B.translate(a), b);
        assert_eq!(NameSet::B.translate_back(b), a);
        assert_eq!(NameSet::A.translate(a), a);
        assert_eq!(NameSet::B.translate_back("n0-east"), "alpha-node");
    }
}
