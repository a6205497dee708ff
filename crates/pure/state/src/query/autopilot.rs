//! The autopilot configuration query.

use std::sync::Arc;

use model::{
    AutopilotConfig, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
};
use serde::{Deserialize, Serialize};

use super::{Filter, KeyListPolicy, StoreQuery};
use crate::{Key, Reader};

/// Query for the autopilot configuration. Returns `None` until the first leader has written it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AutopilotGet;

impl StoreQuery for AutopilotGet {
    type Rows = Option<Arc<AutopilotConfig>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.get(&reader.store.autopilot, &Key::of(&[])).cloned()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Operator, Read, &Tenancy::default())
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}
