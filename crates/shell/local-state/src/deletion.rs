//! Drops the services and checks of a namespace or partition that was deleted. Anti-entropy would
//! otherwise write them into a new one of the same name.

use std::{sync::Arc, time::Duration};

use model::{Str, Tenancy, agent::ScopedId, tenancy::DEFAULT, tenancy_version::TenancyVersion};
use tokio::time::sleep;

use crate::{
    Catalog, Local, LocalError, Source,
    shared::{Disk, Shared},
    tenancies::{self, Tenancies},
};

/// Interval between lookups in the agent's own list of tenancies, which send no request.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

impl Local {
    /// Drops what was registered in a tenancy that has since been deleted. Call it before a
    /// registration, which would otherwise count as one in the deleted tenancy.
    ///
    /// # Errors
    /// Fails if the change cannot be persisted.
    pub async fn drop_deleted(
        &self,
        observe: impl Fn(&Tenancy) -> Option<TenancyVersion>,
    ) -> Result<(), LocalError> {
        let mut seen = Tenancies::new();
        for namespace in deletable_namespaces(&self.shared) {
            let tenancy = Tenancy { partition: self.node().partition.clone(), namespace };
            if let Some(version) = observe(&tenancy) {
                seen.insert(tenancy.namespace, version);
            }
        }
        if plan(&self.shared, &seen).is_none() {
            return Ok(());
        }
        self.run_change(move |shared, disk| {
            let Some((deleted, next)) = plan(shared, &seen) else { return Ok(()) };
            // Save last, so that an interrupted change is repeated.
            for namespace in &deleted {
                drop_namespace(shared, disk, namespace)?;
            }
            if let Some(data_dir) = &shared.settings.data_dir {
                tenancies::save(data_dir, &shared.node.partition, &next)?;
            }
            *shared.tenancies.lock() = next;
            Ok(())
        })
        .await
    }
}

/// Follows the deletions. Never returns.
pub(crate) async fn watch(local: &Local, catalog: &impl Catalog) {
    let mut registrations = local.subscribe_to_registrations();
    loop {
        if let Err(error) = local.drop_deleted(|it| catalog.tenancy_version(it)).await {
            tracing::warn!(%error, "failed to follow the deletion of namespaces; will retry");
            sleep(RETRY_INTERVAL).await;
        }
        let is_polling = !deletable_namespaces(&local.shared).is_empty();
        tokio::select! {
            _ = registrations.changed() => {}
            () = sleep(POLL_INTERVAL), if is_polling => {}
        }
    }
}

/// Applies the deletions that the agent has missed, before a sync writes what the catalog lacks.
pub(crate) async fn catch_up(local: &Local, catalog: &impl Catalog) {
    if !deletable_namespaces(&local.shared).is_empty() {
        catalog.refresh_tenancies().await;
        // `watch` reports a failure. A full disk must not keep failing checks from the catalog.
        drop(local.drop_deleted(|it| catalog.tenancy_version(it)).await);
    }
}

/// Lists the namespaces that have services. The default one stands for the partition.
fn deletable_namespaces(shared: &Shared) -> Vec<Str> {
    let mut namespaces: Vec<Str> = Vec::new();
    shared.with_registry(|state| {
        let mut next = state.services.keys().next();
        while let Some(ScopedId { namespace, .. }) = next {
            namespaces.push(namespace.clone());
            // Skip the namespace's other services, because this runs at every registration.
            let end = ScopedId::new(&format!("{namespace}\0"), "");
            next = state.services.range(end..).next().map(|(id, _)| id);
        }
    });
    namespaces.retain(|namespace| &**namespace != DEFAULT);
    if &*shared.node.partition != DEFAULT {
        namespaces.push(DEFAULT.into());
    }
    namespaces
}

/// Returns the deleted namespaces and the new records, or `None` if nothing changes.
fn plan(shared: &Shared, seen: &Tenancies) -> Option<(Vec<Str>, Tenancies)> {
    let namespaces = deletable_namespaces(shared);
    let known = shared.tenancies.lock();
    let mut deleted = Vec::new();
    let mut next = Tenancies::new();
    for namespace in namespaces {
        let current = seen.get(&namespace);
        let existing = current.filter(|it| it.create_index.is_some());
        let version = match known.get(&namespace) {
            Some(earlier) if current.is_some_and(|it| it.proves_deletion_of(earlier)) => {
                deleted.push(namespace.clone());
                existing
            }
            Some(earlier) if existing.is_none_or(|it| it.history == earlier.history) => {
                Some(earlier)
            }
            _ => existing,
        };
        next.extend(version.map(|version| (namespace, version.clone())));
    }
    (next != *known).then_some((deleted, next))
}

fn drop_namespace(shared: &Arc<Shared>, disk: &Disk, namespace: &Str) -> Result<(), LocalError> {
    let report = |kind: &str, id: &ScopedId, source: Source| {
        let advice = if source == Source::File {
            "; remove it from the configuration, or the next reload or start registers it again"
        } else {
            ""
        };
        failures::notice!(warn, %id, "dropped a {kind}: its namespace or partition was deleted{advice}");
    };
    let services: Vec<(ScopedId, Source)> = shared.with_registry(|state| {
        let own = state.services.iter().filter(|(id, _)| id.namespace == *namespace);
        own.map(|(id, entry)| (id.clone(), entry.source)).collect()
    });
    for (id, source) in services {
        match shared.deregister(disk, &id) {
            // A sidecar may already have been removed with its service.
            Ok(()) | Err(LocalError::UnknownService(_)) => report("service", &id, source),
            Err(error) => return Err(error),
        }
    }
    // Only the node's checks remain. Its maintenance mode, which has no definition, stays on.
    let checks: Vec<(ScopedId, Source)> = shared.with_registry(|state| {
        let own = state.checks.iter().filter(|(id, _)| id.namespace == *namespace);
        let defined = own.filter(|(_, entry)| entry.definition.is_some());
        defined.map(|(id, entry)| (id.clone(), entry.source)).collect()
    });
    for (id, source) in checks {
        shared.deregister_check(disk, &id)?;
        report("check", &id, source);
    }
    Ok(())
}
