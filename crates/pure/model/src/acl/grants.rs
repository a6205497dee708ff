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

/// A link to a policy or role. Only the ID is stored, because names can change; responses include
/// both.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Link {
    #[serde(rename = "ID", default)]
    pub id: Str,
    /// Current name of the target.
    #[serde(default)]
    pub name: Str,
}

/// The kind of object that a set of grants belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    Role,
    /// A global token, valid in all datacenters.
    Token,
    /// A token valid only in its own datacenter.
    LocalToken,
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Role { "role" } else { "token" })
    }
}

/// The sources of a token's or role's permissions, other than roles.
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
    /// Validates everything except the links, and merges duplicates.
    pub fn normalised(mut self, holder: Holder) -> Result<Self, InvalidObject> {
        self.service_identities.iter().try_for_each(|identity| identity.validate(holder))?;
        self.node_identities.iter().try_for_each(|identity| identity.validate(holder))?;
        for policy in &mut self.templated_policies {
            policy.validate()?;
            let TemplatedPolicy { template_name, template_variables, datacenters, .. } = policy;
            let name = template_variables.as_ref().map(|variables| &*variables.name);
            let datacenters = std::mem::take(datacenters);
            *policy = TemplatedPolicy { datacenters, ..TemplatedPolicy::new(template_name, name) };
        }
        unite(&mut self.service_identities, |identity| {
            (identity.service_name.clone(), &mut identity.datacenters)
        });
        unite(&mut self.templated_policies, |policy| {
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
        let of_services = self.service_identities.iter().flat_map(|one| &one.datacenters);
        let of_nodes = self.node_identities.iter().map(|one| &one.datacenter);
        let of_templates = self.templated_policies.iter().flat_map(|one| &one.datacenters);
        datacenter_warning(of_services.chain(of_nodes).chain(of_templates))
    }

    /// Rejects node identities outside the default namespace, because nodes are not namespaced.
    pub(super) fn check_namespace(&self, namespace: &str) -> Result<(), InvalidObject> {
        let is_of_node = |policy: &TemplatedPolicy| policy.is_of_node();
        let has_node =
            !self.node_identities.is_empty() || self.templated_policies.iter().any(is_of_node);
        if namespace == DEFAULT || !has_node {
            return Ok(());
        }
        InvalidObject::because(
            "Node identities can only be used on tokens and roles in the default namespace",
        )
    }

    /// Returns the strings covered by the content hash.
    pub(super) fn texts(&self) -> Vec<&str> {
        let mut texts = Vec::new();
        for policy in &self.policies {
            texts.extend(["policy", &policy.id]);
        }
        for identity in &self.service_identities {
            texts.extend(["service", &identity.service_name]);
            texts.extend(identity.datacenters.iter().map(|name| &**name));
        }
        for identity in &self.node_identities {
            texts.extend(["node", &identity.node_name, &identity.datacenter]);
        }
        for policy in &self.templated_policies {
            let name = policy.template_variables.as_ref().map_or("", |variables| &variables.name);
            texts.extend(["template", &policy.template_name, name]);
            texts.extend(policy.datacenters.iter().map(|name| &**name));
        }
        texts
    }
}

/// Merges entries that differ only in their datacenters. An empty list means all datacenters.
fn unite<T, K: Ord>(entries: &mut Vec<T>, parts: impl Fn(&mut T) -> (K, &mut Vec<Str>)) {
    let mut united: Vec<T> = Vec::with_capacity(entries.len());
    let mut positions = BTreeMap::new();
    for mut entry in std::mem::take(entries) {
        let (key, datacenters) = parts(&mut entry);
        match positions.entry(key) {
            Entry::Vacant(position) => {
                position.insert(united.len());
                united.push(entry);
            }
            Entry::Occupied(position) => {
                let (_, known) = parts(&mut united[*position.get()]);
                match known.is_empty() || datacenters.is_empty() {
                    true => known.clear(),
                    false => known.append(datacenters),
                }
            }
        }
    }
    for (_, datacenters) in united.iter_mut().map(&parts) {
        datacenters.sort();
        datacenters.dedup();
    }
    *entries = united;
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
            ..TemplatedPolicy::of_service("web")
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
        let grants = grants.normalised(Holder::Token).unwrap();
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
        let looks = std::cell::Cell::new(0);
        unite(&mut entries, |identity| {
            looks.set(looks.get() + 1);
            (identity.service_name.clone(), &mut identity.datacenters)
        });
        assert_eq!((entries.len(), &*entries[10].service_name), (1_000, "s10"));
        assert!(looks.get() <= 4_000, "{}", looks.get());
    }

    #[test]
    fn errors_name_the_field_and_owner_kind() {
        let refused = |grants: Grants, holder| grants.normalised(holder).unwrap_err().to_string();
        let of_service =
            |identity| Grants { service_identities: vec![identity], ..Grants::default() };
        assert_eq!(
            refused(of_service(service("", &[])), Holder::Role),
            "Service identity is missing the service name field on this role"
        );
        assert_eq!(
            refused(of_service(service("web", &["dc1"])), Holder::LocalToken),
            "Service identity \"web\" cannot specify a list of datacenters on a local token"
        );
        let node = NodeIdentity { node_name: "n1".into(), datacenter: "".into() };
        assert_eq!(
            refused(Grants { node_identities: vec![node], ..Grants::default() }, Holder::Token),
            "Node identity is missing the datacenter field on this token"
        );
    }
}
