//! The meaning of a partition or namespace that a request omits.
//!
//! The *fallback* is the agent's partition and the namespace `default`. The token's own tenancy
//! replaces it only if the token has no access to the request's [`Subject`] in the fallback, so a
//! request that can succeed there never moves. The decision depends neither on the stored data nor
//! on the method, so a program reads where it writes.

use serde::{Deserialize, Serialize};

use super::authorization::{Access, Authorizer, Names, Permission, Resource};
use crate::{
    Tenancy,
    tenancy::{ALL_NAMESPACES, DEFAULT},
};

/// The kind of object that a request addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// Objects that need no permission, or that belong to the agent or the whole cluster.
    Public,
    /// Objects to which a permission on any one of these resources gives access.
    Guarded(&'static [Resource]),
    /// A peer's services and nodes. Their namespaces are the peer's, and never the token's.
    Imported,
}

impl Subject {
    pub const KEYS: Self = Self::Guarded(&[Resource::Key]);
    pub const NODES: Self = Self::Guarded(&[Resource::Node]);
    pub const SERVICES: Self = Self::Guarded(&[Resource::Service]);
    pub const SESSIONS: Self = Self::Guarded(&[Resource::Session]);

    /// Returns `true` if `allows` gives any access to any such object in `tenancy`.
    pub fn is_accessible(self, tenancy: &Tenancy, allows: &dyn Fn(&Permission) -> bool) -> bool {
        let has = |resource, access, names, namespace: &str| {
            let tenancy =
                Tenancy { partition: tenancy.partition.clone(), namespace: namespace.into() };
            allows(&Permission { resource, access, names, tenancy })
        };
        let reads = |resource, namespace: &str| has(resource, Access::Read, Names::Any, namespace);
        let namespace = &*tenancy.namespace;
        match self {
            Self::Public => true,
            Self::Imported => {
                reads(Resource::Service, ALL_NAMESPACES) || reads(Resource::Node, ALL_NAMESPACES)
            }
            Self::Guarded(resources) => resources.iter().any(|&resource| match resource {
                Resource::Acl => has(resource, Access::Read, Names::Unnamed, namespace),
                Resource::Keyring | Resource::Mesh | Resource::Operator | Resource::Peering => {
                    has(resource, Access::Read, Names::Unnamed, DEFAULT)
                }
                Resource::Node => reads(resource, namespace) || reads(resource, DEFAULT),
                // `node:write` deregisters the node's services in every namespace.
                Resource::Service => {
                    reads(resource, namespace)
                        || has(Resource::Node, Access::Write, Names::Any, DEFAULT)
                }
                _ => reads(resource, namespace),
            }),
        }
    }
}

/// The servers' choice of when a token supplies an omitted partition or namespace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TenancyInference {
    #[default]
    Off,
    /// If neither a rule nor the agent's default policy gives access to the fallback.
    WithoutAccess,
    /// If no rule gives access to the fallback, whatever the default policy.
    WithoutRule,
}

impl TenancyInference {
    pub const fn is_off(&self) -> bool {
        matches!(self, Self::Off)
    }
}

/// A request's subject, and the parts of its tenancy that it states.
#[derive(Clone, Copy, Debug)]
pub struct RequestTenancy<'a> {
    pub subject: Subject,
    pub partition: Option<&'a str>,
    pub namespace: Option<&'a str>,
    pub agent_partition: &'a str,
}

