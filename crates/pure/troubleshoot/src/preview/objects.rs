//! The object that a write addresses, and the difference between two of its versions.

use std::sync::Arc;

use model::{
    ConfigEntry, PeerName, Str, Tenancy,
    acl::{Access::Read, Authorizer, Permission, Resource},
    config_entry::{
        difference::{Difference, Sign, differences},
        history::is_saved_kind,
    },
};
use state::{Reader, Store, peer_groups, query};

use super::result::{Effect, ObjectChange};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Object {
    Entry {
        tenancy: Tenancy,
        kind: Str,
        name: Str,
    },
    /// A peering, with its membership of a group.
    Peering {
        partition: Str,
        name: PeerName,
    },
    /// The terms of a peer or of a group.
    Terms {
        partition: Str,
        name: PeerName,
    },
}

pub(super) fn reader_for<'s>(store: &'s Store, authorizer: Option<&'s Authorizer>) -> Reader<'s> {
    authorizer.map_or_else(|| Reader::new(store), |it| Reader::with_authorizer(store, it))
}

impl Object {
    /// Describes the effect of one write, with the differences that `authorizer` may read.
    pub fn change(
        &self,
        before: &Store,
        after: &Store,
        authorizer: Option<&Authorizer>,
    ) -> ObjectChange {
        let ([existed, exists], all) = self.compare(&Reader::new(before), &Reader::new(after));
        let effect = match (existed, exists) {
            (false, true) => Effect::Created,
            (true, false) => Effect::Deleted,
            _ if all.is_empty() => Effect::Unchanged,
            _ => Effect::Updated,
        };
        let differences = match authorizer {
            None => all,
            Some(_) => {
                self.compare(&reader_for(before, authorizer), &reader_for(after, authorizer)).1
            }
        };
        let (kind, name, partition, namespace) = match self {
            Self::Entry { tenancy, kind, name } => {
                (kind.clone(), name, &tenancy.partition, tenancy.namespace.clone())
            }
            Self::Peering { partition, name } => {
                (ObjectChange::PEERING.into(), name.as_shared(), partition, Str::default())
            }
            Self::Terms { partition, name } => {
                (ObjectChange::TERMS.into(), name.as_shared(), partition, Str::default())
            }
        };
        let name = name.clone();
        let has_history = matches!(self, Self::Entry { .. })
            && is_saved_kind(&kind)
            && before.apply_version() >= state::CONFIG_HISTORY_VERSION;
        ObjectChange {
            kind,
            name,
            partition: partition.clone(),
            namespace,
            effect,
            differences,
            has_history,
        }
    }

    /// Returns the stored config entry, if this is one.
    pub(super) fn entry(&self, reader: &Reader<'_>) -> Option<Arc<ConfigEntry>> {
        let Self::Entry { tenancy, kind, name } = self.clone() else { return None };
        reader.query(&query::ConfigEntryGet { tenancy, kind, name })
    }

    /// Returns whether each reader finds the object, and the differences.
    fn compare(&self, before: &Reader<'_>, after: &Reader<'_>) -> ([bool; 2], Vec<Difference>) {
        if matches!(self, Self::Entry { .. }) {
            let [old, new] = [self.entry(before), self.entry(after)];
            return ([old.is_some(), new.is_some()], differences(old.as_deref(), new.as_deref()));
        }
        let [old, new] = [self.lines(before), self.lines(after)];
        let only_in = |sign: Sign, own: &Option<Vec<String>>, other: &Option<Vec<String>>| {
            let own = own.iter().flatten().filter(|it| !other.iter().flatten().any(|o| o == *it));
            own.map(|text| Difference { sign, text: text.clone() }).collect::<Vec<_>>()
        };
        let all = [only_in(Sign::Added, &new, &old), only_in(Sign::Removed, &old, &new)].concat();
        ([old.is_some(), new.is_some()], all)
    }

    /// Describes a peering or its terms, one line for each value.
    fn lines(&self, reader: &Reader<'_>) -> Option<Vec<String>> {
        let (Self::Peering { partition, name } | Self::Terms { partition, name }) = self else {
            return None;
        };
        let read = Permission::unnamed(Resource::Peering, Read, &Tenancy::of_partition(partition));
        if reader.missing_permission(&read).is_some() {
            return None;
        }
        if matches!(self, Self::Terms { .. }) {
            let terms = peer_groups::own_terms(reader, partition, name)?.describe();
            return Some(terms.iter().map(|(label, value)| format!("{label}: {value}")).collect());
        }
        let query = query::PeeringGet { partition: partition.clone(), name: name.clone() };
        let row = reader.query_unfiltered(&query)?;
        let group = peer_groups::group_of(reader, partition, name);
        (row.peering.state != model::PeeringState::Deleting)
            .then(|| Vec::from_iter(group.map(|group| format!("Group: {group}"))))
    }
}
