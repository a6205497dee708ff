//! Grants shared by tokens and roles: policy links, identities and templated policies.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    fmt,
};

use serde::{Deserialize, Serialize};

use super::{
    InvalidObject, NodeIdentity, ServiceIdentity, TemplatedPolicy, policy::datacenter_warning,
};
use crate::{Str, tenancy::DEFAULT};

/// A reference to a policy or role. Only the ID is stored, because the name can change. API
/// responses include both the ID and the name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Link {
    #[serde(rename = "ID", default)]
    pub id: Str,
    /// Current name of the referenced policy or role.
    #[serde(default)]
    pub name: Str,
}

/// The kind of object that a set of grants belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GrantOwner {
    Role,
    /// A global token, valid in all datacenters.
    Token,
    /// A token valid only in its own datacenter.
    LocalToken,
}

impl fmt::Display for GrantOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Role { "role" } else { "token" })
    }
}

/// The policies, identities and templated policies attached to a token or role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Grants {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<Link>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub service_identities: Vec<ServiceIdentity>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub node_identities: Vec<NodeIdentity>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub templated_policies: Vec<TemplatedPolicy>,
}

impl Grants {
    /// Validates everything except the policy links, and merges duplicate identities and templated
    /// policies.
    pub fn normalized(mut self, owner: GrantOwner) -> Result<Self, InvalidObject> {
        self.service_identities.iter().try_for_each(|identity| identity.validate(owner))?;
        self.node_identities.iter().try_for_each(|identity| identity.validate(owner))?;
        for policy in &mut self.templated_policies {
            policy.validate()?;
            let TemplatedPolicy { template_name, template_variables, datacenters, .. } = policy;
            let name = template_variables.as_ref().map(|variables| &*variables.name);
            let datacenters = std::mem::take(datacenters);
            *policy = TemplatedPolicy { datacenters, ..TemplatedPolicy::new(template_name, name) };
        }
        merge_duplicates(&mut self.service_identities, |identity| {
            (identity.service_name.clone(), &mut identity.datacenters)
        });
        merge_duplicates(&mut self.templated_policies, |policy| {
            let variable = policy.template_variables.clone().unwrap_or_default();
            ((policy.template_name.clone(), variable.name), &mut policy.datacenters)
        });
        let mut seen = BTreeSet::new();
        self.node_identities.retain(|identity| {
            seen.insert((identity.node_name.clone(), identity.datacenter.clone()))
        });
        Ok(self)
    }

    /// Returns a warning if an identity or templated policy has an invalid datacenter name.
    pub fn warning(&self) -> Option<String> {
        let service_dcs = self.service_identities.iter().flat_map(|entry| &entry.datacenters);
        let node_dcs = self.node_identities.iter().map(|entry| &entry.datacenter);
        let template_dcs = self.templated_policies.iter().flat_map(|entry| &entry.datacenters);
        datacenter_warning(service_dcs.chain(node_dcs).chain(template_dcs))
    }

    /// Rejects node identities outside the default namespace, because nodes are not namespaced.
    pub(super) fn check_namespace(&self, namespace: &str) -> Result<(), InvalidObject> {
        let is_node_template = |policy: &TemplatedPolicy| policy.is_node_template();
        let has_node = !self.node_identities.is_empty()
            || self.templated_policies.iter().any(is_node_template);
        if namespace == DEFAULT || !has_node {
            return Ok(());
        }
        InvalidObject::err(
            "Node identities can only be used on tokens and roles in the default namespace",
        )
    }

    /// Returns the strings covered by the content hash.
    pub(super) fn hash_inputs(&self) -> Vec<&str> {
        let mut hash_inputs = Vec::new();
        for policy in &self.policies {
            hash_inputs.extend(["policy", &policy.id]);
        }
        for identity in &self.service_identities {
            hash_inputs.extend(["service", &identity.service_name]);
            hash_inputs.extend(identity.datacenters.iter().map(|name| &**name));
        }
        for identity in &self.node_identities {
            hash_inputs.extend(["node", &identity.node_name, &identity.datacenter]);
        }
        for policy in &self.templated_policies {
            let name = policy.template_variables.as_ref().map_or("", |variables| &variables.name);
            hash_inputs.extend(["template", &policy.template_name, name]);
            hash_inputs.extend(policy.datacenters.iter().map(|name| &**name));
        }
        hash_inputs
    }
}

