//! Serializes a table's maps as sequences, without building them in memory.

use std::{fmt, marker::PhantomData, sync::Arc};

use imbl::OrdMap;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{SeqAccess, Visitor},
};

use crate::{Key, key_map::KeyMap, table::Row};

pub(super) fn write<V: Serialize, S: Serializer>(
    rows: &KeyMap<Row<V>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(rows.iter().map(|(key, row)| (key, row.index, &row.value)))
}

pub(super) fn read<'de, V: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<KeyMap<Row<V>>, D::Error> {
    let row = |(key, index, value): (Key, u64, Arc<V>)| (key, Row { index, value });
    deserializer.deserialize_seq(MapVisitor(row, PhantomData))
}

pub(super) fn write_tombstones<S: Serializer>(
    tombstones: &OrdMap<Key, u64>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(tombstones.iter())
}

pub(super) fn read_tombstones<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<OrdMap<Key, u64>, D::Error> {
    deserializer.deserialize_seq(MapVisitor(|tombstone: (Key, u64)| tombstone, PhantomData))
}

/// Serde visitor that collects a sequence into a map, using `F` to convert each item to a key-value
/// pair.
struct MapVisitor<F, T, M>(F, PhantomData<(T, M)>);

impl<'de, F, T, V, M> Visitor<'de> for MapVisitor<F, T, M>
where
    F: Fn(T) -> (Key, V),
    T: Deserialize<'de>,
    M: Default + Extend<(Key, V)>,
{
    type Value = M;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        let mut map = M::default();
        while let Some(item) = items.next_element()? {
            map.extend([self.0(item)]);
        }
        Ok(map)
    }
}
