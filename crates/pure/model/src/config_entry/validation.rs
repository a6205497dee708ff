//! Config entry validation errors, and the `Meta` limits shared by all kinds.

use std::collections::BTreeMap;

use syntax::multierror::format_errors;

use crate::Str;

const MAX_META_PAIRS: usize = 64;
const MAX_META_KEY_LEN: usize = 128;
/// Maximum length of a `Meta` value or a description, in bytes.
pub(super) const MAX_META_VALUE_LEN: usize = 512;

/// A config entry validation error. Messages follow Consul's wording.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidEntry(pub String);

/// Returns a validation error with the given message. Control characters are escaped because the
/// message may quote user input, except for the newlines and tabs that format error lists.
pub(crate) fn reject<T>(reason: impl Into<String>) -> Result<T, InvalidEntry> {
    let mut reason = reason.into();
    let needs_escape = |c: char| c.is_control() && !matches!(c, '\n' | '\t');
    if reason.contains(needs_escape) {
        let escape =
            |c: char| if needs_escape(c) { c.escape_default().to_string() } else { c.into() };
        reason = reason.chars().map(escape).collect();
    }
    Err(InvalidEntry(reason))
}

/// Returns an error listing all `reasons`, or `Ok` if there are none.
pub(crate) fn reject_all(reasons: &[String]) -> Result<(), InvalidEntry> {
    if reasons.is_empty() { Ok(()) } else { reject(format_errors(reasons)) }
}

/// Returns all violations of the `Meta` limits.
pub(super) fn meta_problems(meta: &BTreeMap<Str, Str>) -> Vec<String> {
    let mut problems = Vec::new();
    if meta.len() > MAX_META_PAIRS {
        problems.push(format!("Meta exceeds maximum element count {MAX_META_PAIRS}"));
    }
    for (key, value) in meta {
        if key.len() > MAX_META_KEY_LEN {
            problems.push(format!("Meta key {key:?} exceeds maximum length {MAX_META_KEY_LEN}"));
        }
        if value.len() > MAX_META_VALUE_LEN {
            problems.push(format!(
                "Meta value for key {key:?} exceeds maximum length {MAX_META_VALUE_LEN}"
            ));
        }
    }
    problems
}

/// Validates an entry's `Meta`.
pub(super) fn validate_entry_meta(meta: &BTreeMap<Str, Str>) -> Result<(), InvalidEntry> {
    reject_all(&meta_problems(meta))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_control_characters_except_newline_and_tab() {
        let InvalidEntry(text) = reject::<()>("\t* a\r\0 is wrong\n").unwrap_err();
        assert_eq!(text, "\t* a\\r\\u{0} is wrong\n");
    }
}
