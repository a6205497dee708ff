//! The stored record of a migration from or to Consul.

use model::{Str, standby::Rollback};
use serde::{Deserialize, Serialize};

/// The state of a migration. It describes the running cluster, so a restore keeps it and ignores
/// the one in the archive.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct MigrationState {
    pub(crate) former_servers: Vec<Str>,
    pub(crate) frozen: Option<Frozen>,
}

/// The freeze of a rollback to Consul, during which every command except `Freeze` is rejected.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Frozen {
    pub rollback: Rollback,
    pub(crate) index: u64,
    pub(crate) now: u64,
    /// Set once every server has stored its export. The freeze is then permanent.
    pub is_sealed: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum FreezeStep {
    Begin(Rollback),
    /// Makes the freeze of the rollback with this ID permanent.
    Seal(Str),
    Cancel,
}
