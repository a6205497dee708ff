//! ACL filtering of query results.

use model::{
    Caller,
    acl::{Authorizer, Required},
};

use super::{AclVisible, StoreQuery};
use crate::Reader;

type FilterFn<Q> = fn(&Q, <Q as StoreQuery>::Rows, &AclFilter<'_>) -> <Q as StoreQuery>::Rows;

/// ACL filter that removes from a query's result the data that a token may not read.
#[derive(Debug)]
pub struct Filter<Q: StoreQuery> {
    apply: Option<FilterFn<Q>>,
    keeps_all: fn(&Q::Rows, &Authorizer) -> bool,
}

impl<Q: StoreQuery> Filter<Q> {
    /// Creates a no-op filter, for a query whose required permissions cover the entire result.
    pub(super) fn none() -> Self {
        Self { apply: None, keeps_all: |_, _| false }
    }

    /// Creates a filter that removes or redacts rows by calling `apply`.
    pub(super) fn with(apply: FilterFn<Q>) -> Self {
        Self { apply: Some(apply), keeps_all: |_, _| false }
    }

    /// Adds a test that returns `true` if filtering would leave a result unchanged, so that
    /// filtering can be skipped. See [`Self::keeps_all`].
    pub(super) fn unless(self, keeps_all: fn(&Q::Rows, &Authorizer) -> bool) -> Self {
        Self { keeps_all, ..self }
    }

    /// Keeps the rows that are [`AclVisible`].
    pub(super) fn visible_rows<T: AclVisible>() -> Self
    where
        Q: StoreQuery<Rows = Vec<T>>,
    {
        Self {
            apply: Some(|_, rows, acl| acl.retain_visible(rows)),
            keeps_all: |rows, authorizer| rows.iter().all(|row| row.is_visible_to(authorizer)),
        }
    }

    /// Adapts this filter for a query `W` that wraps `Q`. `apply` must delegate to this filter.
    pub(super) fn for_wrapper<W: StoreQuery<Rows = Q::Rows>>(
        self,
        apply: FilterFn<W>,
    ) -> Filter<W> {
        Filter { apply: self.apply.and(Some(apply)), keeps_all: self.keeps_all }
    }

    pub(super) fn is_none(&self) -> bool {
        self.apply.is_none()
    }

    pub(super) fn apply(&self, query: &Q, rows: Q::Rows, acl: &AclFilter<'_>) -> Q::Rows {
        match self.apply {
            Some(apply) => apply(query, rows, acl),
            None => rows,
        }
    }

    /// Returns `true` if [`Self::apply`] is known to leave `rows` unchanged. False negatives are
    /// allowed.
    pub(super) fn keeps_all(&self, rows: &Q::Rows, authorizer: &Authorizer) -> bool {
        (self.keeps_all)(rows, authorizer)
    }
}

/// Applies a token's ACL rules to rows. When it removes a row, it marks the reader's result as
/// filtered.
#[derive(Debug)]
pub struct AclFilter<'r> {
    pub(super) reader: &'r Reader<'r>,
    pub(super) authorizer: &'r Authorizer,
}

impl<'r> AclFilter<'r> {
    /// Creates a filter from the reader's permissions, or returns `None` if the reader is
    /// unrestricted.
    pub(super) fn from_reader(reader: &'r Reader<'r>) -> Option<Self> {
        Some(Self { reader, authorizer: reader.authorizer? })
    }

    pub(super) fn allows(&self, required: &Required) -> bool {
        required.is_met(&Caller::ANONYMOUS, &|permission| self.authorizer.allows(permission))
    }

    pub(super) fn retain<T>(&self, mut rows: Vec<T>, is_visible: impl Fn(&T) -> bool) -> Vec<T> {
        let total = rows.len();
        rows.retain(is_visible);
        self.reader.mark_filtered(rows.len() < total);
        rows
    }

    /// Like [`Self::retain`], for a single row.
    pub(super) fn retain_one<T>(
        &self,
        row: Option<T>,
        is_visible: impl Fn(&T) -> bool,
    ) -> Option<T> {
        let is_hidden = row.as_ref().is_some_and(|row| !is_visible(row));
        self.reader.mark_filtered(is_hidden);
        row.filter(|_| !is_hidden)
    }

    pub(super) fn retain_visible<T: AclVisible>(&self, rows: Vec<T>) -> Vec<T> {
        self.retain(rows, |row| row.is_visible_to(self.authorizer))
    }
}

#[cfg(test)]
mod tests;
