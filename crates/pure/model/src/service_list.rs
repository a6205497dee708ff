//! A peer's list of exported services.
//!
//! Earlier releases recorded the full list in the Raft log, and replaying such a log uses it to
//! prune imported services. Live streams track their lists in the `peering` crate.

use std::collections::{BTreeMap, BTreeSet};

use crate::{QualifiedName, ServiceName, Str, catalog::SIDECAR_SUFFIX};

impl QualifiedName {
    /// Returns the canonical form for comparison. The catalog ignores the case of service names,
    /// and namespaces are already lowercase.
    #[must_use]
    pub fn case_folded(&self) -> Self {
        Self { namespace: self.namespace.clone(), name: self.name.folded() }
    }
}

/// A case-insensitive set of service names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceList {
    /// Lowercased names, by namespace.
    names: BTreeMap<Str, BTreeSet<ServiceName>>,
}

impl ServiceList {
    /// Returns `true` if the service is listed. Unlike [`Self::should_retain`], this does not match
    /// the sidecar proxies of listed services.
    pub fn contains(&self, namespace: &str, name: &str) -> bool {
        self.contains_folded(namespace, &ServiceName::of(name).key())
    }

    /// Returns `true` if an imported service should be retained because it is listed or is the
    /// sidecar proxy of a listed service. A peer's list does not name sidecar proxies.
    pub fn should_retain(&self, namespace: &str, name: &str) -> bool {
        let name = ServiceName::of(name).key();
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
            let QualifiedName { namespace, name } = name.case_folded();
            list.names.entry(namespace).or_default().insert(name);
        }
        list
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
    fn retains_listed_services_and_proxies_ignoring_case() {
        let list = list(&[("default", "Web")]);
        for retained in ["web", "WEB", "web-sidecar-proxy", "Web-Sidecar-Proxy"] {
            assert!(list.should_retain("default", retained), "{retained}");
        }
        for pruned in ["api", "api-sidecar-proxy", "web-sidecar-proxy-sidecar-proxy", "web-", ""] {
            assert!(!list.should_retain("default", pruned), "{pruned}");
        }
    }

    #[test]
    fn does_not_retain_services_of_other_namespaces() {
        let list = list(&[("team", "web")]);
        assert!(
            list.should_retain("team", "web") && list.should_retain("team", "web-sidecar-proxy")
        );
        assert!(
            !list.should_retain("default", "web")
                && !list.should_retain("default", "web-sidecar-proxy")
        );
        assert!(!ServiceList::default().should_retain("team", "web"));
    }

    #[test]
    fn listed_proxy_does_not_retain_its_service() {
        let list = list(&[("default", "web-sidecar-proxy")]);
        assert!(list.should_retain("default", "web-sidecar-proxy"));
        assert!(!list.should_retain("default", "web"));
    }

    #[test]
    fn contains_does_not_match_proxies() {
        let list = list(&[("default", "web")]);
        assert!(list.contains("default", "WEB"));
        assert!(!list.contains("default", "web-sidecar-proxy"));
    }
}
