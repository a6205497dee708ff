//! Read access that follows from a token's purpose and from exports, instead of from its rules.
//!
//! It is derived when a token is resolved, so it needs no change to stored tokens. It applies only
//! where no rule matches, so a `deny` rule overrides it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::Authorizer;
use crate::{
    CheckServiceNode, NodeName, Scope, ServiceKind, ServiceName, Str, Tenancy,
    acl::authorization::{Access, Names, Permission, Resource},
    tenancy::ALL_NAMESPACES,
};

/// Approximate memory of an export without its name, in bytes.
const EXPORT_BYTES: usize = 64;

/// The access that a token has beyond its rules. The default grants nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ImpliedAccess {
    /// The token's partition.
    pub partition: Str,
    /// Grants `service:read` in every namespace of the partition.
    pub reads_services: bool,
    /// Gives a proxy the routes and endpoints of every namespace of the partition, but no
    /// permission and no catalog row.
    pub dials_services: bool,
    /// Lowercase names of the services that are exported to the partition, by exporting partition
    /// and namespace. A namespace or a name can be `*`.
    pub exports: BTreeMap<Str, BTreeMap<Str, BTreeSet<ServiceName>>>,
}

impl ImpliedAccess {
    pub fn is_empty(&self) -> bool {
        !self.reads_services && !self.dials_services && self.exports.is_empty()
    }

    /// Estimates the memory of the exports, in bytes.
    pub fn size(&self) -> usize {
        let names = self.exports.values().flat_map(BTreeMap::values).flatten();
        names.map(|name| EXPORT_BYTES + name.len()).sum()
    }

    /// Returns `true` if a service of the namespace may be readable. The token then sees that the
    /// namespace exists, which DNS checks first.
    pub fn covers_namespace(&self, partition: &str, namespace: &str) -> bool {
        self.reads_services && *self.partition == *partition
            || self.exported_names(partition, namespace).iter().any(Option::is_some)
    }

    pub(super) fn grants(&self, permission: &Permission) -> bool {
        let (Resource::Service, Access::Read, Names::One(name)) =
            (permission.resource, permission.access, &permission.names)
        else {
            return false;
        };
        self.covers(self.reads_services, &permission.tenancy, name)
    }

    /// Returns `true` for an exported service and, with `includes_own`, for any in the token's
    /// partition.
    fn covers(&self, includes_own: bool, tenancy: &Tenancy, name: &str) -> bool {
        let Tenancy { partition, namespace } = tenancy;
        // Rules match namespaces exactly, so another spelling must not evade a `deny` rule.
        let is_one_service = !["", "*"].contains(&name)
            && &**namespace != ALL_NAMESPACES
            && !namespace.contains(char::is_uppercase);
        if *partition == self.partition {
            return includes_own && is_one_service;
        }
        let mut exported = self.exported_names(partition, namespace).into_iter().flatten();
        exported.any(|names| {
            let name = ServiceName::of(name).folded();
            is_one_service && !name.is_consul() && (names.contains(&name) || names.contains("*"))
        })
    }

    fn exported_names(
        &self,
        partition: &str,
        namespace: &str,
    ) -> [Option<&BTreeSet<ServiceName>>; 2] {
        [namespace, ALL_NAMESPACES].map(|namespace| self.exports.get(partition)?.get(namespace))
    }
}

impl Authorizer {
    /// Adds implied access. Exports count only for a token that may read its partition's imports
    /// from peers.
    #[must_use]
    pub fn with_implied(mut self, mut implied: ImpliedAccess) -> Self {
        let reads_imports = |resource| self.can_read_imported(resource, &implied.partition);
        if !reads_imports(Resource::Service) || !reads_imports(Resource::Node) {
            implied.exports.clear();
        }
        self.implied = implied;
        self
    }

    pub const fn implied(&self) -> &ImpliedAccess {
        &self.implied
    }

    /// Returns `true` if implied access gives a proxy the routes and endpoints of a local service.
    pub fn can_dial(&self, tenancy: &Tenancy, name: &str) -> bool {
        self.implied.covers(self.implied.dials_services, tenancy, name)
            && self.decide_read(Resource::Service, tenancy, name) != Some(false)
    }

