//! The query for the cluster's import quotas.

use model::{
    Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    import_quota::{ImportQuotaConfig, PeerOverride, QuotaOverview},
};
use serde::{Deserialize, Serialize};

use super::{Filter, KeyListPolicy, Rows, StoreQuery};
use crate::{Key, Reader, imports::total_usage};

/// Query for the configured limits and the total usage. Its index does not cover the usage, so the
/// API does not block on it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ImportQuotaGet;

impl StoreQuery for ImportQuotaGet {
    type Rows = QuotaOverview;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let stored = reader.get(&reader.store.import_quota, &Key::of(&[]));
        let config = stored.map(|config| ImportQuotaConfig::clone(config)).unwrap_or_default();
        let is_unmatched =
            |own: &&PeerOverride| reader.peering(&own.partition, &own.peer).is_none();
        let unmatched_overrides =
            config.overrides.iter().filter(is_unmatched).map(ToString::to_string).collect();
        QuotaOverview { config, total_usage: total_usage(reader.store), unmatched_overrides }
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Operator, Read, &Tenancy::default())
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}

impl Rows for QuotaOverview {
    fn denied() -> Self {
        Self::default()
    }

    fn size(&self) -> usize {
        1
    }
}
