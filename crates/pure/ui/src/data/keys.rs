//! Data for the KV browser: a folder and the selected key.

use std::sync::Arc;

use model::{KvEntry, Session, Str};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{self, KvListItem},
};

use crate::{location::PageLocation, page::PageKind};

/// A folder listing with an optional selected key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keys {
    /// Path with a trailing slash; empty for the root.
    pub folder: Str,
    /// The folder's direct children.
    pub rows: Vec<KeyRow>,
    /// The content of the editor pane.
    pub open: KeySelection,
}

/// A row for a key or a subfolder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRow {
    /// The full key, or the full folder path with a trailing slash.
    pub key: Str,
    /// Size of the value in bytes; `None` for a folder.
    pub size: Option<usize>,
}

/// The content of the editor pane next to the folder listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeySelection {
    Empty,
    /// The form for a new key.
    New,
    /// An existing key, and the session that holds its lock.
    Key(Arc<KvEntry>, Option<Arc<Session>>),
}

impl Keys {
    /// Reads the folder, or returns `None` if the requested key does not exist.
    pub(super) fn read(
        reader: &Reader<'_>,
        location: &PageLocation,
        topic: &PageKind,
    ) -> Option<Self> {
        let (folder, open) = match topic {
            PageKind::Key { key } => {
                let query = query::KvGet { tenancy: location.tenancy.clone(), key: key.clone() };
                let entry = &reader.query(&query)?;
                (
                    parent_folder(key).into(),
                    KeySelection::Key(entry.clone(), lock_holder(reader, entry)),
                )
            }
            PageKind::NewKey { folder } => (folder.clone(), KeySelection::New),
            PageKind::Keys { folder } => (folder.clone(), KeySelection::Empty),
            _ => return None,
        };
        let query = query::KvListKeys {
            tenancy: location.tenancy.clone(),
            prefix: folder.clone(),
            separator: "/".into(),
        };
        let rows = rows(reader.query(&query));
        Some(Self { folder, rows, open })
    }
}

fn lock_holder(reader: &Reader<'_>, entry: &KvEntry) -> Option<Arc<Session>> {
    let id = Some(&entry.session).filter(|id| !id.is_empty())?.clone();
    reader.query(&query::SessionGet { tenancy: entry.tenancy(), id })
}

/// Returns the folder that contains `key`, including the folder's trailing slash. If `key` is
/// itself a folder, its parent folder is returned.
pub(crate) fn parent_folder(key: &str) -> &str {
    let end = key.strip_suffix('/').unwrap_or(key).rfind('/').map_or(0, |index| index + 1);
    key.get(..end).unwrap_or_default()
}

/// Converts a KV listing to rows, with folders before keys. If the listed folder also exists as a
/// key, it gets a key row.
fn rows(listed: Vec<KvListItem>) -> Vec<KeyRow> {
    let row =
        |KvListItem { name, entry }| KeyRow { key: name, size: entry.map(|key| key.value.len()) };
    let (folders, keys): (Vec<_>, Vec<_>) =
        listed.into_iter().map(row).partition(|row| row.size.is_none());
    folders.into_iter().chain(keys).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorts_folders_before_keys() {
        let key: Arc<KvEntry> = Arc::new(
            serde_json::from_value(serde_json::json!({"Key": "a/", "Value": "aGk="})).unwrap(),
        );
        let listed = [("a/", Some(key)), ("a/c/", None)];
        let rows = rows(listed.map(|(name, entry)| KvListItem { name: name.into(), entry }).into());
        let actual: Vec<_> = rows.iter().map(|row| (&*row.key, row.size)).collect();
        assert_eq!(actual, [("a/c/", None), ("a/", Some(2))]);
    }

    #[test]
    fn finds_parent_folder_of_key() {
        assert_eq!(
            [parent_folder("a/b/c"), parent_folder("a/b/"), parent_folder("a")],
            ["a/b/", "a/", ""]
        );
    }
}
