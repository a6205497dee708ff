//! Cache of leaf certificates for local services. A certificate is issued on first use and renewed
//! in the background by [`renewal`]. Private keys are returned only to callers with
//! `service:write`.

mod leaf;
mod renewal;

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use mesh::identity::{ServiceId, service_uri};
use model::{
    Caller, Str,
    acl::{Access::Write, Resource, Right},
    connect::CaRoots,
    intention::Service,
};
use parking_lot::{Mutex, MutexGuard};
use server::{ClusterClient, ReadOptions, RpcError, SignLeaf};
use state::query;
use tokio::{
    sync::{Mutex as AsyncMutex, watch},
    time::timeout,
};

pub use leaf::Leaf;
pub(crate) use renewal::keep;

use crate::system::wall_clock::now;

/// Cache of leaf certificates by service. Clones share it.
#[derive(Clone, Debug)]
pub struct Leaves {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    cluster: ClusterClient,
    datacenter: Str,
    slots: Mutex<BTreeMap<Service, Arc<Slot>>>,
}

/// Cache entry for one service.
#[derive(Debug)]
struct Slot {
    service: Service,
    newest: watch::Sender<Option<Arc<Leaf>>>,
    /// Held during signing, so that concurrent callers share one request.
    asking: AsyncMutex<()>,
    used: Mutex<Instant>,
}

impl Leaves {
    pub(crate) fn new(cluster: ClusterClient, datacenter: Str) -> Self {
        Self { shared: Arc::new(Shared { cluster, datacenter, slots: Mutex::default() }) }
    }

    /// Returns the service's certificate, signed by the active root.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`] without `service:write`, and the errors of [`SignLeaf`].
    pub async fn get(&self, caller: &Caller, service: &Service) -> Result<Arc<Leaf>, RpcError> {
        self.require(caller, service)?;
        let slot = self.slot(service);
        let roots = self.roots().await?;
        let is_good = |leaf: &Leaf| leaf.root_id == roots.active_root_id && leaf.not_after > now();
        if let Some(leaf) = slot.newest().filter(|leaf| is_good(leaf)) {
            return Ok(leaf);
        }
        let _turn = slot.asking.lock().await;
        // Another caller may have renewed it while we waited for the lock.
        match slot.newest() {
            Some(leaf) if is_good(&leaf) => Ok(leaf),
            _ => self.renew(&slot, &roots).await,
        }
    }

    /// Like [`Self::get`], but blocks until the certificate's index differs from `index` or `wait`
    /// elapses.
    pub async fn get_after(
        &self,
        caller: &Caller,
        service: &Service,
        index: u64,
        wait: Duration,
    ) -> Result<Arc<Leaf>, RpcError> {
        self.require(caller, service)?;
        let slot = self.slot(service);
        let mut newest = slot.newest.subscribe();
        let is_other = |leaf: &Option<Arc<Leaf>>| leaf.as_ref().is_none_or(|l| l.index != index);
        let identity = self.shared.cluster.identify(caller)?;
        tokio::select! {
            // On timeout, the current certificate is returned.
            _ = timeout(wait, newest.wait_for(is_other)) => {}
            () = identity.changed() => {}
        }
        self.require(caller, service)?;
        let found = newest.borrow().clone();
        match found {
            Some(leaf) => Ok(leaf),
            // The index dates from before an agent restart.
            None => self.get(caller, service).await,
        }
    }

    fn require(
        &self,
        caller: &Caller,
        Service { name, tenancy }: &Service,
    ) -> Result<(), RpcError> {
        let right = Right::to(Resource::Service, Write, tenancy, name);
        self.shared.cluster.require(caller, &right)
    }

    /// Generates a key and has the leader sign its CSR.
    async fn renew(&self, slot: &Slot, roots: &CaRoots) -> Result<Arc<Leaf>, RpcError> {
        let Service { name, tenancy } = slot.service.clone();
        let uri = service_uri(&ServiceId {
            host: roots.trust_domain.as_str().into(),
            partition: tenancy.partition,
            namespace: tenancy.namespace,
            datacenter: self.shared.datacenter.clone(),
            name,
        });
        let key =
            pki::request_service(&uri).map_err(|error| RpcError::Internal(error.to_string()))?;
        let request = SignLeaf { csr_pem: key.csr_pem };
        let signed = self.shared.cluster.operate(&Caller::Agent, request).await?;
        let earlier = slot.newest().map_or(0, |leaf| leaf.index);
        let leaf = Leaf::new(signed, key.private_key, earlier, rand::random());
        let leaf = Arc::new(leaf);
        slot.newest.send_replace(Some(Arc::clone(&leaf)));
        Ok(leaf)
    }

    async fn roots(&self) -> Result<CaRoots, RpcError> {
        let read = self
            .shared
            .cluster
            .query(&Caller::Agent, &query::CaRootsGet, ReadOptions::STALE)
            .await?;
        match read.result.into_value() {
            Some(roots) => Ok(roots),
            None => Err(RpcError::Unavailable("CA has not finished initializing".into())),
        }
    }

    fn slot(&self, service: &Service) -> Arc<Slot> {
        let mut slots = self.slots();
        let slot = slots.entry(service.clone()).or_insert_with(|| Arc::new(Slot::new(service)));
        *slot.used.lock() = Instant::now();
        Arc::clone(slot)
    }

    fn slots(&self) -> MutexGuard<'_, BTreeMap<Service, Arc<Slot>>> {
        self.shared.slots.lock()
    }
}

impl Slot {
    fn new(service: &Service) -> Self {
        Self {
            service: service.clone(),
            newest: watch::Sender::new(None),
            asking: AsyncMutex::default(),
            used: Mutex::new(Instant::now()),
        }
    }

    fn newest(&self) -> Option<Arc<Leaf>> {
        self.newest.borrow().clone()
    }

    /// Returns the time since last use, or zero while a blocking query is waiting.
    fn idle(&self) -> Duration {
        match self.newest.receiver_count() {
            0 => self.used.lock().elapsed(),
            _ => Duration::ZERO,
        }
    }
}
