//! Background work of the registry: catalog sync, TTL expiry and reaping of critical services.

use std::{sync::Arc, time::Duration};

use model::agent::ScopedId;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::{
    Catalog, Local, LocalError, central::watch_central_config, deletion, registry_files::Change,
    shared::Disk, sync::keep_in_sync,
};

/// Interval between scans for services that have been critical for too long.
const REAP_INTERVAL: Duration = Duration::from_secs(30);

impl Local {
    /// Runs the background work until `stop` is cancelled, then joins all check runners.
    /// Definitions from configuration files must already be registered.
    pub async fn run<C: Catalog>(&self, catalog: Arc<C>, stop: CancellationToken) {
        if let Err(error) = self.delete_orphaned_checks().await {
            tracing::warn!(%error, "failed to delete orphaned checks; they will be loaded again at the next start");
        }
        tokio::select! {
            () = stop.cancelled() => {}
            () = keep_in_sync(self, &*catalog) => {}
            () = watch_central_config(self, &*catalog) => {}
            () = deletion::watch(self, &*catalog) => {}
            () = self.run_timers() => {}
            () = self.keep_restart_state_saved() => {}
        }
        self.shared.runners.drain().await;
        self.save_restart_state().await;
    }

    /// Deletes persisted checks whose service was not restored.
    async fn delete_orphaned_checks(&self) -> Result<(), LocalError> {
        self.run_change(|_, disk: &mut Disk| {
            // Drop unclaimed TTL states, so that they cannot apply to a later check with the same
            // ID.
            disk.ttl_states.clear();
            let orphans: Vec<_> = std::mem::take(&mut disk.orphaned_checks);
            let Some(store) = disk.store.as_ref().filter(|_| !orphans.is_empty()) else {
                return Ok(());
            };
            for check in &orphans {
                let id = ScopedId::from_check(&check.row);
                let service = ScopedId::from_check_service(&check.row);
                tracing::warn!(check = %id, %service, "check dropped: its service is not registered");
            }
            let removals = orphans.iter().map(|check| Change::RemoveCheck(ScopedId::from_check(&check.row)));
            Ok(store.commit(&removals.collect::<Vec<_>>())?)
        })
        .await
    }

    async fn run_timers(&self) {
        let mut reap_at = Instant::now() + REAP_INTERVAL;
        loop {
            let change_time = self.shared.change_time();
            let next = self.shared.with_registry(|state| state.tick(change_time));
            if change_time.now >= reap_at {
                self.reap_critical_services(change_time.now).await;
                reap_at = Instant::now() + REAP_INTERVAL;
            }
            let wake = next.map_or(reap_at, |next| next.min(reap_at));
            tokio::select! {
                () = self.shared.deadlines_moved.notified() => {}
                () = sleep_until(wake) => {}
            }
        }
    }

    async fn reap_critical_services(&self, now: Instant) {
        for (service, check) in self.shared.with_registry(|state| state.overdue_services(now)) {
            match self.deregister_service(&service.namespace, &service.id).await {
                Ok(()) => {
                    tracing::info!(%service, %check, "deregistered service because its check was critical for too long");
                }
                Err(error) => {
                    tracing::warn!(%service, %error, "failed to deregister a critical service")
                }
            }
        }
    }
}
