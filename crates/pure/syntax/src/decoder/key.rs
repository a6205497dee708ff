//! Comparison of keys, ignoring case and underscores.

use crate::spelling;

fn normalized_bytes(key: &str) -> impl DoubleEndedIterator<Item = u8> {
    key.bytes().filter(|byte| *byte != b'_').map(|byte| byte.to_ascii_lowercase())
}

/// Returns `true` if `written` equals `name`, ignoring case and underscores.
pub fn is_spelling_of(written: &str, name: &str) -> bool {
    written == name || normalized_bytes(written).eq(normalized_bytes(name))
}

/// Returns the entry of `names` that is closest in spelling to the key `written`, or `None` if no
/// entry is close.
pub(super) fn closest_key(written: &str, names: &[&'static str]) -> Option<&'static str> {
    // Truncate the key, so that a very long untrusted key cannot make the comparison expensive.
    let written: String = written.chars().filter(|c| *c != '_').take(100).collect();
    spelling::closest(&written.to_ascii_lowercase(), names.iter().copied())
}

/// A key that is prepared for many comparisons.
#[derive(Clone, Copy, Debug)]
pub(super) struct Key<'a> {
    pub(super) text: &'a str,
    /// The first and the last normalized byte, which distinguish most keys of an object.
    ends: [u8; 2],
}

impl<'a> Key<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        let mut bytes = normalized_bytes(text);
        Self { text, ends: [bytes.next().unwrap_or(0), bytes.next_back().unwrap_or(0)] }
    }

    pub(super) fn matches(&self, other: &Key<'_>) -> bool {
        self.ends == other.ends && is_spelling_of(self.text, other.text)
    }
}
