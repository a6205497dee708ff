//! Validation of ACL object names and IDs.

use super::InvalidObject;

/// ID prefix reserved for built-in objects.
pub const RESERVED_IDS: &str = "00000000-0000-0000-0000-0000000000";

/// Name prefix reserved for built-in policies.
const BUILTIN: &str = "builtin/";

/// Maximum length of a policy name, in bytes.
const LONGEST_POLICY: usize = 128;

/// Returns `true` for a hyphenated UUID, in either case.
pub fn is_uuid(text: &str) -> bool {
    text.len() == 36
        && text.bytes().enumerate().all(|(at, byte)| match at {
            8 | 13 | 18 | 23 => byte == b'-',
            _ => byte.is_ascii_hexdigit(),
        })
}

fn is_word(name: &str, longest: usize) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    (1..=longest).contains(&name.len()) && name.bytes().all(allowed)
}

pub fn is_role(name: &str) -> bool {
    is_word(name, 256)
}

pub(super) fn is_method(name: &str) -> bool {
    is_word(name, 128)
}

/// Returns `true` if `name` is valid for a service or node identity.
pub fn is_identity(name: &str) -> bool {
    let is_end = |byte: Option<u8>| byte.is_some_and(|byte| byte.is_ascii_alphanumeric());
    is_word(name, 256)
        && !name.bytes().any(|byte| byte.is_ascii_uppercase())
        && is_end(name.bytes().next())
        && is_end(name.bytes().last())
}

/// Validates a policy name, with Consul's error messages.
pub fn check_policy(name: &str) -> Result<(), InvalidObject> {
    let invalid =
        |reason: &str| InvalidObject::because(format!("Invalid Policy: invalid Name. {reason}"));
    if name.is_empty() {
        return InvalidObject::because("Invalid Policy: no Name is set");
    }
    if name.len() > LONGEST_POLICY {
        return invalid(&format!("Length must be greater than 0 and less than {LONGEST_POLICY}"));
    }
    if name.starts_with('/') || name.starts_with(BUILTIN) {
        return invalid(&format!("Names cannot be prefixed with '/' or '{BUILTIN}'"));
    }
    let (first, rest) = name.split_once('/').unwrap_or((name, ""));
    if is_word(first, LONGEST_POLICY) && (rest.is_empty() || is_word(rest, LONGEST_POLICY)) {
        return Ok(());
    }
    invalid("Only alphanumeric characters, a single '/', '-' and '_' are allowed")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_names_are_lowercase_with_alphanumeric_ends() {
        for good in ["a", "web-1", "a_b", &"x".repeat(256)] {
            assert!(is_identity(good), "{good}");
        }
        for bad in ["", "Web", "-a", "a-", "a.b", "a b", "ä", &"x".repeat(257)] {
            assert!(!is_identity(bad), "{bad}");
        }
    }

    #[test]
    fn policy_names_allow_one_non_leading_slash() {
        for good in ["a", "a/b", "Team/web_1", "a/"] {
            assert_eq!(check_policy(good), Ok(()), "{good}");
        }
        for bad in ["", "a b", "/a", "a/b/c", "builtin/x", &"x".repeat(129)] {
            assert!(check_policy(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn uuid_requires_hyphenated_form() {
        assert!(is_uuid("2b4a345c-22ca-1537-6475-82032f82ccff"));
        assert!(is_uuid("2B4A345C-22CA-1537-6475-82032F82CCFF"));
        for bad in ["", "nope", "2b4a345c22ca-1537-6475-82032f82ccff-", "2b4a345c"] {
            assert!(!is_uuid(bad), "{bad}");
        }
    }
}
