//! Fuzzes the ACL rule parser (`model::acl::Rules`).

use model::{
    Tenancy,
    acl::{Access, Authorizer, DefaultPolicy, Names, Permission, Resource, Rules},
};

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "acl = \"write\"",
    "key_prefix \"\" { policy = \"list\" }",
    "service \"a\" { policy = \"read\" intentions = \"write\" }",
    "namespace \"n\" {",
    "partition_prefix \"\" {",
    "\"deny\"",
    "}",
];

/// Checks that each parse error is a single line and that merging a policy with itself changes
/// nothing. Also checks that `write` access to a key implies `list` and `read`.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some(text) = invariant::as_utf8(data) else { return };
    let rules = match Rules::parse(text) {
        Ok(rules) => rules,
        Err(error) => {
            assert!(!error.to_string().contains('\n'), "{error}");
            return;
        }
    };
    assert_eq!(Rules::merged([&rules, &rules]), rules);
    let authorizer = Authorizer::new(rules, DefaultPolicy::Deny);
    for name in ["", "a", text] {
        let allows = |access| {
            let resource = Resource::Key;
            let names = Names::One(name.into());
            authorizer.allows(&Permission { resource, access, names, tenancy: Tenancy::default() })
        };
        assert!(allows(Access::Read) || !allows(Access::List));
        assert!(allows(Access::List) || !allows(Access::Write));
    }
}