impl RequestTenancy<'_> {
    /// Returns the tenancy that applies unless the token supplies another.
    pub fn fallback(&self) -> Tenancy {
        Tenancy {
            partition: self.partition.unwrap_or(self.agent_partition).into(),
            namespace: self.namespace.unwrap_or(DEFAULT).into(),
        }
    }

    /// Returns the request's tenancy for a token that belongs to `own`.
    pub fn resolve(
        &self,
        own: &Tenancy,
        authorizer: &Authorizer,
        inference: TenancyInference,
    ) -> Tenancy {
        let fallback = self.fallback();
        let allows = |permission: &Permission| match inference {
            TenancyInference::Off => true,
            TenancyInference::WithoutAccess => authorizer.allows(permission),
            TenancyInference::WithoutRule => authorizer.decide(permission) == Some(true),
        };
        let is_default_token = &*own.partition == DEFAULT && &*own.namespace == DEFAULT;
        // A namespace of the same name in another partition is not the token's.
        let is_elsewhere = self.partition.is_some_and(|it| it != &*own.partition);
        if is_default_token || is_elsewhere || self.subject.is_accessible(&fallback, &allows) {
            return fallback;
        }
        let keeps_namespace = self.namespace.is_some() || self.subject == Subject::Imported;
        let namespace = if keeps_namespace { fallback.namespace } else { own.namespace.clone() };
        Tenancy { partition: own.partition.clone(), namespace }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::{DefaultPolicy, ImpliedAccess, Rules};

    const KEYS: RequestTenancy<'static> = RequestTenancy {
        subject: Subject::KEYS,
        partition: None,
        namespace: None,
        agent_partition: DEFAULT,
    };

    fn billing() -> Tenancy {
        Tenancy { partition: "finance".into(), namespace: "billing".into() }
    }

    fn resolve(request: RequestTenancy<'_>, own: &Tenancy, rules: &str) -> String {
        let authorizer = Authorizer::new(Rules::parse(rules).unwrap(), DefaultPolicy::Deny);
        request.resolve(own, &authorizer, TenancyInference::WithoutAccess).to_string()
    }

    #[test]
    fn token_supplies_only_what_the_request_omits() {
        for (request, expected) in [
            (KEYS, "finance/billing"),
            (RequestTenancy { partition: Some("finance"), ..KEYS }, "finance/billing"),
            (RequestTenancy { partition: Some("lab"), ..KEYS }, "lab/default"),
            (RequestTenancy { namespace: Some(DEFAULT), ..KEYS }, "finance/default"),
            (RequestTenancy { namespace: Some("*"), ..KEYS }, "finance/*"),
            (RequestTenancy { subject: Subject::Imported, ..KEYS }, "finance/default"),
            (RequestTenancy { subject: Subject::Public, ..KEYS }, "default/default"),
        ] {
            assert_eq!(resolve(request, &billing(), ""), expected, "{request:?}");
        }
    }

    #[test]
    fn any_access_to_the_same_kind_keeps_the_fallback() {
        for (subject, rules, expected) in [
            (Subject::KEYS, r#"key "one" { policy = "read" }"#, "default/default"),
            (Subject::KEYS, r#"key "one" { policy = "deny" }"#, "finance/billing"),
            (Subject::SERVICES, r#"key "one" { policy = "read" }"#, "finance/billing"),
            (Subject::SERVICES, r#"node "n" { policy = "read" }"#, "finance/billing"),
            (Subject::SERVICES, r#"node "n" { policy = "write" }"#, "default/default"),
            (Subject::Imported, r#"service "web" { policy = "write" }"#, "default/default"),
            (Subject::Guarded(&[Resource::Peering]), r#"operator = "read""#, "default/default"),
        ] {
            let request = RequestTenancy { subject, ..KEYS };
            assert_eq!(resolve(request, &billing(), rules), expected, "{subject:?} {rules}");
        }
    }

    #[test]
    fn export_to_the_partition_of_the_token_moves_no_service() {
        let exports = r#"{"partition": "finance", "exports": {"default": {"*": ["*"]}}}"#;
        let implied: ImpliedAccess = serde_json::from_str(exports).unwrap();
        let rules = Rules::parse_in(r#"service "web" { policy = "write" }"#, &billing()).unwrap();
        let authorizer = Authorizer::new(rules, DefaultPolicy::Deny).with_implied(implied);
        assert!(authorizer.can_dial(&Tenancy::default(), "db"));
        let request = RequestTenancy { subject: Subject::SERVICES, ..KEYS };
        let tenancy = request.resolve(&billing(), &authorizer, TenancyInference::WithoutAccess);
        assert_eq!(tenancy, billing());
    }

    #[test]
    fn default_token_keeps_the_partition_of_the_agent() {
        let request = RequestTenancy { agent_partition: "finance", ..KEYS };
        assert_eq!(resolve(request, &Tenancy::default(), ""), "finance/default");
    }

    #[test]
    fn default_policy_allow_keeps_the_fallback_unless_only_rules_count() {
        let authorizer = Authorizer::new(Rules::default(), DefaultPolicy::Allow);
        let tenancy = |inference| KEYS.resolve(&billing(), &authorizer, inference);
        assert_eq!(tenancy(TenancyInference::Off), Tenancy::default());
        assert_eq!(tenancy(TenancyInference::WithoutAccess), Tenancy::default());
        assert_eq!(tenancy(TenancyInference::WithoutRule), billing());
    }
}
