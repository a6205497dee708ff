//! Validation of metadata maps on nodes, services and peerings.

use std::collections::BTreeMap;

use crate::Str;

const MAX_PAIRS: usize = 64;
const MAX_KEY_LEN: usize = 128;
const MAX_VALUE_LEN: usize = 512;
const RESERVED_PREFIX: &str = "consul-";

/// An invalid metadata map.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetaError {
    /// The metadata has more than 64 pairs.
    #[error("Node metadata cannot contain more than {MAX_PAIRS} key/value pairs")]
    TooManyPairs,
    #[error("Couldn't load metadata pair ('', '{0}'): Key cannot be blank")]
    BlankKey(String),
    /// A key contains a character outside `[A-Za-z0-9_-]`.
    #[error("Couldn't load metadata pair ('{0}', '{1}'): Key contains invalid characters")]
    InvalidKeyCharacters(String, String),
    /// A key exceeds 128 bytes.
    #[error(
        "Couldn't load metadata pair ('{0}', '{1}'): Key is too long (limit: {MAX_KEY_LEN} characters)"
    )]
    KeyTooLong(String, String),
    /// A key starts with the reserved prefix `consul-`.
    #[error(
        "Couldn't load metadata pair ('{0}', '{1}'): Key prefix '{RESERVED_PREFIX}' is reserved for internal use"
    )]
    ReservedPrefix(String, String),
    /// A value exceeds 512 bytes.
    #[error(
        "Couldn't load metadata pair ('{0}', '{1}'): Value is too long (limit: {MAX_VALUE_LEN} characters)"
    )]
    ValueTooLong(String, String),
}

/// Validates user-supplied metadata, returning the first violation in key order.
pub fn validate_meta(meta: &BTreeMap<Str, Str>) -> Result<(), MetaError> {
    validate_pairs(meta, false)
}

/// Like [`validate_meta`], but for a metadata filter, which may use reserved `consul-` keys.
pub fn validate_meta_filter(meta: &BTreeMap<Str, Str>) -> Result<(), MetaError> {
    validate_pairs(meta, true)
}

fn validate_pairs(meta: &BTreeMap<Str, Str>, allow_reserved: bool) -> Result<(), MetaError> {
    if meta.len() > MAX_PAIRS {
        return Err(MetaError::TooManyPairs);
    }
    for (key, value) in meta {
        let pair = || (key.to_string(), value.to_string());
        let allowed = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
        if key.is_empty() {
            return Err(MetaError::BlankKey(value.to_string()));
        } else if !key.chars().all(allowed) {
            let (key, value) = pair();
            return Err(MetaError::InvalidKeyCharacters(key, value));
        } else if key.len() > MAX_KEY_LEN {
            let (key, value) = pair();
            return Err(MetaError::KeyTooLong(key, value));
        } else if key.starts_with(RESERVED_PREFIX) && !allow_reserved {
            let (key, value) = pair();
            return Err(MetaError::ReservedPrefix(key, value));
        } else if value.len() > MAX_VALUE_LEN {
            let (key, value) = pair();
            return Err(MetaError::ValueTooLong(key, value));
        }
    }
    Ok(())
}
