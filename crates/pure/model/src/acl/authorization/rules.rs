//! Parsed ACL rules, and the merging of several policies into one rule set.

mod entries;
mod error;
mod review;
mod statement;
mod text;
mod to_consul;

use std::collections::BTreeMap;

pub use error::RulesError;
pub use review::RewrittenPolicy;
pub(crate) use statement::quoted_label;
pub use to_consul::ConsulRules;

use self::{
    statement::{Label, Setting, Statement},
    text::Dialect,
};
use super::{
    Access, Level, Names, Permission, Resource, labels::LabelRules, tenancy_pattern::TenancyPattern,
};
use crate::{Tenancy, name::unicode_key, tenancy::ALL_NAMESPACES};

/// The rules of one or more policies. Rules are merged *before* any name is looked up, so it does
/// not matter which policy a rule came from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    blocks: BTreeMap<TenancyPattern, Block>,
    /// Restrict-only rules, which deny access like ordinary rules but never grant it.
    restrictions: BTreeMap<TenancyPattern, Block>,
}

/// The rules for one tenancy pattern.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Block {
    /// Rules for unnamed resources.
    unnamed: BTreeMap<Resource, Level>,
    /// Rules for named resources. Intention rules implied by service rules are added only when the
    /// block is finalized.
    named: BTreeMap<Resource, LabelRules>,
    /// Weak rules (see [`Setting::is_weak`]), which apply only if `named` has no rule with the same
    /// label. For intentions, a `Deny` entry in this map marks a service rule without an
    /// `intentions` setting.
    weak: BTreeMap<Resource, LabelRules>,
    /// Lowercased copy of `named`, for resources whose names the catalog compares
    /// case-insensitively. It omits the resources whose labels are all lowercase, as most are.
    /// Built only after all policies are merged.
    folded: BTreeMap<Resource, LabelRules>,
}

/// Returns `true` if the catalog compares names of this resource case-insensitively.
const fn ignores_case(resource: Resource) -> bool {
    matches!(
        resource,
        Resource::Agent
            | Resource::Intention
            | Resource::Node
            | Resource::Service
            | Resource::Session
    )
}

impl Rules {
    /// Parses policy text as HCL, or as JSON if it starts with a brace. Unknown keys are ignored.
    ///
    /// # Errors
    /// Fails with Consul's message if the text is invalid.
    pub fn parse(text: &str) -> Result<Self, RulesError> {
        Self::parse_in(text, &Tenancy::default())
    }

    /// Parses the text of a policy that belongs to `tenancy`. Top-level rules apply to that
    /// tenancy.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::parse`], and if a rule is not valid in `tenancy`.
    pub fn parse_in(text: &str, tenancy: &Tenancy) -> Result<Self, RulesError> {
        let parsed = text::parse_policy(text, tenancy, Dialect::Native)?;
        match parsed.defects.into_iter().next() {
            Some(defect) => Err(defect.into()),
            None => Ok(Self::from_statements(&parsed.statements)),
        }
    }

    /// Parses the text of a stored policy. Tolerates mistakes that [`Self::parse_in`] rejects,
    /// because Consul or an earlier release accepted them. [`Self::warnings`] reports these
    /// mistakes.
    ///
    /// # Errors
    /// Fails if the text cannot be interpreted even leniently.
    pub fn load(text: &str, tenancy: &Tenancy) -> Result<Self, RulesError> {
        text::parse_policy(text, tenancy, Dialect::Native)
            .map(|parsed| Self::from_statements(&parsed.statements))
    }

    /// Returns `true` if the text of a policy in `tenancy` has a block for other namespaces.
    pub fn cover_other_tenancies(text: &str, tenancy: &Tenancy) -> bool {
        text::parse_policy(text, tenancy, Dialect::Native).is_ok_and(|it| it.has_other_tenancies)
    }

    fn from_statements(statements: &[Statement]) -> Self {
        let mut rules = Self::default();
        let mut restricting = Self::default();
        for statement in statements {
            let rules = if statement.only_restricts { &mut restricting } else { &mut rules };
            rules.block_mut(&statement.tenancy).add_statement(statement);
        }
        rules.merge(&restricting.without_grants());
        rules
    }

    /// Returns a restrict-only copy, which can deny access but not grant it.
    #[must_use]
    pub fn without_grants(&self) -> Self {
        let mut rules = Self { blocks: BTreeMap::new(), restrictions: self.restrictions.clone() };
        for (pattern, block) in &self.blocks {
            rules.restrictions.entry(pattern.clone()).or_default().add_all(block);
            let denials = block.denials();
            if denials != Block::default() {
                rules.blocks.insert(pattern.clone(), denials);
            }
        }
        rules
    }

