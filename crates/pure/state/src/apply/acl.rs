//! Applies ACL commands, enforcing unique names, valid links and cascading deletes.

mod links;
mod login_methods;
pub(super) mod tokens;

use model::{
    Str, Tenancy,
    acl::{Policy, Role},
};

use self::links::Linked;
use super::{tenancy, transaction::Transaction};
use crate::{
    AclCommand, AclRefusal, Key, Refusal, Reply, Store, keys::acl_key, refusal::conflict,
    table::Table,
};

pub(super) fn apply(tx: &mut Transaction<'_>, command: &AclCommand) -> Result<Reply, Refusal> {
    match command {
        AclCommand::PolicyPut { policy, create } => policy_put(tx, policy, *create),
        AclCommand::PolicyDelete { tenancy, id } => {
            let key = acl_key(tenancy, id);
            if let Some(policy) = tx.store.acl_policies.get(&key)
                && policy.is_builtin()
            {
                let name = &policy.name;
                let text = format!("Delete operation not permitted on the builtin {name} policy");
                return conflict(text);
            }
            policy_delete(tx, &key).map(|()| Reply::Done)
        }
        AclCommand::RolePut { role, create } => role_put(tx, role, *create),
        AclCommand::RoleDelete { tenancy, id } => {
            role_delete(tx, &acl_key(tenancy, id)).map(|()| Reply::Done)
        }
        AclCommand::TokenPut { token, create } => tokens::put(tx, token, *create),
        AclCommand::TokenDelete { tenancy, accessor, asked_with } => {
            tokens::delete(tx, &acl_key(tenancy, accessor), asked_with.as_deref())
        }
        AclCommand::Logout { secret } => tokens::log_out(tx, secret),
        AclCommand::Bootstrap { token, reset } => tokens::bootstrap(tx, token, *reset),
        AclCommand::Expire => Ok(tokens::expire(tx)),
        AclCommand::AuthMethodPut(method) => login_methods::auth_method_put(tx, method),
        AclCommand::AuthMethodDelete { tenancy, name } => {
            login_methods::auth_method_delete(tx, tenancy, name)
        }
        AclCommand::BindingRulePut { rule, create } => {
            login_methods::binding_rule_put(tx, rule, *create)
        }
        AclCommand::BindingRuleDelete { tenancy, id } => {
            login_methods::binding_rule_delete(tx, &acl_key(tenancy, id))
        }
    }
}

fn policy_put(tx: &mut Transaction<'_>, policy: &Policy, create: bool) -> Result<Reply, Refusal> {
    let place = policy.tenancy();
    tenancy::require_tenancy(tx.store, &place)?;
    let key = acl_key(&place, &policy.id);
    let stored = tx.store.acl_policies.get(&key).map(|stored| stored.name.clone());
    if !create && stored.is_none() {
        return conflict(format!("cannot find policy {}", policy.id));
    }
    let name = Name { table: |store| &mut store.acl_policy_names, noun: "Policy", stored };
    take_name(tx, &name, &place, &policy.id, &policy.name)?;
    tx.put_row(|store| &mut store.acl_policies, key, policy.clone().sealed());
    Ok(Reply::Done)
}

pub(super) fn policy_delete(tx: &mut Transaction<'_>, key: &Key) -> Result<(), Refusal> {
    let removed = tx.remove(|store| &mut store.acl_policies, key);
    let policy = removed.ok_or(Refusal::Acl(AclRefusal::NotFound))?;
    let name = acl_key(&policy.tenancy(), &policy.name.to_lowercase());
    tx.remove(|store| &mut store.acl_policy_names, &name);
    Ok(())
}

fn role_put(tx: &mut Transaction<'_>, role: &Role, create: bool) -> Result<Reply, Refusal> {
    let place = role.tenancy();
    tenancy::require_tenancy(tx.store, &place)?;
    let key = acl_key(&place, &role.id);
    let stored = tx.store.acl_roles.get(&key).map(|stored| stored.name.clone());
    if !create && stored.is_none() {
        return conflict(format!("cannot find role {}", role.id));
    }
    let name = Name { table: |store| &mut store.acl_role_names, noun: "Role", stored };
    take_name(tx, &name, &place, &role.id, &role.name)?;
    let mut role = role.clone();
    role.grants.policies = links::resolve(tx.store, Linked::POLICY, &place, &role.grants.policies)?;
    tx.put_row(|store| &mut store.acl_roles, key, role.sealed());
    Ok(Reply::Done)
}

pub(super) fn role_delete(tx: &mut Transaction<'_>, key: &Key) -> Result<(), Refusal> {
    let removed = tx.remove(|store| &mut store.acl_roles, key);
    let role = removed.ok_or(Refusal::Acl(AclRefusal::NotFound))?;
    let name = acl_key(&role.tenancy(), &role.name.to_lowercase());
    tx.remove(|store| &mut store.acl_role_names, &name);
    Ok(())
}

/// Assigns `name` to the row `id` and releases its previous name.
fn take_name(
    tx: &mut Transaction<'_>,
    kind: &Name,
    place: &Tenancy,
    id: &Str,
    name: &str,
) -> Result<(), Refusal> {
    let key = acl_key(place, &name.to_lowercase());
    match (kind.table)(tx.store).get(&key) {
        Some(holder) if **holder == *id => return Ok(()),
        Some(_) => {
            let noun = kind.noun;
            return conflict(format!("Invalid {noun}: A {noun} with Name {name:?} already exists"));
        }
        None => {}
    }
    if let Some(old) = &kind.stored {
        tx.remove(kind.table, &acl_key(place, &old.to_lowercase()));
    }
    tx.put(kind.table, key, id.clone());
    Ok(())
}

/// Name-to-ID index of policies or roles.
struct Name {
    table: fn(&mut Store) -> &mut Table<Str>,
    noun: &'static str,
    /// Current name of the row, if it exists.
    stored: Option<Str>,
}
