//! Deciding about rights by the rules of a token.

use super::{
    Access, Level, Names, Resource, Right,
    place::Place,
    rules::{Block, Rules, is_everywhere},
};
use crate::{Scope, Str, Tenancy};

/// What holds where no rule speaks: `acl.default_policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DefaultPolicy {
    /// Everything but access control itself and whole snapshots.
    Allow,
    /// Nothing.
    Deny,
}

/// The rules of a token, ready to be asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authorizer {
    /// The narrowest first: each speaks only where those before it are silent.
    blocks: Vec<(Place, Block)>,
    /// `blocks` merged with the rules that only restrict, if there are any. Only denials count.
    limits: Vec<(Place, Block)>,
    default: DefaultPolicy,
}

impl Authorizer {
    /// Decides by these rules, and where they are silent by the default policy.
    pub fn new(rules: Rules, default: DefaultPolicy) -> Self {
        let [blocks, limits] = rules.into_blocks();
        Self { blocks, limits, default }
    }

    /// The rights of an agent's recovery token: enough to bring the agent of `node` back to its
    /// servers, whatever the default policy is.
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

    /// Whether the right is given.
    pub fn allows(&self, right: &Right) -> bool {
        self.decide(right).unwrap_or_else(|| {
            // An open cluster does not open its keys to everybody.
            self.default == DefaultPolicy::Allow && right.resource != Resource::Acl
        })
    }

    /// What the rules say about a right; `None` if they are silent.
    pub fn decide(&self, right: &Right) -> Option<bool> {
        let denial = decide(&self.limits, right).filter(|is_allowed| !is_allowed);
        denial.or_else(|| decide(&self.blocks, right))
    }

    /// Whether there is any rule for just this namespace, or for one of just this partition:
    /// whoever has rights in a place may know that it is there.
    pub fn speaks_about(&self, partition: &str, namespace: Option<&str>) -> bool {
        self.blocks.iter().any(|(place, _)| place.names(partition, namespace))
    }

    /// Whether a node may be seen. One that was imported from a peer is not looked up by its name:
    /// it is seen by those who see all nodes, and by those who have a service that may call it.
    pub fn sees_node(&self, scope: &Scope, name: &Str) -> bool {
        let tenancy = Tenancy::of_partition(&scope.partition);
        match scope.is_local() {
            true => self.allows(&right(Resource::Node, Access::Read, &tenancy, name)),
            false => self.sees_imported(Resource::Node, &scope.partition),
        }
    }

    /// Whether a node may be seen together with what it has in a namespace. The rules about that
    /// namespace have the first word: a token that lives there can speak of no other.
    pub fn sees_node_of(&self, scope: &Scope, namespace: &Str, name: &Str) -> bool {
        let said = || self.decide_node(scope, namespace, Names::One(name.clone()));
        let said = if scope.is_local() { said() } else { None };
        said.unwrap_or_else(|| self.sees_node(scope, name))
    }

    /// Whether all nodes may be seen together with what they have in a namespace of this cluster.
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

    /// Whether a service may be seen; for imported ones see [`Self::sees_node`].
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
        // Only a rule counts as write access here. With the default policy, a token that is denied
        // some nodes or services would see all imported ones.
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

/// About all namespaces of a partition: for something in any of them one yes is enough, for
/// all else one no.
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
