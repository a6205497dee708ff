//! Write availability. While the disk is full or failing, writes are rejected until it recovers.
//! Any other failure is permanent, and its reason is returned with every rejected write.

use std::{io, sync::Arc};

use crate::rt::channel::watch;

/// Write availability of this server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Health {
    #[default]
    Well,
    /// Disk writes are failing and being retried. New writes are rejected meanwhile; reads still
    /// work.
    Hindered {
        reason: Arc<str>,
    },
    /// Writes are rejected until the agent restarts; reads still work.
    Failed {
        reason: Arc<str>,
    },
}

impl Health {
    /// Returns the reason why writes are rejected, if they are.
    pub fn refusal(&self) -> Option<&Arc<str>> {
        match self {
            Self::Well => None,
            Self::Hindered { reason } | Self::Failed { reason } => Some(reason),
        }
    }
}

/// Shared handle to the current [`Health`]. [`Health::Failed`] is terminal.
#[derive(Clone, Debug)]
pub(crate) struct Failure(Arc<watch::Sender<Health>>);

impl Default for Failure {
    fn default() -> Self {
        Self(Arc::new(watch::channel(Health::Well).0))
    }
}

impl Failure {
    /// Records and logs a permanent failure. Only the first reason is retained.
    pub(crate) fn set(&self, reason: &str) {
        self.0.send_if_modified(|health| {
            let is_first = !matches!(health, Health::Failed { .. });
            if is_first {
                tracing::error!(reason, "consensus has failed; writes are refused from now on");
                *health = Health::Failed { reason: reason.into() };
            }
            is_first
        });
    }

    /// Records `error` as a permanent failure and returns it.
    pub(crate) fn keep(&self, error: io::Error) -> io::Error {
        self.set(&error.to_string());
        error
    }

    /// Records a temporary disk failure.
    pub(crate) fn hinder(&self, reason: &str) {
        self.0.send_if_modified(|health| {
            let is_new = match health {
                Health::Well => true,
                Health::Hindered { reason: known } => **known != *reason,
                Health::Failed { .. } => false,
            };
            if is_new {
                tracing::error!(reason, "writes are refused until the disk works again");
                *health = Health::Hindered { reason: reason.into() };
            }
            is_new
        });
    }

    /// Clears a temporary disk failure.
    pub(crate) fn mend(&self) {
        self.0.send_if_modified(|health| {
            let was_hindered = matches!(health, Health::Hindered { .. });
            if was_hindered {
                tracing::info!("the disk works again; writes are accepted");
                *health = Health::Well;
            }
            was_hindered
        });
    }

    /// Returns the reason for a permanent failure, if any.
    pub(crate) fn get(&self) -> Option<Arc<str>> {
        match &*self.0.borrow() {
            Health::Failed { reason } => Some(reason.clone()),
            Health::Well | Health::Hindered { .. } => None,
        }
    }

    /// Returns the reason for a temporary or permanent failure, if any.
    pub(crate) fn refusal(&self) -> Option<Arc<str>> {
        self.0.borrow().refusal().cloned()
    }

    /// Waits until writes are rejected and returns the reason.
    pub(crate) async fn refuses(&self) -> Arc<str> {
        let mut health = self.subscribe();
        loop {
            if let Some(reason) = health.borrow_and_update().refusal() {
                return reason.clone();
            }
            // Cannot fail: `self` holds the sender.
            let _ = health.changed().await;
        }
    }

    /// Waits until writes are accepted or have failed permanently.
    pub(crate) async fn settled(&self) {
        let mut health = self.subscribe();
        let _ = health.wait_for(|health| !matches!(health, Health::Hindered { .. })).await;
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
        let failure = Failure::default();
        failure.hinder("full");
        assert_eq!((failure.refusal().as_deref(), failure.get()), (Some("full"), None));
        failure.mend();
        assert_eq!(failure.refusal(), None);
        failure.set("damaged");
        failure.hinder("full");
        failure.mend();
        failure.set("later");
        assert_eq!(failure.get().as_deref(), Some("damaged"));
        assert_eq!(failure.refusal().as_deref(), Some("damaged"));
    }
}
