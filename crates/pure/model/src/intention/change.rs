//! Changing one intention: what becomes of the `service-intentions` entry that holds it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Caller, Intention, Service, unsorted};
use crate::{
    ConfigEntry, Str, Timestamp,
    config_entry::{EntryTenancy, ServiceIntentions, Source},
};

/// A change of the intention between two services.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IntentionChange {
    /// A new one, which has a UUID and its own metadata, as those of the old API do.
    Create {
        /// What is called.
        destination: Service,
        /// Who calls, and what happens to its calls. Its times are ignored.
        source: Source,
    },
    /// Another caller, action or description for the one with the UUID of `source`.
    Update {
        /// Where it is looked for.
        partition: Str,
        /// What is called; it must stay the same.
        destination: Service,
        /// As in [`Self::Create`].
        source: Source,
    },
    /// What happens to calls between two services, whether there was an intention or not.
    Put {
        /// What is called.
        destination: Service,
        /// As in [`Self::Create`].
        source: Source,
        /// What the client sent back as the entry's metadata, which cannot be changed this way.
        meta: BTreeMap<Str, Str>,
    },
    /// None for these two any more. One that is not there is no error.
    Delete {
        /// Who calls.
        caller: Caller,
        /// What is called.
        destination: Service,
    },
    /// None with this UUID any more.
    DeleteId {
        /// Where it is looked for.
        partition: Str,
        /// The UUID.
        id: Str,
    },
}

/// Why an intention is not changed. The texts are the official ones.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IntentionRefusal {
    /// There is one for these two.
    #[error("duplicate intention found: {caller} => {destination}")]
    Duplicate {
        /// Who calls.
        caller: Str,
        /// What is called.
        destination: Str,
    },
    /// The entry was written as a whole, and its sources have no UUIDs.
    #[error(
        "cannot use legacy intention API to edit intentions with a destination of {0:?} after editing them via a service-intentions config entry"
    )]
    Edited(Str),
    /// None has the UUID.
    #[error("Cannot modify non-existent intention: '{0}'")]
    Unknown(Str),
    /// None has the UUID.
    #[error("Cannot delete non-existent intention: {0:?}")]
    Gone(Str),
    /// The called service is part of what an intention is.
    #[error("Cannot modify Destination partition/namespace/name for an intention once it exists.")]
    OtherDestination,
    /// The metadata of an entry is no part of one intention.
    #[error("Meta must not be specified; write it into the service-intentions config entry")]
    Meta,
    /// The entry would break a rule.
    #[error("{0}")]
    Invalid(String),
}

impl IntentionChange {
    /// The partition whose entries must be looked through for a UUID; `None` where the destination
    /// is given.
    pub const fn partition(&self) -> Option<&Str> {
        match self {
            Self::Update { partition, .. } | Self::DeleteId { partition, .. } => Some(partition),
            Self::Create { .. } | Self::Put { .. } | Self::Delete { .. } => None,
        }
    }

