//! The names that may cross a peering in an inquiry or a reply.

use model::Str;

/// Maximum length of a name in an inquiry or a reply, in bytes.
pub(super) const MAX_NAME_BYTES: usize = 256;

/// Returns an empty name unless `name` is harmless in a terminal, a sentence and a command.
pub(super) fn plain_name(name: &str) -> Str {
    let is_plain = name.len() <= MAX_NAME_BYTES
        && !name.starts_with('-')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:".contains(c));
    if is_plain { name.into() } else { Str::default() }
}
