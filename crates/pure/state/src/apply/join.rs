//! Join tokens, and the hosts that used them.
//!
//! The leader calls [`check`] before it proposes a join, so that a rejected request writes nothing.
//! Applying the command checks again, which decides a race for a name or for the last use.

use model::{
    NodeName, Scope, Str, Tenancy, Timestamp,
    acl::{Grants, Token},
    agent_ca::{AgentCaChange, server_key},
    join::{
        CertifiedServices, HostRemoval, HostToken, JoinClaim, JoinError, JoinRole, JoinTokenInfo,
        JoinTokenStatus, JoinedHost, MAX_JOIN_TOKENS, NameOwner, ProposedToken, StoredJoinToken,
        TokenPurpose,
    },
    tenancy::DEFAULT,
};

use super::{acl, agent_ca, awaited_nodes, catalog, hosts, tenancy, transaction::Transaction};
use crate::{
    ApplyError, Key, Reply, Store,
    keys::{acl_key, acl_prefix, node_key},
};

/// Minimum time for which an expired token is stored, so that its holder is told of the expiry.
const RETENTION_NANOS: i64 = 24 * 3_600 * 1_000_000_000;
const MAX_HOST_TOKENS: usize = 256;

/// The relation of an acceptable join request to the host's earlier requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    First,
    /// The same host retries with the same join token, which does not count as another use.
    Repeated,
    /// The same host presents another token.
    WithNewToken,
}

/// Returns the join token with this ID and secret. Only the secret's hash is compared, so the time
/// that the comparison takes reveals nothing about the secret.
pub fn authenticate<'s>(
    store: &'s Store,
    id: &str,
    secret_hash: &str,
) -> Result<&'s JoinTokenInfo, JoinError> {
    let stored = store.join_tokens.get(&Key::of(&[id]));
    let stored = stored.filter(|token| *token.secret_hash == *secret_hash);
    stored.map(|token| &token.info).ok_or(JoinError::UnknownToken)
}

/// Decides whether `claim` entitles `node` to ACL tokens for `purposes`.
pub fn check(
    store: &Store,
    partition: &Str,
    node: &NodeName,
    claim: &JoinClaim,
    purposes: &[TokenPurpose],
    now: Timestamp,
) -> Result<Attempt, JoinError> {
    let token = authenticate(store, &claim.token_id, &claim.secret_hash)?;
    let host = host(store, partition, node).filter(|host| host.node == *node);
    let earlier = host.and_then(|host| host.claim.as_ref());
    let attempt = match earlier {
        Some(it) if it == claim => Attempt::Repeated,
        Some(it) if it.attempt_hash == claim.attempt_hash && it.role == claim.role => {
            Attempt::WithNewToken
        }
        _ => Attempt::First,
    };
    match token.status(now) {
        JoinTokenStatus::Revoked => return Err(JoinError::Revoked),
        JoinTokenStatus::Expired => return Err(JoinError::Expired { at: token.expiration_time }),
        JoinTokenStatus::Used if attempt != Attempt::Repeated => {
            return Err(JoinError::Used { uses: token.uses });
        }
        JoinTokenStatus::Used | JoinTokenStatus::Active => {}
    }
    check_scope(token, partition, claim.role, purposes)?;
    check_tenancies(store, partition, purposes)
        .map_err(|error| JoinError::Invalid(error.to_string()))?;
    if attempt == Attempt::First
        && let Some(owner) = name_owner(store, partition, node)
    {
        return Err(JoinError::NameInUse { node: node.as_shared().clone(), owner });
    }
    // Reject a host one of whose ACL tokens was deleted, because joining again would recreate it.
    if host.is_some_and(|host| host.tokens.iter().any(|it| stored(store, host, it).is_none())) {
        return Err(JoinError::Invalid(format!(
            "an ACL token of this host was deleted; run `consul cluster remove -partition \
             {partition} {node}` on a server, and join with a new token"
        )));
    }
    Ok(attempt)
}

fn check_scope(
    token: &JoinTokenInfo,
    partition: &Str,
    role: JoinRole,
    purposes: &[TokenPurpose],
) -> Result<(), JoinError> {
    if role == JoinRole::Server && token.role != JoinRole::Server {
        return Err(JoinError::ServerNotAllowed);
    }
    if purposes.contains(&TokenPurpose::Gateway) && !token.gateway {
        return Err(JoinError::GatewayNotAllowed);
    }
    let is_unlisted = |purpose: &TokenPurpose| match purpose {
        TokenPurpose::Service(service) => !token.services.contains(service),
        TokenPurpose::Agent | TokenPurpose::Dns | TokenPurpose::Gateway => false,
    };
    if role != token.role || *partition != token.partition || purposes.iter().any(is_unlisted) {
        let text = "the join token is for another role, partition or service; create another";
        return Err(JoinError::Invalid(text.to_owned()));
    }
    Ok(())
}

