//! Maps user-chosen IDs to safe file names.

use model::{agent::ScopedId, tenancy::DEFAULT};
use sha2::{Digest, Sha256};

/// Subdirectory for namespaces other than `default`. Consul skips it, and would otherwise register
/// those services in its only namespace.
pub(super) const NAMESPACES_DIR: &str = "namespaces";

/// Returns a relative path that is unique to `id`. In the default namespace it is the name under
/// which Consul reads and deletes the file.
pub(crate) fn file_name(id: &ScopedId) -> String {
    let hash = |text: &str| format!("{:x}", Sha256::digest(text));
    match &*id.namespace {
        DEFAULT => hash(&id.id),
        namespace => format!("{NAMESPACES_DIR}/{}.{}", hash(namespace), hash(&id.id)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn default_namespace_file_name(id: &str) -> String {
        file_name(&ScopedId::in_default_namespace(id))
    }

    #[test]
    fn names_are_those_of_consul() {
        let expected = "2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae";
        assert_eq!(default_namespace_file_name("foo"), expected);
    }

    #[test]
    fn long_ids_get_distinct_names() {
        let first = default_namespace_file_name(&"a".repeat(1_000));
        let second = default_namespace_file_name(&"a".repeat(1_001));
        assert!(first != second && first.len() < 250);
        let long = |id: usize| file_name(&ScopedId::new(&"n".repeat(300), &"a".repeat(id)));
        assert!(long(1_000) != long(1_001) && long(1_000).len() < 250);
    }

    proptest! {
        #[test]
        fn different_ids_have_different_names(first in "[a%./~-]{0,5}", second in "[a%./~-]{0,5}") {
            prop_assert_eq!(first == second, default_namespace_file_name(&first) == default_namespace_file_name(&second));
            let in_namespace = |id: &str| file_name(&ScopedId::new("a", id));
            prop_assert_eq!(first == second, in_namespace(&first) == in_namespace(&second));
            prop_assert_ne!(default_namespace_file_name(&first), in_namespace(&second));
        }
    }
}
