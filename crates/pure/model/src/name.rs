//! Names of services, nodes and peers, and the rules for comparing them.
//!
//! A name keeps the spelling that it was given, and `==`, `Ord` and `Hash` are exact. Code that
//! ignores case names the rule that it applies:
//!
//! | Comparison | Ignores | Use |
//! | --- | --- | --- |
//! | `==` | nothing | permissions and certificate identities |
//! | `matches`, `key`, `folded` | case, as the catalog does | lookups |
//! | `matches_ascii` | ASCII case | decisions that must not extend to Unicode case variants |
//!
//! The catalog ignores Unicode case in service and node names, and ASCII case in peer names. The
//! difference matters even for an ASCII name, because the lowercase form of the Kelvin sign is `k`.
//!
//! The types do not validate, because stored rows and peers may hold any text.

use std::{
    borrow::{Borrow, Cow},
    fmt,
    ops::Deref,
    sync::Arc,
};

use serde::{Deserialize, Serialize};

/// A shared string, cheap to clone across versions of the store.
pub type Str = Arc<str>;

/// Name of the service that every server registers.
pub const CONSUL_SERVICE_NAME: &str = "consul";

#[inline]
fn ascii_key(name: &str) -> Cow<'_, str> {
    if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
        Cow::Owned(name.to_ascii_lowercase())
    } else {
        Cow::Borrowed(name)
    }
}

/// Folds a service or node name. ACL rules use it for labels, which may be either.
#[inline]
pub(crate) fn unicode_key(name: &str) -> Cow<'_, str> {
    if name.is_ascii() { ascii_key(name) } else { Cow::Owned(name.to_lowercase()) }
}

fn eq_ignore_unicode_case(a: &str, b: &str) -> bool {
    if a.is_ascii() && b.is_ascii() {
        a.eq_ignore_ascii_case(b)
    } else {
        unicode_key(a) == unicode_key(b)
    }
}

macro_rules! name {
    ($(#[$doc:meta])* $name:ident { key: $key:path, matches: $matches:path }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name<S = Str>(pub(crate) S);

        impl<S: Deref<Target = str>> $name<S> {
            pub fn as_str(&self) -> &str {
                &self.0
            }

            /// Returns `true` if the catalog treats `other` as the same name.
            pub fn matches(&self, other: &str) -> bool {
                $matches(&self.0, other)
            }

            /// Returns `true` if `other` differs at most in the case of ASCII letters.
            pub fn matches_ascii(&self, other: &str) -> bool {
                self.0.eq_ignore_ascii_case(other)
            }
        }

        impl $name {
            pub const fn as_shared(&self) -> &Str {
                &self.0
            }

            /// Returns the text under which the catalog indexes this name.
            #[inline]
            pub fn key(&self) -> Cow<'_, str> {
                $key(&self.0)
            }

            /// Returns the spelling that all matching names share.
            #[must_use]
            pub fn folded(&self) -> Self {
                match self.key() {
                    Cow::Borrowed(_) => self.clone(),
                    Cow::Owned(key) => key.into(),
                }
            }
        }

        impl<'a> $name<&'a str> {
            /// Views `text` as a name, without allocating.
            pub const fn of(text: &'a str) -> Self {
                Self(text)
            }

            /// Returns the text under which the catalog indexes this name.
            #[inline]
            pub fn key(self) -> Cow<'a, str> {
                $key(self.0)
            }

            /// Returns the spelling that all matching names share.
            pub fn folded(self) -> $name {
                self.key().into()
            }
        }

        impl Default for $name {
            fn default() -> Self {
                Self(Str::default())
            }
        }

        impl<S: Deref<Target = str>> Deref for $name<S> {
            type Target = str;

            fn deref(&self) -> &str {
                &self.0
            }
        }

        impl<S: Deref<Target = str>> AsRef<str> for $name<S> {
            fn as_ref(&self) -> &str {
                &self.0
            }
        }

        impl<S: Deref<Target = str>> Borrow<str> for $name<S> {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        impl<S: Deref<Target = str>> fmt::Display for $name<S> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        /// Formats as a quoted string, which error messages rely on.
        impl<S: Deref<Target = str>> fmt::Debug for $name<S> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(self.as_str(), f)
            }
        }

        impl From<&Str> for $name {
            fn from(text: &Str) -> Self {
                Self(text.clone())
            }
        }

        impl From<$name> for Str {
            fn from(name: $name) -> Self {
                name.0
            }
        }

        name!(@from $name: &str, String, Str, Cow<'_, str>);
        name!(@eq $name: str, &str, Str);
    };
    (@from $name:ident: $($text:ty),*) => {$(
        impl From<$text> for $name {
            #[inline]
            fn from(text: $text) -> Self {
                Self(text.into())
            }
        }
    )*};
    (@eq $name:ident: $($text:ty),*) => {$(
        impl<S: Deref<Target = str>> PartialEq<$text> for $name<S> {
            fn eq(&self, other: &$text) -> bool {
                self.0.as_bytes() == other.as_bytes()
            }
        }
    )*};
}

