//! The full name of a service, as flags, findings and pages write it.

use std::fmt;

use syntax::sanitize::sanitize_name;

use crate::tenancy::{DEFAULT, QualifiedName, Tenancy};

/// `[peer:PEER/][NAMESPACE/]SERVICE`, or `PARTITION/NAMESPACE/SERVICE`.
///
/// An omitted part is empty. That differs from `default`, because the reader of a name fills in the
/// tenancy of its request or of the calling service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FullName<'a> {
    pub peer: &'a str,
    /// Not written for a peer's service, whose partition follows from the peering.
    pub partition: &'a str,
    pub namespace: &'a str,
    pub name: &'a str,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("\"{text}\" is not a service name; write {forms}", forms = FullName::FORMS)]
pub struct InvalidFullName {
    text: String,
}

impl<'a> FullName<'a> {
    pub const FORMS: &'static str =
        "[peer:PEER/][NAMESPACE/]SERVICE or PARTITION/NAMESPACE/SERVICE";

    pub fn new(peer: &'a str, tenancy: &'a Tenancy, name: &'a str) -> Self {
        Self { peer, partition: &tenancy.partition, namespace: &tenancy.namespace, name }
    }

    pub fn in_namespace(namespace: &'a str, name: &'a str) -> Self {
        Self { namespace, name, ..Self::default() }
    }

    /// Parses exactly the texts that `Display` writes.
    pub fn parse(text: &'a str) -> Result<Self, InvalidFullName> {
        let parsed = Self::parse_lenient(text)?;
        if parsed.to_string() == text { Ok(parsed) } else { Err(InvalidFullName::of(text)) }
    }

    /// Also accepts an empty partition or namespace, and a partition after a peer, as the
    /// intention API does.
    pub fn parse_lenient(text: &'a str) -> Result<Self, InvalidFullName> {
        let (peer, rest) = Self::split_peer(text);
        let mut parts = rest.rsplit('/');
        let [name, namespace, partition] = [(); 3].map(|()| parts.next().unwrap_or_default());
        // An empty peer name would select the local service.
        if peer == Some("") || name.is_empty() || parts.next().is_some() {
            return Err(InvalidFullName::of(text));
        }
        Ok(Self { peer: peer.unwrap_or_default(), partition, namespace, name })
    }

    /// Splits off the prefix `peer:PEER/`.
    pub fn split_peer(text: &str) -> (Option<&str>, &str) {
        let split = text.strip_prefix("peer:").and_then(|rest| rest.split_once('/'));
        split.map_or((None, text), |(peer, rest)| (Some(peer), rest))
    }

    /// Splits `[NAMESPACE/]SERVICE` in a list whose peer and partition are fixed. The list's own
    /// rules validate both parts.
    pub fn split_namespace(text: &'a str, omitted: &'a str) -> (&'a str, &'a str) {
        text.split_once('/').unwrap_or((omitted, text))
    }

    /// Fills in an omitted partition and namespace.
    #[must_use]
    pub fn or_tenancy(self, partition: &'a str, namespace: &'a str) -> Self {
        let or = |own: &'a str, other: &'a str| if own.is_empty() { other } else { own };
        let partition = or(self.partition, partition);
        let namespace = or(self.namespace, namespace);
        Self { partition, namespace, ..self }
    }

    /// Omits `default`, for prose. A command needs the whole name, because the agent or the token
    /// that runs it may be in another tenancy.
    #[must_use]
    pub fn short(self) -> Self {
        let omit = |part: &'a str| if part == DEFAULT { "" } else { part };
        Self { partition: omit(self.partition), namespace: omit(self.namespace), ..self }
    }
}

impl fmt::Display for FullName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { peer, partition, namespace, name } = *self;
        match (peer, partition, namespace) {
            ("", "", "") => f.write_str(name),
            ("", "", _) => write!(f, "{namespace}/{name}"),
            ("", _, "") => write!(f, "{partition}/{DEFAULT}/{name}"),
            ("", _, _) => write!(f, "{partition}/{namespace}/{name}"),
            (_, _, "") => write!(f, "peer:{peer}/{name}"),
            _ => write!(f, "peer:{peer}/{namespace}/{name}"),
        }
    }
}

impl fmt::Display for QualifiedName {
    /// Formats as `web`, or as `team/web` outside the default namespace.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&FullName::in_namespace(&self.namespace, &self.name).short(), f)
    }
}

impl InvalidFullName {
    fn of(text: &str) -> Self {
        Self { text: sanitize_name(text) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn ambiguous_name_gets_one_line_with_the_forms() {
        for text in ["", "a/", "/a", "p//a", "a/b/c/d\n", "peer:/a", "peer:e/", "peer:e/p/n/a"] {
            let error = FullName::parse(text).unwrap_err().to_string();
            assert!(error.ends_with(FullName::FORMS) && !error.contains('\n'), "{error}");
        }
    }

    #[test]
    fn released_spellings_keep_their_meaning() {
        for (text, [peer, partition, namespace, name]) in [
            ("peer:a", ["", "", "", "peer:a"]),
            ("default/a", ["", "", "default", "a"]),
            ("/a", ["", "", "", "a"]),
            ("p//a", ["", "p", "", "a"]),
            ("peer:e/*/*", ["e", "", "*", "*"]),
            ("peer:e/p/n/a", ["e", "p", "n", "a"]),
        ] {
            let expected = FullName { peer, partition, namespace, name };
            assert_eq!(FullName::parse_lenient(text), Ok(expected));
        }
    }

    proptest! {
        #[test]
        fn printed_name_selects_the_same_service_in_any_tenancy(
            peer in "(east|default|peer)?",
            partition in "default|peer|[a-z]{1,3}",
            namespace in "default|peer|[a-z]{1,3}",
            name in "default|peer:|[a-z.:*]{1,6}",
        ) {
            let partition = if peer.is_empty() { partition.as_str() } else { "here" };
            let service = FullName { peer: &peer, partition, namespace: &namespace, name: &name };
            let whole = service.to_string();
            prop_assert_eq!(FullName::parse(&whole).unwrap().or_tenancy("here", "here"), service);
            let short = service.short().to_string();
            let restored = FullName::parse(&short).unwrap().or_tenancy(DEFAULT, DEFAULT);
            prop_assert_eq!(restored.to_string(), whole);
        }
    }
}
