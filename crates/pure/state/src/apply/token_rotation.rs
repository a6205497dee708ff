//! Gives a host's ACL tokens successors, and deletes their predecessors.

use model::{
    acl::{Grants, Link, Policy, Token},
    join::{GATEWAY_SERVICE, HostToken, JoinError, JoinedHost, RotationStep},
};

use super::{acl, hosts, join, transaction::Transaction};
use crate::{ApplyError, Key, Reply, keys::acl_key};

pub(super) fn apply(tx: &mut Transaction<'_>, step: &RotationStep) -> Result<Reply, ApplyError> {
    let RotationStep { partition, node, successors, created, retired } = step;
    let Some(mut host) = join::host(tx.store, partition, node).cloned() else {
        return Err(ApplyError::Join(JoinError::Invalid(format!("the host {node} was removed"))));
    };
    for current in host.current_tokens().cloned().collect::<Vec<_>>() {
        let stored = join::stored(tx.store, &host, &current).cloned();
        let predecessor = host.tokens_for(&current.purpose).nth(1).cloned();
        let successor = successors.iter().find(|it| it.purpose == current.purpose);
        match (predecessor, stored, successor) {
            // Deleting a token revokes it, so its predecessor must not remain in its place.
            (Some(old), stored, _) if stored.is_none() || retired.contains(&old.accessor_id) => {
                if join::stored(tx.store, &host, &old).is_some() {
                    acl::tokens::remove(tx, &key_of(&host, &old));
                }
                join::remove_policy(tx, partition, &old);
                host.tokens.retain(|it| *it != old);
            }
            (None, Some(stored), Some(successor)) => {
                copy_token(tx, Token { create_time: *created, ..stored }, successor)?;
                for entry in host.tokens.iter_mut().filter(|it| **it == current) {
                    *entry = successor.clone();
                }
                host.tokens.push(current);
            }
            _ => {}
        }
    }
    hosts::put_row(tx, join::host_key(partition, node), host);
    Ok(Reply::Done)
}

fn key_of(host: &JoinedHost, token: &HostToken) -> Key {
    acl_key(&token.purpose.tenancy(&host.partition), &token.accessor_id)
}

/// Stores `token` under the successor's IDs, so that an operator's changes to it carry over.
fn copy_token(
    tx: &mut Transaction<'_>,
    mut token: Token,
    successor: &HostToken,
) -> Result<(), ApplyError> {
    let tenancy = token.tenancy();
    let former_id = std::mem::replace(&mut token.accessor_id, successor.accessor_id.clone());
    token.secret_id = successor.secret_id.clone();
    // A gateway's policy has the ID of its token, and is deleted with it.
    if let Some(policy) = tx.store.acl_policies.get(&acl_key(&tenancy, &former_id)).cloned() {
        let id = successor.accessor_id.clone();
        let link = Link { name: format!("{GATEWAY_SERVICE}-{id}").into(), id };
        let policy =
            Policy { id: link.id.clone(), name: link.name.clone(), ..Policy::clone(&policy) };
        acl::put_policy(tx, &policy, true)?;
        for own in token.grants.policies.iter_mut().filter(|it| it.id == former_id) {
            *own = link.clone();
        }
    }
    // Claim the IDs without the links, which `put` rejects if a policy or role has been deleted.
    let unlinked = Token { grants: Grants::default(), roles: Vec::new(), ..token.clone() };
    acl::tokens::put(tx, &unlinked, true)?;
    let key = acl_key(&tenancy, &token.accessor_id);
    tx.put_row(|store| &mut store.acl_tokens, key, token.with_hash());
    Ok(())
}
