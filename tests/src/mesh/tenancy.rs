//! The partition and namespace in which a test works.

use serde_json::{Value, json};

use crate::agent::Agent;

const DEFAULT_NAME: &str = "default";

/// A partition and one of its namespaces. The harness never sends [`Tenancy::DEFAULT`], because
/// Consul's community edition rejects the parameters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tenancy {
    pub partition: &'static str,
    pub namespace: &'static str,
}

impl Tenancy {
    pub const DEFAULT: Self = Self { partition: DEFAULT_NAME, namespace: DEFAULT_NAME };

    pub fn is_default(self) -> bool {
        self == Self::DEFAULT
    }

    pub fn has_default_partition(self) -> bool {
        self.partition == DEFAULT_NAME
    }

    /// Returns the tenancy of the partition's exports and mesh gateways.
    pub fn with_default_namespace(self) -> Self {
        Self { namespace: DEFAULT_NAME, ..self }
    }

    /// Returns the other tenancies that a request reaches if it loses its partition, its namespace
    /// or both.
    pub fn fallbacks(self) -> Vec<Self> {
        let without_partition = Self { partition: DEFAULT_NAME, ..self };
        let mut others = vec![Self::DEFAULT, without_partition, self.with_default_namespace()];
        others.retain(|other| *other != self);
        others.sort();
        others.dedup();
        others
    }

    /// Appends the query parameters that select this tenancy.
    pub fn qualify(self, path: &str) -> String {
        if self.is_default() {
            return path.to_owned();
        }
        let separator = if path.contains('?') { '&' } else { '?' };
        format!("{path}{separator}partition={}&ns={}", self.partition, self.namespace)
    }

    /// Creates this tenancy and its [`Self::fallbacks`].
    pub fn create(self, server: &Agent) {
        let put = |path: &str, body: Value| {
            server.request_json("PUT", path, &body.to_string()).unwrap_or_else(|e| panic!("{e}"));
        };
        if !self.has_default_partition() {
            put("/v1/partition", json!({"Name": self.partition}));
        }
        for Self { partition, namespace } in self.fallbacks().into_iter().chain([self]) {
            if namespace != DEFAULT_NAME {
                put("/v1/namespace", json!({"Name": namespace, "Partition": partition}));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fallbacks_replace_each_name_with_default() {
        let namespace = Tenancy { partition: "default", namespace: "billing" };
        let partition = Tenancy { partition: "finance", namespace: "default" };
        let both = Tenancy { partition: "finance", namespace: "billing" };
        assert!(Tenancy::DEFAULT.fallbacks().is_empty());
        assert_eq!(namespace.fallbacks(), [Tenancy::DEFAULT]);
        assert_eq!(both.fallbacks(), [namespace, Tenancy::DEFAULT, partition]);
    }
}
