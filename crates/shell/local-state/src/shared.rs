//! Shared handle to the local registry, and the locks that protect it.

use std::{collections::BTreeMap, sync::Arc};

use checks::{Outcome, Runners};
use model::{
    HealthCheck, Node, NodeService, StoredStatus,
    agent::{AgentService, ScopedId},
    tenancy::namespace_matches,
};
use parking_lot::Mutex;
use throttle::jitter;
use tokio::{
    sync::{Mutex as AsyncMutex, Notify, watch},
    time::Instant,
};

use crate::{
    LocalError, Settings,
    registry::{ChangeTime, Registry},
    registry_files::RegistryFiles,
    stored::{StoredCheck, StoredState},
    sync_control::SyncControl,
    tenancies::{self, Tenancies},
};

/// Handle to the local registry of this node's services and checks. Cheap to clone; clones share
/// the same registry.
#[derive(Clone, Debug)]
pub struct Local {
    pub(crate) shared: Arc<Shared>,
    /// Lock on the registry's files. It is held for the duration of a change, so changes are
    /// serialized.
    disk: Arc<AsyncMutex<Disk>>,
}

/// State shared by all clones of [`Local`].
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) settings: Settings,
    pub(crate) node: Arc<Node>,
    /// The in-memory registry. The lock is held only briefly, never across I/O or an `await`.
    state: Mutex<Registry>,
    /// Changed only under the lock on the files.
    pub(crate) tenancies: Mutex<Tenancies>,
    pub(crate) runners: Runners,
    /// Notified when the next deadline may have become earlier.
    pub(crate) deadlines_moved: Notify,
    pub(crate) sync: SyncControl,
    registration_version: watch::Sender<u64>,
}

/// On-disk state of the registry: its files, and persisted data whose service or check has not been
/// re-registered yet.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    /// The files in the data directory; `None` if everything is kept in memory.
    pub(crate) store: Option<RegistryFiles>,
    /// Persisted states of TTL checks that have not been re-registered yet.
    pub(crate) ttl_states: BTreeMap<ScopedId, StoredState>,
    /// Persisted checks whose service is not registered yet; a configuration file may define it.
    pub(crate) orphaned_checks: Vec<StoredCheck>,
    /// Statuses from before a short restart, for checks that have not been re-registered yet.
    /// Each has the time since which it is unconfirmed, in Unix seconds.
    pub(crate) last_statuses: BTreeMap<ScopedId, (StoredStatus, i64)>,
    /// `true` while the first start after Consul restores its checks.
    pub(crate) follows_consul: bool,
    /// Problems of proxies from before the restart.
    pub(crate) proxy_problems: Vec<(ScopedId, Outcome)>,
}

impl Shared {
    pub(crate) fn new(settings: Settings) -> Self {
        let mut state = Registry::new(settings.node.node.clone());
        state.discards_output = settings.checks.discards_output;
        state.marks_gateways = settings.marks_gateways;
        let load = |data_dir| tenancies::load(data_dir, &settings.node.partition);
        let tenancies = settings.data_dir.as_deref().map(load).unwrap_or_default();
        Self {
            tenancies: Mutex::new(tenancies),
            node: Arc::new(settings.node.clone()),
            sync: SyncControl::new(state.version()),
            registration_version: watch::Sender::new(state.registration_version()),
            state: Mutex::new(state),
            runners: Runners::default(),
            deadlines_moved: Notify::new(),
            settings,
        }
    }

    /// Runs `work` under the registry lock and notifies subscribers of any change.
    pub(crate) fn with_registry<T>(&self, work: impl FnOnce(&mut Registry) -> T) -> T {
        let mut state = self.state.lock();
        let result = work(&mut state);
        // Publish the versions while holding the lock, so that subscribers see them in order.
        publish(&self.sync.changes, state.version());
        publish(&self.registration_version, state.registration_version());
        if state.take_deadlines_moved() {
            self.deadlines_moved.notify_one();
        }
        result
    }

    /// Returns the current time, along with a random delay for syncing output-only changes. The
    /// delay is 0.5 to 1.5 times the configured interval, so that nodes that started together do
    /// not write at the same time.
    pub(crate) fn change_time(&self) -> ChangeTime {
        let interval = self.settings.checks.update_interval;
        let defer_output = jitter(interval, 0.5..1.5, rand::random());
        ChangeTime { now: Instant::now(), defer_output }
    }
}

