//! Service and node identities: shorthands for the built-in service and node policy templates.

use serde::{Deserialize, Serialize};

use super::{InvalidObject, TemplatedPolicy, grants::GrantOwner, name::is_valid_identity_name};
use crate::Str;

/// A service identity, which grants the permissions needed by a service and its sidecar proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceIdentity {
    pub service_name: Str,
    /// Datacenters in which the identity applies. Empty means all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub datacenters: Vec<Str>,
}

/// A node identity, which grants the permissions an agent needs for its node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeIdentity {
    pub node_name: Str,
    /// Datacenter in which the identity applies.
    pub datacenter: Str,
}

impl ServiceIdentity {
    pub(super) fn validate(&self, owner: GrantOwner) -> Result<(), InvalidObject> {
        let name = &self.service_name;
        if name.is_empty() {
            return InvalidObject::err(format!(
                "Service identity is missing the service name field on this {owner}"
            ));
        }
        if owner == GrantOwner::LocalToken && !self.datacenters.is_empty() {
            return InvalidObject::err(format!(
                "Service identity {name:?} cannot specify a list of datacenters on a local token"
            ));
        }
        if !is_valid_identity_name(name) {
            return InvalidObject::err(format!(
                "Service identity {name:?} has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed"
            ));
        }
        Ok(())
    }

    /// Returns the equivalent templated policy.
    pub fn template(&self) -> TemplatedPolicy {
        let datacenters = self.datacenters.clone();
        TemplatedPolicy { datacenters, ..TemplatedPolicy::for_service(&self.service_name) }
    }

    /// Renders the policy rules.
    pub fn rules(&self) -> String {
        self.template().rules()
    }
}

impl NodeIdentity {
    pub(super) fn validate(&self, owner: GrantOwner) -> Result<(), InvalidObject> {
        for (value, field) in [(&self.node_name, "node name"), (&self.datacenter, "datacenter")] {
            if value.is_empty() {
                return InvalidObject::err(format!(
                    "Node identity is missing the {field} field on this {owner}"
                ));
            }
        }
        if !is_valid_identity_name(&self.node_name) {
            return InvalidObject::err(
                "Node identity has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed",
            );
        }
        Ok(())
    }

    /// Returns the equivalent templated policy.
    pub fn template(&self) -> TemplatedPolicy {
        let datacenters = vec![self.datacenter.clone()];
        TemplatedPolicy { datacenters, ..TemplatedPolicy::for_node(&self.node_name) }
    }

    /// Renders the policy rules.
    pub fn rules(&self) -> String {
        self.template().rules()
    }
}