name! {
    /// The name of a service, or the wildcard `*` where a config entry allows it.
    ServiceName { key: unicode_key, matches: eq_ignore_unicode_case }
}

name! {
    /// The name of a node.
    NodeName { key: unicode_key, matches: eq_ignore_unicode_case }
}

name! {
    /// The local name of a peering. The empty name stands for the local cluster.
    PeerName { key: ascii_key, matches: str::eq_ignore_ascii_case }
}

impl<S: Deref<Target = str>> ServiceName<S> {
    /// Returns `true` for [`CONSUL_SERVICE_NAME`], in any case.
    pub fn is_consul(&self) -> bool {
        self.matches_ascii(CONSUL_SERVICE_NAME)
    }

    pub fn is_wildcard(&self) -> bool {
        self.as_str() == "*"
    }
}

impl PeerName {
    /// Returns the name that stands for the local cluster.
    pub fn local() -> Self {
        Self::default()
    }
}

impl<S: Deref<Target = str>> PeerName<S> {
    pub fn is_local(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the name in Unicode lowercase. This differs from `key` only for a name that no
    /// peering can have, but that a stored config entry may contain.
    pub fn unicode_key(&self) -> Cow<'_, str> {
        unicode_key(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// A name that starts with the Kelvin sign, whose lowercase form is ASCII.
    const KELVIN_KV: &str = "\u{212a}V";

    #[test]
    fn services_and_nodes_match_ignoring_unicode_case() {
        for (a, b) in [("web", "WEB"), ("süd", "SÜD"), ("kv", KELVIN_KV)] {
            assert!(ServiceName::of(a).matches(b) && ServiceName::of(b).matches(a), "{a} {b}");
            assert!(NodeName::of(a).matches(b) && NodeName::of(b).matches(a), "{a} {b}");
        }
        assert!(!ServiceName::of("web").matches("web2") && !ServiceName::of("süd").matches("sud"));
    }

    #[test]
    fn ascii_comparisons_reject_unicode_case_variants() {
        assert!(PeerName::of("kv").matches("KV") && !PeerName::of("kv").matches(KELVIN_KV));
        let service = ServiceName::of("kv");
        assert!(service.matches_ascii("KV") && !service.matches_ascii(KELVIN_KV));
    }

    #[test]
    fn equality_and_set_membership_are_exact() {
        let name = ServiceName::from("DB");
        assert_eq!(name, "DB");
        assert_ne!(name, "db");
        assert_ne!(name, name.folded());
        let names = BTreeSet::from([name]);
        assert!(names.contains("DB") && !names.contains("db"));
    }

    #[test]
    fn recognizes_special_names() {
        assert!(ServiceName::of("Consul").is_consul() && !ServiceName::of("consul-ui").is_consul());
        assert!(ServiceName::of("*").is_wildcard() && !ServiceName::of("web*").is_wildcard());
        assert!(PeerName::local().is_local() && !PeerName::of("local").is_local());
    }

    proptest! {
        #[test]
        fn keys_are_lowercase_and_agree_with_matches(
            a in "[kK\u{212a}üÜΣσ]{0,2}",
            b in "[kK\u{212a}üÜΣσ]{0,2}",
        ) {
            let service = ServiceName::from(a.as_str());
            prop_assert_eq!(service.folded().to_string(), a.to_lowercase());
            prop_assert_eq!(service.matches(&b), service.key() == ServiceName::of(&b).key());
            let peer = PeerName::from(a.as_str());
            prop_assert_eq!(peer.folded().to_string(), a.to_ascii_lowercase());
            prop_assert_eq!(peer.matches(&b), peer.key() == PeerName::of(&b).key());
        }

        #[test]
        fn encodes_and_formats_as_a_string(text in ".{0,12}") {
            let name = NodeName::from(text.as_str());
            let bytes = rmp_serde::to_vec_named(&text).unwrap();
            prop_assert_eq!(&rmp_serde::to_vec_named(&name).unwrap(), &bytes);
            prop_assert_eq!(format!("{name:>9} {name:?}"), format!("{text:>9} {text:?}"));
            prop_assert_eq!(rmp_serde::from_slice::<NodeName>(&bytes).unwrap(), name);
        }
    }
}
