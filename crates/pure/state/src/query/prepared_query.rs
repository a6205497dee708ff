//! Lookups of prepared query definitions. See [`crate::ExecuteRequest`] for executing one.

use std::sync::Arc;

use model::{
    PreparedQuery, Secret, Str, Tenancy,
    acl::{
        Access::{Read, Write},
        Names, Permission, Required, Resource, is_uuid,
    },
    prepared_query::TemplateError,
};
use serde::{Deserialize, Serialize};

use super::{AclFilter, Filter, KeyListPolicy, Rows, StoreQuery};
use crate::{
    Key, Reader, Store,
    keys::{query_key, query_name_key},
};

/// Query for a prepared query by ID.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PreparedQueryGet {
    pub partition: Str,
    pub id: Str,
}

impl StoreQuery for PreparedQueryGet {
    type Rows = Result<Arc<PreparedQuery>, QueryLookupError>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read_prepared_query(reader, &self.partition, &self.id)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        // An unnamed query is visible to anyone who knows its ID.
        Filter::<Self>::with(|_, rows, acl| {
            let row = rows?;
            let is_visible = !row.is_named() || acl.is_query_visible(&row);
            is_visible.then(|| acl.redact_query(row)).ok_or(QueryLookupError::Hidden)
        })
    }
}

/// Query that resolves a name or ID to a prepared query, rendering it if it is a template.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PreparedQueryResolve {
    pub partition: Str,
    pub name: Str,
}

impl StoreQuery for PreparedQueryResolve {
    type Rows = Result<Arc<PreparedQuery>, QueryLookupError>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.resolve_prepared_query(&self.partition, &self.name)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| {
            let row = rows?;
            acl.is_query_visible(&row)
                .then(|| acl.redact_query(row))
                .ok_or(QueryLookupError::Hidden)
        })
    }
}

/// Query for all prepared queries in a partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PreparedQueryList {
    pub partition: Str,
}

impl StoreQuery for PreparedQueryList {
    type Rows = Vec<Arc<PreparedQuery>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read_prepared_queries(reader, &self.partition)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, mut rows, acl| {
            // Drop hidden unnamed queries without marking the result as filtered, because that mark
            // would reveal their existence.
            rows.retain(|row| row.is_named() || acl.is_query_visible(row));
            let visible = acl.retain(rows, |row| acl.is_query_visible(row));
            visible.into_iter().map(|row| acl.redact_query(row)).collect()
        })
    }
}

impl Rows for Result<Arc<PreparedQuery>, QueryLookupError> {
    fn denied() -> Self {
        Err(QueryLookupError::Hidden)
    }

    fn size(&self) -> usize {
        1
    }
}

impl AclFilter<'_> {
    fn is_query_visible(&self, query: &PreparedQuery) -> bool {
        let tenancy = Tenancy::of_partition(&query.partition);
        let names = Names::One(query.name.clone());
        let permission = Permission { resource: Resource::Query, access: Read, names, tenancy };
        query.is_named() && self.authorizer.allows(&permission) || self.can_manage_query(query)
    }

    fn can_manage_query(&self, query: &PreparedQuery) -> bool {
        self.has_acl_access(Write, Tenancy::of_partition(&query.partition))
    }

    /// Hides the query's token from callers without `acl:write`.
    fn redact_query(&self, query: Arc<PreparedQuery>) -> Arc<PreparedQuery> {
        if query.token.expose().is_empty() || self.can_manage_query(&query) {
            query
        } else {
            Arc::new(query.redacted())
        }
    }
}

/// Error from looking up a prepared query. The messages are identical to Consul's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum QueryLookupError {
    /// No query has this name or ID.
    #[error("Query not found")]
    Unknown,
    /// The query exists, but ACLs hide it.
    #[error("Permission denied")]
    Hidden,
    /// A template was requested by ID, so there is no name to render it with.
    #[error("prepared query templates can only be resolved up by name, not by ID")]
    TemplateById,
    /// Rendering the template failed.
    #[error("{0}")]
    Template(String),
}

impl From<TemplateError> for QueryLookupError {
    fn from(error: TemplateError) -> Self {
        Self::Template(error.to_string())
    }
}

impl Reader<'_> {
    /// Resolves a name or ID to a query. A template is rendered for the name.
    pub(crate) fn resolve_prepared_query(
        &self,
        partition: &str,
        name: &str,
    ) -> Result<Arc<PreparedQuery>, QueryLookupError> {
        if name.is_empty() {
            return Err(QueryLookupError::Unknown);
        }
        // Look up by ID first, so that a query cannot be hijacked by another query whose name
        // equals that ID.
        if is_uuid(name)
            && let Ok(query) = read_prepared_query(self, partition, name)
        {
            return if query.is_template() {
                Err(QueryLookupError::TemplateById)
            } else {
                Ok(query)
            };
        }
        let names = &self.store.prepared_query_names;
        let id = match self.get(names, &query_name_key(partition, name)) {
            Some(id) => id.clone(),
            None => {
                longest_matching_template(self, partition, name).ok_or(QueryLookupError::Unknown)?
            }
        };
        let query = read_prepared_query(self, partition, &id)?;
        if query.is_template() { Ok(Arc::new(query.render(name)?)) } else { Ok(query) }
    }
}

fn read_prepared_query(
    reader: &Reader<'_>,
    partition: &str,
    id: &str,
) -> Result<Arc<PreparedQuery>, QueryLookupError> {
    let row = reader.get(&reader.store.prepared_queries, &query_key(partition, id));
    row.cloned().ok_or(QueryLookupError::Unknown)
}

fn read_prepared_queries(reader: &Reader<'_>, partition: &str) -> Vec<Arc<PreparedQuery>> {
    let rows = reader.range(&reader.store.prepared_queries, &Key::of(&[partition]));
    rows.into_iter().map(|(_, row)| row.clone()).collect()
}

/// Returns the ID of the template whose name is the longest prefix of `name`.
fn longest_matching_template(reader: &Reader<'_>, partition: &str, name: &str) -> Option<Arc<Str>> {
    let templates = &reader.store.prepared_query_templates;
    // Watch all templates of the partition, because any new template could become the longest
    // match.
    reader.watch(templates, &Key::of(&[partition]));
    let mut candidate = name.to_lowercase();
    loop {
        // Find the last template name that sorts at or before the candidate. If it does not match,
        // any shorter match must be a prefix of both, so retry with their common prefix.
        let (key, id) = templates.last_at_or_before(&Key::of(&[partition, &candidate]))?;
        let [row_partition, prefix] = key.parts_exact::<2>()?;
        if row_partition != partition {
            return None;
        }
        if candidate.starts_with(&prefix) {
            return Some(id.clone());
        }
        let pairs = candidate.char_indices().zip(prefix.chars());
        let common = pairs.take_while(|((_, left), right)| left == right).last();
        candidate.truncate(common.map_or(0, |((offset, last), _)| offset + last.len_utf8()));
    }
}

impl Store {
    /// Returns `true` if a prepared query has this ID.
    pub fn has_prepared_query(&self, partition: &str, id: &str) -> bool {
        self.prepared_queries.get(&query_key(partition, id)).is_some()
    }

    /// Returns the token stored in the query that `name` resolves to, if any.
    pub fn prepared_query_token(&self, partition: &str, name: &str) -> Option<Secret<String>> {
        let query = Reader::new(self).resolve_prepared_query(partition, name).ok()?;
        Some(query.token.clone()).filter(|token| !token.expose().is_empty())
    }
}