/// Checks that the partition and the namespaces of a host's ACL tokens exist.
pub fn check_tenancies(
    store: &Store,
    partition: &Str,
    purposes: &[TokenPurpose],
) -> Result<(), ApplyError> {
    purposes.iter().try_for_each(|it| tenancy::require_tenancy(store, &it.tenancy(partition)))
}

pub fn host<'s>(store: &'s Store, partition: &str, node: &str) -> Option<&'s JoinedHost> {
    store.joined_hosts.get(&host_key(partition, node)).map(|host| &**host)
}

pub(super) fn host_key(partition: &str, node: &str) -> Key {
    node_key(&Scope::local(partition), node)
}

/// Returns the ACL token, unless it was deleted or replaced.
pub(super) fn stored<'s>(
    store: &'s Store,
    host: &JoinedHost,
    token: &HostToken,
) -> Option<&'s Token> {
    let key = acl_key(&token.purpose.tenancy(&host.partition), &token.accessor_id);
    store.acl_tokens.get(&key).map(|it| &**it).filter(|it| it.secret_id == token.secret_id)
}

fn name_owner(store: &Store, partition: &Str, node: &NodeName) -> Option<NameOwner> {
    if host(store, partition, node).is_some() {
        Some(NameOwner::JoinedHost)
    } else if has_node(store, partition, node) {
        Some(NameOwner::Catalog)
    } else if is_reserved(store, partition, node) {
        Some(NameOwner::FormerNode)
    } else {
        remaining_owner(store, partition, node, &[])
    }
}

/// Returns `true` if the catalog has a node that holds the name, which an unverified one does not.
fn has_node(store: &Store, partition: &str, node: &str) -> bool {
    store.nodes.get(&host_key(partition, node)).is_some()
        && awaited_nodes::unverified(store, partition, node).is_none()
}

fn is_reserved(store: &Store, partition: &str, node: &str) -> bool {
    store.reserved_names.get(&host_key(partition, node)).is_some()
}

/// Finds what would still hold the node name after its host is removed. The host's own record, its
/// node and the ACL tokens in `deleted` do not count.
fn remaining_owner(
    store: &Store,
    partition: &Str,
    node: &NodeName,
    deleted: &[Str],
) -> Option<NameOwner> {
    // A host of another partition also holds the name, because all partitions share one gossip
    // pool, in which names must be unique.
    let mut hosts = store.joined_hosts.rows.values().map(|row| &row.value);
    if hosts.any(|it| it.partition != *partition && it.claim.is_some() && node.matches(&it.node)) {
        return Some(NameOwner::JoinedHost);
    }
    // Check the servers separately, because the first server did not join and so has no claim.
    if &**partition != DEFAULT && is_server(store, node) {
        return Some(NameOwner::JoinedHost);
    }
    let prefix = acl_prefix(&Tenancy::of_partition(partition));
    let tokens = store.acl_tokens.range(&prefix).map(|(_, row)| &row.value);
    let tokens = tokens.filter(|it| !deleted.contains(&it.accessor_id)).map(|it| &it.grants);
    let roles = store.acl_roles.range(&prefix).map(|(_, row)| &row.value.grants);
    tokens.chain(roles).any(|grants| identifies(grants, node)).then_some(NameOwner::NodeIdentity)
}

pub(crate) fn is_server(store: &Store, node: &NodeName) -> bool {
    agent_ca::stored(store).is_some_and(|ca| ca.servers.contains(&server_key(node)))
}

fn identifies(grants: &Grants, node: &NodeName) -> bool {
    identified_nodes(grants).any(|name| node.matches(name))
}

pub(super) fn identified_nodes(grants: &Grants) -> impl Iterator<Item = &Str> {
    let templates = grants.templated_policies.iter().filter(|it| it.is_node_template());
    let names = templates.filter_map(|it| it.template_variables.as_ref()).map(|it| &it.name);
    names.chain(grants.node_identities.iter().map(|it| &it.node_name))
}

