//! Writes and deletes auth methods and binding rules. Deleting a method also deletes its rules and
//! tokens.

use model::{
    Str, Tenancy,
    acl::{AuthMethod, BindingRule},
};

use super::tokens;
use crate::{
    AclApplyError, ApplyError, Key, Reply,
    apply::{tenancy, transaction::Transaction},
    apply_error::acl_conflict,
    keys::{acl_key, acl_prefix},
};

pub(super) fn put_auth_method(
    tx: &mut Transaction<'_>,
    method: &AuthMethod,
) -> Result<Reply, ApplyError> {
    let tenancy = method.tenancy();
    tenancy::require_tenancy(tx.store, &tenancy)?;
    let key = acl_key(&tenancy, &method.name.to_lowercase());
    let mut method = method.clone();
    if let Some(stored) = tx.store.acl_auth_methods.get(&key) {
        if stored.kind != method.kind {
            return acl_conflict("the Type field of an Auth Method is immutable");
        }
        // Keep the stored spelling of the name, because binding rules and tokens refer to the
        // method by that spelling.
        method.name = stored.name.clone();
    }
    tx.put_row(|store| &mut store.acl_auth_methods, key, method);
    Ok(Reply::Done)
}

pub(super) fn delete_auth_method(
    tx: &mut Transaction<'_>,
    tenancy: &Tenancy,
    name: &Str,
) -> Result<Reply, ApplyError> {
    let key = acl_key(tenancy, &name.to_lowercase());
    let removed = tx.remove(|store| &mut store.acl_auth_methods, &key);
    let method = removed.ok_or(ApplyError::Acl(AclApplyError::NotFound))?;
    let rules: Vec<Key> = tx
        .store
        .acl_binding_rules
        .range(&acl_prefix(tenancy))
        .filter(|(_, rule)| rule.value.auth_method.eq_ignore_ascii_case(&method.name))
        .map(|(key, _)| key.clone())
        .collect();
    for rule in &rules {
        tx.remove(|store| &mut store.acl_binding_rules, rule);
    }
    let tokens: Vec<Key> = tx
        .store
        .acl_tokens
        .range(&acl_prefix(&Tenancy::all_namespaces(&tenancy.partition)))
        .filter(|(_, token)| *token.value.auth_method_namespace() == *tenancy.namespace)
        .filter(|(_, token)| token.value.auth_method.eq_ignore_ascii_case(&method.name))
        .map(|(key, _)| key.clone())
        .collect();
    for token in &tokens {
        tokens::remove(tx, token);
    }
    Ok(Reply::Done)
}

pub(super) fn put_binding_rule(
    tx: &mut Transaction<'_>,
    rule: &BindingRule,
    create: bool,
) -> Result<Reply, ApplyError> {
    let tenancy = rule.tenancy();
    tenancy::require_tenancy(tx.store, &tenancy)?;
    let key = acl_key(&tenancy, &rule.id);
    let method = acl_key(&tenancy, &rule.auth_method.to_lowercase());
    let Some(method) = tx.store.acl_auth_methods.get(&method) else {
        let name = &rule.auth_method;
        return acl_conflict(format!("cannot find auth method with name {name:?}"));
    };
    let rule = BindingRule { auth_method: method.name.clone(), ..rule.clone() };
    match tx.store.acl_binding_rules.get(&key) {
        None if !create => return acl_conflict(format!("cannot find binding rule {}", rule.id)),
        Some(stored) if !stored.auth_method.eq_ignore_ascii_case(&rule.auth_method) => {
            return acl_conflict("the AuthMethod field of an Binding Rule is immutable");
        }
        _ => {}
    }
    tx.put_row(|store| &mut store.acl_binding_rules, key, rule);
    Ok(Reply::Done)
}

pub(super) fn delete_binding_rule(
    tx: &mut Transaction<'_>,
    key: &Key,
) -> Result<Reply, ApplyError> {
    let removed = tx.remove(|store| &mut store.acl_binding_rules, key);
    removed.map(|_| Reply::Done).ok_or(ApplyError::Acl(AclApplyError::NotFound))
}
