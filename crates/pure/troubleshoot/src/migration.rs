//! Decides whether the servers of a Consul cluster can be replaced.
//!
//! A broken finding blocks the migration. The stored data is checked by restoring a snapshot, as
//! the migration does, and then exporting the restored store, as a rollback does.

mod agents;
mod data;
mod facts;
mod mesh_rules;
mod settings;
#[cfg(test)]
mod tests;
mod vault;

use serde::Serialize;

pub use facts::{ConsulMember, ConsulServer, Facts, RuntimeSettings};
pub use vault::VaultTrial;

use crate::report::{Finding, Status};

/// Time until Consul's leader steps down without a quorum, in seconds.
const STEP_DOWN_SECS: u64 = 3;
/// Rate at which a snapshot is saved and imported, in bytes of `state.bin`.
const COPY_BYTES_PER_SEC: u64 = 12_000_000;

/// The result of `consul migrate check`.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Readiness {
    pub status: Status,
    /// Findings, the most severe first.
    pub findings: Vec<Finding>,
    pub servers: usize,
    pub state_bytes: u64,
    /// Expected pause of writes, excluding the time that a server takes to restart.
    pub estimated_pause_seconds: u64,
}

impl Readiness {
    pub fn evaluate(facts: &Facts) -> Self {
        let pause = STEP_DOWN_SECS + facts.state_bytes.div_ceil(COPY_BYTES_PER_SEC);
        let mut findings = agents::findings(facts);
        findings.extend(settings::findings(facts));
        findings.extend(data::findings(facts, pause));
        findings.extend(mesh_rules::findings(facts));
        findings.extend(agents::old_envoys(facts));
        findings.extend(vault::findings(&facts.vault));
        findings.sort_by_key(|finding| std::cmp::Reverse(finding.status.severity()));
        Self {
            status: Status::of(&findings),
            findings,
            servers: facts.servers.len(),
            state_bytes: facts.state_bytes,
            estimated_pause_seconds: pause,
        }
    }

    pub fn has_blockers(&self) -> bool {
        self.status == Status::Broken
    }
}