    /// Whose entry changes. A UUID is looked for among `entries`.
    ///
    /// # Errors
    /// When no intention has the UUID, or it is about another destination.
    pub fn destination<'e>(
        &self,
        entries: impl IntoIterator<Item = &'e ConfigEntry>,
    ) -> Result<Service, IntentionRefusal> {
        let with_id = |id: &str| unsorted(entries).find(|one| one.has_id(id));
        match self {
            Self::Create { destination, .. }
            | Self::Put { destination, .. }
            | Self::Delete { destination, .. } => Ok(destination.clone()),
            Self::Update { destination, source, .. } => {
                let id = &source.legacy_id;
                let stored = with_id(id).ok_or_else(|| IntentionRefusal::Unknown(id.clone()))?;
                match stored.destination() == *destination {
                    true => Ok(destination.clone()),
                    false => Err(IntentionRefusal::OtherDestination),
                }
            }
            Self::DeleteId { id, .. } => {
                let stored = with_id(id).as_ref().map(Intention::destination);
                stored.ok_or_else(|| IntentionRefusal::Gone(id.clone()))
            }
        }
    }

    /// The destination's entry after the change, ready to be stored: without sources it is to be
    /// deleted, and `None` means that nothing changes.
    ///
    /// # Errors
    /// See [`IntentionRefusal`].
    pub fn apply(
        &self,
        old: Option<&ServiceIntentions>,
        now: Timestamp,
    ) -> Result<Option<ServiceIntentions>, IntentionRefusal> {
        let changed = match self {
            Self::Create { destination, source } => create(destination, source, old, now)?,
            Self::Update { source, .. } => Some(update(source, old, now)?),
            Self::Put { destination, source, meta } => {
                // What was read may be sent back as it is.
                if !meta.is_empty() && old.is_none_or(|old| old.meta != *meta) {
                    return Err(IntentionRefusal::Meta);
                }
                Some(put(destination, source, old))
            }
            Self::Delete { caller, .. } => without(old, |entry| place_of(entry, caller)),
            Self::DeleteId { id, .. } => without(old, |entry| place_of_id(entry, id)),
        };
        changed.map(normalised).transpose()
    }
}