    /// Returns `true` if an export shows the rows of `service` on `node`. It grants no other access
    /// to the node.
    pub fn can_read_exported(
        &self,
        scope: &Scope,
        namespace: &Str,
        service: &ServiceName,
        node: &NodeName,
    ) -> bool {
        if self.implied.exports.is_empty() || !scope.is_local() {
            return false;
        }
        let tenancy = Tenancy { partition: scope.partition.clone(), namespace: namespace.clone() };
        self.implied.covers(false, &tenancy, service)
            && !self.denies_service_on(&tenancy, service, node)
    }

    /// Returns `true` for an instance or a sidecar of an exported service. A sidecar is recognized
    /// by its destination, because its own name is arbitrary.
    pub fn can_read_exported_instance(&self, scope: &Scope, instance: &CheckServiceNode) -> bool {
        let CheckServiceNode { node, service, .. } = instance;
        let name = match service.kind {
            ServiceKind::Typical => &service.service,
            ServiceKind::ConnectProxy => &service.proxy.destination_service_name,
            _ => return false,
        };
        self.can_read_exported(scope, &service.namespace, name, &node.node)
            && !self.denies_instance(instance)
    }

    /// Returns `true` if a rule denies reading a local instance or its node.
    pub fn denies_instance(&self, instance: &CheckServiceNode) -> bool {
        let CheckServiceNode { node, service, .. } = instance;
        let tenancy =
            Tenancy { partition: node.partition.clone(), namespace: service.namespace.clone() };
        self.denies_service_on(&tenancy, &service.service, &node.node)
    }

    fn denies_service_on(&self, tenancy: &Tenancy, service: &str, node: &str) -> bool {
        let on_node = self.decide_read(Resource::Node, tenancy, node).or_else(|| {
            self.decide_read(Resource::Node, &Tenancy::of_partition(&tenancy.partition), node)
        });
        on_node == Some(false)
            || self.decide_read(Resource::Service, tenancy, service) == Some(false)
    }

    fn decide_read(&self, resource: Resource, tenancy: &Tenancy, name: &str) -> Option<bool> {
        let names = Names::One(name.into());
        self.decide(&Permission { resource, access: Access::Read, names, tenancy: tenancy.clone() })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::acl::authorization::{DefaultPolicy, Rules};

    const SIDECAR: &str = r#"service "web" { policy = "write" }"#;

    fn importer(rules: &str) -> Authorizer {
        let exports = json!({"one": {"blue": ["db"]}, "all": {"*": ["*"]}});
        let implied = json!({"partition": "default", "exports": exports});
        Authorizer::new(Rules::parse(rules).unwrap(), DefaultPolicy::Deny)
            .with_implied(serde_json::from_value(implied).unwrap())
    }

    fn reads(authorizer: &Authorizer, [partition, namespace, name]: [&str; 3]) -> bool {
        authorizer.can_read_service(&Scope::local(partition), &namespace.into(), &name.into())
    }

    #[test]
    fn export_grants_only_reading_the_exported_names() {
        let authorizer = importer(SIDECAR);
        for (service, expected) in [
            (["one", "blue", "db"], true),
            (["one", "blue", "DB"], true),
            (["one", "blue", "db2"], false),
            (["one", "default", "db"], false),
            (["default", "blue", "db"], false),
            (["all", "later", "any"], true),
            (["all", "default", "consul"], false),
            (["all", "default", "*"], false),
            (["all", "*", "any"], false),
        ] {
            assert_eq!(reads(&authorizer, service), expected, "{service:?}");
        }
        for (resource, access) in [
            (Resource::Service, Access::Write),
            (Resource::Intention, Access::Read),
            (Resource::Node, Access::Read),
            (Resource::Key, Access::Read),
        ] {
            let names = Names::One("db".into());
            let tenancy = Tenancy::of_partition("all");
            assert!(!authorizer.allows(&Permission { resource, access, names, tenancy }));
        }
    }

    #[test]
    fn export_needs_a_token_that_reads_imports_and_yields_to_a_denial() {
        let services = r#"service_prefix "" { policy = "read" }"#;
        let nodes = r#"node_prefix "" { policy = "read" }"#;
        let denial = r#"partition "all" { service "db" { policy = "deny" } }"#;
        for (rules, expected) in [
            (["", ""], false),
            ([services, ""], false),
            ([services, nodes], true),
            ([SIDECAR, denial], false),
        ] {
            let authorizer = importer(&rules.join("\n"));
            assert_eq!(reads(&authorizer, ["all", "default", "db"]), expected, "{rules:?}");
            assert_eq!(authorizer.can_dial(&Tenancy::of_partition("all"), "db"), expected);
        }
    }
}
