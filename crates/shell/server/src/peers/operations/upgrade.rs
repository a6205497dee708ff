//! Tells an agent whether every future leader will honour the fields that 0.4.0 ignores.

use std::time::Duration;

use model::Str;
use raft::rt;
use serde::{Deserialize, Serialize};
use state::{TERMS_VERSION, TUNNELS_VERSION};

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

pub(crate) async fn require_peering_upgrade(replica: &Replica) -> Result<(), RpcError> {
    let required = TERMS_VERSION.max(TUNNELS_VERSION);
    let agreed = replica.wait_for_apply_version(required);
    drop(rt::timeout_at(rt::now() + AGREEMENT_TIMEOUT, agreed).await);
    let version = replica.store().apply_version();
    if version >= required {
        return Ok(());
    }
    Err(RpcError::InvalidRequest(format!("the cluster's apply version is {version}")))
}