/// Merges entries that differ only in their datacenters. An empty list means all datacenters.
fn merge_duplicates<T, K: Ord>(entries: &mut Vec<T>, parts: impl Fn(&mut T) -> (K, &mut Vec<Str>)) {
    let mut merged: Vec<T> = Vec::with_capacity(entries.len());
    let mut positions = BTreeMap::new();
    for mut entry in std::mem::take(entries) {
        let (key, datacenters) = parts(&mut entry);
        match positions.entry(key) {
            Entry::Vacant(position) => {
                position.insert(merged.len());
                merged.push(entry);
            }
            Entry::Occupied(position) => {
                let (_, existing) = parts(&mut merged[*position.get()]);
                if existing.is_empty() || datacenters.is_empty() {
                    existing.clear()
                } else {
                    existing.append(datacenters)
                }
            }
        }
    }
    for (_, datacenters) in merged.iter_mut().map(&parts) {
        datacenters.sort();
        datacenters.dedup();
    }
    *entries = merged;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(name: &str, datacenters: &[&str]) -> ServiceIdentity {
        let datacenters = datacenters.iter().map(|name| (*name).into()).collect();
        ServiceIdentity { service_name: name.into(), datacenters }
    }

    #[test]
    fn merges_datacenters_of_duplicate_entries() {
        let template = |datacenter: &str| TemplatedPolicy {
            datacenters: vec![datacenter.into()],
            ..TemplatedPolicy::for_service("web")
        };
        let grants = Grants {
            service_identities: vec![
                service("web", &["dc2"]),
                service("api", &["dc1"]),
                service("web", &["dc1", "dc2"]),
                service("api", &[]),
            ],
            templated_policies: vec![template("dc2"), template("dc1")],
            ..Grants::default()
        };
        let grants = grants.normalized(GrantOwner::Token).unwrap();
        assert_eq!(
            grants.service_identities,
            [service("web", &["dc1", "dc2"]), service("api", &[])]
        );
        assert_eq!(grants.templated_policies.len(), 1);
        assert_eq!(grants.templated_policies[0].datacenters, ["dc1".into(), "dc2".into()]);
    }

    #[test]
    fn merging_duplicates_takes_linear_time() {
        let mut entries: Vec<_> =
            (0..2_000).map(|n| service(&format!("s{}", n / 2), &[])).collect();
        let visits = std::cell::Cell::new(0);
        merge_duplicates(&mut entries, |identity| {
            visits.set(visits.get() + 1);
            (identity.service_name.clone(), &mut identity.datacenters)
        });
        assert_eq!((entries.len(), &*entries[10].service_name), (1_000, "s10"));
        assert!(visits.get() <= 4_000, "{}", visits.get());
    }

    #[test]
    fn errors_name_the_field_and_owner_kind() {
        let error = |grants: Grants, owner| grants.normalized(owner).unwrap_err().to_string();
        let with_service =
            |identity| Grants { service_identities: vec![identity], ..Grants::default() };
        assert_eq!(
            error(with_service(service("", &[])), GrantOwner::Role),
            "Service identity is missing the service name field on this role"
        );
        assert_eq!(
            error(with_service(service("web", &["dc1"])), GrantOwner::LocalToken),
            "Service identity \"web\" cannot specify a list of datacenters on a local token"
        );
        let node = NodeIdentity { node_name: "n1".into(), datacenter: "".into() };
        assert_eq!(
            error(Grants { node_identities: vec![node], ..Grants::default() }, GrantOwner::Token),
            "Node identity is missing the datacenter field on this token"
        );
    }
}