fn publish(sender: &watch::Sender<u64>, version: u64) {
    sender.send_if_modified(|published| std::mem::replace(published, version) != version);
}

impl Local {
    pub(crate) fn from_parts(shared: Arc<Shared>, disk: Disk) -> Self {
        Self { shared, disk: Arc::new(AsyncMutex::new(disk)) }
    }

    /// Runs `work`, a change that writes registry files, on a blocking thread. Once started, the
    /// change completes even if the caller is cancelled.
    pub(crate) async fn run_change<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Arc<Shared>, &mut Disk) -> Result<T, LocalError> + Send + 'static,
    ) -> Result<T, LocalError> {
        let shared = Arc::clone(&self.shared);
        let mut disk = Arc::clone(&self.disk).lock_owned().await;
        // Boxed, so that Tokio's task code is not compiled for each kind of change.
        let work: Box<dyn FnOnce() -> _ + Send> = Box::new(move || work(&shared, &mut disk));
        let result = tokio::task::spawn_blocking(work).await;
        result.unwrap_or(Err(LocalError::Stopping))
    }

    /// Returns the node that owns these services and checks.
    pub fn node(&self) -> &Arc<Node> {
        &self.shared.node
    }

    /// Returns the instances of a namespace (or of [all](model::tenancy::ALL_NAMESPACES)), for
    /// `/v1/agent/services`.
    pub fn services(&self, namespace: &str) -> BTreeMap<ScopedId, AgentService> {
        let datacenter = &self.shared.node.datacenter;
        self.shared.with_registry(|state| {
            let services =
                state.services.iter().filter(|(id, _)| namespace_matches(namespace, &id.namespace));
            services
                .map(|(id, entry)| (id.clone(), state.to_agent_service(entry, datacenter)))
                .collect()
        })
    }

    /// Returns an instance with its content hash, for `/v1/agent/service/:id`.
    pub fn service(&self, namespace: &str, id: &str) -> Option<AgentService> {
        let id = ScopedId::new(namespace, id);
        let datacenter = &self.shared.node.datacenter;
        let lookup = |state: &mut Registry| {
            Some(state.to_agent_service(state.services.get(&id)?, datacenter))
        };
        Some(self.shared.with_registry(lookup)?.with_content_hash())
    }

    /// Returns the checks of a namespace (or of [all](model::tenancy::ALL_NAMESPACES)), for
    /// `/v1/agent/checks`. Node-level checks are in the default namespace.
    pub fn checks(&self, namespace: &str) -> BTreeMap<ScopedId, Arc<HealthCheck>> {
        let rows = |state: &mut Registry| {
            let checks =
                state.checks.iter().filter(|(id, _)| namespace_matches(namespace, &id.namespace));
            checks.map(|(id, entry)| (id.clone(), Arc::clone(&entry.row))).collect()
        };
        self.shared.with_registry(rows)
    }

    /// Looks up a check in `namespace`, falling back to node-level checks, which have no namespace.
    pub fn find_check(&self, namespace: &str, id: &str) -> Option<Arc<HealthCheck>> {
        self.shared.with_registry(|state| {
            let id = state.resolve_check_id(namespace, id)?;
            Some(Arc::clone(&state.checks.get(&id)?.row))
        })
    }

    /// Returns the instances whose ID equals `id` ignoring case, and which therefore share a
    /// catalog row.
    pub fn services_ignoring_case(&self, id: &ScopedId) -> Vec<Arc<NodeService>> {
        self.shared.with_registry(|state| {
            let matching = state.service_ids.matching(id).iter();
            matching.filter_map(|id| Some(Arc::clone(&state.services.get(id)?.row))).collect()
        })
    }

    /// Returns the checks whose ID equals `id` ignoring case. Such checks share one catalog row.
    pub fn checks_ignoring_case(&self, id: &ScopedId) -> Vec<Arc<HealthCheck>> {
        self.shared.with_registry(|state| {
            let matching = state.check_ids.matching(id).iter();
            matching.filter_map(|id| Some(Arc::clone(&state.checks.get(id)?.row))).collect()
        })
    }

    pub fn sync_control(&self) -> &SyncControl {
        &self.shared.sync
    }

    /// Subscribes to the registry version, which increases with every change that must be synced.
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.shared.sync.changes.subscribe()
    }

    /// Like [`Self::subscribe`], but ignores the results of checks.
    pub fn subscribe_to_registrations(&self) -> watch::Receiver<u64> {
        self.shared.registration_version.subscribe()
    }
}
