//! The list of services that a peer exports, and which stored services it keeps: for the
//! whole lists that logs of earlier releases hold. Streams follow theirs in the crate `peering`.

use std::collections::{BTreeMap, BTreeSet};

use crate::{QualifiedName, Str, catalog::SIDECAR_SUFFIX};

impl QualifiedName {
    /// The same service in the spelling by which services are compared: the catalog ignores the
    /// case of a service's name. A namespace has one spelling only, in lower case.
    #[must_use]
    pub fn folded(&self) -> Self {
        Self { namespace: self.namespace.clone(), name: self.name.to_lowercase().into() }
    }
}

/// Whether two names mean one service, whose case the catalog ignores.
pub fn is_same_service(a: &str, b: &str) -> bool {
    match a.is_ascii() && b.is_ascii() {
        true => a.eq_ignore_ascii_case(b),
        false => a.to_lowercase() == b.to_lowercase(),
    }
}

/// Names of services, each once, however often and in whatever case it was written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceList {
    /// Names in lower case, by namespace.
    names: BTreeMap<Str, BTreeSet<Str>>,
}

impl ServiceList {
    /// Whether the service itself is on the list.
    pub fn contains(&self, namespace: &str, name: &str) -> bool {
        self.contains_folded(namespace, &name.to_lowercase())
    }

    /// Whether a stored service outlives this list: it is on the list, or it is the sidecar proxy
    /// of a service that is. Lists never name the proxies.
    pub fn keeps(&self, namespace: &str, name: &str) -> bool {
        let name = name.to_lowercase();
        self.contains_folded(namespace, &name)
            || name
                .strip_suffix(SIDECAR_SUFFIX)
                .is_some_and(|service| self.contains_folded(namespace, service))
    }

    fn contains_folded(&self, namespace: &str, name: &str) -> bool {
        self.names.get(namespace).is_some_and(|names| names.contains(name))
    }
}

impl<'a> FromIterator<&'a QualifiedName> for ServiceList {
    fn from_iter<I: IntoIterator<Item = &'a QualifiedName>>(names: I) -> Self {
        let mut list = Self::default();
        for name in names {
            let QualifiedName { namespace, name } = name.folded();
            list.names.entry(namespace).or_default().insert(name);
        }
        list
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_the_same_in_any_case_of_any_alphabet() {
        // The last one begins with the Kelvin sign, whose lower case is ASCII.
        for (a, b) in [("web", "WEB"), ("süd", "SÜD"), ("kv", "\u{212a}V")] {
            assert!(is_same_service(a, b) && is_same_service(b, a), "{a} {b}");
        }
        assert!(!is_same_service("web", "web2") && !is_same_service("süd", "sud"));
    }

    fn list(names: &[(&str, &str)]) -> ServiceList {
        let names: Vec<QualifiedName> = names
            .iter()
            .map(|(namespace, name)| QualifiedName {
                namespace: (*namespace).into(),
                name: (*name).into(),
            })
            .collect();
        names.iter().collect()
    }

    #[test]
    fn a_list_keeps_its_services_and_their_proxies_in_any_case() {
        let list = list(&[("default", "Web")]);
        for kept in ["web", "WEB", "web-sidecar-proxy", "Web-Sidecar-Proxy"] {
            assert!(list.keeps("default", kept), "{kept}");
        }
        for gone in ["api", "api-sidecar-proxy", "web-sidecar-proxy-sidecar-proxy", "web-", ""] {
            assert!(!list.keeps("default", gone), "{gone}");
        }
    }

    #[test]
    fn a_list_keeps_nothing_of_another_namespace() {
        let list = list(&[("team", "web")]);
        assert!(list.keeps("team", "web") && list.keeps("team", "web-sidecar-proxy"));
        assert!(!list.keeps("default", "web") && !list.keeps("default", "web-sidecar-proxy"));
        assert!(!ServiceList::default().keeps("team", "web"));
    }

    #[test]
    fn a_listed_proxy_does_not_bring_its_service_along() {
        let list = list(&[("default", "web-sidecar-proxy")]);
        assert!(list.keeps("default", "web-sidecar-proxy"));
        assert!(!list.keeps("default", "web"));
    }

    #[test]
    fn a_proxy_is_kept_and_not_contained() {
        let list = list(&[("default", "web")]);
        assert!(list.contains("default", "WEB"));
        assert!(!list.contains("default", "web-sidecar-proxy"));
    }
}
