//! Preserves the ACL tokens of the joined hosts and of the operator across a restore, in a cluster
//! that `consul cluster init` created.
//!
//! That command and later joins generate the tokens, so no configuration file could bring them
//! back. The leader merges them into the archive's store before it proposes the restore, so that
//! the restore stays atomic.

use model::{
    Node, Scope, Secret, Str, Tenancy, Timestamp,
    acl::{Grants, Policy, Role, Token},
    catalog::SERF_HEALTH,
    join::{JoinTokenStatus, JoinedHost, Removal, RemovalKind, RemovedServer},
    tenancy::DEFAULT,
};

use super::{
    acl, awaited_nodes, catalog, hosts, join, leaf_horizon, reserved_names, session,
    transaction::Transaction,
};
use crate::{
    ApplyError, Key, Store,
    apply_version::{REMOVALS_VERSION, UNVERIFIED_HOSTS_VERSION},
    keys::{acl_key, check_key, removal_key},
};

const MAX_LISTED_HOSTS: usize = 20;
/// Prefix for renaming a copied policy or role to `kept-ID` if the archive already uses its name.
const RENAMED_PREFIX: &str = "kept-";

/// Replaces the joined hosts of `archive` with those of `running`, and adds the `caller`'s token.
/// Returns warnings for the operator. Changes nothing unless `running` has an agent CA.
pub fn keep(
    archive: &mut Store,
    running: &Store,
    caller: Option<&Secret<String>>,
    now: Timestamp,
) -> Vec<String> {
    merge(archive, running, caller, now, false)
}

/// Like [`keep`], for the first restore of a cluster. In `cluster init -restore`, the archive's
/// client hosts keep their instances on [unverified nodes](awaited_nodes).
pub fn keep_at_first_restore(
    archive: &mut Store,
    running: &Store,
    caller: Option<&Secret<String>>,
    now: Timestamp,
) -> Vec<String> {
    // `init` restores before it records its own host.
    let is_init = !hosts::has_joined_hosts(running);
    merge(
        archive,
        running,
        caller,
        now,
        is_init && running.apply_version >= UNVERIFIED_HOSTS_VERSION,
    )
}

fn merge(
    archive: &mut Store,
    running: &Store,
    caller: Option<&Secret<String>>,
    now: Timestamp,
    keeps_instances: bool,
) -> Vec<String> {
    super::peer_removals::keep(&mut Transaction::new(archive), running);
    if running.agent_ca.rows.is_empty() {
        return Vec::new();
    }
    let tx = &mut Transaction::new(archive);
    let certificates = record_other_hosts(tx, running, now);
    let mut warnings = remove_other_hosts(tx, running, keeps_instances);
    warnings.extend(certificates);
    drop_settled_nodes(tx, running);
    for (key, row) in running.joined_hosts.rows.iter() {
        if let Err(error) = keep_host(tx, running, key, &row.value) {
            let JoinedHost { node, partition, .. } = &*row.value;
            warnings.push(format!(
                "the host {node} loses ACL tokens: {error}; create what is missing, run consul \
                 cluster remove -partition={partition} {node}, and join it again"
            ));
        }
    }
    let mut join_tokens = running.join_tokens.rows.values();
    if join_tokens.any(|row| row.value.info.status(tx.now()) == JoinTokenStatus::Active) {
        let text = "all join tokens were deleted; create new ones with consul cluster token create";
        warnings.push(text.to_owned());
    }
    reserved_names::keep(tx, running);
    if let Some(token) = caller.and_then(|secret| running.acl_token(secret.expose(), tx.now())) {
        let id = &token.accessor_id;
        match copy_token(tx, running, &token) {
            Ok(false) => {}
            Ok(true) => warnings.push(format!(
                "your ACL token {id} was kept; the snapshot's management tokens are valid too, so \
                 delete those that you have lost"
            )),
            Err(error) => warnings.push(format!(
                "your ACL token {id} is no longer valid: {error}; use a token of the snapshot"
            )),
        }
    }
    // Keep the record of the ACL bootstrap. Restoring an archive from before the bootstrap would
    // otherwise let any client bootstrap again.
    if let Some(index) = running.acl_bootstrap_index().filter(|_| !tx.store.acl_is_bootstrapped()) {
        tx.put(|store| &mut store.acl_bootstrap, Key::of(&[]), index);
    }
    warnings
}