fn create(
    destination: &Service,
    source: &Source,
    old: Option<&ServiceIntentions>,
    now: Timestamp,
) -> Result<Option<ServiceIntentions>, IntentionRefusal> {
    let mut entry = old.cloned().unwrap_or_else(|| empty(destination));
    if place_of_id(&entry, &source.legacy_id).is_some() {
        // The request came twice: its UUID was drawn once.
        return Ok(None);
    }
    if place_of(&entry, &Caller::of(source, &entry.tenancy)).is_some() {
        return Err(duplicate(source, &entry));
    }
    if entry.sources.iter().any(|source| source.legacy_id.is_empty()) {
        return Err(IntentionRefusal::Edited(destination.name.clone()));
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
) -> Result<ServiceIntentions, IntentionRefusal> {
    let absent = || IntentionRefusal::Unknown(source.legacy_id.clone());
    let mut entry = old.cloned().ok_or_else(absent)?;
    let at = place_of_id(&entry, &source.legacy_id).ok_or_else(absent)?;
    let same_caller = place_of(&entry, &Caller::of(source, &entry.tenancy));
    if same_caller.is_some_and(|other| other != at) {
        return Err(duplicate(source, &entry));
    }
    let stored = entry.sources.get_mut(at).ok_or_else(absent)?;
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
    let mut entry = old.cloned().unwrap_or_else(|| empty(destination));
    match place_of(&entry, &Caller::of(source, &entry.tenancy)) {
        Some(at) => entry.sources.splice(at..=at, [source.clone()]).for_each(drop),
        None => entry.sources.push(source.clone()),
    }
    entry
}

fn without(
    old: Option<&ServiceIntentions>,
    place: impl FnOnce(&ServiceIntentions) -> Option<usize>,
) -> Option<ServiceIntentions> {
    let mut entry = old?.clone();
    let at = place(&entry)?;
    entry.sources.remove(at);
    Some(entry)
}

/// The entry as [`ConfigEntry::normalise`] has it. That takes away what only the old API may set,
/// so that it is put back afterwards.
///
/// # Errors
/// The rules that are broken.
pub fn normalised(mut entry: ServiceIntentions) -> Result<ServiceIntentions, IntentionRefusal> {
    if entry.sources.is_empty() {
        return Ok(entry);
    }
    let mut before: BTreeMap<Caller, Source> = BTreeMap::new();
    for source in entry.sources.iter_mut().filter(|source| is_of_old_api(source)) {
        before.entry(Caller::of(source, &entry.tenancy)).or_insert_with(|| source.clone());
        source.legacy_meta.clear();
    }
    let mut entry = ConfigEntry::ServiceIntentions(entry);
    entry.normalise().map_err(|error| IntentionRefusal::Invalid(error.to_string()))?;
    let ConfigEntry::ServiceIntentions(mut entry) = entry else {
        return Err(IntentionRefusal::Invalid("the entry changed its kind".to_owned()));
    };
    for source in &mut entry.sources {
        if before.is_empty() {
            break;
        }
        let Some(old) = before.remove(&Caller::of(source, &entry.tenancy)) else { continue };
        source.legacy_id = old.legacy_id;
        source.legacy_meta = old.legacy_meta;
        source.legacy_create_time = old.legacy_create_time;
        source.legacy_update_time = old.legacy_update_time;
    }
    Ok(entry)
}

fn is_of_old_api(source: &Source) -> bool {
    !source.legacy_id.is_empty()
        || !source.legacy_meta.is_empty()
        || source.legacy_create_time.or(source.legacy_update_time).is_some()
}

fn place_of(entry: &ServiceIntentions, caller: &Caller) -> Option<usize> {
    entry.sources.iter().position(|source| caller.is_exactly(source, &entry.tenancy))
}

fn place_of_id(entry: &ServiceIntentions, id: &str) -> Option<usize> {
    entry.sources.iter().position(|source| source.legacy_id.eq_ignore_ascii_case(id))
}

fn duplicate(source: &Source, entry: &ServiceIntentions) -> IntentionRefusal {
    let (caller, destination) = (source.name.clone(), entry.name.clone());
    IntentionRefusal::Duplicate { caller, destination }
}

fn empty(destination: &Service) -> ServiceIntentions {
    ServiceIntentions {
        name: destination.name.clone(),
        sources: Vec::new(),
        jwt: None,
        meta: BTreeMap::new(),
        tenancy: EntryTenancy::of(&destination.tenancy),
        create_index: 0,
        modify_index: 0,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{
        super::{by_precedence, callers_made},
        *,
    };

    const NOW: Timestamp = Timestamp(1_000);

    fn source(name: &str, action: &str, id: &str) -> Source {
        let entry = json!({"Kind": "service-intentions", "Name": "db",
            "Sources": [{"Name": name, "Action": action}]});
        let ConfigEntry::ServiceIntentions(entry) = ConfigEntry::decode(&entry).unwrap() else {
            panic!("another kind");
        };
        Source { legacy_id: id.into(), ..entry.sources[0].clone() }
    }

    fn put(name: &str, action: &str) -> IntentionChange {
        let (destination, source) = (Service::plain("db"), source(name, action, ""));
        IntentionChange::Put { destination, source, meta: BTreeMap::new() }
    }

    fn create(name: &str, id: &str) -> IntentionChange {
        let (destination, source) = (Service::plain("db"), source(name, "allow", id));
        IntentionChange::Create { destination, source }
    }

    fn applied(
        old: Option<&ServiceIntentions>,
        change: &IntentionChange,
    ) -> Option<ServiceIntentions> {
        change.apply(old, NOW).unwrap()
    }

    fn callers(entry: &ServiceIntentions) -> Vec<&str> {
        entry.sources.iter().map(|source| &*source.name).collect()
    }

    #[test]
    fn putting_replaces_the_intention_of_the_same_two() {
        let one = applied(None, &put("web", "deny")).unwrap();
        let two = applied(Some(&one), &put("api", "allow")).unwrap();
        let again = applied(Some(&two), &put("web", "allow")).unwrap();
        assert_eq!(callers(&again), ["web", "api"]);
        let decides = |entry: ServiceIntentions| {
            let entries = [ConfigEntry::ServiceIntentions(entry)];
            let all = by_precedence(&entries);
            super::super::deciding(&all, &Service::plain("web"), &Service::plain("db"))
                .map(|one| one.allows())
        };
        assert_eq!((decides(two), decides(again)), (Some(false), Some(true)));
    }

    #[test]
    fn one_more_source_looks_at_each_other_a_few_times() {
        let made = |sources: usize| {
            let mut entry = applied(None, &put("web", "deny")).unwrap();
            // What the old API has set is put back source by source.
            let source = Source { legacy_id: "u-1".into(), ..entry.sources[0].clone() };
            entry.sources = (0..sources)
                .map(|number| Source { name: format!("s-{number}").into(), ..source.clone() })
                .collect();
            let before = callers_made::count();
            assert_eq!(
                applied(Some(&entry), &put("one", "allow")).unwrap().sources.len(),
                sources + 1
            );
            callers_made::count() - before
        };
        assert!(made(1_000) <= 10 * made(100), "{} {}", made(1_000), made(100));
    }

    #[test]
    fn the_last_one_leaves_an_entry_without_sources() {
        let one = applied(None, &put("web", "deny")).unwrap();
        let caller = Caller { peer: "".into(), service: Service::plain("web") };
        let delete = IntentionChange::Delete { caller, destination: Service::plain("db") };
        assert_eq!(applied(Some(&one), &delete).unwrap().sources, []);
        assert_eq!(applied(None, &delete), None);
    }

    #[test]
    fn a_creation_that_comes_twice_is_done_once() {
        let one = applied(None, &create("web", "u-1")).unwrap();
        assert_eq!(one.sources[0].legacy_create_time, Some(NOW));
        assert_eq!(applied(Some(&one), &create("web", "u-1")), None);
        let refused = create("web", "u-2").apply(Some(&one), NOW).unwrap_err();
        assert_eq!(refused.to_string(), "duplicate intention found: web => db");
        let written = applied(None, &put("api", "allow")).unwrap();
        let refused = create("web", "u-2").apply(Some(&written), NOW).unwrap_err();
        assert_eq!(refused, IntentionRefusal::Edited("db".into()));
    }

    #[test]
    fn an_update_finds_its_intention_by_uuid_and_keeps_its_birthday() {
        let one = applied(None, &create("web", "u-1")).unwrap();
        let two = applied(Some(&one), &create("api", "u-2")).unwrap();
        let entries = [ConfigEntry::ServiceIntentions(two.clone())];
        let update = |destination: &str, name: &str, id: &str| IntentionChange::Update {
            partition: "default".into(),
            destination: Service::plain(destination),
            source: source(name, "deny", id),
        };
        let change = update("db", "shop", "U-1");
        assert_eq!(change.destination(&entries), Ok(Service::plain("db")));
        let later = Timestamp(2_000);
        let changed = change.apply(Some(&two), later).unwrap().unwrap();
        let shop = changed.sources.iter().find(|source| &*source.name == "shop").unwrap();
        assert_eq!((&*shop.legacy_id, shop.legacy_create_time), ("u-1", Some(NOW)));
        assert_eq!(shop.legacy_update_time, Some(later));
        let refusal = |change: IntentionChange| change.destination(&entries).unwrap_err();
        assert_eq!(refusal(update("db", "x", "u-9")), IntentionRefusal::Unknown("u-9".into()));
        assert_eq!(refusal(update("cache", "x", "u-1")), IntentionRefusal::OtherDestination);
        let gone = IntentionChange::DeleteId { partition: "default".into(), id: "u-9".into() };
        assert_eq!(refusal(gone), IntentionRefusal::Gone("u-9".into()));
        let clash = update("db", "api", "u-1").apply(Some(&two), later).unwrap_err();
        assert!(matches!(clash, IntentionRefusal::Duplicate { .. }));
    }

    #[test]
    fn metadata_may_be_sent_back_but_not_changed() {
        let put = |meta: &[(&str, &str)]| IntentionChange::Put {
            destination: Service::plain("db"),
            source: source("web", "allow", ""),
            meta: meta.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect(),
        };
        let mut stored = applied(None, &put(&[])).unwrap();
        stored.meta.insert("team".into(), "red".into());
        assert!(put(&[("team", "red")]).apply(Some(&stored), NOW).is_ok());
        let refused = put(&[("team", "blue")]).apply(Some(&stored), NOW).unwrap_err();
        assert_eq!(refused, IntentionRefusal::Meta);
    }
}
