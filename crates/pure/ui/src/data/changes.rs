//! The differences and rollbacks that the Changes page offers, from the history of config entries.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    ConfigEntry, Str,
    change::{Change, ObjectKind, RecentChanges},
    config_entry::{
        difference::Difference,
        history::{EntryHistory, RollbackError, remove_legacy_meta},
    },
};
use serde::{Deserialize, Serialize};
use state::{Reader, query::ConfigHistoryGet};
use troubleshoot::changes::token_name;

use super::config::ConfigDocument;
use crate::{
    page::{Dialog, ListOptions, Page},
    url,
};

/// The saved versions behind a page's rows, as far as the caller may write their entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Revisions {
    /// The visible rows that have a difference, by their ID.
    pub rows: BTreeMap<String, Revision>,
    /// The rollback that the page's dialog confirms.
    pub rollback: Option<Rollback>,
    /// The readable descriptions of the tokens in the changes, by accessor ID.
    pub token_names: BTreeMap<Str, String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    pub differences: Vec<Difference>,
    /// `true` if the version that the change replaced is saved, and differs from the current one.
    pub can_roll_back: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback {
    /// The change to undo.
    pub change: Change,
    /// The error is the reason why it cannot be undone.
    pub target: Result<RollbackTarget, String>,
}

/// The version that a change replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackTarget {
    pub version: u64,
    pub entry: ConfigDocument,
    /// The check-and-set index, which is 0 if the entry does not exist now.
    pub modify_index: u64,
    /// Number of the entry's later changes, which the rollback undoes too.
    pub later_changes: usize,
    /// `true` if `entry` omits metadata of the legacy intention API, which a write cannot set.
    pub loses_legacy_meta: bool,
}

/// Returns the ID of a change's row. One command can change several objects.
pub(crate) fn change_id(change: &Change) -> String {
    url::element_id("c", &[&change.index.to_string(), &change.object(), change.action.as_str()])
}

pub(crate) fn matches_search(
    list: &ListOptions,
    change: &Change,
    token_names: &BTreeMap<Str, String>,
) -> bool {
    list.text.is_empty()
        || list.matches_text(&change.to_string())
        || tokens(change).filter_map(|it| token_names.get(it)).any(|name| list.matches_text(name))
}

/// Returns the accessor IDs of the change's author and, if it is a token, of its object.
fn tokens(change: &Change) -> impl Iterator<Item = &Str> {
    let is_token = matches!(change.kind, ObjectKind::AclToken | ObjectKind::LoginToken);
    is_token.then_some(&change.name).into_iter().chain([&change.accessor])
}

/// Returns the readable descriptions of the tokens in `changes`, by accessor ID.
pub(super) fn token_names<'c>(
    reader: &Reader<'_>,
    changes: impl IntoIterator<Item = &'c Change>,
) -> BTreeMap<Str, String> {
    let accessors: BTreeSet<&Str> = changes.into_iter().flat_map(tokens).collect();
    accessors.into_iter().filter_map(|it| Some((it.clone(), token_name(reader, it)?))).collect()
}

impl Revisions {
    pub(super) fn read(reader: &Reader<'_>, page: &Page, record: &RecentChanges) -> Self {
        let list = &page.list;
        let mut found: Vec<&Change> = record.changes.iter().collect();
        let token_names = token_names(reader, &record.changes);
        found.retain(|it| matches_search(list, it, &token_names));
        found.retain(|it| list.matches_status(it.kind.as_str()));
        let visible = list.visible_rows(found.len());
        // Comparing versions is costly, so only the visible rows get it, and each entry only once.
        let mut histories = BTreeMap::new();
        let mut rows = BTreeMap::new();
        for change in found.into_iter().take(visible.end).skip(visible.start) {
            let key = (&change.subkind, &change.namespace, &change.name, is_of_entry(change));
            let history = histories.entry(key).or_insert_with(|| read_history(reader, change));
            if let Some(revision) = history.as_ref().and_then(|it| Revision::new(it, change)) {
                rows.insert(change_id(change), revision);
            }
        }
        let selected = match &page.dialog {
            Some(Dialog::Rollback(id)) => record.changes.iter().find(|it| change_id(it) == **id),
            _ => None,
        };
        let rollback = selected.and_then(|change| Rollback::read(reader, change));
        Self { rows, rollback, token_names }
    }
}

impl Revision {
    fn new(history: &EntryHistory, change: &Change) -> Option<Self> {
        let written = history.versions.iter().find(|it| it.version == change.index)?;
        Some(Self {
            differences: written.differences.clone()?,
            can_roll_back: replaced_version(history, change).is_ok(),
        })
    }
}

impl Rollback {
    fn read(reader: &Reader<'_>, change: &Change) -> Option<Self> {
        let history = read_history(reader, change)?;
        let target = replaced_version(&history, change).map(|(version, entry)| {
            let mut entry = entry.clone();
            let loses_legacy_meta = remove_legacy_meta(&mut entry);
            let later = history.versions.iter().filter(|it| it.version > change.index);
            RollbackTarget {
                version,
                entry: ConfigDocument::new(reader, change.tenancy(), &entry),
                modify_index: history.modify_index,
                later_changes: later.count(),
                loses_legacy_meta,
            }
        });
        Some(Self { change: change.clone(), target: target.map_err(|error| error.to_string()) })
    }
}

/// A truncated name identifies no entry.
fn is_of_entry(change: &Change) -> bool {
    matches!(change.kind, ObjectKind::ConfigEntry | ObjectKind::Intentions) && !change.truncated
}

/// Returns `None` if the object is not a config entry, or if the caller may not write it.
fn read_history(reader: &Reader<'_>, change: &Change) -> Option<EntryHistory> {
    let query = is_of_entry(change).then(|| ConfigHistoryGet {
        tenancy: change.tenancy(),
        kind: change.subkind.clone(),
        name: change.name.clone(),
        omit_entries: false,
    })?;
    query.select(reader)
}

fn replaced_version<'h>(
    history: &'h EntryHistory,
    change: &Change,
) -> Result<(u64, &'h ConfigEntry), RollbackError> {
    let mut older = history.versions.iter().skip_while(|it| it.version != change.index).skip(1);
    let replaced = older.next().ok_or(RollbackError::NoEarlierVersion)?;
    let (version, entry) = history.rollback_target(Some(replaced.version))?;
    Ok((version, entry))
}
