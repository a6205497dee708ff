//! Tests of the key table's invariants.

use super::{LookupResult, all, find, lookup_child};
use crate::key::Support;
use std::collections::BTreeSet;

#[test]
fn paths_are_unique() {
    let mut seen = BTreeSet::new();
    for key in all() {
        assert!(seen.insert(key.path.to_ascii_lowercase()), "duplicate key {}", key.path);
    }
}

#[test]
fn flags_are_unique() {
    let mut seen = BTreeSet::new();
    for flag in all().flat_map(|key| key.flags) {
        assert!(seen.insert(flag), "duplicate flag -{flag}");
    }
}

#[test]
fn no_key_is_also_a_section() {
    for key in all() {
        for other in all() {
            let inside =
                other.path.strip_prefix(key.path).is_some_and(|rest| rest.starts_with('.'));
            assert!(!inside, "{} is nested under the setting {}", other.path, key.path);
        }
    }
}

#[test]
fn forwarded_key_has_target_of_same_kind() {
    for key in all() {
        if key.forwards_to.is_empty() {
            assert_ne!(key.support, Support::Deprecated, "{} has no replacement", key.path);
            continue;
        }
        let target = find(key.forwards_to)
            .unwrap_or_else(|| panic!("{} forwards to an unknown key", key.path));
        assert_eq!(key.kind, target.kind, "{} and {}", key.path, target.path);
        assert!(target.forwards_to.is_empty(), "{} forwards to another alias", key.path);
    }
}

#[test]
fn descriptions_are_sentences_without_pipes() {
    for key in all() {
        assert!(key.doc.ends_with('.'), "{}", key.path);
        assert!(!key.doc.contains('|'), "{} would break the Markdown table", key.path);
    }
}

#[test]
fn lookup_is_case_insensitive() {
    assert!(
        matches!(lookup_child("", "Data_Dir"), LookupResult::Leaf(key) if key.path == "data_dir")
    );
    assert!(matches!(lookup_child("", "Ports"), LookupResult::Section("ports")));
    assert!(
        matches!(lookup_child("ports", "HTTP"), LookupResult::Leaf(key) if key.path == "ports.http")
    );
    assert!(matches!(lookup_child("acl", "tokens"), LookupResult::Section("acl.tokens")));
    assert!(matches!(lookup_child("ports", "htp"), LookupResult::Unknown));
    assert!(matches!(lookup_child("port", "http"), LookupResult::Unknown));
}

#[test]
fn wildcard_section_accepts_any_name() {
    assert!(
        matches!(lookup_child("connect.ca_config", "ExistingARN"), LookupResult::Leaf(key) if key.path == "connect.ca_config.*")
    );
    assert!(
        matches!(lookup_child("connect.ca_config", "cluster_id"), LookupResult::Leaf(key) if key.path != "connect.ca_config.*")
    );
}

#[test]
fn unsupported_keys_name_an_alternative() {
    for key in all() {
        if let Support::Unimplemented(text) = key.support {
            assert!(text.contains("; "), "{}", key.path);
        }
    }
}
