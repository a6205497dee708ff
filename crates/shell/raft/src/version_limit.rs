//! Explains what keeps the cluster's apply version low: a release, or `raft_max_apply_version`.

use crate::leadership::ClusterView;

/// Returns `true` if `raft_max_apply_version` keeps this server below its release's version.
pub(crate) const fn is_held(view: &ClusterView) -> bool {
    view.max_apply_version < state::APPLY_VERSION
}

/// Tells the operator how to reach the apply version `required`. Only a leader knows the other
/// servers' limits.
pub(crate) fn remedy(view: &ClusterView, required: u32) -> String {
    let stored = view.membership();
    let followers = view.followers();
    let limits = stored.membership().nodes().filter_map(|(raft_id, server)| {
        if *raft_id == view.local.raft_id {
            return Some((&*view.local.name, view.max_apply_version, is_held(view)));
        }
        let (_, report) = followers.get(raft_id)?.last_report?;
        Some((&*server.name, report.max_version, report.is_version_held))
    });
    describe(limits, required)
}

/// `limits` has each server's name and highest version, and `true` if the setting chose that.
fn describe<'a>(limits: impl Iterator<Item = (&'a str, u32, bool)>, required: u32) -> String {
    let (held, old): (Vec<_>, Vec<_>) =
        limits.filter(|(_, version, _)| *version < required).partition(|(.., is_held)| *is_held);
    if held.is_empty() {
        return "upgrade all servers".to_owned();
    }
    let mut names: Vec<String> = held.iter().map(|(name, ..)| format!("{name:?}")).collect();
    names.sort();
    let first = if old.is_empty() { "" } else { "upgrade all servers, " };
    format!(
        "{first}remove raft_max_apply_version on {} and restart each in turn, after which a \
         rollback needs a backup",
        names.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_the_setting_only_on_servers_where_it_is_the_cause() {
        let limits = [("s3", 10, true), ("s1", 9, true), ("s2", 11, false)];
        for (required, start) in [
            (9, "upgrade all servers"),
            (10, r#"remove raft_max_apply_version on "s1" and"#),
            (11, r#"remove raft_max_apply_version on "s1", "s3" and"#),
            (12, r#"upgrade all servers, remove raft_max_apply_version on "s1", "s3" and"#),
        ] {
            let remedy = describe(limits.into_iter(), required);
            assert!(remedy.starts_with(start), "{required}: {remedy}");
            assert_eq!(remedy.contains("raft_max"), required > 9);
        }
    }
}
