//! Merges service identities and templated policies that a token holds several times with different
//! datacenters.
//!
//! Proconsul applies every duplicate separately. Consul merges duplicates first, and the merge can
//! narrow the set of datacenters in two ways. Of several equal templated policies, Consul keeps
//! only the first. A service identity without a datacenter list takes the list of its duplicate.

use std::collections::{BTreeMap, btree_map::Entry};

use model::acl::Grants;

/// Merges the grants of a token and its roles as Consul does. Returns `None` if the token has no
/// roles, or if the merge does not narrow any grant's datacenters.
pub(super) fn merge_like_consul(
    token_grants: &Grants,
    role_grants: Vec<&Grants>,
) -> Option<Grants> {
    if role_grants.is_empty() {
        return None;
    }
    let all: Vec<&Grants> = [token_grants].into_iter().chain(role_grants).collect();
    let mut is_narrowed = false;
    let mut services = BTreeMap::new();
    for identity in all.iter().flat_map(|grants| &grants.service_identities) {
        match services.entry(&identity.service_name) {
            Entry::Vacant(entry) => _ = entry.insert(identity.clone()),
            Entry::Occupied(entry) => {
                let datacenters = &mut entry.into_mut().datacenters;
                is_narrowed |= datacenters.is_empty() != identity.datacenters.is_empty();
                datacenters.extend(identity.datacenters.iter().cloned());
            }
        }
    }
    let mut templates = BTreeMap::new();
    for policy in all.iter().flat_map(|grants| &grants.templated_policies) {
        let first = *templates.entry(policy.rules()).or_insert(policy);
        let is_covered = if policy.datacenters.is_empty() {
            first.datacenters.is_empty()
        } else {
            policy.datacenters.iter().all(|name| first.applies_in(name))
        };
        is_narrowed |= !is_covered;
    }
    is_narrowed.then(|| Grants {
        policies: all.iter().flat_map(|grants| grants.policies.clone()).collect(),
        service_identities: services.into_values().collect(),
        node_identities: all.iter().flat_map(|grants| grants.node_identities.clone()).collect(),
        templated_policies: templates.into_values().cloned().collect(),
    })
}
