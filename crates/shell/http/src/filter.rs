//! Result filtering: `?filter=`, `?node-meta=` and `?passing`.

pub(crate) mod fields;
pub(crate) mod run;

use std::collections::BTreeMap;

use model::Str;
use serde::Serialize;
use syntax::filter::Field;

use crate::{call::Call, error::HttpError};

impl Call {
    /// Returns the rows whose JSON form matches the `?filter=` expression. An invalid expression is
    /// an error even if there are no rows.
    pub(crate) async fn apply_filter<T: Serialize + Send + 'static>(
        &self,
        rows: Vec<T>,
        fields: &'static [Field],
    ) -> Result<Vec<T>, HttpError> {
        let expression = self.params.get("filter");
        if expression.is_empty() {
            return Ok(rows);
        }
        // Boxed to keep the futures of blocking queries small.
        Box::pin(run::filter_rows(expression, fields, rows)).await
    }

    /// Parses the `?node-meta=key:value` parameters.
    pub(crate) fn node_meta_filter(&self) -> NodeMetaFilter<'_> {
        NodeMetaFilter(
            self.params
                .all("node-meta")
                .map(|text| text.split_once(':').unwrap_or((text, "")))
                .collect(),
        )
    }
}

/// The key-value pairs that a node's metadata must contain to match `?node-meta=`.
pub(crate) struct NodeMetaFilter<'c>(Vec<(&'c str, &'c str)>);

impl NodeMetaFilter<'_> {
    /// Returns `true` if there are no pairs, so that every node matches.
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns `true` if `meta` contains all pairs.
    pub(crate) fn matches(&self, meta: &BTreeMap<Str, Str>) -> bool {
        self.0.iter().all(|(key, value)| meta.get(*key).is_some_and(|found| &**found == *value))
    }
}
