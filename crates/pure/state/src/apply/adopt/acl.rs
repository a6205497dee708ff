//! Imports ACL objects from a Consul snapshot. No token may gain permissions that it did not have
//! in Consul. Every object that is dropped or changed for that reason produces a warning.

mod scoped_grants;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use model::{
    Indexed, Tenancy,
    acl::{Grants, Link, Rules, Token},
    tenancy::DEFAULT,
};

use super::{SnapshotImport, rows, set_create_index};
use crate::{
    AclCommand, ApplyError, Key, Reply,
    acl_warnings::{binding_rule_warning, method_warning, policy_warning},
    apply::acl,
    consul_snapshot::Value,
    keys::acl_key,
    table::Table,
};

/// Key of Consul's index record for the ACL bootstrap.
const BOOTSTRAP_INDEX_KEY: &str = "acl-token-bootstrap";

impl SnapshotImport<'_> {
    pub(super) fn import_policy(&mut self, record: &Value<'_>) -> Result<(), String> {
        let mut policy = rows::policy(record)?;
        // A policy with a namespace comes from Consul Enterprise. Enterprise interprets namespace
        // blocks as Proconsul does, so such a policy needs no rewriting.
        if record.text("Namespace").is_empty()
            && let Some(rewritten) = Rules::rewrite_from_consul(&policy.rules)
        {
            let name = &policy.name;
            let reason = rewritten.reason;
            self.warn(&format!("the policy \"{name}\" was rewritten to grant the same permissions as in Consul; its original rules are kept as a comment: {reason}"));
            policy.rules = rewritten.text.into();
        }
        if let Some(warning) = policy_warning(&policy) {
            let warn = if policy.load_rules().is_ok() { Self::warn } else { Self::warn_loss };
            warn(self, &warning);
        }
        let ((create, modify), key) = (policy.indexes(), acl_key(&policy.tenancy(), &policy.id));
        let name = policy.name.clone();
        let result = self
            .write_at(modify, |tx| acl::apply(tx, &AclCommand::PolicyPut { policy, create: true }));
        if self.warn_unless_imported(result, "policy", &name) {
            set_create_index(&mut self.store.acl_policies, &key, create);
        }
        Ok(())
    }

    pub(super) fn import_role(&mut self, record: &Value<'_>) -> Result<(), String> {
        let mut role = rows::role(record)?;
        let ((create, modify), key) = (role.indexes(), acl_key(&role.tenancy(), &role.id));
        drop_dangling_links(&self.store.acl_policies, &self.grant_ids, &mut role.grants.policies)?;
        let name = role.name.clone();
        self.warn_about_grants(&role.grants, "role", &name);
        let result =
            self.write_at(modify, |tx| acl::apply(tx, &AclCommand::RolePut { role, create: true }));
        if self.warn_unless_imported(result, "role", &name) {
            set_create_index(&mut self.store.acl_roles, &key, create);
        }
        Ok(())
    }

    pub(super) fn import_auth_method(&mut self, record: &Value<'_>) -> Result<(), String> {
        let method = rows::auth_method(record)?;
        let (create, modify) = method.indexes();
        let key = acl_key(&method.tenancy(), &method.name.to_lowercase());
        let name = method.name.clone();
        if let Some(warning) = method_warning(&method) {
            self.warn(&warning);
        }
        let result = self.write_at(modify, |tx| acl::apply(tx, &AclCommand::AuthMethodPut(method)));
        if self.warn_unless_imported(result, "auth method", &name) {
            set_create_index(&mut self.store.acl_auth_methods, &key, create);
        }
        Ok(())
    }

    pub(super) fn import_binding_rule(&mut self, record: &Value<'_>) -> Result<(), String> {
        let rule = rows::binding_rule(record)?;
        let ((create, modify), key) = (rule.indexes(), acl_key(&rule.tenancy(), &rule.id));
        let id = rule.id.clone();
        if let Some(warning) = binding_rule_warning(&self.store, &rule) {
            self.warn(&warning);
        }
        let result = self.write_at(modify, |tx| {
            acl::apply(tx, &AclCommand::BindingRulePut { rule, create: true })
        });
        if self.warn_unless_imported(result, "binding rule", &id) {
            set_create_index(&mut self.store.acl_binding_rules, &key, create);
        }
        Ok(())
    }

    /// Drops all binding rules of an auth method if one of them was skipped, or could bind a role
    /// or policy that was. A login ignores what is missing, so its token would lack those denials.
    pub(super) fn drop_incomplete_bindings(&mut self) {
        let store = &self.store;
        let policies = store.acl_policies.rows.values().map(|row| &*row.value.id);
        let roles = store.acl_roles.rows.values().map(|row| &*row.value.id);
        let stored_grants: BTreeSet<&str> = policies.chain(roles).collect();
        let lacks_grant = self.grant_ids.iter().any(|id| !stored_grants.contains(id.as_str()));
        let rules = || store.acl_binding_rules.rows.values().map(|row| &row.value);
        let stored_rules: BTreeSet<&str> = rules().map(|rule| &*rule.id).collect();
        let skipped = self.rule_methods.iter().filter(|it| !stored_rules.contains(it.0.as_str()));
        let by_name = rules().filter(|rule| matches!(&*rule.bind_type, "role" | "policy"));
        let by_name = by_name.filter(|_| lacks_grant).map(|rule| rule.auth_method.to_lowercase());
        let methods: BTreeSet<String> = skipped.map(|it| it.1.clone()).chain(by_name).collect();
        let dropped: Vec<_> = rules()
            .filter(|rule| methods.contains(&rule.auth_method.to_lowercase()))
            .map(|rule| (acl_key(&rule.tenancy(), &rule.id), rule.id.clone()))
            .collect();
        for (key, id) in dropped {
            self.store.acl_binding_rules.remove(self.last_index, &key);
            self.warn_loss(&format!("skipped: the binding rule {id}: a skipped rule, role or policy may restrict the logins of its auth method"));
        }
    }

    pub(super) fn import_token(&mut self, record: &Value<'_>) -> Result<(), String> {
        let token = rows::token(record)?;
        let accessor = record.text("AccessorID");
        if accessor.is_empty() {
            // Legacy tokens grant nothing, and could not be deleted without an accessor ID.
            *self.skipped.entry("legacy (pre-1.4) tokens without an accessor ID").or_default() += 1;
            return Ok(());
        }
        if ["Partition", "Namespace"]
            .iter()
            .any(|field| !["", DEFAULT].contains(&record.text(field)))
        {
            // Skip the token: if it were imported into the default namespace, its service
            // identities would refer to different services.
            *self.skipped.entry("tokens of other namespaces or partitions").or_default() += 1;
            return Ok(());
        }
        // Converting the rules would grant permissions that Consul 1.14 no longer grants, and
        // keeping the token without them would drop the denials of an earlier release.
        if !record.text("Rules").is_empty() {
            return Err("it has legacy (pre-1.4) rules, which must be replaced by a policy".into());
        }
        let mut roles = token.roles.clone();
        let number = |field| record.get(field).and_then(Value::number).unwrap_or_default();
        let mut grants = token.grants.clone();
        drop_dangling_links(&self.store.acl_policies, &self.grant_ids, &mut grants.policies)?;
        drop_dangling_links(&self.store.acl_roles, &self.grant_ids, &mut roles)?;
        self.warn_about_grants(&grants, "token", accessor);
        let role = |link: &Link| self.store.acl_roles.get(&acl_key(&Tenancy::default(), &link.id));
        let role_grants = roles.iter().filter_map(role).map(|role| &role.grants);
        if let Some(flattened) = scoped_grants::merge_like_consul(&grants, role_grants.collect()) {
            (grants, roles) = (flattened, Vec::new());
            self.warn(&format!("the roles of the token {accessor} were replaced by their contents: an identity or templated policy is repeated with different datacenters, which would grant more permissions than in Consul"));
        }
        let token = Token { grants, roles, ..token };
        let key = acl_key(&token.tenancy(), accessor);
        let result = self.write_at(number("ModifyIndex"), |tx| {
            acl::apply(tx, &AclCommand::TokenPut { token, create: true })
        });
        if self.warn_unless_imported(result, "token", accessor) {
            set_create_index(&mut self.store.acl_tokens, &key, number("CreateIndex"));
        }
        Ok(())
    }

    /// Imports the Raft index of the ACL bootstrap. Consul's other index records are ignored,
    /// because they can be derived from the rows.
    pub(super) fn import_bootstrap_index(&mut self, record: &Value<'_>) {
        if record.text("Key") == BOOTSTRAP_INDEX_KEY
            && let Some(index) = record.get("Value").and_then(Value::number)
        {
            self.write_at(index, |tx| {
                tx.put(|store| &mut store.acl_bootstrap, Key::of(&[]), index)
            });
        }
    }

    fn warn_about_grants(&mut self, grants: &Grants, type_name: &str, name: &str) {
        let invalid = grants.templated_policies.iter().find_map(|policy| policy.validate().err());
        for warning in invalid.map(|error| error.0).into_iter().chain(grants.warning()) {
            self.warn(&format!("the {type_name} {name}: {warning}"));
        }
    }

    fn warn_unless_imported(
        &mut self,
        result: Result<Reply, ApplyError>,
        type_name: &str,
        name: &str,
    ) -> bool {
        if let Err(error) = &result {
            self.warn_loss(&format!("skipped: the {type_name} {name}: {error}"));
        }
        result.is_ok()
    }
}

/// Drops links to deleted objects, which Consul stores but ignores. Fails for a link to an object
/// that was skipped, because that object may deny what the other links allow.
fn drop_dangling_links<V>(
    table: &Table<V>,
    ids_in_snapshot: &BTreeSet<String>,
    links: &mut Vec<Link>,
) -> Result<(), String> {
    let is_stored = |link: &Link| table.get(&acl_key(&Tenancy::default(), &link.id)).is_some();
    if links.iter().any(|link| !is_stored(link) && ids_in_snapshot.contains(&*link.id)) {
        return Err("it refers to a policy or role that was skipped".into());
    }
    links.retain(is_stored);
    Ok(())
}
