//! Resolves links to policies and roles, given by ID or by name.

use std::collections::BTreeSet;

use model::{Str, Tenancy, acl::Link};

use crate::{Refusal, Store, keys::acl_key, refusal::conflict};

/// Resolves `links` to deduplicated, ID-only links.
pub(super) fn resolve(
    store: &Store,
    linked: Linked,
    place: &Tenancy,
    links: &[Link],
) -> Result<Vec<Link>, Refusal> {
    let mut found: Vec<Link> = Vec::with_capacity(links.len());
    let mut ids = BTreeSet::new();
    for link in links {
        let id = (linked.find)(store, place, link);
        let Some(id) = id else {
            let noun = linked.noun;
            return conflict(match &*link.id {
                "" => format!("No such ACL {noun} with name {:?}", link.name),
                id => format!("No such ACL {noun} with ID {id:?}"),
            });
        };
        if ids.insert(id.clone()) {
            found.push(Link { id, name: "".into() });
        }
    }
    Ok(found)
}

/// Type of object that a link refers to: a policy or a role.
#[derive(Clone, Copy)]
pub(super) struct Linked {
    noun: &'static str,
    pub(super) find: fn(&Store, &Tenancy, &Link) -> Option<Str>,
}

impl Linked {
    pub(super) const POLICY: Self = Self {
        noun: "policy",
        find: |store, place, link| {
            let id = match &*link.id {
                "" => store.acl_policy_names.get(&acl_key(place, &link.name.to_lowercase()))?,
                _ => &link.id,
            };
            Some(store.acl_policies.get(&acl_key(place, id))?.id.clone())
        },
    };
    pub(super) const ROLE: Self = Self {
        noun: "role",
        find: |store, place, link| {
            let id = match &*link.id {
                "" => store.acl_role_names.get(&acl_key(place, &link.name.to_lowercase()))?,
                _ => &link.id,
            };
            Some(store.acl_roles.get(&acl_key(place, id))?.id.clone())
        },
    };
}
