//! Warnings for a write that refers to a missing object, or that deletes one in use.
//!
//! A failed check yields no warning, because the write has already succeeded.

use std::time::Duration;

use model::{ConfigEntry, Str, Timestamp};
use state::references::{
    CheckConfiguration, CheckReferences, MissingKind, Reference, StoredCertificate,
};
use tokio::time::timeout;

use crate::{call::Call, response::reply::Reply};

/// Maximum number of warnings, since they are sent in response headers.
const MAX_WARNINGS: usize = 10;
/// Maximum number of references that one write checks. `consul doctor` checks all.
const MAX_REFERENCES: usize = 5_000;
const TIMEOUT: Duration = Duration::from_secs(2);
/// The kinds that other entries refer to, and whose deletion may be accepted nevertheless.
const REFERENCED_KINDS: [&str; 5] = [
    "api-gateway",
    "file-system-certificate",
    "inline-certificate",
    "jwt-provider",
    "sameness-group",
];

/// Returns a warning for each of the `references` whose object is missing.
pub(crate) async fn missing(call: &Call, mut references: Vec<Reference>) -> Vec<String> {
    if references.is_empty() {
        return Vec::new();
    }
    references.truncate(MAX_REFERENCES);
    let query = CheckReferences { references };
    let Ok(Ok(read)) = timeout(TIMEOUT, call.read_non_blocking(&query)).await else {
        return Vec::new();
    };
    read.into_parts().0.into_iter().take(MAX_WARNINGS).map(|it| it.problem).collect()
}

/// Adds the warnings of [`missing`] to `reply`.
pub(crate) async fn warn(call: &Call, references: Vec<Reference>, reply: Reply) -> Reply {
    missing(call, references).await.iter().fold(reply, |reply, text| reply.with_warning(text))
}

/// Returns a warning for each entry that refers to a missing entry, after a deletion of `kind`.
pub(super) async fn after_deletion(call: &Call, partition: &Str, kind: &str) -> Vec<String> {
    if !REFERENCED_KINDS.contains(&kind) {
        return Vec::new();
    }
    let query = CheckConfiguration { partition: Some(partition.clone()) };
    let Ok(Ok(read)) = timeout(TIMEOUT, call.read_non_blocking(&query)).await else {
        return Vec::new();
    };
    let entries =
        read.into_parts().0.missing.into_iter().filter(|it| it.kind == MissingKind::Entry);
    let warnings = entries.map(|it| format!("{}: {}", it.referrers.join(", "), it.problem));
    warnings.take(MAX_WARNINGS).collect()
}

/// Returns a warning if `entry` holds a certificate that is invalid or about to expire.
pub(super) fn dates(entry: &ConfigEntry, now: Timestamp) -> Vec<String> {
    let ConfigEntry::InlineCertificate(entry) = entry else { return Vec::new() };
    let chain = StoredCertificate::of_inline(entry, None);
    let findings = chain.iter().filter_map(|it| troubleshoot::certificates::finding(it, now));
    findings.map(|finding| finding.summary).collect()
}
