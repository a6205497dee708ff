//! Warns about the mesh gateways that are not used because they were registered without
//! `mesh:write`. If this leader does not require that permission, it marks them as verified
//! instead.

use raft::rt;
use state::{Command, GatewayId, TableId, gateway_verification::unverified_gateways};
use throttle::KeyedLogThrottle;

use crate::{replica::Replica, tasks::Term};

pub(super) async fn watch_unverified_gateways(replica: &Replica, term: &Term) {
    let mut changes = replica.consensus().watch_tables(&[TableId::UnverifiedGateways]);
    let acl = &replica.options().acl;
    let log = KeyedLogThrottle::default();
    loop {
        let mut has_failed = false;
        let gateways = unverified_gateways(&replica.store());
        for gateway in gateways {
            if acl.enabled && acl.enforces_gateway_permission {
                warn(&log, &gateway);
            } else if let Err(error) = replica.command(Command::GatewayVerify(gateway)).await {
                tracing::warn!(%error, "failed to verify a mesh gateway; retrying");
                has_failed = true;
                break;
            }
        }
        if !term.next_change(&mut changes, has_failed).await {
            return;
        }
    }
}

fn warn(log: &KeyedLogThrottle, GatewayId { tenancy, node, id, .. }: &GatewayId) {
    let gateway = format!("{id:?} on node {node:?} in partition {}", tenancy.partition);
    if log.is_due(&gateway, rt::now()) {
        tracing::warn!(
            "mesh gateway {gateway} is not used yet, because it was registered without mesh:write; start its proxy with a token that has mesh:write, or set acl.enforce_mesh_gateway_permission = false on the servers"
        );
    }
}
