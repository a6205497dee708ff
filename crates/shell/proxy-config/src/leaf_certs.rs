//! Cache of leaf certificates for local services and gateways. A certificate is issued on first use
//! and renewed in the background by [`renewal`]. Private keys are returned only to callers with
//! [`Identity::required_permission`].
//!
//! A certificate names the joined host whose token requested it, so the tokens of different hosts
//! never share one. Otherwise a host could fetch a key that outlives its removal.

mod leaf;
mod renewal;
mod slots;
mod subject;

use std::{
    collections::BTreeSet,
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

use config::AgentConfig;
use futures_util::future::BoxFuture;
use mesh::plan::Identity;
use metrics::CacheSize;
use model::{Caller, connect::CaRoots, intention::Service};
use parking_lot::{Mutex, MutexGuard};
use server::{ClusterClient, ReadOptions, RpcError, SignLeaf, SignedLeaf};
use slots::{Slot, Slots};
use state::query;
use subject::Subjects;
use tokio::time::timeout;

use crate::wall_clock::now;

pub use leaf::Leaf;
pub use renewal::run_renewals;

/// Cache of leaf certificates by identity and host. Clones share it.
#[derive(Clone, Debug)]
pub struct LeafCertCache {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    cluster: ClusterClient,
    subjects: Subjects,
    is_server: bool,
    /// The roots as last read, used while no server is reachable.
    last_roots: Mutex<Option<CaRoots>>,
    slots: Mutex<Slots>,
    local_services: LocalServices,
}

/// Lists the services that are registered with the agent, or have a proxy there.
struct LocalServices(Box<dyn Fn() -> BTreeSet<Service> + Send + Sync>);

impl fmt::Debug for LocalServices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalServices").finish_non_exhaustive()
    }
}

impl LeafCertCache {
    /// Creates an empty cache. `local_services` lists the services whose certificates stay cached
    /// for as long as they are registered.
    pub fn new(
        cluster: ClusterClient,
        config: &AgentConfig,
        local_services: impl Fn() -> BTreeSet<Service> + Send + Sync + 'static,
    ) -> Self {
        Self {
            shared: Arc::new(Shared {
                cluster,
                subjects: Subjects::new(config),
                is_server: config.server,
                last_roots: Mutex::default(),
                slots: Mutex::default(),
                local_services: LocalServices(Box::new(local_services)),
            }),
        }
    }

    pub fn size(&self) -> CacheSize {
        self.slots().size()
    }

