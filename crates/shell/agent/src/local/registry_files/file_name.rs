//! Maps user-chosen IDs to safe file names.

use std::fmt::Write;

use model::{agent::ScopedId, tenancy::DEFAULT};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Maximum length of an encoded ID, in bytes. File systems allow 255 per name.
const MAX_ID_BYTES: usize = 180;
/// Maximum length of an encoded ID that follows a namespace, in bytes.
const MAX_NAMESPACED_ID_BYTES: usize = 100;
const MAX_NAMESPACE_BYTES: usize = 64;
/// Characters to percent-encode. Includes `.` and `~`, which separate the parts of a file name.
const ENCODE_SET: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// Returns a file name that is unique to `id` and never a path. Characters other than letters,
/// digits, `-` and `_` are percent-encoded. Long IDs are truncated and suffixed with a hash.
/// Non-default namespaces add a `<namespace>.` prefix.
pub(in crate::local) fn file_name(id: &ScopedId) -> String {
    let name = match &*id.namespace {
        DEFAULT => encode_component(&id.id, MAX_ID_BYTES),
        namespace => {
            encode_component(namespace, MAX_NAMESPACE_BYTES)
                + "."
                + &encode_component(&id.id, MAX_NAMESPACED_ID_BYTES)
        }
    };
    name + ".json"
}

fn encode_component(id: &str, max_len: usize) -> String {
    let mut name = utf8_percent_encode(id, ENCODE_SET).to_string();
    if name.len() > max_len {
        name.truncate(max_len);
        // Writing to a String cannot fail.
        let _ = write!(name, "~{:032x}", fnv_1a(id.as_bytes()));
    }
    name
}

/// Computes the 128-bit FNV-1a hash.
fn fnv_1a(bytes: &[u8]) -> u128 {
    const FNV_OFFSET_BASIS: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const FNV_PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
    bytes
        .iter()
        .fold(FNV_OFFSET_BASIS, |hash, byte| (hash ^ u128::from(*byte)).wrapping_mul(FNV_PRIME))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn default_namespace_file_name(id: &str) -> String {
        file_name(&ScopedId::in_default_namespace(id))
    }

    #[test]
    fn names_are_readable_and_never_paths() {
        assert_eq!(default_namespace_file_name("web-1"), "web-1.json");
        assert_eq!(default_namespace_file_name("service:web"), "service%3Aweb.json");
        assert_eq!(default_namespace_file_name(".."), "%2E%2E.json");
        assert_eq!(default_namespace_file_name("/etc/passwd"), "%2Fetc%2Fpasswd.json");
        assert_eq!(default_namespace_file_name(""), ".json");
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
