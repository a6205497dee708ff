//! The tags of a service instance, which each of its checks repeats.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
    ops::Deref,
    sync::{Arc, Weak},
};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::Str;

/// Size from which a list counts as large, in bytes. A smaller copy costs less than its check.
const LARGE_BYTES: usize = 1_024;
/// Memory that a tag needs beside its text, in bytes.
const ITEM_BYTES: usize = 16;

/// An immutable list of tags. Clones share it, and so do equal large lists that one thread decodes,
/// because every encoding repeats the list in each check.
#[derive(Clone, Default)]
pub struct Tags(Option<Arc<List>>);

#[derive(PartialEq, Eq)]
struct List {
    text_bytes: usize,
    items: Vec<Str>,
}

impl Tags {
    /// Returns the total length of the tags, in constant time.
    pub fn text_bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |list| list.text_bytes)
    }

    /// Returns `true` if a copy of the list and of `service_name` in each check is worth avoiding.
    pub fn is_large_with(&self, service_name: &str) -> bool {
        service_name.len() + self.text_bytes() + ITEM_BYTES * self.len() > LARGE_BYTES
    }

    /// Returns `true` if both are the same list in memory, or empty.
    pub fn is_shared_with(&self, other: &Self) -> bool {
        self.0.as_ref().map(Arc::as_ptr) == other.0.as_ref().map(Arc::as_ptr)
    }
}

impl Deref for Tags {
    type Target = [Str];

    fn deref(&self) -> &[Str] {
        self.0.as_ref().map_or(&[], |list| &list.items)
    }
}

impl PartialEq for Tags {
    fn eq(&self, other: &Self) -> bool {
        self.is_shared_with(other) || self.0 == other.0
    }
}

impl Eq for Tags {}

impl fmt::Debug for Tags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self).finish()
    }
}

impl From<Vec<Str>> for Tags {
    fn from(items: Vec<Str>) -> Self {
        let text_bytes = items.iter().map(|tag| tag.len()).sum();
        Self((!items.is_empty()).then(|| Arc::new(List { text_bytes, items })))
    }
}

impl<const N: usize> From<[Str; N]> for Tags {
    fn from(items: [Str; N]) -> Self {
        Vec::from(items).into()
    }
}

impl FromIterator<Str> for Tags {
    fn from_iter<I: IntoIterator<Item = Str>>(items: I) -> Self {
        Vec::from_iter(items).into()
    }
}

impl<'a> IntoIterator for &'a Tags {
    type Item = &'a Str;
    type IntoIter = std::slice::Iter<'a, Str>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl Serialize for Tags {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self)
    }
}

impl<'de> Deserialize<'de> for Tags {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let tags = Self::from(Vec::deserialize(deserializer)?);
        if !tags.is_large_with("") {
            return Ok(tags);
        }
        Ok(Self(tags.0.map(|list| DECODED.with_borrow_mut(|decoded| decoded.share(list)))))
    }
}

thread_local! {
    static DECODED: RefCell<Decoded> = RefCell::default();
}

/// The large lists that a thread has decoded, by hash. It keeps no list alive, and affects only
/// where a decoded value is stored.
#[derive(Default)]
struct Decoded {
    lists: BTreeMap<u64, Weak<List>>,
    /// Number of entries that were alive after the last pruning.
    pruned_len: usize,
}

impl Decoded {
    fn share(&mut self, list: Arc<List>) -> Arc<List> {
        let mut hasher = DefaultHasher::new();
        list.items.hash(&mut hasher);
        let entry = self.lists.entry(hasher.finish()).or_default();
        if let Some(earlier) = entry.upgrade().filter(|earlier| *earlier == list) {
            return earlier;
        }
        *entry = Arc::downgrade(&list);
        if self.lists.len() > 2 * self.pruned_len {
            self.lists.retain(|_, entry| entry.strong_count() > 0);
            self.pruned_len = self.lists.len();
        }
        list
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(prefix: &str, count: usize) -> Tags {
        let texts: Vec<String> = (0..count).map(|number| format!("{prefix}{number}")).collect();
        let bytes = rmp_serde::to_vec(&texts).unwrap();
        let tags: Tags = rmp_serde::from_slice(&bytes).unwrap();
        assert_eq!(rmp_serde::to_vec(&tags).unwrap(), bytes);
        tags
    }

    #[test]
    fn equal_large_lists_are_shared_when_decoded_in_any_order() {
        let [a, b, second_a, second_b] = ["a", "b", "a", "b"].map(|prefix| decode(prefix, 100));
        assert!(a.is_shared_with(&second_a) && b.is_shared_with(&second_b));
        assert_ne!(a, b);
        assert_eq!(decode("a", 0), Tags::default());
    }

    #[test]
    fn dropped_lists_are_forgotten() {
        for number in 0..50 {
            decode(&number.to_string(), 100);
        }
        assert!(DECODED.with_borrow(|decoded| decoded.lists.len()) <= 2);
    }
}
