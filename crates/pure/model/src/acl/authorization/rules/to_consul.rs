//! Rewriting of policies for a snapshot that Consul Community Edition restores.

use super::{
    Rules, RulesError,
    statement::{Setting, Statement},
    text::{self, Dialect},
};
use crate::{
    Str, Tenancy,
    acl::authorization::{Access, Level, Names, Permission, Resource},
};

/// The rules of a policy whose original text Consul would reject or interpret differently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsulRules {
    /// The rules that apply in the default namespace, in a form that both programs read alike.
    pub text: String,
    /// `true` if namespace or partition blocks were removed.
    pub had_blocks: bool,
}

impl Rules {
    /// Rewrites a policy of the default namespace for Consul. Returns `None` if Consul reads the
    /// original correctly.
    ///
    /// The rewrite flattens namespace and partition blocks, which loses their precedence. The
    /// caller must therefore check that the new rules grant no more than the original.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::load`].
    pub fn rewrite_for_consul(original: &str) -> Result<Option<ConsulRules>, RulesError> {
        let tenancy = Tenancy::default();
        let native = text::parse_policy(original, &tenancy, Dialect::Native)?;
        let in_consul = text::parse_policy(original, &tenancy, Dialect::Consul);
        // Write a denial such as `Deny` in lowercase, because Consul lets other rules override a
        // denial in any other spelling.
        let strengthen =
            |setting: Setting| Setting { is_lower_case: !setting.is_weak(), ..setting };
        let statements: Vec<Statement> = native
            .statements
            .iter()
            .filter(|rule| rule.tenancy.matches(&tenancy))
            .filter(|rule| !rule.only_restricts || rule.policy.level == Level::Deny)
            .map(|rule| Statement {
                policy: strengthen(rule.policy),
                intentions: rule.intentions.map(strengthen),
                ..rule.clone()
            })
            .collect();
        let is_plain =
            native.defects.is_empty() && !native.has_legacy_form && statements == native.statements;
        if is_plain && in_consul.is_ok_and(|parsed| parsed.statements == statements) {
            return Ok(None);
        }
        let lines: Vec<String> = statements.iter().map(ToString::to_string).collect();
        Ok(Some(ConsulRules { text: lines.join("\n") + "\n", had_blocks: native.has_blocks }))
    }

    /// Returns sample permissions in the default namespace for comparing two sets of rules. They
    /// cover each rule's label, and a longer name that starts with the label.
    pub fn distinct_permissions(&self) -> Vec<Permission> {
        let unnamed = [
            Resource::Acl,
            Resource::Keyring,
            Resource::Mesh,
            Resource::Operator,
            Resource::Peering,
        ];
        let mut cases = unnamed.map(|resource| (resource, Names::Unnamed)).to_vec();
        let blocks = self.blocks.values().chain(self.restrictions.values());
        for (resource, labels) in blocks.flat_map(|block| block.named.iter().chain(&block.weak)) {
            for (_, label, _) in labels.rules() {
                let names: [Str; 2] = [label.clone(), format!("{label}{}", char::MAX).into()];
                cases.extend(names.map(|name| (*resource, Names::One(name))));
            }
        }
        let with_access = |(resource, names): (Resource, Names)| {
            [Access::Read, Access::List, Access::Write].map(|access| Permission {
                resource,
                access,
                names: names.clone(),
                tenancy: Tenancy::default(),
            })
        };
        cases.into_iter().flat_map(with_access).collect()
    }
}
