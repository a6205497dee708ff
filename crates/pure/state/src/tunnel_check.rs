//! The critical check with which a site's instances are read while it has no tunnel.
//!
//! The check is never stored, because the stored rows must match the digests of the site's exports.

use std::sync::Arc;

use model::{
    CheckServiceNode, HealthCheck, Node,
    peering::{TUNNEL_CHECK_ID, TunnelProblem},
};

use crate::{Key, Reader};

/// Returns the Raft index since which a site has had no tunnel. `key` is any key of the catalog.
pub(crate) fn missing_since(reader: &Reader<'_>, key: &Key) -> Option<u64> {
    if key.has_empty_second_part() {
        return None;
    }
    let peer = key.head(2)?;
    let table = &reader.store.peer_tunnels;
    reader.get(table, &peer).filter(|holders| holders.is_empty())?;
    table.rows.get(&peer).map(|row| row.index)
}

/// Returns the check of `node`, if `key` belongs to a site without a tunnel.
pub(crate) fn of_node(reader: &Reader<'_>, key: &Key, node: &Node) -> Option<Arc<HealthCheck>> {
    let index = missing_since(reader, key)?;
    Some(Arc::new(HealthCheck {
        name: "Peer Tunnel".into(),
        output: TunnelProblem::NoTunnel.to_string().into(),
        peer_name: node.peer_name.clone(),
        partition: node.partition.clone(),
        create_index: index,
        modify_index: index,
        ..HealthCheck::new(node.node.clone(), TUNNEL_CHECK_ID.into())
    }))
}

/// Returns the instance with this key in `services`, as queries show it.
pub(crate) fn checked_instance(reader: &Reader<'_>, key: &Key) -> Option<CheckServiceNode> {
    let mut instance = reader.instance(key)?;
    if let Some(check) = of_node(reader, key, &instance.node) {
        let position = instance.checks.partition_point(|it| it.check_id <= check.check_id);
        instance.checks.insert(position, check);
    }
    Some(instance)
}
