//! The rows of the registry that have changed since the last sync began.

use std::{collections::BTreeMap, sync::Arc};

use model::{HealthCheck, NodeService, agent::ScopedId};

/// Maximum number of recorded rows, which bounds the record while no sync can run.
const MAX_ROWS: usize = 4_096;

/// The IDs of the changed services and checks. Each maps to the row that it had when the last sync
/// began, if any, because planning a removal needs the removed row.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) services: BTreeMap<ScopedId, Option<Arc<NodeService>>>,
    pub(crate) checks: BTreeMap<ScopedId, Option<Arc<HealthCheck>>>,
    /// `true` if writing the recorded rows may not suffice, so that all rows must be compared.
    pub(crate) needs_comparison: bool,
}

impl Changes {
    pub(crate) fn record_service(&mut self, id: &ScopedId, before: Option<&Arc<NodeService>>) {
        self.needs_comparison |= self.is_full();
        if !self.needs_comparison {
            self.services.entry(id.clone()).or_insert_with(|| before.cloned());
        }
    }

    pub(crate) fn record_check(&mut self, id: &ScopedId, before: Option<&Arc<HealthCheck>>) {
        self.needs_comparison |= self.is_full();
        if !self.needs_comparison {
            self.checks.entry(id.clone()).or_insert_with(|| before.cloned());
        }
    }

    fn is_full(&self) -> bool {
        self.services.len() + self.checks.len() >= MAX_ROWS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overflow_requires_a_comparison() {
        let mut changes = Changes::default();
        for number in 0..=MAX_ROWS {
            assert!(!changes.needs_comparison);
            changes.record_check(&ScopedId::in_default_namespace(&number.to_string()), None);
        }
        assert!(changes.needs_comparison);
        assert_eq!(changes.checks.len(), MAX_ROWS);
    }
}
