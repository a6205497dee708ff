//! Named subsets of a service's instances.

use serde::{Deserialize, Serialize};
use syntax::{
    decoder::Fields,
    filter::{Filter, FilterError, Problem},
};

use crate::{
    Str,
    config_entry::{
        reading::read_bool,
        validation::{InvalidEntry, reject},
    },
    label::is_dns_label,
    shape,
};

const MAX_NAME_LEN: usize = 63;

/// Criteria that select the instances of a subset.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Subset {
    /// Filter expression over instances. Empty selects all.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub filter: Str,
    /// Excludes instances with a `warning` check, in addition to instances with a `critical` check.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub only_passing: bool,
}

impl Subset {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self { filter: fields.text("Filter"), only_passing: read_bool(fields, "OnlyPassing") }
    }

    pub(super) fn validate(&self, name: &str) -> Result<(), InvalidEntry> {
        if name.is_empty() {
            return reject("Subset defined with empty name");
        }
        if let Some(problem) = name_problem(name) {
            return reject(format!("Subset {name:?} is invalid: {problem}"));
        }
        // As in Consul, only the syntax is checked here. Field names are checked when the filter is
        // evaluated.
        match Filter::new(&self.filter, &[]) {
            Err(FilterError(
                problem @ (Problem::Syntax { .. } | Problem::TooLong | Problem::TooDeep),
            )) => {
                reject(format!("Filter for subset {name:?} is not a valid expression: {problem}"))
            }
            _ => Ok(()),
        }
    }
}

/// Returns an error message unless `name` is a valid DNS label. Subset names must be DNS labels
/// because they appear in SNI names.
fn name_problem(name: &str) -> Option<&'static str> {
    if name.len() > MAX_NAME_LEN {
        return Some("must be non-empty and 63 characters or fewer");
    }
    (!is_dns_label(name)).then_some(
        "must be 63 characters or fewer, begin or end with lower case alphanumeric characters, and contain lower case \
         alphanumeric characters or '-' in between",
    )
}
