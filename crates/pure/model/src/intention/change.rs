//! Changes to a single intention, applied to its `service-intentions` entry.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Caller, Intention, Service, iter_intentions};
use crate::{
    ConfigEntry, Str, Timestamp,
    config_entry::{EntryTenancy, ServiceIntentions, Source},
};

/// A change to a single intention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IntentionChange {
    /// Creates a legacy intention, which has a UUID and its own metadata.
    Create {
        destination: Service,
        /// The source and its action. Its timestamps are ignored.
        source: Source,
    },
    /// Updates the legacy intention with the UUID of `source`.
    Update {
        /// Partition in which to look up the UUID.
        partition: Str,
        /// Destination of the intention. Must match the stored destination.
        destination: Service,
        /// The new source and its action. The timestamps in the source are ignored.
        source: Source,
    },
    /// Creates or replaces the intention between two services.
    Put {
        destination: Service,
        /// The source and its action.
        source: Source,
        /// Metadata of the config entry, as echoed by the client. It must be empty or equal the
        /// stored metadata.
        meta: BTreeMap<Str, Str>,
    },
    /// Deletes the intention between two services, if there is one.
    Delete { caller: Caller, destination: Service },
    /// Deletes the legacy intention with this UUID.
    #[serde(rename = "DeleteId")]
    DeleteById {
        /// Partition in which to look up the UUID.
        partition: Str,
        id: Str,
    },
}

/// An error applying an [`IntentionChange`]. The messages match Consul's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IntentionError {
    /// An intention with this source and destination already exists.
    #[error("duplicate intention found: {caller} => {destination}")]
    Duplicate { caller: Str, destination: Str },
    /// The entry was written as a config entry, so its sources have no UUIDs.
    #[error(
        "cannot use legacy intention API to edit intentions with a destination of {0:?} after editing them via a service-intentions config entry"
    )]
    NotLegacy(Str),
    /// An update refers to a UUID that no intention has.
    #[error("Cannot modify non-existent intention: '{0}'")]
    UpdateNotFound(Str),
    /// No intention has the UUID to delete.
    #[error("Cannot delete non-existent intention: {0:?}")]
    DeleteNotFound(Str),
    /// The destination of an intention is immutable.
    #[error("Cannot modify Destination partition/namespace/name for an intention once it exists.")]
    DestinationChanged,
    /// Entry metadata cannot be changed through a single intention.
    #[error("Meta must not be specified; set it in the service-intentions config entry")]
    MetaChanged,
    /// The resulting entry is invalid.
    #[error("{0}")]
    Invalid(String),
}

impl IntentionChange {
    /// Returns the partition to search for the UUID, or `None` if the change identifies its entry
    /// by destination.
    pub const fn partition(&self) -> Option<&Str> {
        match self {
            Self::Update { partition, .. } | Self::DeleteById { partition, .. } => Some(partition),
            Self::Create { .. } | Self::Put { .. } | Self::Delete { .. } => None,
        }
    }

    /// Returns the destination whose entry changes, looking up a UUID in `entries` if needed.
    ///
    /// # Errors
    /// Fails if the UUID is unknown or belongs to another destination.
    pub fn destination<'e>(
        &self,
        entries: impl IntoIterator<Item = &'e ConfigEntry>,
    ) -> Result<Service, IntentionError> {
        let with_id = |id: &str| iter_intentions(entries).find(|intention| intention.has_id(id));
        match self {
            Self::Create { destination, .. }
            | Self::Put { destination, .. }
            | Self::Delete { destination, .. } => Ok(destination.clone()),
            Self::Update { destination, source, .. } => {
                let id = &source.legacy_id;
                let stored =
                    with_id(id).ok_or_else(|| IntentionError::UpdateNotFound(id.clone()))?;
                if stored.destination() == *destination {
                    Ok(destination.clone())
                } else {
                    Err(IntentionError::DestinationChanged)
                }
            }
            Self::DeleteById { id, .. } => {
                let stored = with_id(id).as_ref().map(Intention::destination);
                stored.ok_or_else(|| IntentionError::DeleteNotFound(id.clone()))
            }
        }
    }

    /// Applies the change to `old`, the destination's current entry. Returns the updated entry, or
    /// `None` if nothing changes. The caller must delete the entry if it has no sources left.
    pub fn apply(
        &self,
        old: Option<&ServiceIntentions>,
        now: Timestamp,
    ) -> Result<Option<ServiceIntentions>, IntentionError> {
        let changed = match self {
            Self::Create { source, .. }
            | Self::Update { source, .. }
            | Self::Put { source, .. }
                if !source.sameness_group.is_empty() =>
            {
                return Err(IntentionError::Invalid(
                    "SourceSamenessGroup must be set in the service-intentions config entry".into(),
                ));
            }
            Self::Create { destination, source } => create(destination, source, old, now)?,
            Self::Update { source, .. } => Some(update(source, old, now)?),
            Self::Put { destination, source, meta } => {
                // Clients may send the stored metadata back unchanged, but they may not modify it.
                if !meta.is_empty() && old.is_none_or(|old| old.meta != *meta) {
                    return Err(IntentionError::MetaChanged);
                }
                Some(put(destination, source, old))
            }
            Self::Delete { caller, .. } => {
                remove_source(old, |entry| source_position(entry, caller))
            }
            Self::DeleteById { id, .. } => {
                remove_source(old, |entry| source_position_by_id(entry, id))
            }
        };
        changed.map(normalize_keeping_legacy_fields).transpose()
    }
}

