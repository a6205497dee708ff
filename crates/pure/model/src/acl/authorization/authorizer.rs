//! Decides permissions from a token's merged rules.

use super::{
    Access, Level, Names, Resource, Right,
    place::Place,
    rules::{Block, Rules, is_everywhere},
};
use crate::{Scope, Str, Tenancy};

/// `acl.default_policy`: the decision when no rule matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DefaultPolicy {
    /// Allows everything except ACL management and snapshots.
    Allow,
    /// Denies everything.
    Deny,
}

/// The compiled rules of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authorizer {
    /// Most specific first. The first block with a matching rule decides.
    blocks: Vec<(Place, Block)>,
    /// `blocks` merged with the restrict-only rules, if there are any. Only their denials apply.
    limits: Vec<(Place, Block)>,
    default: DefaultPolicy,
}

impl Authorizer {
    /// Creates an authorizer that falls back to `default` where no rule matches.
    pub fn new(rules: Rules, default: DefaultPolicy) -> Self {
        let [blocks, limits] = rules.into_blocks();
        Self { blocks, limits, default }
    }

    /// Returns the authorizer for an agent recovery token: enough to reconnect the agent of `node`
    /// to its servers, regardless of the default policy.
    pub fn recovery(node: &str) -> Self {
        let mut own = Block::default();
        own.rule(Resource::Agent, false, node, Level::Write);
        own.rule(Resource::Node, true, "", Level::Read);
        Self {
            blocks: vec![(Place::everywhere(), own)],
            limits: Vec::new(),
            default: DefaultPolicy::Deny,
        }
    }

    /// Returns `true` if the permission is granted by a rule or the default policy.
    pub fn allows(&self, right: &Right) -> bool {
        self.decide(right).unwrap_or_else(|| {
            // Default-allow never grants access to ACLs, which would expose secrets.
            self.default == DefaultPolicy::Allow && right.resource != Resource::Acl
        })
    }

    /// Returns the decision of the rules alone, or `None` if none matches.
    pub fn decide(&self, right: &Right) -> Option<bool> {
        let denial = decide(&self.limits, right).filter(|is_allowed| !is_allowed);
        denial.or_else(|| decide(&self.blocks, right))
    }

    /// Returns `true` if a rule block names exactly this partition and, if given, namespace. Such a
    /// token may learn that they exist.
    pub fn speaks_about(&self, partition: &str, namespace: Option<&str>) -> bool {
        self.blocks.iter().any(|(place, _)| place.names(partition, namespace))
    }

    /// Returns `true` if the node is readable. Imported nodes are not checked by name: they require
    /// `node:read` on all nodes or `service:write` on any service.
    pub fn sees_node(&self, scope: &Scope, name: &Str) -> bool {
        let tenancy = Tenancy::of_partition(&scope.partition);
        match scope.is_local() {
            true => self.allows(&right(Resource::Node, Access::Read, &tenancy, name)),
            false => self.sees_imported(Resource::Node, &scope.partition),
        }
    }

    /// Returns `true` if the node is readable in the context of `namespace`. That namespace's rules
    /// take precedence, because its tokens cannot have rules for any other.
    pub fn sees_node_of(&self, scope: &Scope, namespace: &Str, name: &Str) -> bool {
        let said = || self.decide_node(scope, namespace, Names::One(name.clone()));
        let said = if scope.is_local() { said() } else { None };
        said.unwrap_or_else(|| self.sees_node(scope, name))
    }

    /// Returns `true` if all local nodes are readable in the context of `namespace`.
    pub fn sees_nodes_of(&self, scope: &Scope, namespace: &Str) -> bool {
        let tenancy = Tenancy::of_partition(&scope.partition);
        let (resource, access, names) = (Resource::Node, Access::Read, Names::Every);
        let said = self.decide_node(scope, namespace, Names::Every);
        said.unwrap_or_else(|| self.allows(&Right { resource, access, names, tenancy }))
    }

    fn decide_node(&self, scope: &Scope, namespace: &Str, names: Names) -> Option<bool> {
        let tenancy = Tenancy { partition: scope.partition.clone(), namespace: namespace.clone() };
        self.decide(&Right { resource: Resource::Node, access: Access::Read, names, tenancy })
    }

    /// Returns `true` if the service is readable. For imported services, see [`Self::sees_node`].
    pub fn sees_service(&self, scope: &Scope, namespace: &Str, name: &Str) -> bool {
        let (partition, namespace) = (scope.partition.clone(), namespace.clone());
        match scope.is_local() {
            true => {
                let tenancy = Tenancy { partition, namespace };
                self.allows(&right(Resource::Service, Access::Read, &tenancy, name))
            }
            false => self.sees_imported(Resource::Service, &partition),
        }
    }

    fn sees_imported(&self, resource: Resource, partition: &str) -> bool {
        let all = |resource, access, names| Right {
            resource,
            access,
            names,
            tenancy: Tenancy::everywhere(partition),
        };
        // Only an explicit rule counts as write access. Otherwise default-allow would show all
        // imported rows to a token that is denied some nodes or services.
        self.decide(&all(Resource::Service, Access::Write, Names::Any)) == Some(true)
            || self.allows(&all(resource, Access::Read, Names::Every))
    }
}

fn decide(blocks: &[(Place, Block)], right: &Right) -> Option<bool> {
    if is_everywhere(&right.tenancy) {
        return decide_everywhere(blocks, right);
    }
    let about = blocks.iter().filter(|(place, _)| place.has(&right.tenancy));
    about.map(|(_, block)| block).find_map(|block| block.decide(right))
}

/// Decides across all namespaces of a partition. For [`Names::Any`] one grant suffices; otherwise
/// one denial does.
fn decide_everywhere(blocks: &[(Place, Block)], right: &Right) -> Option<bool> {
    let enough = right.names == Names::Any;
    let partition = &right.tenancy.partition;
    let about = blocks.iter().filter(|(place, _)| place.has_partition(partition));
    let said: Vec<bool> = about.filter_map(|(_, block)| block.decide(right)).collect();
    match said.contains(&enough) {
        true => Some(enough),
        false => said.first().copied(),
    }
}

fn right(resource: Resource, access: Access, tenancy: &Tenancy, name: &Str) -> Right {
    Right { resource, access, names: Names::One(name.clone()), tenancy: tenancy.clone() }
}
