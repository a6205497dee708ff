//! Tells an agent whether every future leader will honour the fields that earlier releases ignore.

use std::{collections::BTreeMap, time::Duration};

use model::{
    Str,
    peering::{requested_group, validate_group},
};
use raft::rt;
use serde::{Deserialize, Serialize};
use state::{PEER_GROUPS_VERSION, TERMS_VERSION, TUNNELS_VERSION};

use crate::{RpcError, replica::Replica};

/// Time for a new cluster to agree on its apply version after the first election.
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(1);

/// A request that fails unless the cluster supports expiring tokens and one-way peerings.
///
/// Success holds for later requests too: the apply version never falls, and a server that is too
/// old for it cannot apply the log, and so never becomes a ready leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RequirePeeringUpgrade {
    pub partition: Str,
}

/// Like [`RequirePeeringUpgrade`], for peer groups.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RequirePeerGroups {
    pub partition: Str,
}

impl RequirePeerGroups {
    /// Adds the remedy to this request's error.
    #[must_use]
    pub fn explain(error: RpcError) -> RpcError {
        // A leader of 0.5.0 cannot decode the operation, which is an invalid request too.
        let RpcError::InvalidRequest(cause) = error else { return error };
        RpcError::InvalidRequest(format!(
            "peer groups need Proconsul 0.6.0 or later on all servers, without \
             raft_max_apply_version; finish the upgrade. Nothing was changed. Cause: {cause}"
        ))
    }

    pub(crate) async fn run(self, replica: &Replica) -> Result<(), RpcError> {
        require_version(replica, PEER_GROUPS_VERSION).await
    }
}

/// Takes the group of a request from its `Meta`, which an agent of an earlier release or of Consul
/// passes on as it is.
pub(crate) async fn resolve_group(
    replica: &Replica,
    group: &mut Option<Str>,
    meta: &BTreeMap<Str, Str>,
) -> Result<(), RpcError> {
    let requested = requested_group(group.clone(), meta)
        .map_err(|error| RpcError::InvalidRequest(error.to_string()))?;
    if requested != *group {
        // That agent has not checked this, and the log would reject the command only after the
        // peer's token is used.
        require_version(replica, PEER_GROUPS_VERSION).await.map_err(RequirePeerGroups::explain)?;
        *group = requested;
    }
    Ok(())
}

pub(super) fn check_group(group: Option<&str>) -> Result<(), RpcError> {
    group.map_or(Ok(()), validate_group).map_err(|it| RpcError::InvalidRequest(it.to_string()))
}

pub(crate) async fn require_peering_upgrade(replica: &Replica) -> Result<(), RpcError> {
    require_version(replica, TERMS_VERSION.max(TUNNELS_VERSION)).await
}

async fn require_version(replica: &Replica, required: u32) -> Result<(), RpcError> {
    let agreed = replica.wait_for_apply_version(required);
    drop(rt::timeout_at(rt::now() + AGREEMENT_TIMEOUT, agreed).await);
    let version = replica.store().apply_version();
    if version >= required {
        return Ok(());
    }
    Err(RpcError::InvalidRequest(format!("the cluster's apply version is {version}")))
}
