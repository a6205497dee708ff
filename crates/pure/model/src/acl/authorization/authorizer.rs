//! Permission checks against a token's merged rules.

mod implied;

pub use implied::ImpliedAccess;

use super::{
    Access, Level, Names, Permission, Resource,
    rules::{Block, Rules, is_all_namespaces},
    tenancy_pattern::TenancyPattern,
};
use crate::{NodeName, Scope, ServiceName, Str, Tenancy};

/// The decision when no rule matches, configured by `acl.default_policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DefaultPolicy {
    /// Allows everything except ACL management and snapshots.
    Allow,
    /// Denies access when no rule matches.
    Deny,
}

/// An authorizer that decides permissions from a token's compiled rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authorizer {
    /// Rule blocks, most specific first. The first block with a matching rule decides.
    blocks: Vec<(TenancyPattern, Block)>,
    /// The rule blocks merged with the restrict-only rules, or empty if there are no restrict-only
    /// rules. These blocks are consulted only for denials.
    restrictions: Vec<(TenancyPattern, Block)>,
    default: DefaultPolicy,
    implied: ImpliedAccess,
}

impl Authorizer {
    /// Creates an authorizer that falls back to `default` where no rule matches.
    pub fn new(rules: Rules, default: DefaultPolicy) -> Self {
        let [blocks, restrictions] = rules.into_blocks();
        Self { blocks, restrictions, implied: ImpliedAccess::default(), default }
    }

    /// Returns the authorizer for an agent recovery token. It grants `agent:write` on `node` and
    /// `node:read` on all nodes, regardless of the default policy. That is enough to reconnect the
    /// agent to its servers.
    pub fn recovery(node: &str) -> Self {
        let mut block = Block::default();
        block.add_rule(Resource::Agent, false, node, Level::Write);
        block.add_rule(Resource::Node, true, "", Level::Read);
        Self {
            blocks: vec![(TenancyPattern::wildcard(), block)],
            restrictions: Vec::new(),
            implied: ImpliedAccess::default(),
            default: DefaultPolicy::Deny,
        }
    }

    /// Returns `true` if the permission is granted by a rule, the default policy or implied access.
    pub fn allows(&self, permission: &Permission) -> bool {
        self.decide(permission).unwrap_or_else(|| {
            // The default policy `allow` never grants access to ACLs, because ACL access exposes
            // token secrets.
            self.default == DefaultPolicy::Allow && permission.resource != Resource::Acl
                || self.implied.grants(permission)
        })
    }

    /// Returns the decision of the rules without applying the default policy, or `None` if no rule
    /// matches.
    pub fn decide(&self, permission: &Permission) -> Option<bool> {
        let denial = decide(&self.restrictions, permission).filter(|is_allowed| !is_allowed);
        denial.or_else(|| decide(&self.blocks, permission))
    }

    /// Returns `true` if a rule block covers this partition and, if given, namespace. A token with
    /// such rules is allowed to see that the partition or namespace exists. A prefix block that
    /// only denies does not count, because it would reveal the names that it is meant to protect.
    pub fn has_rules_for(&self, partition: &str, namespace: Option<&str>) -> bool {
        self.blocks.iter().any(|(pattern, block)| {
            pattern.is_exact_match(partition, namespace)
                || (pattern.covers(partition, namespace) && block.has_grant())
        })
    }

    /// Returns `true` if the node is readable. Imported nodes are not checked by name: they require
    /// `node:read` on all nodes or `service:write` on any service.
    pub fn can_read_node(&self, scope: &Scope, name: &NodeName) -> bool {
        let tenancy = Tenancy::of_partition(&scope.partition);
        if scope.is_local() {
            self.allows(&permission(Resource::Node, Access::Read, &tenancy, name.as_shared()))
        } else {
            self.can_read_imported(Resource::Node, &scope.partition)
        }
    }

    /// Returns `true` if the node is readable in a request for `namespace`. Node rules in that
    /// namespace take precedence, because a namespaced token cannot have rules for other
    /// namespaces.
    pub fn can_read_node_in(&self, scope: &Scope, namespace: &Str, name: &NodeName) -> bool {
        let decision = || self.decide_node(scope, namespace, Names::One(name.clone().into()));
        let decision = if scope.is_local() { decision() } else { None };
        decision.unwrap_or_else(|| self.can_read_node(scope, name))
    }

    /// Returns `true` if all local nodes are readable in the context of `namespace`.
    pub fn can_read_all_nodes_in(&self, scope: &Scope, namespace: &Str) -> bool {
        let tenancy = Tenancy::of_partition(&scope.partition);
        let resource = Resource::Node;
        let access = Access::Read;
        let names = Names::Every;
        let decision = self.decide_node(scope, namespace, Names::Every);
        decision.unwrap_or_else(|| self.allows(&Permission { resource, access, names, tenancy }))
    }

    fn decide_node(&self, scope: &Scope, namespace: &Str, names: Names) -> Option<bool> {
        let tenancy = Tenancy { partition: scope.partition.clone(), namespace: namespace.clone() };
        self.decide(&Permission { resource: Resource::Node, access: Access::Read, names, tenancy })
    }

    /// Returns `true` if the service is readable. For imported services, see
    /// [`Self::can_read_node`].
    pub fn can_read_service(&self, scope: &Scope, namespace: &Str, name: &ServiceName) -> bool {
        let partition = scope.partition.clone();
        let namespace = namespace.clone();
        if scope.is_local() {
            let tenancy = Tenancy { partition, namespace };
            self.allows(&permission(Resource::Service, Access::Read, &tenancy, name.as_shared()))
        } else {
            self.can_read_imported(Resource::Service, &partition)
        }
    }

    fn can_read_imported(&self, resource: Resource, partition: &str) -> bool {
        let all = |resource, access, names| Permission {
            resource,
            access,
            names,
            tenancy: Tenancy::all_namespaces(partition),
        };
        // Only an explicit rule counts as write access. Otherwise a default `allow` policy would
        // expose all imported rows to a token that is denied some nodes or services.
        self.decide(&all(Resource::Service, Access::Write, Names::Any)) == Some(true)
            || self.allows(&all(resource, Access::Read, Names::Every))
    }
}

fn decide(blocks: &[(TenancyPattern, Block)], permission: &Permission) -> Option<bool> {
    if is_all_namespaces(&permission.tenancy) {
        return decide_across_namespaces(blocks, permission);
    }
    let matching =
        blocks.iter().filter(|(tenancy_pattern, _)| tenancy_pattern.matches(&permission.tenancy));
    matching.map(|(_, block)| block).find_map(|block| block.decide(permission))
}

/// Decides a permission across all namespaces of a partition. For [`Names::Any`], a grant in any
/// rule block allows the request. For all other [`Names`], a denial in any rule block denies the
/// request.
fn decide_across_namespaces(
    blocks: &[(TenancyPattern, Block)],
    permission: &Permission,
) -> Option<bool> {
    let decisive = permission.names == Names::Any;
    let partition = &permission.tenancy.partition;
    let matching =
        blocks.iter().filter(|(tenancy_pattern, _)| tenancy_pattern.matches_partition(partition));
    let decisions: Vec<bool> = matching.filter_map(|(_, block)| block.decide(permission)).collect();
    if decisions.contains(&decisive) { Some(decisive) } else { decisions.first().copied() }
}

fn permission(resource: Resource, access: Access, tenancy: &Tenancy, name: &Str) -> Permission {
    Permission { resource, access, names: Names::One(name.clone()), tenancy: tenancy.clone() }
}
