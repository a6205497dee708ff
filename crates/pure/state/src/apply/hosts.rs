//! Assigns host IDs, and records the services for which a host may have certificates.

use std::sync::Arc;

use model::{
    NodeName, NodeService, Scope, Str, Tenancy,
    acl::Token,
    catalog::SERF_HEALTH,
    join::{CertifiedServices, HostId, JoinedHost, RemovalChange, TokenPurpose},
    tenancy::DEFAULT,
};

use super::{leaf_horizon, transaction::Transaction};
use crate::{
    Command, Key, Reply, Store,
    apply_version::REMOVALS_VERSION,
    keys::{acl_key, check_key, node_key, scope_prefix},
    table::Row,
};

/// Maximum number of services that a host's record names. Beyond it, the record covers all.
const MAX_CERTIFIED_SERVICES: usize = 256;
const MAX_STRAYS: usize = 100;

/// Finds a host in any partition.
pub fn by_id(store: &Store, id: HostId) -> Option<&JoinedHost> {
    let (_, key) = store.host_keys.range((id, Key::of(&[]))..).next()?;
    store.joined_hosts.get(key).map(|host| &**host).filter(|host| host.id == Some(id))
}

/// Writes a row of `joined_hosts` as it is, and updates `host_keys` to match.
pub(super) fn put_row(tx: &mut Transaction<'_>, key: Key, host: JoinedHost) {
    unindex(tx.store, &key);
    if let Some(id) = host.id {
        tx.store.host_keys.insert((id, key.clone()));
    }
    tx.put(|store| &mut store.joined_hosts, key, host);
}

/// Removes a row from `joined_hosts`, and updates `host_keys` to match.
pub(super) fn remove_row(tx: &mut Transaction<'_>, key: &Key) -> Option<Arc<JoinedHost>> {
    unindex(tx.store, key);
    tx.remove(|store| &mut store.joined_hosts, key)
}

fn unindex(store: &mut Store, key: &Key) {
    if let Some(id) = store.joined_hosts.get(key).and_then(|host| host.id) {
        store.host_keys.remove(&(id, key.clone()));
    }
}

/// Returns the command that must succeed before the host `id` gets a certificate for `service`, if
/// a removal would not deny that certificate yet. `None` for `service` stands for a mesh gateway.
///
/// A host's ACL token can come to permit other services through an update, the defaults of its
/// namespace or the default policy.
pub fn certify(store: &Store, id: HostId, service: Option<(&Tenancy, &str)>) -> Option<Command> {
    let is_covered = by_id(store, id).is_some_and(|host| {
        service.map_or(host.services.any, |(tenancy, name)| {
            host.services.covers(&tenancy.namespace, name)
                && (host.services.any || tenancy.partition == host.partition)
        })
    });
    (!is_covered).then_some(Command::Removal(RemovalChange::CertifyAny(id)))
}

/// Lists, as `NODE/ID`, instances of a host's services on other nodes that have no
/// agent. Nothing else would deregister those if the host's tokens registered them.
pub fn strays(store: &Store, partition: &str, node: &str, is_confined: bool) -> Vec<Str> {
    let scope = Scope::local(partition);
    let key = node_key(&scope, node);
    // A host from before the upgrade has had tokens that were not confined to its node.
    let host = store.joined_hosts.get(&key);
    let host = host.filter(|it| !is_confined || it.id.is_none() || it.unmarked_until.is_some());
    // Include the records, because a removal deletes the host but not these instances.
    let records = store.removals.range(&key).map(|(_, row)| &row.value);
    let records = records.filter(|it| !is_confined || it.unmarked_until.is_some());
    let mut services: Vec<&CertifiedServices> = records.map(|it| &it.services).collect();
    services.extend(host.map(|it| &it.services));
    if services.is_empty() {
        return Vec::new();
    }
    let is_own = |service: &NodeService| {
        let name = service.service.strip_suffix("-sidecar-proxy").unwrap_or(&service.service);
        services.iter().any(|own| own.iter().any(|it| it == (&*service.namespace, name)))
    };
    let own_node = NodeName::of(node);
    let describe = |(key, row): (&Key, &Row<NodeService>)| {
        let [_, _, node, ..] = key.parts_exact::<5>().filter(|_| is_own(&row.value))?;
        let serf_health = check_key(&scope, &node, DEFAULT, SERF_HEALTH);
        let is_managed = store.checks.get(&serf_health).is_some() || own_node.matches(&node);
        (!is_managed).then(|| Str::from(format!("{node}/{}", row.value.id)))
    };
    let prefix = scope_prefix(&scope);
    store.services.range(&prefix).filter_map(describe).take(MAX_STRAYS).collect()
}

