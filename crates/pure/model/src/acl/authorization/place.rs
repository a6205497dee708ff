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
pub(super) struct Place {
    pub(super) partition: Pattern,
    pub(super) namespace: Pattern,
}

impl Pattern {
    fn fits(&self, name: &str) -> bool {
        match self {
            Self::Exact(own) => **own == *name,
            Self::Prefix(beginning) => name.starts_with(&**beginning),
        }
    }

    /// Ranks patterns: an exact name above any prefix, and a longer prefix above a shorter one.
    fn narrowness(&self) -> usize {
        match self {
            Self::Exact(_) => usize::MAX,
            Self::Prefix(beginning) => beginning.len(),
        }
    }
}

impl Place {
    /// Matches all partitions and namespaces.
    pub(super) fn everywhere() -> Self {
        let all = || Pattern::Prefix("".into());
        Self { partition: all(), namespace: all() }
    }

    pub(super) fn of(tenancy: &Tenancy) -> Self {
        let exact = |name: &Str| Pattern::Exact(name.clone());
        Self { partition: exact(&tenancy.partition), namespace: exact(&tenancy.namespace) }
    }

    pub(super) fn narrowness(&self) -> (usize, usize) {
        (self.partition.narrowness(), self.namespace.narrowness())
    }

    pub(super) fn has_partition(&self, name: &str) -> bool {
        self.partition.fits(name)
    }

    /// Returns `true` if the pattern names this partition and, if given, namespace exactly.
    pub(super) fn names(&self, partition: &str, namespace: Option<&str>) -> bool {
        let is = |pattern: &Pattern, name: &str| matches!(pattern, Pattern::Exact(own) if **own == *name);
        is(&self.partition, partition) && namespace.is_none_or(|name| is(&self.namespace, name))
    }

    pub(super) fn has(&self, tenancy: &Tenancy) -> bool {
        self.partition.fits(&tenancy.partition) && self.namespace.fits(&tenancy.namespace)
    }
}
