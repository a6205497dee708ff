//! Validation of ACL object names and IDs.

use super::InvalidObject;

/// ID prefix reserved for built-in objects.
pub const RESERVED_ID_PREFIX: &str = "00000000-0000-0000-0000-0000000000";

/// Name prefix reserved for built-in policies.
const BUILTIN_PREFIX: &str = "builtin/";

/// Maximum length of a policy name, in bytes.
const MAX_POLICY_NAME_LEN: usize = 128;

/// Returns `true` for a hyphenated UUID, in either case.
pub fn is_uuid(text: &str) -> bool {
    text.len() == 36
        && text.bytes().enumerate().all(|(index, byte)| match index {
            8 | 13 | 18 | 23 => byte == b'-',
            _ => byte.is_ascii_hexdigit(),
        })
}

fn is_valid_name(name: &str, max_len: usize) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    (1..=max_len).contains(&name.len()) && name.bytes().all(allowed)
}

pub fn is_valid_role_name(name: &str) -> bool {
    is_valid_name(name, 256)
}

pub(super) fn is_valid_method_name(name: &str) -> bool {
    is_valid_name(name, 128)
}

/// Returns `true` if `name` is valid for a service or node identity.
pub fn is_valid_identity_name(name: &str) -> bool {
    let is_alphanumeric = |byte: Option<u8>| byte.is_some_and(|byte| byte.is_ascii_alphanumeric());
    is_valid_name(name, 256)
        && !name.bytes().any(|byte| byte.is_ascii_uppercase())
        && is_alphanumeric(name.bytes().next())
        && is_alphanumeric(name.bytes().last())
}

/// Validates a policy name, with Consul's error messages.
pub fn validate_policy_name(name: &str) -> Result<(), InvalidObject> {
    let invalid =
        |reason: &str| InvalidObject::err(format!("Invalid Policy: invalid Name. {reason}"));
    if name.is_empty() {
        return InvalidObject::err("Invalid Policy: no Name is set");
    }
    if name.len() > MAX_POLICY_NAME_LEN {
        return invalid(&format!(
            "Length must be greater than 0 and less than {MAX_POLICY_NAME_LEN}"
        ));
    }
    if name.starts_with('/') || name.starts_with(BUILTIN_PREFIX) {
        return invalid(&format!("Names cannot be prefixed with '/' or '{BUILTIN_PREFIX}'"));
    }
    let (first, rest) = name.split_once('/').unwrap_or((name, ""));
    if is_valid_name(first, MAX_POLICY_NAME_LEN)
        && (rest.is_empty() || is_valid_name(rest, MAX_POLICY_NAME_LEN))
    {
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
            assert!(is_valid_identity_name(good), "{good}");
        }
        for bad in ["", "Web", "-a", "a-", "a.b", "a b", "ä", &"x".repeat(257)] {
            assert!(!is_valid_identity_name(bad), "{bad}");
        }
    }

    #[test]
    fn policy_names_allow_one_non_leading_slash() {
        for good in ["a", "a/b", "Team/web_1", "a/"] {
            assert_eq!(validate_policy_name(good), Ok(()), "{good}");
        }
        for bad in ["", "a b", "/a", "a/b/c", "builtin/x", &"x".repeat(129)] {
            assert!(validate_policy_name(bad).is_err(), "{bad}");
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
