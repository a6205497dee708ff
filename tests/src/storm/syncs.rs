//! Statistics of a peered crash test: kills by sync phase, and the number of times the servers
//! converged.

use std::time::Duration;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SyncStats {
    /// Number of kills of the exporter, the importer, and both servers, in that order.
    pub kills: [u32; 3],
    /// Number of kills that happened while the importer had only some of the services.
    pub partial_import: u32,
    /// Number of kills during a resync: after a restarted server had received data from its peer,
    /// but before it had verified that the data was current.
    pub resync: u32,
    /// Number of kills that happened after one server had deleted the peering.
    pub deletions: u32,
    /// Number of times the servers converged within the timeout.
    pub converged: u32,
    /// Number of times the servers failed to converge within the timeout.
    pub diverged: u32,
    /// Longest time that the servers took to converge.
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