pub(super) fn put_token(
    tx: &mut Transaction<'_>,
    token: &StoredJoinToken,
) -> Result<Reply, ApplyError> {
    let partition = &token.info.partition;
    tx.store.require_partition(partition)?;
    let now = tx.now();
    remove_tokens(tx, |it| it.expiration_time.0.saturating_add(RETENTION_NANOS) <= now.0);
    let is_full = |store: &Store| {
        let rows = store.join_tokens.rows.values();
        rows.filter(|row| row.value.info.partition == *partition).count() >= MAX_JOIN_TOKENS
    };
    if is_full(tx.store) {
        remove_tokens(tx, |it| {
            it.partition == *partition && it.status(now) != JoinTokenStatus::Active
        });
    }
    if is_full(tx.store) {
        return Err(invalid(format!(
            "the partition has {MAX_JOIN_TOKENS} active join tokens; revoke some, and give one \
             token several uses"
        )));
    }
    let key = Key::of(&[&token.info.id]);
    if tx.store.join_tokens.get(&key).is_some() {
        return Err(invalid("the join token's random ID is in use; try again".to_owned()));
    }
    tx.put(|store| &mut store.join_tokens, key, token.clone());
    Ok(Reply::Done)
}

const fn invalid(text: String) -> ApplyError {
    ApplyError::Join(JoinError::Invalid(text))
}

fn remove_tokens(tx: &mut Transaction<'_>, is_removed: impl Fn(&JoinTokenInfo) -> bool) {
    let rows = tx.store.join_tokens.rows.iter().filter(|(_, row)| is_removed(&row.value.info));
    let keys: Vec<Key> = rows.map(|(key, _)| key.clone()).collect();
    for key in &keys {
        tx.remove(|store| &mut store.join_tokens, key);
    }
}

/// Returns `false` if the partition has no such token.
pub(super) fn update_token(
    tx: &mut Transaction<'_>,
    partition: &Str,
    id: &str,
    update: fn(&mut JoinTokenInfo),
) -> bool {
    let key = Key::of(&[id]);
    let token = tx.store.join_tokens.get(&key).filter(|it| it.info.partition == *partition);
    let Some(mut token) = token.map(|it| StoredJoinToken::clone(it)) else { return false };
    update(&mut token.info);
    tx.put(|store| &mut store.join_tokens, key, token);
    true
}

pub(super) fn revoke_token(tx: &mut Transaction<'_>, partition: &Str, id: &str) -> Reply {
    Reply::Bool(update_token(tx, partition, id, |token| token.revoked = true))
}

pub(super) fn add_host(
    tx: &mut Transaction<'_>,
    partition: &Str,
    node: &NodeName,
    claim: Option<&JoinClaim>,
    proposed: &[ProposedToken],
) -> Result<Reply, ApplyError> {
    let mut row = host(tx.store, partition, node).cloned().unwrap_or_else(|| JoinedHost {
        node: node.clone(),
        partition: partition.clone(),
        claim: None,
        tokens: Vec::new(),
        id: None,
        services: CertifiedServices::default(),
        node_id: Str::default(),
        address: Str::default(),
        first_join_token: Str::default(),
        service_join_tokens: Vec::new(),
        unmarked_until: None,
    });
    if let Some(claim) = claim {
        let purposes: Vec<_> = proposed.iter().map(|it| it.purpose.clone()).collect();
        if check(tx.store, partition, node, claim, &purposes, tx.now())? != Attempt::Repeated {
            update_token(tx, partition, &claim.token_id, |token| token.used += 1);
        }
        if claim.role == JoinRole::Server {
            agent_ca::apply(tx, &AgentCaChange::AddServer(node.as_shared().clone()));
        }
        if let Some(earlier) = row.claim.replace(claim.clone())
            && row.id.is_some()
        {
            if row.first_join_token.is_empty() {
                row.first_join_token = earlier.token_id;
            } else if earlier.token_id != claim.token_id {
                hosts::record_join_token(tx.store, &mut row, &earlier.token_id);
            }
        }
    } else if row.node != *node {
        return Err(invalid(format!("the host joined as {}; use that spelling", row.node)));
    }
    for ProposedToken { purpose, token, policy } in proposed {
        if let Some(existing) = row.tokens.iter().find(|it| it.purpose == *purpose) {
            if stored(tx.store, &row, existing).is_some() {
                continue;
            }
            remove_policy(tx, partition, existing);
        }
        if let Some(policy) = policy {
            acl::put_policy(tx, policy, true)?;
        }
        acl::tokens::put(tx, token, true)?;
        row.tokens.retain(|it| it.purpose != *purpose);
        row.tokens.push(HostToken {
            purpose: purpose.clone(),
            accessor_id: token.accessor_id.clone(),
            secret_id: token.secret_id.clone(),
        });
    }
    if row.tokens.len() > MAX_HOST_TOKENS {
        return Err(invalid(format!(
            "a host has at most {MAX_HOST_TOKENS} ACL tokens; create further ones with \
             `consul acl token create`"
        )));
    }
    awaited_nodes::drop_unverified(tx, partition, node);
    hosts::put(tx, host_key(partition, node), row);
    Ok(Reply::Done)
}

