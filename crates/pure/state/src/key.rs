//! Row keys: tuples of strings in an order-preserving encoding, so that keys can be compared and
//! range-scanned as bytes.

use std::{fmt, sync::Arc};

use serde::{Deserialize, Serialize};

/// Terminator of a part. It sorts before an escaped NUL and before any other byte, so `("a", …)` <
/// `("a\0", …)` < `("ab", …)`.
const PART_TERMINATOR: [u8; 2] = [0, 1];
const ESCAPED_NUL: [u8; 2] = [0, 0xff];
/// Maximum size of a key that is assembled on the stack, in bytes. It fits a `u8`.
const STACK_BYTES: usize = 7 * SCAN_BYTES;
/// Number of bytes that are searched for NUL at a time, which the compiler vectorizes.
const SCAN_BYTES: usize = 32;

/// A row key: a tuple of strings. Each part has a terminator, so `("a", "bc")` and `("ab", "c")`
/// are different keys.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Key(#[serde(with = "serde_bytes_arc")] Arc<[u8]>);

impl Key {
    pub fn of(parts: &[&str]) -> Self {
        Self::with_partial(parts, "")
    }

    /// Builds the prefix of all keys that start with `parts` and whose next part starts with
    /// `partial`.
    pub fn with_partial(parts: &[&str], partial: &str) -> Self {
        Self::without_escapes(parts, partial).unwrap_or_else(|| Self::escaped(parts, partial))
    }

    /// Builds a key with one allocation. Returns `None` if it is long or a part contains NUL.
    fn without_escapes(parts: &[&str], partial: &str) -> Option<Self> {
        let mut buffer = [u8::MAX; STACK_BYTES];
        let mut free = buffer.as_mut_slice();
        for part in parts {
            free.split_off_mut(..part.len())?.copy_from_slice(part.as_bytes());
            free.split_off_mut(..PART_TERMINATOR.len())?.copy_from_slice(&PART_TERMINATOR);
        }
        free.split_off_mut(..partial.len())?.copy_from_slice(partial.as_bytes());
        let size = STACK_BYTES - free.len();
        let mut zeros = 0_u8;
        for chunk in buffer.as_chunks::<SCAN_BYTES>().0.iter().take(size.div_ceil(SCAN_BYTES)) {
            zeros = chunk.iter().fold(zeros, |sum, byte| sum.wrapping_add(u8::from(*byte == 0)));
        }
        // Each terminator has one NUL.
        (usize::from(zeros) == parts.len()).then(|| Self(buffer[..size].into()))
    }

    fn escaped(parts: &[&str], partial: &str) -> Self {
        let size = parts.iter().map(|part| part.len() + PART_TERMINATOR.len()).sum::<usize>()
            + partial.len();
        let mut bytes = Vec::with_capacity(size);
        for part in parts {
            push_escaped(&mut bytes, part);
            bytes.extend(PART_TERMINATOR);
        }
        push_escaped(&mut bytes, partial);
        Self(bytes.into())
    }

    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns `true` if the key starts with `prefix`.
    pub fn starts_with(&self, prefix: &Self) -> bool {
        self.0.starts_with(&prefix.0)
    }

    /// Returns the exclusive upper bound of the keys with this prefix, or `None` if there is none.
    pub(crate) fn prefix_end(&self) -> Option<Self> {
        let end = self.0.iter().rposition(|byte| *byte != u8::MAX)?;
        let mut bytes = self.0.get(..=end)?.to_vec();
        *bytes.last_mut()? += 1;
        Some(Self(bytes.into()))
    }

    /// Decodes the key into its parts. An unterminated last part, as built by `with_partial`, is
    /// included.
    pub fn parts(&self) -> Vec<String> {
        let mut parts = Vec::with_capacity(8);
        let mut part = Vec::with_capacity(self.0.len());
        let mut bytes = self.0.iter().copied();
        while let Some(byte) = bytes.next() {
            match byte {
                0 if bytes.next() == Some(ESCAPED_NUL[1]) => part.push(0),
                0 => parts.push(take_string(&mut part)),
                byte => part.push(byte),
            }
        }
        if !part.is_empty() {
            parts.push(take_string(&mut part));
        }
        parts
    }
}

impl Key {
    /// Builds a key from the parts at `positions`, if this key has exactly `N` parts. Copies bytes
    /// without decoding, because every secondary index lookup calls this.
    pub(crate) fn pick<const N: usize>(&self, positions: &[usize]) -> Option<Self> {
        let mut ends = [0; N];
        let mut count = 0;
        let mut offset = 0;
        while let Some(zero) = self.0.get(offset..)?.iter().position(|byte| *byte == 0) {
            offset += zero + PART_TERMINATOR.len();
            if self.0.get(offset - 1) == Some(&PART_TERMINATOR[1]) {
                *ends.get_mut(count)? = offset;
                count += 1;
            }
        }
        if count != N || ends.last() != Some(&self.0.len()) {
            return None;
        }
        let mut bytes = Vec::with_capacity(self.0.len());
        for position in positions {
            let start = position.checked_sub(1).map_or(0, |before| ends[before]);
            bytes.extend_from_slice(self.0.get(start..*ends.get(*position)?)?);
        }
        Some(Self(bytes.into()))
    }

    /// Returns the key truncated to its first `count` parts, or `None` if it has fewer.
    pub(crate) fn head(&self, count: usize) -> Option<Self> {
        let mut offset = 0;
        for _ in 0..count {
            // The second byte distinguishes a terminator from an escaped NUL.
            loop {
                offset += self.0.get(offset..)?.iter().position(|byte| *byte == 0)?
                    + PART_TERMINATOR.len();
                if self.0.get(offset - 1) == Some(&PART_TERMINATOR[1]) {
                    break;
                }
            }
        }
        Some(Self(self.0.get(..offset)?.into()))
    }

