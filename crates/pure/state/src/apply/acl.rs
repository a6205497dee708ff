//! Applies ACL commands, enforcing unique names, valid links and cascading deletes.

mod links;
mod login_methods;
pub(super) mod tokens;

use model::{
    Namespace, Str, Tenancy,
    acl::{Link, Policy, Role},
};

use self::links::LinkTarget;
use super::{tenancy, transaction::Transaction};
use crate::{
    AclApplyError, AclCommand, ApplyError, Key, Reply, Store,
    apply_error::acl_conflict,
    apply_version::{PARTITION_ACLS_VERSION, REPLACEABLE_POLICY_VERSION},
    keys::acl_key,
    table::Table,
};

pub(super) fn apply(tx: &mut Transaction<'_>, command: &AclCommand) -> Result<Reply, ApplyError> {
    match command {
        AclCommand::PolicyPut { policy, create } => {
            remove_unused_initial_policy(tx, policy)?;
            put_policy(tx, policy, *create)
        }
        AclCommand::PolicyDelete { tenancy, id } => {
            let key = acl_key(tenancy, id);
            if let Some(policy) = tx.store.acl_policies.get(&key)
                && policy.is_builtin()
            {
                let name = &policy.name;
                let text = format!("Delete operation not permitted on the builtin {name} policy");
                return acl_conflict(text);
            }
            delete_policy(tx, &key).map(|()| Reply::Done)
        }
        AclCommand::RolePut { role, create } => put_role(tx, role, *create),
        AclCommand::RoleDelete { tenancy, id } => {
            delete_role(tx, &acl_key(tenancy, id)).map(|()| Reply::Done)
        }
        AclCommand::TokenPut { token, create } => tokens::put(tx, token, *create),
        AclCommand::TokenDelete { tenancy, accessor, caller_fingerprint } => {
            tokens::delete(tx, &acl_key(tenancy, accessor), caller_fingerprint.as_deref())
        }
        AclCommand::Logout { secret_fingerprint } => tokens::log_out(tx, secret_fingerprint),
        AclCommand::Bootstrap { token, reset } => tokens::bootstrap(tx, token, *reset),
        AclCommand::Expire => Ok(tokens::expire(tx)),
        AclCommand::AuthMethodPut(method) => login_methods::put_auth_method(tx, method),
        AclCommand::AuthMethodDelete { tenancy, name } => {
            login_methods::delete_auth_method(tx, tenancy, name)
        }
        AclCommand::BindingRulePut { rule, create } => {
            login_methods::put_binding_rule(tx, rule, *create)
        }
        AclCommand::BindingRuleDelete { tenancy, id } => {
            login_methods::delete_binding_rule(tx, &acl_key(tenancy, id))
        }
    }
}

/// Writes a namespace, and gives a new one the policy `namespace-management`.
pub(super) fn put_namespace_with_policy(
    tx: &mut Transaction<'_>,
    namespace: &Namespace,
    create: bool,
) -> Result<Reply, ApplyError> {
    let tenancy =
        Tenancy { partition: namespace.partition.clone(), namespace: namespace.name.clone() };
    let is_new = !tx.store.has_namespace(&tenancy);
    let reply = tenancy::put_namespace(tx, namespace, create)?;
    if is_new && tx.store.apply_version() >= PARTITION_ACLS_VERSION {
        let policy = Policy::namespace_management(&tenancy, tx.index());
        put_policy(tx, &policy, true)?;
    }
    Ok(reply)
}

/// Frees the name of an unedited and unused `namespace-management` for `policy`, because a program
/// may create its own policy of that name in a new namespace.
fn remove_unused_initial_policy(
    tx: &mut Transaction<'_>,
    policy: &Policy,
) -> Result<(), ApplyError> {
    let tenancy = policy.tenancy();
    let holder = tx.store.acl_policy_names.get(&acl_key(&tenancy, &policy.name.to_lowercase()));
    let Some(id) = holder.filter(|id| ***id != policy.id) else { return Ok(()) };
    let key = acl_key(&tenancy, id);
    let is_replaceable = tx.store.apply_version() >= REPLACEABLE_POLICY_VERSION
        && tx.store.acl_policies.get(&key).is_some_and(|it| it.is_unedited_namespace_management())
        && !is_linked_by_id(tx.store, &tenancy, id);
    if is_replaceable { delete_policy(tx, &key) } else { Ok(()) }
}

