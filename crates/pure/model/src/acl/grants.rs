//! What tokens and roles have in common: links to policies, identities and templated policies.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    fmt,
};

use serde::{Deserialize, Serialize};

use super::{
    InvalidObject, NodeIdentity, ServiceIdentity, TemplatedPolicy, policy::datacenter_warning,
};
use crate::{Str, tenancy::DEFAULT};

/// A link to a policy or a role. Stored are IDs only, since names may change; answers have both.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Link {
    /// The UUID of what is linked to.
    #[serde(rename = "ID", default)]
    pub id: Str,
    /// Its name now.
    #[serde(default)]
    pub name: Str,
}

/// Who has the rights.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    /// A role.
    Role,
    /// A token that holds in all datacenters.
    Token,
    /// A token that holds in its own datacenter only.
    LocalToken,
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Role { "role" } else { "token" })
    }
}

/// What a token or a role gives rights by, apart from roles.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Grants {
    /// Policies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<Link>,
    /// Services to speak for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub service_identities: Vec<ServiceIdentity>,
    /// Nodes to speak for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub node_identities: Vec<NodeIdentity>,
    /// Templates with their variables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub templated_policies: Vec<TemplatedPolicy>,
}

impl Grants {
    /// Checks all but the links, and unites what is there twice.
    ///
    /// # Errors
    /// The official reason.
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

    /// A warning about an identity or template that names a datacenter which cannot exist.
    pub fn warning(&self) -> Option<String> {
        let of_services = self.service_identities.iter().flat_map(|one| &one.datacenters);
        let of_nodes = self.node_identities.iter().map(|one| &one.datacenter);
        let of_templates = self.templated_policies.iter().flat_map(|one| &one.datacenters);
        datacenter_warning(of_services.chain(of_nodes).chain(of_templates))
    }

    /// Refuses what a token or role of another namespace than the default one cannot have: nodes
    /// belong to none.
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

    /// All that its hash covers.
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

/// Unites entries that differ in their datacenters only. Without any, an entry holds everywhere.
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
    fn what_is_there_for_two_datacenters_holds_in_both() {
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
    fn uniting_looks_at_each_entry_a_constant_number_of_times() {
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
    fn refusals_name_the_field_and_the_holder() {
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
