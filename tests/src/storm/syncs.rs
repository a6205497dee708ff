//! Statistics of a peered run: the sync phase of each kill, and convergence results.

use std::time::Duration;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SyncStats {
    /// Kills of the exporter, the importer, and both at once.
    pub kills: [u32; 3],
    /// Kills while the importer had only part of the services.
    pub partial_import: u32,
    /// Kills after the first stream following a restart had delivered data but no freshness proof.
    pub resync: u32,
    /// Kills after one side had deleted the peering.
    pub deletions: u32,
    /// Convergence waits that succeeded.
    pub converged: u32,
    /// Convergence waits that timed out.
    pub diverged: u32,
    /// Duration of the slowest successful convergence wait.
    pub max_convergence_time: Duration,
}

impl SyncStats {
    /// Returns the number of kills during a full sync.
    pub fn kills_during_sync(&self) -> u32 {
        self.partial_import + self.resync
    }

    /// Returns each counter with its label.
    pub(super) fn labeled_counts(&self) -> [(&'static str, u64); 10] {
        let [exporter, importer, both] = self.kills.map(u64::from);
        [
            ("kills of the exporter", exporter),
            ("kills of the importer", importer),
            ("kills of both at once", both),
            ("kills during a full sync", self.kills_during_sync().into()),
            ("  with services partially imported", self.partial_import.into()),
            ("  on the first stream after a restart", self.resync.into()),
            ("kills after deleting the peering", self.deletions.into()),
            ("converged", self.converged.into()),
            ("failed to converge", self.diverged.into()),
            ("maximum convergence time (ms)", self.max_convergence_time.as_millis() as u64),
        ]
    }
}
