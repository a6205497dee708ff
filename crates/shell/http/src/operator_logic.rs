//! The parts of the ACL and operator endpoints that do not depend on HTTP. Servers also use them to
//! answer the same requests from Consul's client agents.

use std::time::Duration;

use model::{
    Caller, Tenancy,
    acl::{Access, Permission, Resource},
};
use server::{ClusterClient, RpcError};

pub use crate::{
    request::decode::acl::{
        TokenBody, WithTenancy, read_auth_method, read_binding_rule, read_policy, read_role,
        read_token,
    },
    routes::acl::{
        authorize::{PermissionCheck, check_permissions},
        tokens::check_token_filter,
    },
    shape::{
        autopilot::{Health, State},
        keyring::{Pool, PoolKeys},
        raft::RaftConfiguration,
        usage::Counts,
    },
};

/// Maximum time for which a stale read of the Raft configuration waits for the leader's view.
const LEADER_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the Raft configuration. A stale read needs no leader, but takes the log indexes from one
/// that responds promptly, because a follower knows only its own.
///
/// # Errors
/// Fails without `operator:read`, or without a leader unless the read is stale.
pub async fn read_raft_configuration(
    cluster: &ClusterClient,
    caller: &Caller,
    is_stale: bool,
) -> Result<RaftConfiguration, RpcError> {
    if !is_stale {
        return Ok(cluster.raft_configuration(caller).await?.into());
    }
    let permission = Permission::unnamed(Resource::Operator, Access::Read, &Tenancy::default());
    cluster.require(caller, &permission)?;
    let mut status = cluster.status().await?;
    if status.leader.is_some()
        && let Ok(Ok(led)) =
            tokio::time::timeout(LEADER_TIMEOUT, cluster.raft_configuration(caller)).await
    {
        for server in &mut status.servers {
            let known = led.servers.iter().find(|it| it.id == server.id);
            server.last_index = known.map_or(server.last_index, |it| it.last_index);
        }
    }
    Ok(status.into())
}
