//! Data for the KV browser: a folder and the selected key.

use std::sync::Arc;

use model::{
    KvEntry, Str,
    acl::{Access, Permission, Resource},
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{self, KvListItem},
};

use super::{SessionRow, permissions::describe_missing};
use crate::page::{Dialog, Page, PageKind};

/// A folder listing with an optional selected key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keys {
    /// Path with a trailing slash; empty for the root.
    pub folder: Str,
    /// The folder's direct children, or the matching keys at any depth during a search.
    pub rows: Vec<KeyRow>,
    /// The content of the editor pane.
    pub open: KeySelection,
    /// The permission needed to delete the whole folder, if the caller lacks it.
    pub missing_to_delete: Option<Str>,
    /// The content of the folder. It is counted only for the dialog that deletes the folder.
    pub contents: Option<FolderContents>,
}

/// The numbers of keys in a folder, at any depth.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderContents {
    pub keys: usize,
    pub locked_keys: usize,
}

/// A row for a key or a subfolder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRow {
    /// The full key, or the full folder path with a trailing slash.
    pub key: Str,
    /// Size of the value in bytes; `None` for a folder.
    pub size: Option<usize>,
    pub is_locked: bool,
    /// `true` if the caller may write the key, or every key that the folder could contain.
    #[serde(default)]
    pub may_delete: bool,
}

/// The content of the editor pane next to the folder listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeySelection {
    Empty,
    /// The form for a new key.
    New,
    /// An existing key, and the session that holds its lock.
    Key(Arc<KvEntry>, Option<SessionRow>),
}

impl Keys {
    /// Reads the folder, or returns `None` if the requested key does not exist.
    pub(super) fn read(reader: &Reader<'_>, page: &Page) -> Option<Self> {
        let tenancy = &page.location.tenancy;
        let (folder, open): (Str, _) = match &page.topic {
            PageKind::Key { key } => {
                let query = query::KvGet { tenancy: tenancy.clone(), key: key.clone() };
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
            tenancy: tenancy.clone(),
            prefix: folder.clone(),
            separator: if page.list.text.is_empty() { "/" } else { "" }.into(),
        };
        let mut rows = rows(reader.query(&query));
        rows.retain(|row| page.list.matches("", row.key.get(folder.len()..)));
        for row in &mut rows {
            let write = match row.size {
                Some(_) => Permission::named(Resource::Key, Access::Write, tenancy, &row.key),
                None => Permission::prefixed(Resource::Key, Access::Write, tenancy, &row.key),
            };
            row.may_delete = reader.missing_permission(&write).is_none();
        }
        let delete = Permission::prefixed(Resource::Key, Access::Write, tenancy, &folder);
        let missing_to_delete = reader.missing_permission(&delete).map(describe_missing);
        let is_confirming = matches!(page.dialog, Some(Dialog::Delete(_)))
            && open == KeySelection::Empty
            && !folder.is_empty()
            && missing_to_delete.is_none();
        // A caller who may write every key in the folder may also read it, so the count is exact.
        let contents = is_confirming.then(|| {
            let list = query::KvList { tenancy: tenancy.clone(), prefix: folder.clone() };
            let entries = reader.query(&list);
            let locked_keys = entries.iter().filter(|entry| !entry.session.is_empty()).count();
            FolderContents { keys: entries.len(), locked_keys }
        });
        Some(Self { folder, rows, open, missing_to_delete, contents })
    }
}

fn lock_holder(reader: &Reader<'_>, entry: &KvEntry) -> Option<SessionRow> {
    let id = Some(&entry.session).filter(|id| !id.is_empty())?.clone();
    let session = reader.query(&query::SessionGet { tenancy: entry.tenancy(), id })?;
    Some(SessionRow::read(reader, session))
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
    let row = |KvListItem { name, entry }| KeyRow {
        key: name,
        size: entry.as_ref().map(|key| key.value.len()),
        is_locked: entry.is_some_and(|key| !key.session.is_empty()),
        may_delete: false,
    };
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