    /// Returns the identity's certificate, signed by the active root. If the leader cannot sign
    /// after a root rotation, returns the previous certificate, whose root is still trusted.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] without the permission, and the errors of [`SignLeaf`].
    pub fn get<'a>(
        &'a self,
        caller: &'a Caller,
        identity: &'a Identity,
    ) -> BoxFuture<'a, Result<Arc<Leaf>, RpcError>> {
        Box::pin(async move {
            self.authorize(caller, identity)?;
            let slot = self.slot(identity, caller)?;
            let roots = self.roots().await?;
            let is_valid =
                |leaf: &Leaf| leaf.root_id == roots.active_root_id && leaf.not_after > now();
            if let Some(leaf) = slot.current().filter(|leaf| is_valid(leaf)) {
                return Ok(leaf);
            }
            let _guard = slot.signing_lock.lock().await;
            // Another caller may have renewed the certificate while this caller waited for the
            // lock.
            match slot.current() {
                Some(leaf) if is_valid(&leaf) => Ok(leaf),
                previous => self.renew(&slot, &roots).await.or_else(|error| {
                    let is_trusted = |leaf: &Arc<Leaf>| {
                        leaf.not_after > now()
                            && roots.roots.iter().any(|root| root.id == leaf.root_id)
                    };
                    previous.filter(|leaf| !error.is_denial() && is_trusted(leaf)).ok_or(error)
                }),
            }
        })
    }

    /// Returns the certificate like [`Self::get`], but first blocks until the
    /// certificate's index differs from `index`, the caller's permissions change, or `wait`
    /// elapses.
    pub async fn get_blocking(
        &self,
        caller: &Caller,
        identity: &Identity,
        index: u64,
        wait: Duration,
    ) -> Result<Arc<Leaf>, RpcError> {
        self.authorize(caller, identity)?;
        let slot = self.slot(identity, caller)?;
        let mut current = slot.current.subscribe();
        let has_changed = |leaf: &Option<Arc<Leaf>>| leaf.as_ref().is_none_or(|l| l.index != index);
        let token = self.shared.cluster.identify(caller)?;
        tokio::select! {
            // On timeout, the current certificate is returned.
            _ = timeout(wait, current.wait_for(has_changed)) => {}
            () = token.changed() => {}
        }
        self.shared.cluster.prepare(caller).await;
        self.authorize(caller, identity)?;
        // Look the slot up again, because an upgrade may have given the token a host meanwhile.
        let found = self.slot(identity, caller)?.current();
        match found {
            Some(leaf) => Ok(leaf),
            // No certificate is cached, for example because the agent has restarted since the
            // caller's last request. Issue a new one.
            None => self.get(caller, identity).await,
        }
    }

    fn authorize(&self, caller: &Caller, identity: &Identity) -> Result<(), RpcError> {
        self.shared.cluster.require(caller, &identity.required_permission())
    }

    /// Generates a key and has the leader sign its CSR.
    async fn renew(&self, slot: &Slot, roots: &CaRoots) -> Result<Arc<Leaf>, RpcError> {
        let key = self.shared.subjects.generate_csr(&slot.identity, &roots.trust_domain);
        let key = key.map_err(|error| RpcError::Internal(error.to_string()))?;
        let signed = self.sign(slot, &key.csr_pem).await?;
        let previous_index = slot.current().map_or(0, |leaf| leaf.index);
        let leaf = Leaf::new(signed, key.private_key, previous_index, rand::random());
        let leaf = Arc::new(leaf);
        slot.current.send_replace(Some(Arc::clone(&leaf)));
        Ok(leaf)
    }

    /// Requests a signature. A server's agent first uses its own permissions, so that renewal
    /// outlasts the caller's token. It never does so for a host's token, from which the leader
    /// takes the certificate's subject.
    async fn sign(&self, slot: &Slot, csr_pem: &str) -> Result<SignedLeaf, RpcError> {
        let request = || SignLeaf { csr_pem: csr_pem.to_owned() };
        if self.shared.is_server && slot.host.is_none() {
            match self.shared.cluster.operate(&Caller::Agent, request()).await {
                Err(error) if error.is_denial() => {}
                signed => return signed,
            }
        }
        let caller = slot.caller.lock().clone();
        self.shared.cluster.operate(&caller, request()).await
    }

    async fn roots(&self) -> Result<CaRoots, RpcError> {
        let Shared { cluster, last_roots, .. } = &*self.shared;
        match cluster.query(&Caller::ANONYMOUS, &query::CaRootsGet, ReadOptions::STALE).await {
            Ok(read) => {
                let roots = read.result.into_value();
                last_roots.lock().clone_from(&roots);
                roots
                    .ok_or_else(|| RpcError::Unavailable("CA has not finished initializing".into()))
            }
            Err(error) => last_roots.lock().clone().ok_or(error),
        }
    }

    fn slot(&self, identity: &Identity, caller: &Caller) -> Result<Arc<Slot>, RpcError> {
        let host = self.shared.cluster.identify(caller)?.host();
        let (slot, is_eviction_due) = self.slots().use_slot(identity, host, Instant::now());
        slot.caller.lock().clone_from(caller);
        if is_eviction_due {
            self.evict();
        }
        Ok(slot)
    }

    fn evict(&self) {
        let local = (self.shared.local_services.0)();
        self.slots().evict(&local, Instant::now());
    }

    fn slots(&self) -> MutexGuard<'_, Slots> {
        self.shared.slots.lock()
    }
}
