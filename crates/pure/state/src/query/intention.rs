//! Query for a single intention.

use std::sync::Arc;

use model::{
    ConfigEntry, Str, Tenancy,
    acl::Required,
    intention::{Caller, Intention, Service, iter_intentions},
};
use serde::{Deserialize, Serialize};

use super::{Filter, KeyListPolicy, Rows, StoreQuery};
use crate::Reader;

const KIND: &str = "service-intentions";

/// Query for the entry that holds one intention.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum IntentionGet {
    Between {
        source: Caller,
        destination: Service,
    },
    /// A legacy intention, by UUID.
    ById {
        partition: Str,
        id: Str,
    },
}

/// The result of [`IntentionGet`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum IntentionLookup {
    /// Any caller may learn that an intention does not exist, as in Consul.
    Missing,
    /// The caller may read neither the source nor the destination.
    Hidden,
    /// The entry, without the sources that the caller may not read.
    Found(Arc<ConfigEntry>),
}

impl IntentionGet {
    /// Returns the requested intention if `entry` holds it.
    pub fn find_in<'e>(&self, entry: &'e ConfigEntry) -> Option<Intention<'e>> {
        iter_intentions([entry]).find(|intention| match self {
            // Match against the stored destination name, because the config entry lookup ignores
            // case, as writes do.
            Self::Between { source, .. } => intention.is_between(source, &intention.destination()),
            Self::ById { id, .. } => intention.has_id(id),
        })
    }
}

impl StoreQuery for IntentionGet {
    type Rows = IntentionLookup;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let entries = match self {
            Self::Between { destination: Service { name, tenancy }, .. } => {
                reader.entry(tenancy, KIND, name).into_iter().collect()
            }
            Self::ById { partition, .. } => {
                reader.entries(&Tenancy::all_namespaces(partition), KIND)
            }
        };
        let found = entries.into_iter().find(|entry| self.find_in(entry).is_some());
        found.map_or(IntentionLookup::Missing, IntentionLookup::Found)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|query, rows, acl| {
            let IntentionLookup::Found(entry) = rows else { return rows };
            let visible =
                acl.filter_intentions(entry).filter(|entry| query.find_in(entry).is_some());
            visible.map_or(IntentionLookup::Hidden, IntentionLookup::Found)
        })
    }
}

impl Rows for IntentionLookup {
    fn denied() -> Self {
        Self::Hidden
    }

    fn size(&self) -> usize {
        1
    }
}
