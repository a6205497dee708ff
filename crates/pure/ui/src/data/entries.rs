//! Config entry queries for pages.

use std::sync::Arc;

use model::{ConfigEntry, Tenancy, tenancy::ALL_NAMESPACES};
use state::{Reader, query};

use crate::location::PageLocation;

/// Returns the `service-intentions` entries of all namespaces in the partition.
pub(super) fn intentions(reader: &Reader<'_>, location: &PageLocation) -> Vec<Arc<ConfigEntry>> {
    let partition = location.tenancy.partition.clone();
    let tenancy = Tenancy { partition, namespace: ALL_NAMESPACES.into() };
    reader.query(&query::ConfigEntryList { tenancy, kind: "service-intentions".into() })
}
