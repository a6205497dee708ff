//! KV queries.

use std::sync::Arc;

use model::{
    KvEntry, Str, Tenancy,
    acl::{
        Access::{List, Read},
        Permission, Required, Resource,
    },
};
use serde::{Deserialize, Serialize};

use super::{Filter, KeyListPolicy, StoreQuery};
use crate::{
    Reader,
    keys::{kv_key, kv_prefix},
};

/// Query for a single KV entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KvGet {
    pub tenancy: Tenancy,
    pub key: Str,
}

impl StoreQuery for KvGet {
    type Rows = Option<Arc<KvEntry>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.get(&reader.store.kv, &kv_key(&self.tenancy, &self.key)).cloned()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::named(Resource::Key, Read, &self.tenancy, &self.key)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}

/// Query for all KV entries under a prefix, in key order.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KvList {
    pub tenancy: Tenancy,
    pub prefix: Str,
}

impl StoreQuery for KvList {
    type Rows = Vec<Arc<KvEntry>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        keys(reader, &self.tenancy, &self.prefix)
    }

    fn permissions(&self, key_list: KeyListPolicy) -> Required {
        list_permission(key_list, &self.tenancy, &self.prefix)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::visible_rows()
    }
}

/// Query for the keys and folders directly below a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KvListKeys {
    pub tenancy: Tenancy,
    pub prefix: Str,
    /// Separator that ends a folder name; empty for a flat list.
    pub separator: Str,
}

impl StoreQuery for KvListKeys {
    type Rows = Vec<KvListItem>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        list_keys(reader, &self.tenancy, &self.prefix, &self.separator)
    }

    fn permissions(&self, key_list: KeyListPolicy) -> Required {
        list_permission(key_list, &self.tenancy, &self.prefix)
    }

    fn filter(&self) -> Filter<Self> {
        // A folder is visible if the caller may read any key in it.
        Filter::<Self>::with(|query, _, acl| {
            let keys = acl.retain_visible(keys(acl.reader, &query.tenancy, &query.prefix));
            group_by_folder(keys, &query.prefix, &query.separator)
        })
    }
}

fn list_permission(key_list: KeyListPolicy, tenancy: &Tenancy, prefix: &Str) -> Required {
    match key_list {
        KeyListPolicy::Enabled => Permission::named(Resource::Key, List, tenancy, prefix),
        KeyListPolicy::Disabled => Required::Nothing,
    }
}

/// Maximum number of keys in a folder to skip by iterating before seeking past the folder instead.
/// A seek costs about as much as this many iterator steps.
const MAX_STEPS_BEFORE_SEEK: usize = 20;

/// A key or a folder in a listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvListItem {
    /// Name of the key or folder. A folder's name ends with the separator.
    pub name: Str,
    /// The KV entry, or `None` for a folder.
    pub entry: Option<Arc<KvEntry>>,
}

fn keys(reader: &Reader<'_>, tenancy: &Tenancy, prefix: &str) -> Vec<Arc<KvEntry>> {
    let rows = reader.range(&reader.store.kv, &kv_prefix(tenancy, prefix));
    rows.into_iter().map(|(_, row)| row.clone()).collect()
}

/// Returns the keys and folders directly below `prefix`, in key order.
fn list_keys(
    reader: &Reader<'_>,
    tenancy: &Tenancy,
    prefix: &str,
    separator: &str,
) -> Vec<KvListItem> {
    let table = &reader.store.kv;
    let all = kv_prefix(tenancy, prefix);
    reader.watch(table, &all);
    let mut items = Vec::new();
    let mut rows = table.range_from(&all, all.clone()).peekable();
    while let Some((_, row)) = rows.next() {
        let Some(name) = folder(&row.value.key, prefix, separator) else {
            items.push(KvListItem { name: row.value.key.clone(), entry: Some(row.value.clone()) });
            continue;
        };
        items.push(KvListItem { name: name.into(), entry: None });
        let folder = kv_prefix(tenancy, name);
        let mut steps = 0;
        while rows.next_if(|(key, _)| key.starts_with(&folder)).is_some() {
            steps += 1;
            if steps == MAX_STEPS_BEFORE_SEEK {
                let Some(successor) = folder.prefix_end() else { return items };
                rows = table.range_from(&all, successor).peekable();
                break;
            }
        }
    }
    items
}

/// Groups sorted entries into the keys and folders directly below `prefix`.
fn group_by_folder(entries: Vec<Arc<KvEntry>>, prefix: &str, separator: &str) -> Vec<KvListItem> {
    let mut items: Vec<KvListItem> = Vec::new();
    for entry in entries {
        let name = folder(&entry.key, prefix, separator).map(Str::from);
        match name {
            None => items.push(KvListItem { name: entry.key.clone(), entry: Some(entry) }),
            Some(name) if items.last().is_some_and(|last| last.name == name) => {}
            Some(name) => items.push(KvListItem { name, entry: None }),
        }
    }
    items
}

/// Returns the key up to and including the first separator after the prefix.
fn folder<'k>(key: &'k str, prefix: &str, separator: &str) -> Option<&'k str> {
    let offset = key.get(prefix.len()..)?.find(separator).filter(|_| !separator.is_empty())?;
    key.get(..prefix.len() + offset + separator.len())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Store;

    fn store(keys: &[&str]) -> Store {
        let mut store = Store::default();
        for (index, key) in keys.iter().enumerate() {
            let entry = serde_json::json!({"Key": key, "Value": null});
            let entry: KvEntry = serde_json::from_value(entry).unwrap();
            store.kv.put(index as u64 + 1, kv_key(&Tenancy::default(), key), entry);
        }
        store
    }

    fn names(store: &Store, prefix: &str, separator: &str) -> (Vec<String>, u64) {
        let prefix = prefix.into();
        let separator = separator.into();
        let query = KvListKeys { tenancy: Tenancy::default(), prefix, separator };
        let (items, index, _) = store.query_tracked(&query);
        (items.into_iter().map(|row| row.name.to_string()).collect(), index)
    }

    #[test]
    fn truncates_keys_after_separator() {
        let keys = ["a/1", "a/b/2", "a/b/3", "a/c/", "d", "gr\u{fc}n/a"];
        let store = store(&keys);
        assert_eq!(names(&store, "", "").0, keys);
        assert_eq!(names(&store, "", "/").0, ["a/", "d", "gr\u{fc}n/"]);
        assert_eq!(
            names(&store, "a/", "/"),
            (["a/1", "a/b/", "a/c/"].map(str::to_owned).into(), 4)
        );
        assert_eq!(names(&store, "a", "/").0, ["a/"]);
        assert_eq!(names(&store, "gr", "\u{fc}n").0, ["gr\u{fc}n"]);
    }

    proptest! {
        #[test]
        fn seeking_past_large_folders_gives_same_listing(
            sizes in prop::collection::vec(0..3 * MAX_STEPS_BEFORE_SEEK, 0..6),
            prefix in "(f|f0/)?",
        ) {
            let keys: Vec<String> = sizes
                .iter()
                .enumerate()
                .flat_map(|(folder, size)| (0..*size).map(move |key| format!("f{folder}/{key:02}")))
                .collect();
            let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
            let below = keys.iter().filter(|key| key.starts_with(&prefix));
            let mut expected: Vec<&str> =
                below.map(|key| folder(key, &prefix, "/").unwrap_or(key)).collect();
            expected.dedup();
            prop_assert_eq!(names(&store(&keys), &prefix, "/").0, expected);
        }
    }
}
