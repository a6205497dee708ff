//! Config entry queries for pages.

use std::sync::Arc;

use model::{ConfigEntry, Tenancy, tenancy::ALL_NAMESPACES};
use state::{Reader, query};

use crate::place::Place;

/// Returns the `service-intentions` entries of all namespaces in the partition.
pub(super) fn intentions(reader: &Reader<'_>, place: &Place) -> Vec<Arc<ConfigEntry>> {
    let partition = place.tenancy.partition.clone();
    let tenancy = Tenancy { partition, namespace: ALL_NAMESPACES.into() };
    reader.query(&query::ConfigEntryList { tenancy, kind: "service-intentions".into() })
}