    /// Adds the rules of another policy.
    pub fn merge(&mut self, other: &Self) {
        for (target, others) in
            [(&mut self.blocks, &other.blocks), (&mut self.restrictions, &other.restrictions)]
        {
            for (pattern, block) in others {
                target.entry(pattern.clone()).or_default().add_all(block);
            }
        }
    }

    /// Merges the rules of several policies.
    pub fn merged<'r>(all: impl IntoIterator<Item = &'r Self>) -> Self {
        let mut merged = Self::default();
        all.into_iter().for_each(|rules| merged.merge(rules));
        merged
    }

    /// Extends the rules to all partitions and namespaces, as needed for built-in policies.
    pub fn for_all_tenancies(mut self) -> Self {
        let all: Vec<Block> = self.blocks.values().cloned().collect();
        let everywhere = self.block_mut(&TenancyPattern::wildcard());
        all.iter().for_each(|block| everywhere.add_all(block));
        self
    }

    fn block_mut(&mut self, pattern: &TenancyPattern) -> &mut Block {
        self.blocks.entry(pattern.clone()).or_default()
    }

    /// Returns the finalized rule blocks and restrict-only blocks, each sorted most specific first.
    pub(super) fn into_blocks(mut self) -> [Vec<(TenancyPattern, Block)>; 2] {
        // Merge the ordinary rules into the restrictions, because an ordinary rule can override a
        // restrict-only rule. For example, the restrict-only `mesh = "READ"` overrides `operator =
        // "write"` but is overridden by `mesh = "write"`.
        if !self.restrictions.is_empty() {
            for (pattern, block) in &self.blocks {
                self.restrictions.entry(pattern.clone()).or_default().add_all(block);
            }
        }
        [self.blocks, self.restrictions].map(|blocks| {
            let finalized = blocks.into_iter().map(|(pattern, block)| (pattern, block.finalized()));
            let mut blocks: Vec<_> = finalized.collect();
            blocks.sort_by_key(|(pattern, _)| std::cmp::Reverse(pattern.specificity()));
            blocks
        })
    }
}

impl Block {
    fn add(&mut self, resource: Resource, level: Level) {
        let current = self.unnamed.entry(resource).or_insert(level);
        *current = level.max(*current);
    }

    fn add_statement(&mut self, statement: &Statement) {
        let Statement { resource, policy, intentions, .. } = *statement;
        let Some(label) = &statement.label else { return self.add(resource, policy.level) };
        self.add_setting(resource, label, policy);
        match intentions {
            Some(intentions) => self.add_setting(Resource::Intention, label, intentions),
            None if resource == Resource::Service => {
                self.weak.entry(Resource::Intention).or_default().add_restrictive(
                    label.is_prefix,
                    &label.text,
                    Level::Deny,
                );
            }
            None => {}
        }
    }

    fn add_setting(&mut self, resource: Resource, label: &Label, setting: Setting) {
        let Label { text, is_prefix } = label;
        if setting.is_weak() {
            // If two weak rules have the same label, Consul keeps the first in an order that
            // depends on policy IDs. Proconsul keeps the more restrictive rule.
            self.weak.entry(resource).or_default().add_restrictive(*is_prefix, text, setting.level)
        } else {
            self.labels_mut(resource).add(*is_prefix, text, setting.level)
        }
    }

    /// Returns `true` if a rule of this finalized block grants some access.
    pub(super) fn has_grant(&self) -> bool {
        let named = self.named.values().flat_map(LabelRules::rules).map(|(.., level)| level);
        self.unnamed.values().copied().chain(named).any(|level| level != Level::Deny)
    }

    /// Returns only the deny rules.
    fn denials(&self) -> Self {
        let mut denials = Self::default();
        for (resource, _) in self.unnamed.iter().filter(|(_, level)| **level == Level::Deny) {
            denials.add(*resource, Level::Deny);
        }
        for (resource, labels) in &self.named {
            for (is_prefix, label, _) in labels.rules().filter(|(.., level)| *level == Level::Deny)
            {
                denials.labels_mut(*resource).add(is_prefix, label, Level::Deny);
            }
        }
        denials
    }

    /// Adds a rule for a named resource.
    pub(super) fn add_rule(
        &mut self,
        resource: Resource,
        is_prefix: bool,
        label: &str,
        level: Level,
    ) {
        self.labels_mut(resource).add(is_prefix, &label.into(), level);
    }