fn create(
    destination: &Service,
    source: &Source,
    old: Option<&ServiceIntentions>,
    now: Timestamp,
) -> Result<Option<ServiceIntentions>, IntentionError> {
    let mut entry = old.cloned().unwrap_or_else(|| empty_entry(destination));
    if source_position_by_id(&entry, &source.legacy_id).is_some() {
        // Each request generates a new UUID, so a known UUID means that this request is a retry and
        // has already been applied.
        return Ok(None);
    }
    if source_position(&entry, &Caller::from_source(source, &entry.tenancy)).is_some() {
        return Err(duplicate_error(source, &entry));
    }
    if entry.sources.iter().any(|source| source.legacy_id.is_empty()) {
        return Err(IntentionError::NotLegacy(destination.name.clone().into()));
    }
    let times = (Some(now), Some(now));
    let mut source = source.clone();
    (source.legacy_create_time, source.legacy_update_time) = times;
    entry.sources.push(source);
    Ok(Some(entry))
}

fn update(
    source: &Source,
    old: Option<&ServiceIntentions>,
    now: Timestamp,
) -> Result<ServiceIntentions, IntentionError> {
    let not_found = || IntentionError::UpdateNotFound(source.legacy_id.clone());
    let mut entry = old.cloned().ok_or_else(not_found)?;
    let index = source_position_by_id(&entry, &source.legacy_id).ok_or_else(not_found)?;
    let same_caller = source_position(&entry, &Caller::from_source(source, &entry.tenancy));
    if same_caller.is_some_and(|other| other != index) {
        return Err(duplicate_error(source, &entry));
    }
    let stored = entry.sources.get_mut(index).ok_or_else(not_found)?;
    *stored = Source {
        legacy_id: stored.legacy_id.clone(),
        legacy_create_time: stored.legacy_create_time,
        legacy_update_time: Some(now),
        ..source.clone()
    };
    Ok(entry)
}

fn put(
    destination: &Service,
    source: &Source,
    old: Option<&ServiceIntentions>,
) -> ServiceIntentions {
    let mut entry = old.cloned().unwrap_or_else(|| empty_entry(destination));
    match source_position(&entry, &Caller::from_source(source, &entry.tenancy)) {
        Some(index) => entry.sources.splice(index..=index, [source.clone()]).for_each(drop),
        None => entry.sources.push(source.clone()),
    }
    entry
}

fn remove_source(
    old: Option<&ServiceIntentions>,
    find: impl FnOnce(&ServiceIntentions) -> Option<usize>,
) -> Option<ServiceIntentions> {
    let mut entry = old?.clone();
    let index = find(&entry)?;
    entry.sources.remove(index);
    Some(entry)
}