pub(super) fn remove_policy(tx: &mut Transaction<'_>, partition: &Str, token: &HostToken) {
    // Ignore a missing policy: only a gateway's token has one, and an operator may have deleted it.
    let _ = acl::delete_policy(tx, &acl_key(&token.purpose.tenancy(partition), &token.accessor_id));
}

/// Returns the ACL tokens that the removal of a host deletes: those of its join, and those that
/// grant nothing but its node identity.
pub fn removed_tokens<'s>(store: &'s Store, partition: &str, node: &NodeName) -> Vec<&'s Token> {
    let is_agent_token = |token: &&Token| {
        let Grants { policies, service_identities, node_identities, templated_policies } =
            &token.grants;
        let others = token.roles.len() + policies.len() + service_identities.len();
        others + node_identities.len() + templated_policies.len() == 1
            && identifies(&token.grants, node)
    };
    let prefix = acl_prefix(&Tenancy::of_partition(partition));
    let all = store.acl_tokens.range(&prefix).map(|(_, row)| &*row.value);
    let mut tokens: Vec<&Token> = all.filter(is_agent_token).collect();
    let Some(host) = host(store, partition, node) else { return tokens };
    let own: Vec<&Token> = if host.id.is_some() {
        let prefix = acl_prefix(&Tenancy::all_namespaces(partition));
        let all = store.acl_tokens.range(&prefix).map(|(_, row)| &*row.value);
        all.filter(|token| token.host == host.id).collect()
    } else {
        host.tokens.iter().filter_map(|token| stored(store, host, token)).collect()
    };
    let others =
        own.into_iter().filter(|own| tokens.iter().all(|it| it.accessor_id != own.accessor_id));
    let others: Vec<&Token> = others.collect();
    tokens.extend(others);
    tokens
}

/// Describes the effect that [`crate::Command::HostRemove`] would have on a stopped host.
pub fn plan_removal(store: &Store, partition: &Str, node: &NodeName) -> HostRemoval {
    let tokens = removed_tokens(store, partition, node);
    let deleted_tokens: Vec<Str> = tokens.iter().map(|it| it.accessor_id.clone()).collect();
    let is_listed = has_node(store, partition, node) || is_reserved(store, partition, node);
    HostRemoval {
        found: is_listed || !tokens.is_empty() || host(store, partition, node).is_some(),
        name_held_by: remaining_owner(store, partition, node, &deleted_tokens),
        deleted_tokens,
        has_ca_key: &**partition == DEFAULT && is_server(store, node),
        ..HostRemoval::default()
    }
}

pub(super) fn remove_host(
    tx: &mut Transaction<'_>,
    partition: &Str,
    node: &NodeName,
    is_running: bool,
) -> Reply {
    let tokens = removed_tokens(tx.store, partition, node);
    let keys: Vec<Key> = tokens.iter().map(|it| acl_key(&it.tenancy(), &it.accessor_id)).collect();
    for key in &keys {
        acl::tokens::remove(tx, key);
    }
    remove_row(tx, partition, node);
    if !is_running {
        catalog::remove_node(tx, &Scope::local(partition), node);
        tx.remove(|store| &mut store.reserved_names, &host_key(partition, node));
        if &**partition == DEFAULT {
            agent_ca::apply(tx, &AgentCaChange::ForgetServer(node.as_shared().clone()));
        }
    }
    Reply::Done
}

/// Deletes a host's row, and the policies of its tokens.
pub(super) fn remove_row(tx: &mut Transaction<'_>, partition: &Str, node: &NodeName) {
    let row = hosts::remove_row(tx, &host_key(partition, node));
    for token in row.iter().flat_map(|row| &row.tokens) {
        remove_policy(tx, partition, token);
    }
}

/// Deletes a partition's rows, so that its join tokens cannot enter a new partition of that name.
pub(super) fn remove_partition(tx: &mut Transaction<'_>, partition: &str) {
    remove_tokens(tx, |token| &*token.partition == partition);
    let prefix = Key::of(&[partition]);
    let hosts = tx.store.joined_hosts.range(&prefix).map(|(key, _)| key);
    let reserved = tx.store.reserved_names.range(&prefix).map(|(key, _)| key);
    let keys: Vec<Key> = hosts.chain(reserved).cloned().collect();
    for key in &keys {
        tx.remove(|store| &mut store.reserved_names, key);
        hosts::remove_row(tx, key);
    }
}
