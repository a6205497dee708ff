//! Tells an agent whether every future leader will honour the fields that earlier releases ignore.

use std::time::Duration;

use model::{Str, peering::validate_group};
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
    pub(crate) async fn run(self, replica: &Replica) -> Result<(), RpcError> {
        require_version(replica, PEER_GROUPS_VERSION).await
    }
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