    fn labels_mut(&mut self, resource: Resource) -> &mut LabelRules {
        self.named.entry(resource).or_default()
    }

    fn add_all(&mut self, others: &Self) {
        others.unnamed.iter().for_each(|(resource, level)| self.add(*resource, *level));
        for (resource, labels) in &others.named {
            self.labels_mut(*resource).add_all(labels);
        }
        for (resource, labels) in &others.weak {
            let weak = self.weak.entry(*resource).or_default();
            labels.rules().for_each(|(is_prefix, label, level)| {
                weak.add_restrictive(is_prefix, label, level)
            });
        }
    }

    /// Adds the implied and weak rules, and builds the lowercased copy. Call this only after
    /// merging all policies. Otherwise an implied rule of one policy could override an explicit
    /// rule of another.
    fn finalized(mut self) -> Self {
        self.imply_intentions();
        for (resource, weak) in std::mem::take(&mut self.weak) {
            // A weak service rule without an `intentions` setting implies a weak `Deny` rule for
            // intentions, which is also applied here.
            let labels = self.labels_mut(resource);
            weak.rules().for_each(|(is_prefix, label, level)| {
                labels.add_if_absent(is_prefix, label, level)
            });
        }
        let named = self.named.iter().filter(|(resource, _)| ignores_case(**resource));
        let folded = named.filter_map(|(resource, labels)| {
            let lowercased = labels.lowercased();
            (lowercased != *labels).then_some((*resource, lowercased))
        });
        self.folded = folded.collect();
        self
    }

    /// Derives intention rules from service rules: read access to a service implies read access to
    /// its intentions.
    fn imply_intentions(&mut self) {
        let Some(services) = self.named.get(&Resource::Service).cloned() else { return };
        let weak = self.weak.get(&Resource::Intention);
        let intentions = self.named.entry(Resource::Intention).or_default();
        for (is_prefix, label, level) in services.rules() {
            let explicit = weak.and_then(|weak| weak.get(is_prefix, label));
            let implied = if level == Level::Deny { level } else { Level::Read };
            let level = explicit.filter(|level| *level != Level::Deny).unwrap_or(implied);
            intentions.add_if_absent(is_prefix, label, level);
        }
    }

    /// Returns the decision of this block, or `None` if no rule matches.
    pub(super) fn decide(&self, permission: &Permission) -> Option<bool> {
        let access = permission.access;
        let labels = || self.named.get(&permission.resource);
        match &permission.names {
            Names::Unnamed => {
                self.unnamed_level(permission.resource).map(|level| level.grants(access))
            }
            // `*` is not a service name: it stands for all services.
            Names::One(name) if permission.resource == Resource::Intention && &**name == "*" => {
                match access {
                    Access::Write => labels()?.decide_every(access),
                    _ => labels()?.decide_any(access),
                }
            }
            // Names are case-insensitive, so a rule for a case variant can deny access. Otherwise
            // the rule could be bypassed by changing case. Such a rule never grants access.
            Names::One(name) if self.denies_ignoring_case(permission.resource, name, access) => {
                Some(false)
            }
            Names::One(name) => labels()?.level_for(name).map(|level| level.grants(access)),
            Names::Prefix(prefix) => labels()?.decide_prefix(prefix, access),
            Names::Any => labels()?.decide_any(access),
            Names::Every => labels()?.decide_every(access),
        }
    }

    fn denies_ignoring_case(&self, resource: Resource, name: &str, access: Access) -> bool {
        if !ignores_case(resource) {
            return false;
        }
        let rules = self.folded.get(&resource).or_else(|| self.named.get(&resource));
        let level = rules.and_then(|rules| rules.level_for(&unicode_key(name)));
        level.is_some_and(|level| !level.grants(access))
    }

    /// Returns the rule for an unnamed resource. `mesh` and `peering` fall back to `operator`.
    fn unnamed_level(&self, resource: Resource) -> Option<Level> {
        let explicit = self.unnamed.get(&resource);
        let operator_level = || match resource {
            Resource::Mesh | Resource::Peering => self.unnamed.get(&Resource::Operator),
            _ => None,
        };
        explicit.or_else(operator_level).copied()
    }
}

/// Returns `true` if `tenancy` has the wildcard namespace.
pub(super) fn is_all_namespaces(tenancy: &Tenancy) -> bool {
    &*tenancy.namespace == ALL_NAMESPACES
}
