//! Fuzzes the ACL rule parser (`model::acl::Rules`).

use model::{
    Tenancy,
    acl::{Access, Authorizer, DefaultPolicy, Names, Resource, Right, Rules},
};

use crate::law;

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

/// Checks that errors are one line, that merging a policy with itself changes nothing, and that key
/// `write` implies `list` and `read`.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some(text) = law::text(data) else { return };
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
        let may = |access| {
            let (resource, names) = (Resource::Key, Names::One(name.into()));
            authorizer.allows(&Right { resource, access, names, tenancy: Tenancy::default() })
        };
        assert!(may(Access::Read) || !may(Access::List));
        assert!(may(Access::List) || !may(Access::Write));
    }
}
