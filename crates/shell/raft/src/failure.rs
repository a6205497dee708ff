//! Whether writing works. If the disk is full or fails, writes are refused until it works again.
//! Any other failure is for good, and every refusal repeats its reason.

use std::{io, sync::Arc};

use crate::rt::channel::watch;

/// Whether this server can write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Health {
    /// Writes are accepted.
    #[default]
    Well,
    /// The disk refuses writes and is tried again and again. Until it works, writes are refused,
    /// while reads go on.
    Hindered {
        /// What is wrong and how to mend it.
        reason: Arc<str>,
    },
    /// Writes are refused until the agent is started anew, while reads go on.
    Failed {
        /// What is wrong and how to mend it.
        reason: Arc<str>,
    },
}

impl Health {
    /// Why writes are refused, if they are.
    pub fn refusal(&self) -> Option<&Arc<str>> {
        match self {
            Self::Well => None,
            Self::Hindered { reason } | Self::Failed { reason } => Some(reason),
        }
    }
}

/// Holds the health. Once it is [`Health::Failed`], it stays so. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Failure(Arc<watch::Sender<Health>>);

impl Default for Failure {
    fn default() -> Self {
        Self(Arc::new(watch::channel(Health::Well).0))
    }
}

impl Failure {
    /// Marks writing as failed for good, and logs the reason. Later reasons are ignored.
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

    /// Marks writing as failed for good because of this error, and returns the error.
    pub(crate) fn keep(&self, error: io::Error) -> io::Error {
        self.set(&error.to_string());
        error
    }

    /// Marks writing as refused by the disk for now.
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

    /// Marks writing as possible again.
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

    /// The reason if writing has failed for good.
    pub(crate) fn get(&self) -> Option<Arc<str>> {
        match &*self.0.borrow() {
            Health::Failed { reason } => Some(reason.clone()),
            Health::Well | Health::Hindered { .. } => None,
        }
    }

    /// The reason if writes are refused, for now or for good.
    pub(crate) fn refusal(&self) -> Option<Arc<str>> {
        self.0.borrow().refusal().cloned()
    }

    /// Waits until writes are refused, and returns the reason.
    pub(crate) async fn refuses(&self) -> Arc<str> {
        let mut health = self.subscribe();
        loop {
            if let Some(reason) = health.borrow_and_update().refusal() {
                return reason.clone();
            }
            // An error would mean that the sender is gone, but `self` holds it.
            let _ = health.changed().await;
        }
    }

    /// Waits until writes are accepted, or have failed for good.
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
    fn a_hindrance_passes_and_a_failure_stays() {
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
