//! Narrowing rows down: `?filter=`, `?node-meta=`, `?passing`.

pub(crate) mod fields;
mod run;

use std::collections::BTreeMap;

use model::Str;
use serde::Serialize;
use syntax::filter::Field;

use crate::{call::Call, error::Failure};

impl Call {
    /// Keeps the rows that `?filter=` is true of. The expression sees the JSON form of a row; one
    /// that cannot be read is an error even when there are no rows.
    pub(crate) async fn filtered<T: Serialize + Send + 'static>(
        &self,
        rows: Vec<T>,
        row: &'static [Field],
    ) -> Result<Vec<T>, Failure> {
        let expression = self.params.get("filter");
        if expression.is_empty() {
            return Ok(rows);
        }
        // Boxed, so that blocked readers do not hold its state.
        Box::pin(run::filtered(expression, row, rows)).await
    }

    /// The parameters that narrow an answer down or lay it out, as one text: requests with the same
    /// text get the same body.
    pub(crate) fn form(&self) -> String {
        let mut form = String::new();
        for name in ["filter", "passing", "node-meta", "pretty"] {
            for value in self.params.all(name) {
                // A separator inside a value is doubled, so that no value can look like the next
                // name.
                form.extend(["&", name, "=", &value.replace('&', "&&")]);
            }
        }
        form
    }

    /// The pairs of `?node-meta=key:value`, all of which a node must have.
    pub(crate) fn node_meta(&self) -> NodeMeta<'_> {
        NodeMeta(
            self.params
                .all("node-meta")
                .map(|text| text.split_once(':').unwrap_or((text, "")))
                .collect(),
        )
    }
}

/// Pairs that a node must have.
pub(crate) struct NodeMeta<'c>(Vec<(&'c str, &'c str)>);

impl NodeMeta<'_> {
    /// Whether no pairs are asked for, so that every node matches.
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a node with this metadata has all the pairs.
    pub(crate) fn matches(&self, meta: &BTreeMap<Str, Str>) -> bool {
        self.0.iter().all(|(key, value)| meta.get(*key).is_some_and(|found| &**found == *value))
    }
}
