//! Hostname validation.

/// Maximum length of a name without the trailing dot, in bytes.
const MAX_NAME_LEN: usize = 253;
/// Maximum length of a label, in bytes.
const MAX_LABEL_LEN: usize = 63;

/// Returns `true` if `name` fits the DNS length limits. Labels may contain any character except a
/// dot.
pub(super) fn is_domain_name(name: &str) -> bool {
    let name = name.strip_suffix('.').unwrap_or(name);
    let mut labels = name.split('.');
    name.is_empty()
        || name.len() <= MAX_NAME_LEN
            && labels.all(|label| (1..=MAX_LABEL_LEN).contains(&label.len()))
}
