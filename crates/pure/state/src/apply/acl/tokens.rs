//! ACL tokens. Accessor and secret IDs share one uniqueness index; expired tokens are removed
//! oldest first.

use std::sync::Arc;

use model::{
    Timestamp,
    acl::{ANONYMOUS_ACCESSOR, Token, fingerprint},
};

use super::links::{self, Linked};
use crate::{
    AclRefusal, Key, Refusal, Reply,
    apply::{tenancy, transaction::Transaction},
    keys::acl_key,
    refusal::conflict,
};

/// Maximum number of expired tokens removed by one command.
const EXPIRED_AT_ONCE: usize = 4_096;

pub(super) fn put(tx: &mut Transaction<'_>, token: &Token, create: bool) -> Result<Reply, Refusal> {
    let place = token.tenancy();
    tenancy::require_tenancy(tx.store, &place)?;
    let key = acl_key(&place, &token.accessor_id);
    let mut token = token.clone();
    if create && !token.auth_method.is_empty() {
        let store = &*tx.store;
        token.grants.policies.retain(|link| (Linked::POLICY.find)(store, &place, link).is_some());
        token.roles.retain(|link| (Linked::ROLE.find)(store, &place, link).is_some());
        if token.roles.is_empty() && token.grants == Default::default() {
            return Err(Refusal::Acl(AclRefusal::NoRights));
        }
    }
    token.grants.policies =
        links::resolve(tx.store, Linked::POLICY, &place, &token.grants.policies)?;
    token.roles = links::resolve(tx.store, Linked::ROLE, &place, &token.roles)?;
    if create {
        for (field, id) in
            [("AccessorID", &*token.accessor_id), ("SecretID", token.secret_id.expose())]
        {
            let id = Key::of(&[&fingerprint(id)]);
            if tx.store.acl_token_ids.get(&id).is_some() {
                return conflict(format!("Invalid Token: {field} is already in use"));
            }
            tx.put(|store| &mut store.acl_token_ids, id, key.clone());
        }
        if let Some(end) = token.expiration_time {
            let end = end_key(end, &token);
            tx.put(|store| &mut store.acl_token_ends, end, key.clone());
        }
    } else if tx.store.acl_tokens.get(&key).is_none_or(|stored| stored.is_expired(tx.now())) {
        return conflict(format!("Cannot find token {:?}", token.accessor_id));
    }
    tx.put_row(|store| &mut store.acl_tokens, key, token.sealed());
    Ok(Reply::Done)
}

pub(super) fn delete(
    tx: &mut Transaction<'_>,
    key: &Key,
    asked_with: Option<&str>,
) -> Result<Reply, Refusal> {
    let stored = tx.store.acl_tokens.get(key).ok_or(Refusal::Acl(AclRefusal::NotFound))?;
    if &*stored.accessor_id == ANONYMOUS_ACCESSOR {
        return conflict("Delete operation not permitted on the anonymous token");
    }
    if asked_with == Some(&*fingerprint(stored.secret_id.expose())) {
        return conflict("Deletion of the request's authorization token is not permitted");
    }
    remove(tx, key);
    Ok(Reply::Done)
}

pub(super) fn log_out(tx: &mut Transaction<'_>, secret: &str) -> Result<Reply, Refusal> {
    let key = tx.store.acl_token_ids.get(&Key::of(&[secret])).cloned();
    let token = key.as_deref().and_then(|key| tx.store.acl_tokens.get(key));
    // The index also maps accessor IDs, which must not be accepted as secrets.
    let token = token.filter(|token| *fingerprint(token.secret_id.expose()) == *secret);
    match (key.as_deref(), token) {
        (Some(key), Some(token)) if !token.is_expired(tx.now()) => {
            if token.auth_method.is_empty() {
                return Err(Refusal::Acl(AclRefusal::NoLogin));
            }
            remove(tx, key);
            Ok(Reply::Done)
        }
        _ => Err(Refusal::Acl(AclRefusal::NotFound)),
    }
}

pub(super) fn bootstrap(
    tx: &mut Transaction<'_>,
    token: &Token,
    reset: Option<u64>,
) -> Result<Reply, Refusal> {
    let only = Key::of(&[]);
    if let Some(last) = tx.store.acl_bootstrap.get(&only)
        && reset != Some(**last)
    {
        return Err(Refusal::Acl(AclRefusal::Bootstrapped(**last)));
    }
    put(tx, token, true)?;
    let index = tx.index();
    tx.put(|store| &mut store.acl_bootstrap, only, index);
    Ok(Reply::Index(index))
}

pub(super) fn expire(tx: &mut Transaction<'_>) -> Reply {
    // Exclusive upper bound: covers all expiration times up to and including now.
    let until = Key::with_partial(&[], &sortable(Timestamp(tx.now().0.saturating_add(1))));
    let over: Vec<Arc<Key>> = tx
        .store
        .acl_token_ends
        .rows
        .range(..until)
        .take(EXPIRED_AT_ONCE)
        .map(|(_, row)| row.value.clone())
        .collect();
    for key in &over {
        remove(tx, key);
    }
    Reply::Bool(over.len() == EXPIRED_AT_ONCE)
}

pub(in crate::apply) fn remove(tx: &mut Transaction<'_>, key: &Key) {
    let Some(token) = tx.remove(|store| &mut store.acl_tokens, key) else { return };
    for id in [&*token.accessor_id, token.secret_id.expose()] {
        tx.remove(|store| &mut store.acl_token_ids, &Key::of(&[&fingerprint(id)]));
    }
    if let Some(end) = token.expiration_time {
        tx.remove(|store| &mut store.acl_token_ends, &end_key(end, &token));
    }
}

/// Returns the token's key in the expiration index.
fn end_key(end: Timestamp, token: &Token) -> Key {
    Key::of(&[&sortable(end), &token.accessor_id])
}

/// Formats `time` so that lexicographic order is chronological. Times before 1970 are clamped.
fn sortable(time: Timestamp) -> String {
    format!("{:020}", time.0.max(0))
}
