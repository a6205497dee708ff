//! Built-in ACL objects: the two global policies and the anonymous token.

use super::{
    Policy,
    rule_text::{self, RuleLine},
};
use crate::Tenancy;

pub use crate::acl::ANONYMOUS as ANONYMOUS_ACCESSOR;

/// Secret ID of the anonymous token.
pub const ANONYMOUS_SECRET: &str = "anonymous";

const GLOBAL_MANAGEMENT_NAME: &str = "global-management";
const GLOBAL_READ_ONLY_NAME: &str = "builtin/global-read-only";

/// Returns rules that grant `level` on every resource.
const fn rules_for_all_resources(level: &'static str) -> [RuleLine; 12] {
    [
        RuleLine::unlabeled("acl", level),
        RuleLine::labeled("agent_prefix", "", level),
        RuleLine::labeled("event_prefix", "", level),
        RuleLine::labeled("key_prefix", "", level),
        RuleLine::unlabeled("keyring", level),
        RuleLine::labeled("node_prefix", "", level),
        RuleLine::unlabeled("operator", level),
        RuleLine::unlabeled("mesh", level),
        RuleLine::unlabeled("peering", level),
        RuleLine::labeled("query_prefix", "", level),
        RuleLine::labeled("service_prefix", "", level).with_intentions(level),
        RuleLine::labeled("session_prefix", "", level),
    ]
}

/// Returns the global-management and global-read-only policies. The leader writes them if they are
/// missing or their rules come from a different release.
pub fn builtin_policies() -> [Policy; 2] {
    let policy = |digit, name: &str, description: &str, level| Policy {
        id: format!("{}{digit:02}", super::RESERVED_ID_PREFIX).into(),
        name: name.into(),
        description: description.into(),
        rules: rule_text::render(&rules_for_all_resources(level), "").into(),
        ..Policy::new(&Tenancy::default())
    };
    [
        policy(
            1,
            GLOBAL_MANAGEMENT_NAME,
            "A built-in policy that grants read and write access to all Consul features",
            "write",
        ),
        policy(
            2,
            GLOBAL_READ_ONLY_NAME,
            "A built-in policy that grants read-only access to all Consul features",
            "read",
        ),
    ]
}

pub(super) fn is_builtin_name(name: &str) -> bool {
    [GLOBAL_MANAGEMENT_NAME, GLOBAL_READ_ONLY_NAME].contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn builtin_policies_have_consul_ids_and_rules() {
        let [management, read_only] = builtin_policies();
        assert_eq!(&*management.id, "00000000-0000-0000-0000-000000000001");
        assert_eq!(&*read_only.id, "00000000-0000-0000-0000-000000000002");
        assert!(
            management.is_builtin()
                && management.validate().is_ok()
                && read_only.validate().is_ok()
        );
        let end = "service_prefix \"\" {\n\tpolicy = \"write\"\n\tintentions = \"write\"\n}\nsession_prefix \"\" {\n\tpolicy = \"write\"\n}";
        assert!(management.rules.ends_with(end), "{}", management.rules);
        assert_eq!(&*management.rules.replace("write", "read"), &*read_only.rules);
    }
}
