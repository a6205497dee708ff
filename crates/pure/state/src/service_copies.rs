//! Leaves a service's name and tags out of its encoded checks if they are large. In memory, the
//! checks share them with the service.
//!
//! A stored service always has a name, so a service check without one marks the omission.

use std::sync::Arc;

use model::{
    HealthCheck, NodeService, ServiceName,
    catalog::{Registration, Tags},
};

use crate::{Key, Store, apply_version::SHARED_TAGS_VERSION, keys::fold_case};

/// Returns the store in the form in which a snapshot holds it.
pub(crate) fn omit(store: &Store) -> Store {
    let mut stored = store.clone();
    if store.apply_version < SHARED_TAGS_VERSION {
        return stored;
    }
    for (key, row) in &store.checks.rows {
        let HealthCheck { service_name, service_tags, .. } = &*row.value;
        let is_copy = |it: &NodeService| it.service == *service_name && it.tags == *service_tags;
        if service_tags.is_large_with(service_name)
            && service_of(store, key, &row.value).is_some_and(is_copy)
        {
            replace_copies(&mut stored, key, ServiceName::default(), Tags::default());
        }
    }
    stored
}

/// Makes an `archived` store encode in a form that every server of the `running` cluster reads
/// alike. A restore keeps the running apply version in any case.
pub fn limit_encoding(archived: &mut Store, running: &Store) {
    archived.apply_version = archived.apply_version.min(running.apply_version);
}

/// Undoes [`omit`] in a store that was just read.
pub(crate) fn restore(store: &mut Store) {
    let unnamed = store.checks.rows.iter().filter(|(_, row)| row.value.service_name.is_empty());
    let copies = unnamed.filter_map(|(key, row)| {
        let service = service_of(store, key, &row.value)?;
        Some((key.clone(), service.service.clone(), service.tags.clone()))
    });
    for (key, name, tags) in copies.collect::<Vec<_>>() {
        replace_copies(store, &key, name, tags);
    }
}

/// Removes the copies that an agent sends. Every release overwrites them when it stores the checks.
pub(crate) fn omit_from_registration(registration: &mut Registration) {
    for check in registration.checks.iter_mut().filter(|check| !check.service_id.is_empty()) {
        if check.service_tags.is_large_with(&check.service_name) {
            check.service_tags = Tags::default();
            // Keep an ordinary name, which decides the permission if the instance is missing.
            if check.service_tags.is_large_with(&check.service_name) {
                check.service_name = ServiceName::default();
            }
        }
    }
}

fn service_of<'s>(store: &'s Store, key: &Key, check: &HealthCheck) -> Option<&'s NodeService> {
    if check.service_id.is_empty() {
        return None;
    }
    let key = key.head(4)?.extended(&[&fold_case(&check.service_id)]);
    store.services.get(&key).map(Arc::as_ref)
}

/// Edits a check in place, so that it keeps its index.
fn replace_copies(store: &mut Store, key: &Key, name: ServiceName, tags: Tags) {
    if let Some(row) = store.checks.rows.get_mut(key) {
        let check = Arc::make_mut(&mut row.value);
        check.service_name = name;
        check.service_tags = tags;
    }
}
