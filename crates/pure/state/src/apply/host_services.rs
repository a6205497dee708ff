//! Adds a service to a host that has joined, or drops one.
//!
//! A later removal of the host still denies a dropped service, whose certificates stay valid until
//! they expire.

use model::{
    NodeName, Secret, Str, Timestamp,
    join::{HostToken, JoinError, JoinRole, JoinTokenStatus, JoinedHost, TokenPurpose},
};

use super::{acl, hosts, join, transaction::Transaction};
use crate::{
    ApplyError, Reply, Store, apply_version::JOIN_USE_PER_HOST_VERSION, command::HostServiceChange,
    keys::acl_key,
};

/// Lists the host's ACL tokens for `purpose` that were not deleted, the current one first.
pub fn valid_tokens<'h>(
    store: &Store,
    host: &'h JoinedHost,
    purpose: &TokenPurpose,
) -> Vec<&'h HostToken> {
    let tokens = host.tokens.iter().filter(|token| token.purpose == *purpose);
    tokens.filter(|token| join::stored(store, host, token).is_some()).collect()
}

/// Returns the host, if `secret` is its agent token.
pub fn authenticate<'s>(
    store: &'s Store,
    partition: &str,
    node: &str,
    secret: &Secret<String>,
) -> Option<&'s JoinedHost> {
    join::host(store, partition, node).filter(|host| {
        let tokens = valid_tokens(store, host, &TokenPurpose::Agent);
        tokens.iter().any(|token| token.secret_id.constant_time_eq(secret))
    })
}

/// Returns `true` if the use that `host` has already taken of the join token `id` covers `purpose`.
///
/// It does not cover a service that the host has had before. Otherwise a used-up join token could
/// replace an ACL token that an operator has deleted.
fn is_counted(store: &Store, host: &JoinedHost, id: &str, purpose: &TokenPurpose) -> bool {
    store.apply_version >= JOIN_USE_PER_HOST_VERSION
        && host.service_join_tokens.iter().any(|used| **used == *id)
        && matches!(purpose, TokenPurpose::Service(it) if !hosts::may_have_had(host, it))
}

/// Checks that a join token lets `host` have an ACL token for `purpose`.
pub fn check_join_token(
    store: &Store,
    host: &JoinedHost,
    id: &str,
    secret_hash: &str,
    purpose: &TokenPurpose,
    now: Timestamp,
) -> Result<(), JoinError> {
    let token = join::authenticate(store, id, secret_hash)?;
    match token.status(now) {
        JoinTokenStatus::Revoked => return Err(JoinError::Revoked),
        JoinTokenStatus::Expired => return Err(JoinError::Expired { at: token.expiration_time }),
        JoinTokenStatus::Used if !is_counted(store, host, id, purpose) => {
            return Err(JoinError::Used { uses: token.uses });
        }
        JoinTokenStatus::Used | JoinTokenStatus::Active => {}
    }
    let is_listed = matches!(purpose, TokenPurpose::Service(it) if token.services.contains(it));
    // A server's token is refused, so that this use cannot take the place of a planned server.
    if is_listed && token.partition == host.partition && token.role == JoinRole::Client {
        return Ok(());
    }
    Err(JoinError::Invalid("the join token is for another role, partition or service".to_owned()))
}

pub(super) fn apply(
    tx: &mut Transaction<'_>,
    partition: &Str,
    node: &NodeName,
    change: &HostServiceChange,
) -> Result<Reply, ApplyError> {
    let Some(mut host) = join::host(tx.store, partition, node).cloned() else {
        return Err(JoinError::Invalid("the host was removed meanwhile".to_owned()).into());
    };
    match change {
        HostServiceChange::Add { join_token, secret_hash, token } => {
            let purpose = &token.purpose;
            if !valid_tokens(tx.store, &host, purpose).is_empty() {
                return Ok(Reply::Done);
            }
            check_join_token(tx.store, &host, join_token, secret_hash, purpose, tx.now())?;
            if !is_counted(tx.store, &host, join_token, purpose) {
                join::update_token(tx, partition, join_token, |token| token.used += 1);
            }
            hosts::record_join_token(tx.store, &mut host, join_token);
            let node = host.node.clone();
            hosts::put(tx, join::host_key(partition, &node), host);
            join::add_host(tx, partition, &node, None, std::slice::from_ref(&**token))
        }
        HostServiceChange::Drop(service) => {
            let purpose = TokenPurpose::Service(service.clone());
            for token in valid_tokens(tx.store, &host, &purpose) {
                acl::tokens::remove(tx, &acl_key(&purpose.tenancy(partition), &token.accessor_id));
            }
            host.tokens.retain(|token| token.purpose != purpose);
            hosts::put(tx, join::host_key(partition, node), host);
            Ok(Reply::Done)
        }
    }
}
