//! A collection that preserves Go's distinction between `null` and an empty `[]` or `{}` when
//! serialized.

use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use syntax::decoder::Fields;

/// A list or map that, as in Go, distinguishes `null` from an empty collection when serialized. It
/// dereferences to the collection.
///
/// Two values are equal only if they serialize identically. A row's `ModifyIndex` therefore
/// advances whenever the row's JSON changes. The stored MessagePack form also keeps the
/// distinction, although earlier releases stored every empty value as `null`.
#[derive(Clone, Debug, Default)]
pub struct Nullable<C> {
    items: C,
    /// `true` if the client wrote `[]` or `{}`. Ignored while the collection is non-empty.
    is_explicitly_empty: bool,
}

impl<C: Default + PartialEq> Nullable<C> {
    /// Reads the field `name` by calling `read`, a decoder method such as [`Fields::string_map`].
    pub fn read<'a, 'p>(
        fields: &mut Fields<'a, 'p>,
        name: &'static str,
        read: impl FnOnce(&mut Fields<'a, 'p>, &'static str) -> C,
    ) -> Self {
        let is_explicitly_empty = fields.is_empty_collection(name);
        Self { items: read(fields, name), is_explicitly_empty }
    }

    /// Returns `false` if a deserialized copy would differ from this value once both are emptied.
    pub fn round_trips(&self) -> bool {
        !self.is_explicitly_empty || self.items == C::default()
    }

    /// Returns the collection, or `None` if it serializes as `null`.
    fn as_option(&self) -> Option<&C> {
        (self.is_explicitly_empty || self.items != C::default()).then_some(&self.items)
    }
}

/// Wraps a collection. An empty collection is then serialized as `null`.
impl<C> From<C> for Nullable<C> {
    fn from(items: C) -> Self {
        Self { items, is_explicitly_empty: false }
    }
}

impl<C> Deref for Nullable<C> {
    type Target = C;

    fn deref(&self) -> &C {
        &self.items
    }
}

impl<C> DerefMut for Nullable<C> {
    fn deref_mut(&mut self) -> &mut C {
        &mut self.items
    }
}

impl<C: Default + PartialEq> PartialEq for Nullable<C> {
    fn eq(&self, other: &Self) -> bool {
        self.as_option() == other.as_option()
    }
}

impl<C: Default + Eq> Eq for Nullable<C> {}

impl<C: Default + PartialEq + Serialize> Serialize for Nullable<C> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.as_option().serialize(serializer)
    }
}

impl<'de, C: Default + PartialEq + Deserialize<'de>> Deserialize<'de> for Nullable<C> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let items = Option::<C>::deserialize(deserializer)?;
        let is_explicitly_empty = items.as_ref().is_some_and(|items| *items == C::default());
        Ok(Self { items: items.unwrap_or_default(), is_explicitly_empty })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use syntax::decoder::decode;

    use super::*;
    use crate::Str;

    fn tags(body: &Value) -> Nullable<Vec<Str>> {
        decode(body, |fields| Nullable::read(fields, "Tags", Fields::strings)).unwrap()
    }

    #[test]
    fn preserves_null_and_empty_in_json_and_msgpack() {
        for written in [Value::Null, json!([]), json!(["a"])] {
            let read = tags(&json!({ "tags": written }));
            assert_eq!(json!(read), written);
            let stored = rmp_serde::to_vec_named(&read).unwrap();
            assert_eq!(stored, rmp_serde::to_vec_named(&written).unwrap());
            assert_eq!(rmp_serde::from_slice::<Nullable<Vec<Str>>>(&stored).unwrap(), read);
        }
    }

    #[test]
    fn equality_follows_serialized_form() {
        let absent = tags(&json!({}));
        let mut empty = tags(&json!({"Tags": []}));
        assert_eq!(absent, Nullable::from(Vec::new()));
        assert_ne!(absent, empty);
        empty.push("a".into());
        assert_eq!(empty, tags(&json!({"Tags": ["a"]})));
    }
}
