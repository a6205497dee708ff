//! `consul keyring -install`, `-use` and `-remove` on the stored keyring.

use std::time::Duration;

use model::{
    GossipKey, Str,
    keyring::{MAX_KEYS, list_members},
};
use raft::rt;
use serde::{Deserialize, Serialize};
use state::gossip_keyring;

use super::{
    commit,
    survey::{POLL_INTERVAL, Survey},
};
use crate::{RpcError, error::invalid_request, replica::Replica};

/// Maximum wait for the members to confirm the keys.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// An operator's change to the keys of all members. Repeating it has no further effect.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ChangeKeyring {
    Install(GossipKey),
    Use(GossipKey),
    Remove(GossipKey),
}

/// The members' response to a stored change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeyringChanged {
    /// Number of living members.
    pub members: usize,
    /// Living members that have not confirmed the change.
    pub unconfirmed: Vec<Str>,
}

impl ChangeKeyring {
    pub(crate) async fn run(self, replica: &Replica) -> Result<KeyringChanged, RpcError> {
        replica.wait_ready().await?;
        let stored = gossip_keyring::stored(&replica.store());
        if !stored.is_managed() || stored.is_rotating() {
            return Err(changed_meanwhile());
        }
        let (Self::Install(key) | Self::Use(key) | Self::Remove(key)) = &self;
        let key = GossipKey::from_bytes(key.expose_bytes().to_vec()).map_err(invalid_request)?;
        let mut keys = stored.keys.clone();
        match self {
            Self::Install(_) => keys.install(key),
            Self::Use(_) => keys.set_primary(&key).map_err(invalid_request)?,
            Self::Remove(_) => keys.remove(&key).map_err(invalid_request)?,
        }
        if keys.keys().len() > MAX_KEYS {
            let text = format!("the keyring holds {MAX_KEYS} keys; remove one first");
            return Err(invalid_request(text));
        }
        // A member without the new primary key could no longer read the others' messages.
        if keys.keys().first() != stored.keys.keys().first() {
            let unconfirmed = wait_for_members(replica).await.unconfirmed;
            if !unconfirmed.is_empty() {
                return Err(RpcError::Conflict(format!(
                    "the primary key was not changed, because {} may lack the key; retry, or run \
                     `consul doctor`",
                    list_members(&unconfirmed)
                )));
            }
        }
        if keys != stored.keys && !commit(replica, stored.with_keys(keys)).await? {
            return Err(changed_meanwhile());
        }
        Ok(wait_for_members(replica).await)
    }
}

fn changed_meanwhile() -> RpcError {
    RpcError::Conflict("the servers are changing the gossip keys; retry in a minute".to_owned())
}

async fn wait_for_members(replica: &Replica) -> KeyringChanged {
    let deadline = rt::now() + CONFIRM_TIMEOUT;
    loop {
        let survey = Survey::take(replica).await;
        let unconfirmed = survey.unconfirmed();
        if unconfirmed.is_empty() || rt::now() >= deadline {
            return KeyringChanged { members: survey.living().count(), unconfirmed };
        }
        rt::sleep(POLL_INTERVAL).await;
    }
}
