//! Access control's objects: what they must say together, and what goes with what.

mod login_methods;
mod tokens;

use std::collections::BTreeSet;

use model::{
    Str, Tenancy,
    acl::{Link, Policy, Role},
};

use super::{Transaction, tenancy_cleanup::some_keys};
use crate::{AclCommand, AclRefusal, Key, Refusal, Reply, Store, keys::acl_key, table::Table};

impl Transaction<'_> {
    pub(super) fn acl(&mut self, command: &AclCommand) -> Result<Reply, Refusal> {
        match command {
            AclCommand::PolicyPut { policy, create } => self.policy_put(policy, *create),
            AclCommand::PolicyDelete { tenancy, id } => {
                let key = acl_key(tenancy, id);
                if let Some(policy) = self.store.acl_policies.get(&key)
                    && policy.is_builtin()
                {
                    let name = &policy.name;
                    let text =
                        format!("Delete operation not permitted on the builtin {name} policy");
                    return conflict(text);
                }
                self.policy_delete(&key).map(|()| Reply::Done)
            }
            AclCommand::RolePut { role, create } => self.role_put(role, *create),
            AclCommand::RoleDelete { tenancy, id } => {
                self.role_delete(&acl_key(tenancy, id)).map(|()| Reply::Done)
            }
            AclCommand::TokenPut { token, create } => self.token_put(token, *create),
            AclCommand::TokenDelete { tenancy, accessor, asked_with } => {
                self.token_delete(&acl_key(tenancy, accessor), asked_with.as_deref())
            }
            AclCommand::Logout { secret } => self.log_out(secret),
            AclCommand::Bootstrap { token, reset } => self.bootstrap(token, *reset),
            AclCommand::Expire => Ok(self.expire_tokens()),
            AclCommand::AuthMethodPut(method) => self.auth_method_put(method),
            AclCommand::AuthMethodDelete { tenancy, name } => {
                self.auth_method_delete(tenancy, name)
            }
            AclCommand::BindingRulePut { rule, create } => self.binding_rule_put(rule, *create),
            AclCommand::BindingRuleDelete { tenancy, id } => {
                self.binding_rule_delete(&acl_key(tenancy, id))
            }
        }
    }

    fn policy_put(&mut self, policy: &Policy, create: bool) -> Result<Reply, Refusal> {
        let place = policy.tenancy();
        self.require_tenancy(&place)?;
        let key = acl_key(&place, &policy.id);
        let stored = self.store.acl_policies.get(&key).map(|stored| stored.name.clone());
        if !create && stored.is_none() {
            return conflict(format!("cannot find policy {}", policy.id));
        }
        let name = Name { table: |store| &mut store.acl_policy_names, noun: "Policy", stored };
        self.take_name(&name, &place, &policy.id, &policy.name)?;
        self.put_row(|store| &mut store.acl_policies, key, policy.clone().sealed());
        Ok(Reply::Done)
    }

    pub(super) fn policy_delete(&mut self, key: &Key) -> Result<(), Refusal> {
        let removed = self.remove(|store| &mut store.acl_policies, key);
        let policy = removed.ok_or(Refusal::Acl(AclRefusal::NotFound))?;
        let name = acl_key(&policy.tenancy(), &policy.name.to_lowercase());
        self.remove(|store| &mut store.acl_policy_names, &name);
        Ok(())
    }

    fn role_put(&mut self, role: &Role, create: bool) -> Result<Reply, Refusal> {
        let place = role.tenancy();
        self.require_tenancy(&place)?;
        let key = acl_key(&place, &role.id);
        let stored = self.store.acl_roles.get(&key).map(|stored| stored.name.clone());
        if !create && stored.is_none() {
            return conflict(format!("cannot find role {}", role.id));
        }
        let name = Name { table: |store| &mut store.acl_role_names, noun: "Role", stored };
        self.take_name(&name, &place, &role.id, &role.name)?;
        let mut role = role.clone();
        role.grants.policies = self.links(Linked::POLICY, &place, &role.grants.policies)?;
        self.put_row(|store| &mut store.acl_roles, key, role.sealed());
        Ok(Reply::Done)
    }

    pub(super) fn role_delete(&mut self, key: &Key) -> Result<(), Refusal> {
        let removed = self.remove(|store| &mut store.acl_roles, key);
        let role = removed.ok_or(Refusal::Acl(AclRefusal::NotFound))?;
        let name = acl_key(&role.tenancy(), &role.name.to_lowercase());
        self.remove(|store| &mut store.acl_role_names, &name);
        Ok(())
    }

    /// Gives a name to the row `id`, and takes its old one away.
    fn take_name(
        &mut self,
        kind: &Name,
        place: &Tenancy,
        id: &Str,
        name: &str,
    ) -> Result<(), Refusal> {
        let key = acl_key(place, &name.to_lowercase());
        match (kind.table)(self.store).get(&key) {
            Some(holder) if **holder == *id => return Ok(()),
            Some(_) => {
                let noun = kind.noun;
                return conflict(format!(
                    "Invalid {noun}: A {noun} with Name {name:?} already exists"
                ));
            }
            None => {}
        }
        if let Some(old) = &kind.stored {
            self.remove(kind.table, &acl_key(place, &old.to_lowercase()));
        }
        self.put(kind.table, key, id.clone());
        Ok(())
    }

    /// The links with their IDs and without their names, each once.
    fn links(&self, linked: Linked, place: &Tenancy, links: &[Link]) -> Result<Vec<Link>, Refusal> {
        let mut found: Vec<Link> = Vec::with_capacity(links.len());
        let mut ids = BTreeSet::new();
        for link in links {
            let id = (linked.find)(self.store, place, link);
            let Some(id) = id else {
                let noun = linked.noun;
                return conflict(match &*link.id {
                    "" => format!("No such ACL {noun} with name {:?}", link.name),
                    id => format!("No such ACL {noun} with ID {id:?}"),
                });
            };
            if ids.insert(id.clone()) {
                found.push(Link { id, name: "".into() });
            }
        }
        Ok(found)
    }

    /// Removes some of what a deleted namespace or partition has of access control; whether there
    /// may be more.
    pub(super) fn remove_acl_rows(&mut self, prefix: &Key) -> bool {
        let tokens = some_keys(&self.store.acl_tokens, prefix);
        let policies = some_keys(&self.store.acl_policies, prefix);
        let roles = some_keys(&self.store.acl_roles, prefix);
        let methods = some_keys(&self.store.acl_auth_methods, prefix);
        let rules = some_keys(&self.store.acl_binding_rules, prefix);
        for key in &tokens {
            self.remove_token(key);
        }
        for key in &policies {
            // It was there a moment ago.
            let _ = self.policy_delete(key);
        }
        for key in &roles {
            let _ = self.role_delete(key);
        }
        for key in &methods {
            self.remove(|store| &mut store.acl_auth_methods, key);
        }
        for key in &rules {
            self.remove(|store| &mut store.acl_binding_rules, key);
        }
        [tokens, policies, roles, methods, rules].iter().any(|keys| !keys.is_empty())
    }
}

/// Who has which name.
struct Name {
    table: fn(&mut Store) -> &mut Table<Str>,
    noun: &'static str,
    /// The name that the row has now, if it is there.
    stored: Option<Str>,
}

/// What a link can lead to.
#[derive(Clone, Copy)]
struct Linked {
    noun: &'static str,
    find: fn(&Store, &Tenancy, &Link) -> Option<Str>,
}

impl Linked {
    const POLICY: Self = Self {
        noun: "policy",
        find: |store, place, link| {
            let id = match &*link.id {
                "" => store.acl_policy_names.get(&acl_key(place, &link.name.to_lowercase()))?,
                _ => &link.id,
            };
            Some(store.acl_policies.get(&acl_key(place, id))?.id.clone())
        },
    };
    const ROLE: Self = Self {
        noun: "role",
        find: |store, place, link| {
            let id = match &*link.id {
                "" => store.acl_role_names.get(&acl_key(place, &link.name.to_lowercase()))?,
                _ => &link.id,
            };
            Some(store.acl_roles.get(&acl_key(place, id))?.id.clone())
        },
    };
}

fn conflict<T>(text: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::Acl(AclRefusal::Conflict(text.into())))
}
