//! The configuration entries that pages are made of.

use std::sync::Arc;

use model::{ConfigEntry, Tenancy, tenancy::ALL_NAMESPACES};
use state::{Reader, query};

use crate::place::Place;

/// Who may call what, in all namespaces of the partition.
pub(super) fn intentions(reader: &Reader<'_>, place: &Place) -> Vec<Arc<ConfigEntry>> {
    let partition = place.tenancy.partition.clone();
    let tenancy = Tenancy { partition, namespace: ALL_NAMESPACES.into() };
    reader.query(&query::ConfigEntryList { tenancy, kind: "service-intentions".into() })
}