/// Records the archive's hosts that `running` has neither as hosts nor as removed, so that an
/// operator can still deny their certificates. Returns a warning if there are any.
fn record_other_hosts(tx: &mut Transaction<'_>, running: &Store, now: Timestamp) -> Option<String> {
    let until = leaf_horizon::at(tx.store, now);
    let hosts = tx.store.joined_hosts.clone();
    let servers = awaited_nodes::server_node_names(tx.store);
    let mut count = 0;
    for (key, row) in hosts.rows.iter().filter(|_| running.apply_version >= REMOVALS_VERSION) {
        let host = &row.value;
        let Some(id) = host.id else { continue };
        let successor = running.joined_hosts.get(key);
        if successor.map_or_else(|| !has_joined(host, &servers), |it| it.id == host.id) {
            continue;
        }
        let removal = Removal {
            host: id,
            node: host.node.clone(),
            partition: host.partition.clone(),
            // Leave out what identifies the machine, which is expected to join again.
            node_id: Str::default(),
            address: Str::default(),
            join_token: host.join_tokens().into_iter().next().unwrap_or_default(),
            later_join_tokens: Vec::new(),
            kind: RemovalKind::Omitted,
            other_services: Default::default(),
            services: host.services.clone(),
            server: join::is_server(tx.store, &host.node).then(RemovedServer::default),
            removed_at: now,
            denied_until: until,
            is_denied: false,
            unmarked_until: host.unmarked_until,
            index: tx.index(),
            log_time: 0,
            is_confined: false,
        };
        let key = removal_key(&removal);
        if running.removals.get(&key).is_none() {
            tx.put(|store| &mut store.removals, key, removal);
            count += 1;
        }
    }
    (count > 0).then(|| {
        format!(
            "the certificates of the snapshot's hosts ({count}) stay valid until {until}, even of \
             those that were removed after it was saved; see consul cluster hosts, and run consul \
             cluster remove again for each of those"
        )
    })
}

/// Returns `false` for an agent that was configured by hand. The first server has no claim either,
/// but counts as joined.
fn has_joined(host: &JoinedHost, servers: &[String]) -> bool {
    host.claim.is_some() || servers.iter().any(|server| host.node.matches(server))
}

/// Removes the archive's joined hosts that `running` lacks, and returns warnings that name them.
///
/// Such a host was removed since the snapshot, or belongs to a lost cluster. It can return only
/// through a new join, which needs its name to be free.
fn remove_other_hosts(
    tx: &mut Transaction<'_>,
    running: &Store,
    keeps_instances: bool,
) -> Vec<String> {
    let servers = awaited_nodes::server_node_names(tx.store);
    let hosts = tx.store.joined_hosts.clone();
    let mut omitted = Vec::new();
    let mut unverified = Vec::new();
    for (key, row) in hosts.rows.iter() {
        let host = &row.value;
        if !has_joined(host, &servers) || running.joined_hosts.get(key).is_some() {
            continue;
        }
        let name = host.node.as_str().escape_default().to_string();
        if keeps_instances && may_stay_unverified(tx.store, running, host, &servers) {
            keep_only_instances(tx, key, host);
            unverified.push(name);
        } else {
            join::remove_host(tx, &host.partition, &host.node, false);
            omitted.push(name);
        }
    }
    let omitted = list_hosts(omitted).map(|names| {
        format!(
            "these hosts of the snapshot are not in this cluster, so their nodes and ACL tokens \
             are omitted and their names are free to join: {names}"
        )
    });
    let unverified = list_hosts(unverified).map(|names| {
        format!(
            "these client hosts of the snapshot are unverified: {names}; their ACL tokens are \
             omitted, and their instances keep the snapshot's health for the grace period; join \
             each again, or run consul cluster remove for one that is gone"
        )
    });
    omitted.into_iter().chain(unverified).collect()
}

/// Removes the unverified nodes of an archive from their grace period, if `running` has since seen
/// their hosts join or be removed.
fn drop_settled_nodes(tx: &mut Transaction<'_>, running: &Store) {
    let archive = tx.store.clone();
    for node in awaited_nodes::unverified_nodes(&archive) {
        let key = join::host_key(&node.partition, &node.node);
        let record = awaited_nodes::unverified(&archive, &node.partition, &node.node);
        let record = record.and_then(|it| running.removals.get(&removal_key(it)));
        if running.joined_hosts.get(&key).is_some()
            || running.nodes.get(&key).is_some_and(|it| !it.id.is_empty())
            || record.is_some_and(|it| it.kind != RemovalKind::Omitted)
        {
            catalog::remove_node(tx, &Scope::local(&node.partition), &node.node);
        }
    }
}

fn list_hosts(mut names: Vec<String>) -> Option<String> {
    if names.len() > MAX_LISTED_HOSTS {
        let more = names.split_off(MAX_LISTED_HOSTS).len();
        names.push(format!("and {more} more"));
    }
    (!names.is_empty()).then(|| names.join(", "))
}

/// Returns `true` for a client host whose node the restore would await, and which has the record
/// that a removal needs. A new server may have taken the name of such a host.
fn may_stay_unverified(
    archive: &Store,
    running: &Store,
    host: &JoinedHost,
    servers: &[String],
) -> bool {
    let JoinedHost { node, partition, .. } = host;
    let health = check_key(&Scope::local(partition), node, DEFAULT, SERF_HEALTH);
    let new_servers = awaited_nodes::server_node_names(running);
    let key = join::host_key(partition, node);
    let mut records = archive.removals.range(&key);
    archive.checks.get(&health).is_some()
        && records.any(|(_, row)| row.value.kind == RemovalKind::Omitted)
        && !join::is_server(archive, node)
        && !servers.iter().chain(&new_servers).any(|server| node.matches(server))
}

