//! Writes and deletes ACL tokens. Accessor and secret IDs share one uniqueness index. Expired
//! tokens are removed oldest first.

use std::sync::Arc;

use model::{
    Timestamp,
    acl::{ANONYMOUS_ACCESSOR, Token, fingerprint},
};

use super::links::{self, LinkTarget};
use crate::{
    AclApplyError, ApplyError, Key, Reply,
    apply::{tenancy, transaction::Transaction},
    apply_error::acl_conflict,
    keys::acl_key,
};

/// Maximum number of expired tokens removed by one command.
const EXPIRY_BATCH_SIZE: usize = 4_096;

pub(in crate::apply) fn put(
    tx: &mut Transaction<'_>,
    token: &Token,
    create: bool,
) -> Result<Reply, ApplyError> {
    let tenancy = token.tenancy();
    tenancy::require_tenancy(tx.store, &tenancy)?;
    let key = acl_key(&tenancy, &token.accessor_id);
    let mut token = token.clone();
    if create && !token.auth_method.is_empty() {
        let store = &*tx.store;
        token
            .grants
            .policies
            .retain(|link| (LinkTarget::POLICY.find)(store, &tenancy, link).is_some());
        token.roles.retain(|link| (LinkTarget::ROLE.find)(store, &tenancy, link).is_some());
        if token.roles.is_empty() && token.grants == Default::default() {
            return Err(ApplyError::Acl(AclApplyError::NoPermissions));
        }
    }
    token.grants.policies =
        links::resolve(tx.store, LinkTarget::POLICY, &tenancy, &token.grants.policies)?;
    token.roles = links::resolve(tx.store, LinkTarget::ROLE, &tenancy, &token.roles)?;
    if create {
        for (field, id) in
            [("AccessorID", &*token.accessor_id), ("SecretID", token.secret_id.expose())]
        {
            let id = Key::of(&[&fingerprint(id)]);
            if tx.store.acl_token_ids.get(&id).is_some() {
                return acl_conflict(format!("Invalid Token: {field} is already in use"));
            }
            tx.put(|store| &mut store.acl_token_ids, id, key.clone());
        }
        if let Some(expiry) = token.expiration_time {
            let expiry = expiry_key(expiry, &token);
            tx.put(|store| &mut store.acl_token_ends, expiry, key.clone());
        }
    } else if tx.store.acl_tokens.get(&key).is_none_or(|stored| stored.is_expired(tx.now())) {
        return acl_conflict(format!("Cannot find token {:?}", token.accessor_id));
    } else {
        // The update may have been built before the token's host had an ID.
        token.host = tx.store.acl_tokens.get(&key).and_then(|stored| stored.host);
    }
    tx.put_row(|store| &mut store.acl_tokens, key, token.with_hash());
    Ok(Reply::Done)
}

pub(super) fn delete(
    tx: &mut Transaction<'_>,
    key: &Key,
    caller_fingerprint: Option<&str>,
) -> Result<Reply, ApplyError> {
    let stored = tx.store.acl_tokens.get(key).ok_or(ApplyError::Acl(AclApplyError::NotFound))?;
    if &*stored.accessor_id == ANONYMOUS_ACCESSOR {
        return acl_conflict("Delete operation not permitted on the anonymous token");
    }
    if caller_fingerprint == Some(&*fingerprint(stored.secret_id.expose())) {
        return acl_conflict("Deletion of the request's authorization token is not permitted");
    }
    remove(tx, key);
    Ok(Reply::Done)
}

pub(super) fn log_out(
    tx: &mut Transaction<'_>,
    secret_fingerprint: &str,
) -> Result<Reply, ApplyError> {
    let key = tx.store.acl_token_ids.get(&Key::of(&[secret_fingerprint])).cloned();
    let token = key.as_deref().and_then(|key| tx.store.acl_tokens.get(key));
    // `acl_token_ids` also contains accessor IDs. An accessor ID must not be accepted as a secret.
    let token = token.filter(|token| *fingerprint(token.secret_id.expose()) == *secret_fingerprint);
    match (key.as_deref(), token) {
        (Some(key), Some(token)) if !token.is_expired(tx.now()) => {
            if token.auth_method.is_empty() {
                return Err(ApplyError::Acl(AclApplyError::NotLoginToken));
            }
            remove(tx, key);
            Ok(Reply::Done)
        }
        _ => Err(ApplyError::Acl(AclApplyError::NotFound)),
    }
}

pub(super) fn bootstrap(
    tx: &mut Transaction<'_>,
    token: &Token,
    reset: Option<u64>,
) -> Result<Reply, ApplyError> {
    let singleton_key = Key::of(&[]);
    if let Some(last) = tx.store.acl_bootstrap.get(&singleton_key)
        && reset != Some(**last)
    {
        return Err(ApplyError::Acl(AclApplyError::Bootstrapped(**last)));
    }
    put(tx, token, true)?;
    let index = tx.index();
    tx.put(|store| &mut store.acl_bootstrap, singleton_key, index);
    Ok(Reply::Index(index))
}

pub(super) fn expire(tx: &mut Transaction<'_>) -> Reply {
    // Exclusive upper bound: covers all expiration times up to and including now.
    let until =
        Key::with_partial(&[], &sortable_timestamp(Timestamp(tx.now().0.saturating_add(1))));
    let expired: Vec<Arc<Key>> = tx
        .store
        .acl_token_ends
        .rows
        .iter()
        .take_while(|(key, _)| **key < until)
        .take(EXPIRY_BATCH_SIZE)
        .map(|(_, row)| row.value.clone())
        .collect();
    for key in &expired {
        remove(tx, key);
    }
    Reply::Bool(expired.len() == EXPIRY_BATCH_SIZE)
}

pub(in crate::apply) fn remove(tx: &mut Transaction<'_>, key: &Key) {
    let Some(token) = tx.remove(|store| &mut store.acl_tokens, key) else { return };
    for id in [&*token.accessor_id, token.secret_id.expose()] {
        tx.remove(|store| &mut store.acl_token_ids, &Key::of(&[&fingerprint(id)]));
    }
    if let Some(expiry) = token.expiration_time {
        tx.remove(|store| &mut store.acl_token_ends, &expiry_key(expiry, &token));
    }
}

/// Returns the token's key in the expiration index.
fn expiry_key(expiry: Timestamp, token: &Token) -> Key {
    Key::of(&[&sortable_timestamp(expiry), &token.accessor_id])
}

/// Formats `time` so that lexicographic order is chronological. Times before 1970 are clamped.
fn sortable_timestamp(time: Timestamp) -> String {
    format!("{:020}", time.0.max(0))
}