    /// Returns the key with `parts` appended.
    pub(crate) fn extended(&self, parts: &[&str]) -> Self {
        let added: usize = parts.iter().map(|part| part.len() + PART_TERMINATOR.len()).sum();
        let mut bytes = Vec::with_capacity(self.0.len() + added);
        bytes.extend_from_slice(&self.0);
        for part in parts {
            push_escaped(&mut bytes, part);
            bytes.extend(PART_TERMINATOR);
        }
        Self(bytes.into())
    }

    /// Returns `true` if the second part is empty, as is the peer in the key of a local node.
    pub(crate) fn has_empty_second_part(&self) -> bool {
        let first_end = self.0.windows(2).position(|pair| pair == PART_TERMINATOR);
        let rest = first_end.and_then(|end| self.0.get(end + PART_TERMINATOR.len()..));
        rest.is_some_and(|rest| rest.starts_with(&PART_TERMINATOR))
    }

    /// Returns the longest common byte prefix of the two keys.
    pub(crate) fn common_prefix(&self, other: &Self) -> Self {
        let shared_length =
            self.0.iter().zip(&*other.0).take_while(|(one, other)| one == other).count();
        Self(self.0[..shared_length].into())
    }

    /// Returns the key without its last byte, or `None` if it is empty.
    pub(crate) fn without_last_byte(&self) -> Option<Self> {
        self.0.split_last().map(|(_, rest)| Self(rest.into()))
    }

    /// Returns the parts if there are exactly `N`.
    pub(crate) fn parts_exact<const N: usize>(&self) -> Option<[String; N]> {
        self.parts().try_into().ok()
    }
}

fn push_escaped(bytes: &mut Vec<u8>, part: &str) {
    if !part.as_bytes().contains(&0) {
        return bytes.extend_from_slice(part.as_bytes());
    }
    for byte in part.bytes() {
        match byte {
            0 => bytes.extend(ESCAPED_NUL),
            byte => bytes.push(byte),
        }
    }
}

fn take_string(part: &mut Vec<u8>) -> String {
    let text = String::from_utf8_lossy(part).into_owned();
    part.clear();
    text
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.parts()).finish()
    }
}

mod serde_bytes_arc {
    use std::sync::Arc;

    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(bytes: &Arc<[u8]>, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(bytes)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<[u8]>, D::Error> {
        Ok(serde_bytes::ByteBuf::deserialize(from)?.into_vec().into())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn key_built_on_the_stack_equals_the_escaped_key(
            parts in prop::collection::vec("[\0-z]{0,80}", 0..6), partial in "[\0-z]{0,40}",
        ) {
            let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
            prop_assert_eq!(Key::with_partial(&parts, &partial), Key::escaped(&parts, &partial));
        }

        #[test]
        fn encoding_preserves_order_and_parts(
            a in prop::collection::vec("[\0-c]{0,3}", 2),
            b in prop::collection::vec("[\0-c]{0,3}", 2),
        ) {
            let key = |parts: &[String]| Key::of(&parts.iter().map(String::as_str).collect::<Vec<_>>());
            prop_assert_eq!(key(&a).cmp(&key(&b)), a.cmp(&b));
            prop_assert_eq!(key(&a).parts(), a);
        }

        #[test]
        fn pick_builds_key_from_selected_parts(
            parts in prop::collection::vec("[\0-c]{0,3}", 3),
        ) {
            let key = |parts: &[&String]| {
                Key::of(&parts.iter().map(|part| part.as_str()).collect::<Vec<_>>())
            };
            let [a, b, c] = [&parts[0], &parts[1], &parts[2]];
            prop_assert_eq!(key(&[a, b, c]).pick::<3>(&[2, 0]), Some(key(&[c, a])));
            prop_assert_eq!(key(&[a, b, c]).pick::<3>(&[1]), Some(key(&[b])));
            prop_assert_eq!(key(&[a, b]).pick::<3>(&[1]), None);
            prop_assert_eq!(key(&[a, b, c]).pick::<2>(&[1]), None);
        }

        #[test]
        fn head_returns_leading_parts(
            a in prop::collection::vec("[\0-c]{0,3}", 2),
        ) {
            let key = |parts: &[String]| Key::of(&parts.iter().map(String::as_str).collect::<Vec<_>>());
            prop_assert_eq!(key(&a).head(1), Some(key(&a[..1])));
            prop_assert_eq!(key(&a).head(3), None);
            prop_assert_eq!(key(&a).has_empty_second_part(), a[1].is_empty());
        }

        #[test]
        fn partial_key_matches_by_string_prefix(
            part in "[\0-c]{0,4}", partial in "[\0-c]{0,2}",
        ) {
            let begins = Key::of(&["p", &part]).starts_with(&Key::with_partial(&["p"], &partial));
            prop_assert_eq!(begins, part.starts_with(&partial));
        }

        #[test]
        fn prefix_end_bounds_exactly_the_prefixed_keys(
            partial in "[\0-c]{0,3}", part in "[\0-c]{0,3}",
        ) {
            let (begin, key) = (Key::with_partial(&["p"], &partial), Key::of(&["p", &part]));
            let lies_between = begin <= key && key < begin.prefix_end().unwrap();
            prop_assert_eq!(lies_between, key.starts_with(&begin));
        }
    }
}
