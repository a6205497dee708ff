//! Named subsets of a service's instances.

use syntax::filter::{Filter, FilterError, Problem};

use crate::{
    Str,
    config_entry::{
        settings::settings,
        validation::{InvalidEntry, reject},
    },
    label::is_dns_label,
    shape::is_zero,
};

const MAX_NAME_LEN: usize = 63;

settings! {
    /// Criteria that select the instances of a subset.
    pub struct Subset {
        /// Filter expression over instances. Empty selects all.
        filter: Str as "Filter" unless "is_zero",
        /// Excludes instances with a `warning` check, in addition to instances with a `critical`
        /// check.
        only_passing: bool as "OnlyPassing" unless "is_zero",
    }
}

impl Subset {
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
