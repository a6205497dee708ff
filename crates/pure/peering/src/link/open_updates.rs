//! Buffers the deltas whose last part has not arrived. Nothing is imported before that part, so an
//! update that is interrupted leaves no trace.

use model::QualifiedName;

use crate::PeerList;
use crate::delta::MAX_OPEN_UPDATES;
use crate::import::PartialDelta;

/// Time without a new part after which an update is discarded, in milliseconds.
pub(super) const PART_TIMEOUT_MS: u64 = 300_000;

/// Updates in the order of their latest parts.
#[derive(Debug, Default)]
pub(super) struct OpenUpdates(Vec<OpenUpdate>);

#[derive(Debug)]
struct OpenUpdate {
    /// Lowercase name of the service.
    name: QualifiedName,
    delta: PartialDelta,
    /// Start of the wait for the next part. The first timer event after a part sets it.
    idle_since: Option<u64>,
}

impl OpenUpdates {
    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.iter().map(|update| update.delta.bytes).sum()
    }

    pub(super) fn insert(&mut self, name: QualifiedName, delta: PartialDelta) {
        // Allow twice the exporter's limit, because updates that it has abandoned stay here until
        // they time out.
        if self.0.len() >= 2 * MAX_OPEN_UPDATES {
            self.0.remove(0);
        }
        self.0.push(OpenUpdate { name, delta, idle_since: None });
    }

    pub(super) fn take(&mut self, name: &QualifiedName) -> Option<PartialDelta> {
        let position = self.0.iter().position(|update| update.name == *name)?;
        Some(self.0.remove(position).delta)
    }

    pub(super) fn retain_listed(&mut self, list: &PeerList) {
        self.0.retain(|update| list.retains(&update.name));
    }

    /// Discards an update that has timed out, and returns its name. The time counts only while the
    /// link reads frames.
    pub(super) fn take_expired(&mut self, is_reading: bool, now: u64) -> Option<QualifiedName> {
        for update in &mut self.0 {
            update.idle_since = is_reading.then_some(update.idle_since.unwrap_or(now));
        }
        let idle_since = self.0.first()?.idle_since?;
        (now.saturating_sub(idle_since) >= PART_TIMEOUT_MS).then(|| self.0.remove(0).name)
    }
}
