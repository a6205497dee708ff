//! Tracks whether this server can accept writes. While the disk is full or failing, writes are
//! rejected until the disk recovers. Any other failure is permanent. Every rejected write reports
//! the reason for the failure.

use std::{io, sync::Arc};

use crate::rt::channel::watch;

/// Write availability of this server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Health {
    #[default]
    Healthy,
    /// Disk writes are failing and being retried. New writes are rejected meanwhile; reads still
    /// work.
    Degraded { reason: Arc<str> },
    /// Writes are rejected until the agent restarts; reads still work.
    Failed { reason: Arc<str> },
}

impl Health {
    /// Returns the reason why writes are rejected, or `None` if writes are accepted.
    pub fn rejection_reason(&self) -> Option<&Arc<str>> {
        match self {
            Self::Healthy => None,
            Self::Degraded { reason } | Self::Failed { reason } => Some(reason),
        }
    }
}

/// Shared handle to the current [`Health`]. [`Health::Failed`] is terminal.
#[derive(Clone, Debug)]
pub(crate) struct HealthTracker(Arc<watch::Sender<Health>>);

impl Default for HealthTracker {
    fn default() -> Self {
        Self(Arc::new(watch::channel(Health::Healthy).0))
    }
}

impl HealthTracker {
    /// Records and logs a permanent failure. Only the first reason is retained.
    pub(crate) fn set_failed(&self, reason: &str) {
        self.0.send_if_modified(|health| {
            let is_first = !matches!(health, Health::Failed { .. });
            if is_first {
                failures::notice!(
                    error,
                    reason,
                    "Raft failed; writes are disabled until the agent restarts"
                );
                *health = Health::Failed { reason: reason.into() };
            }
            is_first
        });
    }

    /// Records `error` as a permanent failure and returns it.
    pub(crate) fn record_fatal(&self, error: io::Error) -> io::Error {
        self.set_failed(&error.to_string());
        error
    }

    /// Records a temporary disk failure.
    pub(crate) fn set_degraded(&self, reason: &str) {
        self.0.send_if_modified(|health| {
            let is_new = match health {
                Health::Healthy => true,
                Health::Degraded { reason: current } => **current != *reason,
                Health::Failed { .. } => false,
            };
            if is_new {
                failures::notice!(error, reason, "writes are disabled until the disk recovers");
                *health = Health::Degraded { reason: reason.into() };
            }
            is_new
        });
    }

    /// Clears a temporary disk failure.
    pub(crate) fn clear_degraded(&self) {
        self.0.send_if_modified(|health| {
            let was_degraded = matches!(health, Health::Degraded { .. });
            if was_degraded {
                tracing::info!("the disk has recovered; writes are enabled");
                *health = Health::Healthy;
            }
            was_degraded
        });
    }

    /// Returns the reason for a permanent failure, if any.
    pub(crate) fn fatal_reason(&self) -> Option<Arc<str>> {
        match &*self.0.borrow() {
            Health::Failed { reason } => Some(reason.clone()),
            Health::Healthy | Health::Degraded { .. } => None,
        }
    }

    /// Returns the reason for a temporary or permanent failure, if any.
    pub(crate) fn rejection_reason(&self) -> Option<Arc<str>> {
        self.0.borrow().rejection_reason().cloned()
    }

    /// Waits until writes are rejected and returns the reason.
    pub(crate) async fn wait_for_rejection(&self) -> Arc<str> {
        let mut health = self.subscribe();
        loop {
            if let Some(reason) = health.borrow_and_update().rejection_reason() {
                return reason.clone();
            }
            // Cannot fail: `self` holds the sender.
            let _ = health.changed().await;
        }
    }

    /// Waits until writes are accepted or have failed permanently.
    pub(crate) async fn wait_while_degraded(&self) {
        let mut health = self.subscribe();
        let _ = health.wait_for(|health| !matches!(health, Health::Degraded { .. })).await;
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Health> {
        self.0.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn degraded_state_recovers_but_failure_is_permanent() {
        let failure = HealthTracker::default();
        failure.set_degraded("full");
        assert_eq!(
            (failure.rejection_reason().as_deref(), failure.fatal_reason()),
            (Some("full"), None)
        );
        failure.clear_degraded();
        assert_eq!(failure.rejection_reason(), None);
        failure.set_failed("damaged");
        failure.set_degraded("full");
        failure.clear_degraded();
        failure.set_failed("later");
        assert_eq!(failure.fatal_reason().as_deref(), Some("damaged"));
        assert_eq!(failure.rejection_reason().as_deref(), Some("damaged"));
    }
}
