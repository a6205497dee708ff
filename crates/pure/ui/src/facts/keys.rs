//! The facts of a folder of keys, and of the key that is open beside it.

use std::sync::Arc;

use model::{KvEntry, Session, Str};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{self, Listed},
};

use crate::{page::Topic, place::Place};

/// A folder, and perhaps a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keys {
    /// With a slash at its end; empty for the whole store.
    pub folder: Str,
    /// What is in it.
    pub rows: Vec<KeyRow>,
    /// What the form beside it is about.
    pub open: Open,
}

/// A key or a folder in one row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRow {
    /// The whole key, or the whole path of the folder with its slash.
    pub key: Str,
    /// Bytes of the value; `None` for a folder.
    pub size: Option<usize>,
}

/// What is open beside the folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Open {
    /// Nothing.
    Nothing,
    /// A key that does not exist yet.
    New,
    /// A key, and the session that has locked it.
    Key(Arc<KvEntry>, Option<Arc<Session>>),
}

impl Keys {
    /// `None`: the key that is asked for does not exist.
    pub(super) fn read(reader: &Reader<'_>, place: &Place, topic: &Topic) -> Option<Self> {
        let (folder, open) = match topic {
            Topic::Key { key } => {
                let query = query::KvGet { tenancy: place.tenancy.clone(), key: key.clone() };
                let entry = &reader.query(&query)?;
                (folder_of(key).into(), Open::Key(entry.clone(), holder(reader, entry)))
            }
            Topic::NewKey { folder } => (folder.clone(), Open::New),
            Topic::Keys { folder } => (folder.clone(), Open::Nothing),
            _ => return None,
        };
        let query = query::KvListKeys {
            tenancy: place.tenancy.clone(),
            prefix: folder.clone(),
            separator: "/".into(),
        };
        let rows = rows(reader.query(&query));
        Some(Self { folder, rows, open })
    }
}

fn holder(reader: &Reader<'_>, entry: &KvEntry) -> Option<Arc<Session>> {
    let id = Some(&entry.session).filter(|id| !id.is_empty())?.clone();
    reader.query(&query::SessionGet { tenancy: entry.tenancy(), id })
}

/// Up to the last slash that has something behind it.
pub(crate) fn folder_of(key: &str) -> &str {
    let end = key.strip_suffix('/').unwrap_or(key).rfind('/').map_or(0, |at| at + 1);
    key.get(..end).unwrap_or_default()
}

/// Folders first. The folder itself may be a key, too.
fn rows(listed: Vec<Listed>) -> Vec<KeyRow> {
    let row = |Listed { name, entry }| KeyRow { key: name, size: entry.map(|key| key.value.len()) };
    let (folders, keys): (Vec<_>, Vec<_>) =
        listed.into_iter().map(row).partition(|row| row.size.is_none());
    folders.into_iter().chain(keys).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_stand_before_keys() {
        let key: Arc<KvEntry> = Arc::new(
            serde_json::from_value(serde_json::json!({"Key": "a/", "Value": "aGk="})).unwrap(),
        );
        let listed = [("a/", Some(key)), ("a/c/", None)];
        let rows = rows(listed.map(|(name, entry)| Listed { name: name.into(), entry }).into());
        let shown: Vec<_> = rows.iter().map(|row| (&*row.key, row.size)).collect();
        assert_eq!(shown, [("a/c/", None), ("a/", Some(2))]);
    }

    #[test]
    fn a_key_is_in_the_folder_above_it() {
        assert_eq!([folder_of("a/b/c"), folder_of("a/b/"), folder_of("a")], ["a/b/", "a/", ""]);
    }
}
