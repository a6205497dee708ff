//! The entries of `BoundIAMPrincipalARNs`: an ARN, optionally with one wildcard at its end.

/// Whether an entry is an ARN of IAM or STS.
pub(super) fn is_arn(entry: &str) -> bool {
    let parts: Vec<&str> = entry.splitn(6, ':').collect();
    matches!(parts[..], ["arn", _, "iam" | "sts", _, _, _])
}

/// Whether an entry has a wildcard anywhere but at its end. Earlier releases stored such entries.
pub(super) fn has_inner_wildcard(entry: &str) -> bool {
    entry.strip_suffix('*').unwrap_or(entry).contains('*')
}

/// Whether an entry admits the principal `arn`. One with an inner wildcard admits none.
pub(super) fn admits(entry: &str, arn: &str) -> bool {
    match entry.strip_suffix('*') {
        _ if has_inner_wildcard(entry) => false,
        Some(prefix) => arn.starts_with(prefix),
        None => arn == entry,
    }
}