/// Applies [`ConfigEntry::normalize`] while preserving the legacy fields that it would clear.
pub fn normalize_keeping_legacy_fields(
    mut entry: ServiceIntentions,
) -> Result<ServiceIntentions, IntentionError> {
    if entry.sources.is_empty() {
        return Ok(entry);
    }
    let mut before: BTreeMap<Caller, Source> = BTreeMap::new();
    for source in entry.sources.iter_mut().filter(|source| has_legacy_fields(source)) {
        before.entry(Caller::from_source(source, &entry.tenancy)).or_insert_with(|| source.clone());
        source.legacy_meta.clear();
    }
    let mut entry = ConfigEntry::ServiceIntentions(entry);
    entry.normalize().map_err(|error| IntentionError::Invalid(error.to_string()))?;
    let ConfigEntry::ServiceIntentions(mut entry) = entry else {
        return Err(IntentionError::Invalid(
            "config entry kind changed during validation".to_owned(),
        ));
    };
    for source in entry.sources.iter_mut().filter(|source| source.sameness_group.is_empty()) {
        if before.is_empty() {
            break;
        }
        let Some(old) = before.remove(&Caller::from_source(source, &entry.tenancy)) else {
            continue;
        };
        source.legacy_id = old.legacy_id;
        source.legacy_meta = old.legacy_meta;
        source.legacy_create_time = old.legacy_create_time;
        source.legacy_update_time = old.legacy_update_time;
    }
    Ok(entry)
}

fn has_legacy_fields(source: &Source) -> bool {
    !source.legacy_id.is_empty()
        || !source.legacy_meta.is_empty()
        || source.legacy_create_time.or(source.legacy_update_time).is_some()
}

fn source_position(entry: &ServiceIntentions, caller: &Caller) -> Option<usize> {
    entry.sources.iter().position(|source| caller.is_exactly(source, &entry.tenancy))
}

fn source_position_by_id(entry: &ServiceIntentions, id: &str) -> Option<usize> {
    entry.sources.iter().position(|source| source.legacy_id.eq_ignore_ascii_case(id))
}

fn duplicate_error(source: &Source, entry: &ServiceIntentions) -> IntentionError {
    IntentionError::Duplicate {
        caller: source.name.clone().into(),
        destination: entry.name.clone(),
    }
}

