//! Matching of the entries in `BoundIAMPrincipalARNs`. Each entry is an ARN that may end with one
//! wildcard.

/// Returns `true` if `entry` is an IAM or STS ARN.
pub(super) fn is_arn(entry: &str) -> bool {
    let parts: Vec<&str> = entry.splitn(6, ':').collect();
    matches!(parts[..], ["arn", _, "iam" | "sts", _, _, _])
}

/// Returns `true` if `entry` has a non-trailing wildcard. Earlier releases stored such entries.
pub(super) fn has_inner_wildcard(entry: &str) -> bool {
    entry.strip_suffix('*').unwrap_or(entry).contains('*')
}

/// Returns `true` if `entry` matches the principal `arn`. An entry with a non-trailing wildcard
/// never matches.
pub(super) fn matches_principal(entry: &str, arn: &str) -> bool {
    match entry.strip_suffix('*') {
        _ if has_inner_wildcard(entry) => false,
        Some(prefix) => arn.starts_with(prefix),
        None => arn == entry,
    }
}
