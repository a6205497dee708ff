//! The handle to the local registry, and who may touch what.

use std::{collections::BTreeMap, sync::Arc};

use model::{
    HealthCheck, Node, NodeService,
    agent::{AgentService, RowId},
    tenancy::covers,
};
use parking_lot::Mutex;
use tokio::{
    sync::{Mutex as AsyncMutex, Notify, watch},
    time::Instant,
};

use super::{
    LocalError, Settings,
    registry::{Moment, Registry},
    registry_files::RegistryFiles,
    stored::{StoredCheck, StoredState},
};
use crate::checks::Runners;

/// This node's services and checks. Cheap to clone; all clones are the same registry.
#[derive(Clone, Debug)]
pub struct Local {
    pub(super) shared: Arc<Shared>,
    /// The files. The lock is held for a whole change, so that changes happen one after the other.
    disk: Arc<AsyncMutex<Disk>>,
}

/// What the clones share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) settings: Settings,
    pub(super) node: Arc<Node>,
    /// The rows. The lock is held only briefly, never while waiting.
    state: Mutex<Registry>,
    pub(super) runners: Runners,
    /// The newest version of `state`, which the catalog must learn.
    pub(super) changes: watch::Sender<u64>,
    /// The newest version that the catalog has learned.
    pub(super) synced: watch::Sender<u64>,
    /// Notified when a deadline may have come nearer.
    pub(super) deadlines: Notify,
}

/// The files, and data from them that nobody has claimed yet.
#[derive(Debug, Default)]
pub(super) struct Disk {
    /// `None` if everything is kept in memory.
    pub(super) store: Option<RegistryFiles>,
    /// Reports from before a restart, for TTL checks that have not come back yet.
    pub(super) reports: BTreeMap<RowId, StoredState>,
    /// Checks whose services have not come back yet; configuration files may define them.
    pub(super) waiting: Vec<StoredCheck>,
}

impl Shared {
    pub(super) fn new(settings: Settings) -> Self {
        let state = Registry::new(settings.node.node.clone());
        Self {
            node: Arc::new(settings.node.clone()),
            changes: watch::Sender::new(state.version()),
            synced: watch::Sender::new(0),
            state: Mutex::new(state),
            runners: Runners::default(),
            deadlines: Notify::new(),
            settings,
        }
    }

    /// Reads or changes the rows, and tells whoever waits for a change.
    pub(super) fn with<T>(&self, work: impl FnOnce(&mut Registry) -> T) -> T {
        let mut state = self.state.lock();
        let result = work(&mut state);
        let version = state.version();
        // Sent under the lock, so that versions arrive in order.
        self.changes.send_if_modified(|told| {
            let news = *told != version;
            *told = version;
            news
        });
        if state.take_deadlines_moved() {
            self.deadlines.notify_one();
        }
        result
    }

    /// The present moment. The time for which outputs may be deferred is between half and one and a
    /// half times the configured interval, so that nodes that started together do not write
    /// together.
    pub(super) fn moment(&self) -> Moment {
        let interval = self.settings.checks.update_interval;
        let defer_output = interval.mul_f64(0.5 + rand::random::<f64>());
        Moment { now: Instant::now(), defer_output }
    }
}

impl Local {
    pub(super) fn of(shared: Arc<Shared>, disk: Disk) -> Self {
        Self { shared, disk: Arc::new(AsyncMutex::new(disk)) }
    }

    /// Carries out a change that touches files. It runs to its end even if the caller goes away.
    pub(super) async fn change<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Arc<Shared>, &mut Disk) -> Result<T, LocalError> + Send + 'static,
    ) -> Result<T, LocalError> {
        let shared = Arc::clone(&self.shared);
        let mut disk = Arc::clone(&self.disk).lock_owned().await;
        let done = tokio::task::spawn_blocking(move || work(&shared, &mut disk)).await;
        done.unwrap_or(Err(LocalError::Stopping))
    }

    /// The node to which all services and checks here belong.
    pub fn node(&self) -> &Arc<Node> {
        &self.shared.node
    }

    /// The instances of a namespace (or of [all](model::tenancy::ALL_NAMESPACES)) by id, as
    /// `/v1/agent/services` shows them.
    pub fn services(&self, namespace: &str) -> BTreeMap<RowId, AgentService> {
        let datacenter = &self.shared.node.datacenter;
        self.shared.with(|state| {
            let services = state.services.iter().filter(|(id, _)| covers(namespace, &id.namespace));
            services.map(|(id, entry)| (id.clone(), state.printed(entry, datacenter))).collect()
        })
    }

    /// One instance with its content hash, as `/v1/agent/service/:id` shows it.
    pub fn service(&self, namespace: &str, id: &str) -> Option<AgentService> {
        let id = RowId::new(namespace, id);
        let datacenter = &self.shared.node.datacenter;
        let printed =
            |state: &mut Registry| Some(state.printed(state.services.get(&id)?, datacenter));
        Some(self.shared.with(printed)?.hashed())
    }

    /// The checks of a namespace (or of [all](model::tenancy::ALL_NAMESPACES)) by id, as
    /// `/v1/agent/checks` shows them. Those of the node are in the default namespace.
    pub fn checks(&self, namespace: &str) -> BTreeMap<RowId, Arc<HealthCheck>> {
        let rows = |state: &mut Registry| {
            let checks = state.checks.iter().filter(|(id, _)| covers(namespace, &id.namespace));
            checks.map(|(id, entry)| (id.clone(), Arc::clone(&entry.row))).collect()
        };
        self.shared.with(rows)
    }

    /// The check that a client working in `namespace` calls `id`: one of that namespace or, since
    /// the node belongs to none, one of the node.
    pub fn check_called(&self, namespace: &str, id: &str) -> Option<Arc<HealthCheck>> {
        self.shared.with(|state| {
            let id = state.check_called(namespace, id)?;
            Some(Arc::clone(&state.checks.get(&id)?.row))
        })
    }

    /// The instances that share a row of the catalog with this id: there, case makes no difference.
    pub fn services_alike(&self, id: &RowId) -> Vec<Arc<NodeService>> {
        self.shared.with(|state| {
            let alike = state.services.iter().filter(|(other, _)| other.is_alike(id));
            alike.map(|(_, entry)| Arc::clone(&entry.row)).collect()
        })
    }

    /// Like [`Self::services_alike`], for checks.
    pub fn checks_alike(&self, id: &RowId) -> Vec<Arc<HealthCheck>> {
        self.shared.with(|state| {
            let alike = state.checks.iter().filter(|(other, _)| other.is_alike(id));
            alike.map(|(_, entry)| Arc::clone(&entry.row)).collect()
        })
    }

    /// Follows the version, which rises with every change that the catalog must learn.
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.shared.changes.subscribe()
    }
}
