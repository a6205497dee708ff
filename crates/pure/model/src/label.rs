//! Lowercase DNS labels, as required for peering, partition and namespace names.

/// Returns `true` if `name` matches `^[a-z0-9]([a-z0-9\-]{0,61}[a-z0-9])?$`.
pub(crate) fn is_dns_label(name: &str) -> bool {
    let allowed = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit();
    let bytes = name.as_bytes();
    matches!(bytes.len(), 1..=63)
        && bytes.first().is_some_and(|c| allowed(*c))
        && bytes.last().is_some_and(|c| allowed(*c))
        && bytes.iter().all(|c| allowed(*c) || *c == b'-')
}