/// Removes a host's row, ACL tokens and sessions, and leaves its node.
fn keep_only_instances(tx: &mut Transaction<'_>, key: &Key, host: &JoinedHost) {
    let scope = Scope::local(&host.partition);
    join::remove_host(tx, &host.partition, &host.node, true);
    session::invalidate_node_sessions(tx, &scope, &host.node);
    tx.remove(|store| &mut store.reserved_names, key);
    // Without an ID, no gossip member can claim the node, and its removal reserves no name.
    if let Some(node) = tx.store.nodes.get(key) {
        let node = Node { id: Str::default(), ..Node::clone(node) };
        catalog::put_node(tx, &scope, node);
    }
}

fn keep_host(
    tx: &mut Transaction<'_>,
    running: &Store,
    key: &Key,
    host: &JoinedHost,
) -> Result<(), ApplyError> {
    tx.store.require_partition(&host.partition)?;
    // Remove the archive's tokens for this host first. They may have been deleted or narrowed
    // since, or belong to an earlier host of this name with another node ID.
    let earlier = tx.store.joined_hosts.get(key).cloned();
    for token in earlier.iter().flat_map(|it| &it.tokens) {
        let key = acl_key(&token.purpose.tenancy(&host.partition), &token.accessor_id);
        acl::tokens::remove(tx, &key);
        // Delete the token's policy, which has the token's ID. Ignore a failure, because only a
        // gateway's token has a policy.
        let _ = acl::delete_policy(tx, &key);
    }
    if tx.store.nodes.get(key).zip(running.nodes.get(key)).is_some_and(|(a, b)| a.id != b.id) {
        catalog::remove_node(tx, &Scope::local(&host.partition), &host.node);
    }
    hosts::put_row(tx, key.clone(), host.clone());
    let mut result = Ok(());
    for token in &host.tokens {
        if let Some(token) = running.acl_token(token.secret_id.expose(), tx.now())
            && let Err(error) = copy_token(tx, running, &token)
        {
            result = Err(error);
        }
    }
    result
}

/// Copies a token, and those of its policies and roles that the archive lacks. Returns `false` if
/// the archive has the token.
fn copy_token(
    tx: &mut Transaction<'_>,
    running: &Store,
    token: &Token,
) -> Result<bool, ApplyError> {
    if tx.store.acl_token(token.secret_id.expose(), tx.now()).is_some() {
        return Ok(false);
    }
    let tenancy = token.tenancy();
    let mut token = token.clone();
    // Write to a copy, so that a rejected token leaves no rows behind.
    let mut store = tx.store.clone();
    let attempt = &mut Transaction::new(&mut store);
    copy_policies(attempt, running, &tenancy, &mut token.grants)?;
    // Drop the links to deleted roles, which a stored token still has.
    token.roles.retain(|it| running.acl_roles.get(&acl_key(&tenancy, &it.id)).is_some());
    for link in &token.roles {
        let key = acl_key(&tenancy, &link.id);
        if let Some(role) = running.acl_roles.get(&key)
            && attempt.store.acl_roles.get(&key).is_none()
        {
            let mut role = Role::clone(role);
            copy_policies(attempt, running, &tenancy, &mut role.grants)?;
            let name = acl_key(&tenancy, &role.name.to_lowercase());
            if attempt.store.acl_role_names.get(&name).is_some() {
                role.name = format!("{RENAMED_PREFIX}{}", role.id).into();
            }
            acl::put_role(attempt, &role, true)?;
        }
    }
    acl::tokens::put(attempt, &token, true)?;
    *tx.store = store;
    Ok(true)
}

/// Copies the linked policies that the archive lacks, and drops the links to deleted ones.
fn copy_policies(
    tx: &mut Transaction<'_>,
    running: &Store,
    tenancy: &Tenancy,
    grants: &mut Grants,
) -> Result<(), ApplyError> {
    grants.policies.retain(|it| running.acl_policies.get(&acl_key(tenancy, &it.id)).is_some());
    for link in &grants.policies {
        let key = acl_key(tenancy, &link.id);
        if let Some(policy) = running.acl_policies.get(&key)
            && tx.store.acl_policies.get(&key).is_none()
        {
            let mut policy = Policy::clone(policy);
            let name = acl_key(tenancy, &policy.name.to_lowercase());
            if tx.store.acl_policy_names.get(&name).is_some() {
                policy.name = format!("{RENAMED_PREFIX}{}", policy.id).into();
            }
            acl::put_policy(tx, &policy, true)?;
        }
    }
    Ok(())
}