fn empty_entry(destination: &Service) -> ServiceIntentions {
    ServiceIntentions {
        name: destination.name.clone().into(),
        sources: Vec::new(),
        jwt: None,
        meta: BTreeMap::new(),
        tenancy: EntryTenancy::from_tenancy(&destination.tenancy),
        create_index: 0,
        modify_index: 0,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{
        super::{callers_made, sorted_by_precedence},
        *,
    };

    const NOW: Timestamp = Timestamp(1_000);

    fn source(name: &str, action: &str, id: &str) -> Source {
        let entry = json!({"Kind": "service-intentions", "Name": "db",
            "Sources": [{"Name": name, "Action": action}]});
        let ConfigEntry::ServiceIntentions(entry) = ConfigEntry::decode(&entry).unwrap() else {
            panic!("expected a service-intentions entry");
        };
        Source { legacy_id: id.into(), ..entry.sources[0].clone() }
    }

    fn put(name: &str, action: &str) -> IntentionChange {
        let destination = Service::in_default_tenancy("db");
        let source = source(name, action, "");
        IntentionChange::Put { destination, source, meta: BTreeMap::new() }
    }

    fn create(name: &str, id: &str) -> IntentionChange {
        let destination = Service::in_default_tenancy("db");
        let source = source(name, "allow", id);
        IntentionChange::Create { destination, source }
    }

    fn apply_change(
        old: Option<&ServiceIntentions>,
        change: &IntentionChange,
    ) -> Option<ServiceIntentions> {
        change.apply(old, NOW).unwrap()
    }

    fn source_names(entry: &ServiceIntentions) -> Vec<&str> {
        entry.sources.iter().map(|source| &*source.name).collect()
    }

    #[test]
    fn put_replaces_intention_with_same_source() {
        let first_entry = apply_change(None, &put("web", "deny")).unwrap();
        let second_entry = apply_change(Some(&first_entry), &put("api", "allow")).unwrap();
        let replaced_entry = apply_change(Some(&second_entry), &put("web", "allow")).unwrap();
        assert_eq!(source_names(&replaced_entry), ["web", "api"]);
        let is_allowed = |entry: ServiceIntentions| {
            let entries = [ConfigEntry::ServiceIntentions(entry)];
            let all = sorted_by_precedence(&entries);
            super::super::find_match(
                &all,
                &Service::in_default_tenancy("web"),
                &Service::in_default_tenancy("db"),
            )
            .map(|first_entry| first_entry.allows())
        };
        assert_eq!(
            (is_allowed(second_entry), is_allowed(replaced_entry)),
            (Some(false), Some(true))
        );
    }

    #[test]
    fn adding_a_source_takes_linear_time() {
        let cost = |sources: usize| {
            let mut entry = apply_change(None, &put("web", "deny")).unwrap();
            // Give every source a legacy ID. Applying a change restores the legacy fields of each
            // source, and the test checks that this takes linear time.
            let source = Source { legacy_id: "u-1".into(), ..entry.sources[0].clone() };
            entry.sources = (0..sources)
                .map(|number| Source { name: format!("s-{number}").into(), ..source.clone() })
                .collect();
            let before = callers_made::count();
            assert_eq!(
                apply_change(Some(&entry), &put("one", "allow")).unwrap().sources.len(),
                sources + 1
            );
            callers_made::count() - before
        };
        assert!(cost(1_000) <= 10 * cost(100), "{} {}", cost(1_000), cost(100));
    }

    #[test]
    fn deleting_last_source_leaves_empty_entry() {
        let first_entry = apply_change(None, &put("web", "deny")).unwrap();
        let caller = Caller { peer: "".into(), service: Service::in_default_tenancy("web") };
        let delete =
            IntentionChange::Delete { caller, destination: Service::in_default_tenancy("db") };
        assert_eq!(apply_change(Some(&first_entry), &delete).unwrap().sources, []);
        assert_eq!(apply_change(None, &delete), None);
    }

    #[test]
    fn create_is_idempotent_and_rejects_duplicates() {
        let first_entry = apply_change(None, &create("web", "u-1")).unwrap();
        assert_eq!(first_entry.sources[0].legacy_create_time, Some(NOW));
        assert_eq!(apply_change(Some(&first_entry), &create("web", "u-1")), None);
        let error = create("web", "u-2").apply(Some(&first_entry), NOW).unwrap_err();
        assert_eq!(error.to_string(), "duplicate intention found: web => db");
        let written = apply_change(None, &put("api", "allow")).unwrap();
        let error = create("web", "u-2").apply(Some(&written), NOW).unwrap_err();
        assert_eq!(error, IntentionError::NotLegacy("db".into()));
    }

    #[test]
    fn update_finds_intention_by_uuid_and_keeps_create_time() {
        let first_entry = apply_change(None, &create("web", "u-1")).unwrap();
        let second_entry = apply_change(Some(&first_entry), &create("api", "u-2")).unwrap();
        let entries = [ConfigEntry::ServiceIntentions(second_entry.clone())];
        let update = |destination: &str, name: &str, id: &str| IntentionChange::Update {
            partition: "default".into(),
            destination: Service::in_default_tenancy(destination),
            source: source(name, "deny", id),
        };
        let change = update("db", "shop", "U-1");
        assert_eq!(change.destination(&entries), Ok(Service::in_default_tenancy("db")));
        let later = Timestamp(2_000);
        let changed = change.apply(Some(&second_entry), later).unwrap().unwrap();
        let shop = changed.sources.iter().find(|source| &*source.name == "shop").unwrap();
        assert_eq!((&*shop.legacy_id, shop.legacy_create_time), ("u-1", Some(NOW)));
        assert_eq!(shop.legacy_update_time, Some(later));
        let rejection = |change: IntentionChange| change.destination(&entries).unwrap_err();
        assert_eq!(
            rejection(update("db", "x", "u-9")),
            IntentionError::UpdateNotFound("u-9".into())
        );
        assert_eq!(rejection(update("cache", "x", "u-1")), IntentionError::DestinationChanged);
        let delete_unknown =
            IntentionChange::DeleteById { partition: "default".into(), id: "u-9".into() };
        assert_eq!(rejection(delete_unknown), IntentionError::DeleteNotFound("u-9".into()));
        let clash = update("db", "api", "u-1").apply(Some(&second_entry), later).unwrap_err();
        assert!(matches!(clash, IntentionError::Duplicate { .. }));
    }

    #[test]
    fn meta_may_be_echoed_but_not_changed() {
        let put = |meta: &[(&str, &str)]| IntentionChange::Put {
            destination: Service::in_default_tenancy("db"),
            source: source("web", "allow", ""),
            meta: meta.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect(),
        };
        let mut stored = apply_change(None, &put(&[])).unwrap();
        stored.meta.insert("team".into(), "red".into());
        assert!(put(&[("team", "red")]).apply(Some(&stored), NOW).is_ok());
        let error = put(&[("team", "blue")]).apply(Some(&stored), NOW).unwrap_err();
        assert_eq!(error, IntentionError::MetaChanged);
    }
}
