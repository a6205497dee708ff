//! Built-in ACL objects: the two global policies and the anonymous token.

use super::{
    Policy,
    rule_text::{self, RuleLine},
};
use crate::Tenancy;

pub use crate::acl::ANONYMOUS as ANONYMOUS_ACCESSOR;

/// Secret ID of the anonymous token.
pub const ANONYMOUS_SECRET: &str = "anonymous";

const MANAGEMENT: &str = "global-management";
const READ_ONLY: &str = "builtin/global-read-only";

/// Returns rules that grant `level` on every resource.
const fn everything(level: &'static str) -> [RuleLine; 12] {
    [
        RuleLine::whole("acl", level),
        RuleLine::of("agent_prefix", "", level),
        RuleLine::of("event_prefix", "", level),
        RuleLine::of("key_prefix", "", level),
        RuleLine::whole("keyring", level),
        RuleLine::of("node_prefix", "", level),
        RuleLine::whole("operator", level),
        RuleLine::whole("mesh", level),
        RuleLine::whole("peering", level),
        RuleLine::of("query_prefix", "", level),
        RuleLine::of("service_prefix", "", level).with_intentions(level),
        RuleLine::of("session_prefix", "", level),
    ]
}

/// Returns the global-management and global-read-only policies. The leader writes them if they are
/// missing or their rules come from a different release.
pub fn builtin_policies() -> [Policy; 2] {
    let policy = |digit, name: &str, description: &str, level| Policy {
        id: format!("{}{digit:02}", super::RESERVED_IDS).into(),
        name: name.into(),
        description: description.into(),
        rules: rule_text::write(&everything(level), "").into(),
        ..Policy::new(&Tenancy::default())
    };
    [
        policy(
            1,
            MANAGEMENT,
            "A built-in policy that grants read and write access to all Consul features",
            "write",
        ),
        policy(
            2,
            READ_ONLY,
            "A built-in policy that grants read-only access to all Consul features",
            "read",
        ),
    ]
}

pub(super) fn is_builtin_name(name: &str) -> bool {
    [MANAGEMENT, READ_ONLY].contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn builtin_policies_have_consul_ids_and_rules() {
        let [all, reading] = builtin_policies();
        assert_eq!(&*all.id, "00000000-0000-0000-0000-000000000001");
        assert_eq!(&*reading.id, "00000000-0000-0000-0000-000000000002");
        assert!(all.is_builtin() && all.validate().is_ok() && reading.validate().is_ok());
        let end = "service_prefix \"\" {\n\tpolicy = \"write\"\n\tintentions = \"write\"\n}\nsession_prefix \"\" {\n\tpolicy = \"write\"\n}";
        assert!(all.rules.ends_with(end), "{}", all.rules);
        assert_eq!(&*all.rules.replace("write", "read"), &*reading.rules);
    }
}
