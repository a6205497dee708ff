//! Patterns for the partitions and namespaces that a rule block applies to.

use crate::{Str, Tenancy};

/// An exact name or a name prefix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Pattern {
    Prefix(Str),
    Exact(Str),
}

/// The partitions and namespaces that a rule block applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct TenancyPattern {
    pub(super) partition: Pattern,
    pub(super) namespace: Pattern,
}

impl Pattern {
    fn matches(&self, name: &str) -> bool {
        match self {
            Self::Exact(exact) => **exact == *name,
            Self::Prefix(prefix) => name.starts_with(&**prefix),
        }
    }

    /// Ranks patterns: an exact name above any prefix, and a longer prefix above a shorter one.
    fn specificity(&self) -> usize {
        match self {
            Self::Exact(_) => usize::MAX,
            Self::Prefix(prefix) => prefix.len(),
        }
    }
}

impl TenancyPattern {
    /// Returns a pattern that matches all partitions and namespaces.
    pub(super) fn wildcard() -> Self {
        let all = || Pattern::Prefix("".into());
        Self { partition: all(), namespace: all() }
    }

    pub(super) fn exact(tenancy: &Tenancy) -> Self {
        let exact = |name: &Str| Pattern::Exact(name.clone());
        Self { partition: exact(&tenancy.partition), namespace: exact(&tenancy.namespace) }
    }

    pub(super) fn specificity(&self) -> (usize, usize) {
        (self.partition.specificity(), self.namespace.specificity())
    }

    pub(super) fn matches_partition(&self, name: &str) -> bool {
        self.partition.matches(name)
    }

    /// Returns `true` if the pattern matches `partition` and, if given, `namespace`.
    pub(super) fn covers(&self, partition: &str, namespace: Option<&str>) -> bool {
        self.partition.matches(partition) && namespace.is_none_or(|it| self.namespace.matches(it))
    }

    /// Returns `true` if the pattern is an exact match for `partition` and, if given, `namespace`.
    pub(super) fn is_exact_match(&self, partition: &str, namespace: Option<&str>) -> bool {
        let is_exact = |pattern: &Pattern, name: &str| matches!(pattern, Pattern::Exact(exact) if **exact == *name);
        is_exact(&self.partition, partition)
            && namespace.is_none_or(|name| is_exact(&self.namespace, name))
    }

    pub(super) fn matches(&self, tenancy: &Tenancy) -> bool {
        self.partition.matches(&tenancy.partition) && self.namespace.matches(&tenancy.namespace)
    }
}
