//! The messages of a preview.

use mesh::DefaultPolicy;
use model::acl::Required;
use serde::{Deserialize, Serialize};
use state::{Command, Store};
use troubleshoot::preview::Preview;

use crate::{
    RpcError,
    operation::{ChangeIntention, Operation},
    peers::operations::DeletePeering,
};

/// Writes to try in order, on one copy of the store.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PreviewRequest {
    pub writes: Vec<PlannedWrite>,
    /// Policy for calls that match no intention, from the agent's configuration.
    pub default: DefaultPolicy,
}

impl PreviewRequest {
    pub const MAX_WRITES: usize = 1_000;
}

/// A write as its route would submit it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PlannedWrite {
    /// A command about a config entry, a v2 export, or a peer's terms or group.
    Command(Box<Command>),
    ChangeIntention(Box<ChangeIntention>),
    DeletePeering(DeletePeering),
}

impl PlannedWrite {
    pub(crate) fn required_permissions(&self, store: &Store) -> Required {
        match self {
            Self::Command(command) => command.required_permissions(store),
            Self::ChangeIntention(change) => change.required_permissions(store),
            Self::DeletePeering(deletion) => {
                Operation::from(deletion.clone()).required_permissions(store)
            }
        }
    }
}

impl From<Command> for PlannedWrite {
    fn from(command: Command) -> Self {
        Self::Command(Box::new(command))
    }
}

pub type PreviewResponse = Result<Preview, RejectedWrite>;

/// The first write that would fail.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RejectedWrite {
    /// Position in [`PreviewRequest::writes`].
    pub index: usize,
    /// [`RpcError::Conflict`] if its check-and-set fails.
    pub error: RpcError,
}
