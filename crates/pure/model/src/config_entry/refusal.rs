//! Why a decoded entry is refused, and the rule that all kinds share: the limits of `Meta`.

use std::collections::BTreeMap;

use syntax::multierror::format_errors;

use crate::Str;

const MAX_META_PAIRS: usize = 64;
const MAX_META_KEY: usize = 128;
/// The longest value of `Meta`, in bytes; descriptions have the same limit.
pub(super) const MAX_META_VALUE: usize = 512;

/// Why a decoded entry is refused. The texts are the official ones.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidEntry(pub String);

/// Refuses with one reason, or with a list of them. The text may repeat control characters of the
/// entry: all are escaped but those that a list is made with.
pub(crate) fn refuse<T>(reason: impl Into<String>) -> Result<T, InvalidEntry> {
    let mut reason = reason.into();
    let is_raw = |c: char| c.is_control() && !matches!(c, '\n' | '\t');
    if reason.contains(is_raw) {
        let shown = |c: char| if is_raw(c) { c.escape_default().to_string() } else { c.into() };
        reason = reason.chars().map(shown).collect();
    }
    Err(InvalidEntry(reason))
}

/// Refuses with all reasons, if there are any.
pub(crate) fn refuse_all(reasons: &[String]) -> Result<(), InvalidEntry> {
    if reasons.is_empty() { Ok(()) } else { refuse(format_errors(reasons)) }
}

/// What is wrong with an entry's `Meta`.
pub(super) fn meta_problems(meta: &BTreeMap<Str, Str>) -> Vec<String> {
    let mut problems = Vec::new();
    if meta.len() > MAX_META_PAIRS {
        problems.push(format!("Meta exceeds maximum element count {MAX_META_PAIRS}"));
    }
    for (key, value) in meta {
        if key.len() > MAX_META_KEY {
            problems.push(format!("Meta key {key:?} exceeds maximum length {MAX_META_KEY}"));
        }
        if value.len() > MAX_META_VALUE {
            problems.push(format!(
                "Meta value for key {key:?} exceeds maximum length {MAX_META_VALUE}"
            ));
        }
    }
    problems
}

/// Refuses an entry for its `Meta`.
pub(super) fn check_meta(meta: &BTreeMap<Str, Str>) -> Result<(), InvalidEntry> {
    refuse_all(&meta_problems(meta))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_holds_no_control_characters_but_those_of_a_list() {
        let InvalidEntry(text) = refuse::<()>("\t* a\r\0 is wrong\n").unwrap_err();
        assert_eq!(text, "\t* a\\r\\u{0} is wrong\n");
    }
}
