//! Resolves links to policies and roles, given by ID or by name.

use std::collections::BTreeSet;

use model::{Str, Tenancy, acl::Link};

use crate::{ApplyError, Store, apply_error::acl_conflict, keys::acl_key};

/// Looks up the target of each link by ID or name, and returns links that hold only IDs, without
/// duplicates. Fails if a target does not exist.
pub(super) fn resolve(
    store: &Store,
    target: LinkTarget,
    tenancy: &Tenancy,
    links: &[Link],
) -> Result<Vec<Link>, ApplyError> {
    let mut resolved: Vec<Link> = Vec::with_capacity(links.len());
    let mut ids = BTreeSet::new();
    for link in links {
        let id = (target.find)(store, tenancy, link);
        let Some(id) = id else {
            let type_name = target.type_name;
            return acl_conflict(match &*link.id {
                "" => format!("No such ACL {type_name} with name {:?}", link.name),
                id => format!("No such ACL {type_name} with ID {id:?}"),
            });
        };
        if ids.insert(id.clone()) {
            resolved.push(Link { id, name: "".into() });
        }
    }
    Ok(resolved)
}

/// Type of object that a link refers to: a policy or a role.
#[derive(Clone, Copy)]
pub(super) struct LinkTarget {
    type_name: &'static str,
    pub(super) find: fn(&Store, &Tenancy, &Link) -> Option<Str>,
}

impl LinkTarget {
    pub(super) const POLICY: Self = Self {
        type_name: "policy",
        find: |store, tenancy, link| {
            let id = match &*link.id {
                "" => store.acl_policy_names.get(&acl_key(tenancy, &link.name.to_lowercase()))?,
                _ => &link.id,
            };
            Some(store.acl_policies.get(&acl_key(tenancy, id))?.id.clone())
        },
    };
    pub(super) const ROLE: Self = Self {
        type_name: "role",
        find: |store, tenancy, link| {
            let id = match &*link.id {
                "" => store.acl_role_names.get(&acl_key(tenancy, &link.name.to_lowercase()))?,
                _ => &link.id,
            };
            Some(store.acl_roles.get(&acl_key(tenancy, id))?.id.clone())
        },
    };
}
