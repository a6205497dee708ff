//! The rules by which a server that has staged the export of a rollback installs or discards it.

use model::standby::{ServerPhase, ServerReport};

/// Returns the server that a rollback restarts last, and that serves Consul's agents meanwhile.
/// If two operators have begun the rollback, all servers and commands choose the same one.
pub fn last_server(reports: &[ServerReport]) -> Option<&ServerReport> {
    reports.iter().filter(|report| report.began_rollback).min_by_key(|report| report.address)
}

#[derive(Clone, Copy, Debug)]
pub struct StagedExport<'a> {
    /// ID of the rollback.
    pub id: &'a str,
    /// The store's index at the freeze.
    pub index: u64,
    /// Number of servers that take part.
    pub servers: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SealStep {
    /// Delete the export, because the rollback was cancelled.
    Discard,
    /// Commit the seal, after which the rollback cannot be cancelled.
    Seal,
    /// Stop Raft and replace its log with the export.
    Install,
}

impl StagedExport<'_> {
    /// Returns the next step according to the local store, or `None` to wait. `is_sealed` is `None`
    /// unless this rollback has frozen the store.
    pub fn step_from_log(&self, is_sealed: Option<bool>, applied: u64) -> Option<SealStep> {
        match is_sealed {
            Some(is_sealed) => is_sealed.then_some(SealStep::Install),
            // An unfrozen store means that the rollback was cancelled only if the store is past the
            // freeze's index. After a restart, it may still be replaying earlier entries.
            None => (applied > self.index).then_some(SealStep::Discard),
        }
    }

    /// Returns the next step according to the reports of the servers that take part, or `None` to
    /// wait.
    ///
    /// The local log is not enough: the seal may never arrive through it, because the servers that
    /// apply the seal stop Raft.
    pub fn step_from_reports<'r>(
        &self,
        reports: impl IntoIterator<Item = &'r ServerReport>,
        is_leader: bool,
    ) -> Option<SealStep> {
        let ready = reports.into_iter().filter(|it| it.export.as_deref() == Some(self.id));
        let phases: Vec<_> = ready.map(|report| report.phase).collect();
        if phases.contains(&ServerPhase::Exported) {
            return Some(SealStep::Install);
        }
        (is_leader && phases.len() == self.servers).then_some(SealStep::Seal)
    }
}