/// Returns `true` if `host` has had a token for `service`, or if its record is too full to tell.
pub(super) fn may_have_had(host: &JoinedHost, service: &Str) -> bool {
    host.services.names.contains(service) || host.services.names.len() >= MAX_CERTIFIED_SERVICES
}

/// Records a further join token that `host` has used, so that its removal can report that token.
pub(super) fn record_join_token(store: &Store, host: &mut JoinedHost, token_id: &Str) {
    // Drop the IDs of deleted join tokens, which bounds the list.
    let is_stored = |id: &Str| store.join_tokens.get(&Key::of(&[id])).is_some();
    host.service_join_tokens.retain(|id| id != token_id && is_stored(id));
    host.service_join_tokens.push(token_id.clone());
}

pub(super) fn certify_any(tx: &mut Transaction<'_>, id: HostId) -> Reply {
    let Some(mut host) = by_id(tx.store, id).cloned() else { return Reply::Bool(false) };
    host.services.any = true;
    let key = node_key(&Scope::local(&host.partition), &host.node);
    put_row(tx, key, host);
    Reply::Bool(true)
}

/// Gives every host that lacks one an ID, after an upgrade or the restore of an older snapshot.
pub(super) fn assign_ids(tx: &mut Transaction<'_>) {
    let hosts = tx.store.joined_hosts.clone();
    let unmarked_until = Some(leaf_horizon::at(tx.store, tx.now()));
    for (key, row) in hosts.rows.iter().filter(|(_, row)| row.value.id.is_none()) {
        put(tx, key.clone(), JoinedHost { unmarked_until, ..JoinedHost::clone(&row.value) });
    }
}

/// Writes a host. Once the apply version allows, it also assigns the host's ID, and marks the
/// host's ACL tokens with it.
pub(super) fn put(tx: &mut Transaction<'_>, key: Key, mut host: JoinedHost) {
    if tx.store.apply_version >= REMOVALS_VERSION {
        host.id = id_of(&host);
        for token in &host.tokens {
            add_purpose(&mut host.services, &token.purpose);
            let key = acl_key(&token.purpose.tenancy(&host.partition), &token.accessor_id);
            let stored = tx.store.acl_tokens.get(&key);
            let stored = stored.filter(|it| it.secret_id == token.secret_id && it.host != host.id);
            if let Some(marked) = stored.map(|it| Token { host: host.id, ..Token::clone(it) }) {
                tx.put_row(|store| &mut store.acl_tokens, key, marked);
            }
        }
    }
    put_row(tx, key, host);
}

/// Returns the ID that a host has or will get. It derives from a random accessor ID, so a snapshot
/// from before the upgrade yields the same one.
pub(super) fn id_of(host: &JoinedHost) -> Option<HostId> {
    host.id.or_else(|| host.tokens.first().map(|token| HostId::derive(&token.accessor_id)))
}

fn add_purpose(services: &mut CertifiedServices, purpose: &TokenPurpose) {
    match purpose {
        TokenPurpose::Agent | TokenPurpose::Dns => {}
        TokenPurpose::Service(name) if services.names.contains(name) => {}
        TokenPurpose::Service(name) if services.names.len() < MAX_CERTIFIED_SERVICES => {
            services.names.insert(name.clone());
        }
        TokenPurpose::Service(_) | TokenPurpose::Gateway => services.any = true,
    }
}

/// Returns `true` if any partition has a host from `cluster init` or `cluster join`.
pub fn has_joined_hosts(store: &Store) -> bool {
    store.joined_hosts.rows.values().next().is_some()
}

#[test]
fn lookup_by_id_follows_replacements_removals_and_snapshots() {
    let key = |node: &str| node_key(&Scope::default(), node);
    let mut store = Store::default();
    let tx = &mut Transaction::new(&mut store);
    for (node, id) in [("a", 1), ("b", 2), ("c", 3), ("a", 4)] {
        let host = JoinedHost {
            node: node.into(),
            partition: DEFAULT.into(),
            claim: None,
            tokens: Vec::new(),
            id: Some(HostId(id)),
            services: CertifiedServices::default(),
            node_id: "".into(),
            address: "".into(),
            first_join_token: "".into(),
            service_join_tokens: Vec::new(),
            unmarked_until: None,
        };
        put_row(tx, key(node), host);
    }
    remove_row(tx, &key("b"));
    let found = [1, 2, 3, 4].map(|id| by_id(&store, HostId(id)).map(|host| host.node.as_str()));
    assert_eq!(found, [None, None, Some("c"), Some("a")]);
    let loaded = Store::read_snapshot(&store.write_snapshot().unwrap()).unwrap();
    assert_eq!(loaded.host_keys, store.host_keys);
}