/// Returns `true` if a token, a role or the namespace links to the policy `id`. A namespace default
/// or a binding rule that has only the name asks for whichever policy has it.
fn is_linked_by_id(store: &Store, tenancy: &Tenancy, id: &str) -> bool {
    let key = Key::of(&[&tenancy.partition, &tenancy.namespace]);
    let has_link = |links: &[Link]| links.iter().any(|link| link.id.eq_ignore_ascii_case(id));
    store.acl_tokens.range(&key).any(|(_, row)| has_link(&row.value.grants.policies))
        || store.acl_roles.range(&key).any(|(_, row)| has_link(&row.value.grants.policies))
        || store.namespaces.get(&key).is_some_and(|it| has_link(&it.acl_defaults("PolicyDefaults")))
}

pub(super) fn put_policy(
    tx: &mut Transaction<'_>,
    policy: &Policy,
    create: bool,
) -> Result<Reply, ApplyError> {
    let tenancy = policy.tenancy();
    tenancy::require_tenancy(tx.store, &tenancy)?;
    let key = acl_key(&tenancy, &policy.id);
    let current_name =
        tx.store.acl_policies.get(&key).map(|current_name| current_name.name.clone());
    if !create && current_name.is_none() {
        return acl_conflict(format!("cannot find policy {}", policy.id));
    }
    let name =
        NameIndex { table: |store| &mut store.acl_policy_names, type_name: "Policy", current_name };
    claim_name(tx, &name, &tenancy, &policy.id, &policy.name)?;
    tx.put_row(|store| &mut store.acl_policies, key, policy.clone().with_hash());
    Ok(Reply::Done)
}

pub(super) fn delete_policy(tx: &mut Transaction<'_>, key: &Key) -> Result<(), ApplyError> {
    let removed = tx.remove(|store| &mut store.acl_policies, key);
    let policy = removed.ok_or(ApplyError::Acl(AclApplyError::NotFound))?;
    let name = acl_key(&policy.tenancy(), &policy.name.to_lowercase());
    tx.remove(|store| &mut store.acl_policy_names, &name);
    Ok(())
}

pub(super) fn put_role(
    tx: &mut Transaction<'_>,
    role: &Role,
    create: bool,
) -> Result<Reply, ApplyError> {
    let tenancy = role.tenancy();
    tenancy::require_tenancy(tx.store, &tenancy)?;
    let key = acl_key(&tenancy, &role.id);
    let current_name = tx.store.acl_roles.get(&key).map(|current_name| current_name.name.clone());
    if !create && current_name.is_none() {
        return acl_conflict(format!("cannot find role {}", role.id));
    }
    let name =
        NameIndex { table: |store| &mut store.acl_role_names, type_name: "Role", current_name };
    claim_name(tx, &name, &tenancy, &role.id, &role.name)?;
    let mut role = role.clone();
    role.grants.policies =
        links::resolve(tx.store, LinkTarget::POLICY, &tenancy, &role.grants.policies)?;
    tx.put_row(|store| &mut store.acl_roles, key, role.with_hash());
    Ok(Reply::Done)
}

pub(super) fn delete_role(tx: &mut Transaction<'_>, key: &Key) -> Result<(), ApplyError> {
    let removed = tx.remove(|store| &mut store.acl_roles, key);
    let role = removed.ok_or(ApplyError::Acl(AclApplyError::NotFound))?;
    let name = acl_key(&role.tenancy(), &role.name.to_lowercase());
    tx.remove(|store| &mut store.acl_role_names, &name);
    Ok(())
}

/// Assigns `name` to the policy or role `id`, and releases its previous name. Fails if another
/// policy or role already has the name.
fn claim_name(
    tx: &mut Transaction<'_>,
    names: &NameIndex,
    tenancy: &Tenancy,
    id: &Str,
    name: &str,
) -> Result<(), ApplyError> {
    let key = acl_key(tenancy, &name.to_lowercase());
    match (names.table)(tx.store).get(&key) {
        Some(holder) if **holder == *id => return Ok(()),
        Some(_) => {
            let type_name = names.type_name;
            return acl_conflict(format!(
                "Invalid {type_name}: A {type_name} with Name {name:?} already exists"
            ));
        }
        None => {}
    }
    if let Some(old) = &names.current_name {
        tx.remove(names.table, &acl_key(tenancy, &old.to_lowercase()));
    }
    tx.put(names.table, key, id.clone());
    Ok(())
}

/// Name-to-ID index of policies or roles.
struct NameIndex {
    table: fn(&mut Store) -> &mut Table<Str>,
    type_name: &'static str,
    /// Current name of the policy or role being written, or `None` if it is new.
    current_name: Option<Str>,
}
