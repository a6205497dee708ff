//! The state through which one process of a proxy replaces another.
//!
//! Both processes hold the same listening sockets, so a connection waits in the kernel's queue
//! until one of them accepts it. Their [`Stage`]s decide which one does. The caller moves the
//! sockets between the processes, and sets the stages.

use std::{
    collections::BTreeMap,
    fmt, io,
    os::fd::{AsFd, OwnedFd},
    sync::{Arc, Weak},
};

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::{net::TcpListener, sync::watch};

use crate::stats::Counters;

/// A listening socket that can be passed to another process.
pub type SharedSocket = dyn AsFd + Send + Sync;

/// The role of one process of a proxy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// The new process. It accepts everything but calls to sites, whose tunnels it may lack.
    Starting,
    #[default]
    Active,
    /// The old process. It accepts only calls to sites, and asks them to dial the new process.
    Yielding,
    /// The process only serves its open connections. This stage is final.
    Retired,
}

impl Stage {
    /// Returns `true` if the process owns the proxy's registration, tunnel report and socket files.
    pub const fn is_owner(self) -> bool {
        matches!(self, Self::Active | Self::Yielding)
    }

    pub(crate) const fn accepts(self, leads_to_sites: bool) -> bool {
        if leads_to_sites { self.is_owner() } else { matches!(self, Self::Starting | Self::Active) }
    }
}

/// The stage of this process, and its listening sockets by name.
#[derive(Default)]
pub struct Handover {
    stage: watch::Sender<Stage>,
    /// The previous process's sockets that no listener has claimed.
    inherited: Mutex<BTreeMap<String, OwnedFd>>,
    listening: Mutex<BTreeMap<String, Weak<SharedSocket>>>,
}

impl fmt::Debug for Handover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handover").field("stage", &self.stage()).finish_non_exhaustive()
    }
}

impl Handover {
    /// Creates the state of a process that takes over another's [`Self::sockets`].
    pub fn starting(inherited: BTreeMap<String, OwnedFd>) -> Self {
        let stage = watch::Sender::new(Stage::Starting);
        Self { stage, inherited: Mutex::new(inherited), listening: Mutex::default() }
    }

    pub fn stage(&self) -> Stage {
        *self.stage.borrow()
    }

    /// Changes the stage. Closes the unclaimed sockets, whose callers would wait forever.
    pub fn enter(&self, stage: Stage) {
        self.stage.send_replace(stage);
        self.inherited.lock().clear();
    }

    pub async fn wait_for(&self, is_reached: impl Fn(Stage) -> bool) {
        // The channel cannot close, because `self` holds its sender.
        let _ = self.stage.subscribe().wait_for(|stage| is_reached(*stage)).await;
    }

    pub async fn retired(&self) {
        self.wait_for(|stage| stage == Stage::Retired).await;
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Stage> {
        self.stage.subscribe()
    }

    /// Runs `work` once this process is the owner. Returns `None` when the process retires.
    pub async fn while_owner<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        self.wait_for(|stage| stage != Stage::Starting).await;
        tokio::select! {
            biased;
            () = self.retired() => None,
            output = work => Some(output),
        }
    }

    /// Returns the sockets that are listening.
    pub fn sockets(&self) -> Vec<(String, Arc<SharedSocket>)> {
        let listening = self.listening.lock();
        listening.iter().filter_map(|(name, it)| Some((name.clone(), it.upgrade()?))).collect()
    }

    /// Returns the inherited socket `name`, or else the result of `bind`.
    pub async fn listen_tcp(
        &self,
        name: String,
        bind: impl Future<Output = io::Result<TcpListener>>,
    ) -> io::Result<Arc<TcpListener>> {
        let listener = match self.claim(&name) {
            Some(socket) => TcpListener::from_std(socket.into())?,
            None => bind.await?,
        };
        Ok(self.register(name, listener))
    }

    pub(crate) fn claim(&self, name: &str) -> Option<OwnedFd> {
        self.inherited.lock().remove(name)
    }

    pub(crate) fn register<L: AsFd + Send + Sync + 'static>(
        &self,
        name: String,
        listener: L,
    ) -> Arc<L> {
        let listener = Arc::new(listener);
        let mut listening = self.listening.lock();
        listening.retain(|_, socket| socket.strong_count() > 0);
        listening.insert(name, Arc::<L>::downgrade(&listener));
        listener
    }

    pub fn has_unclaimed_socket(&self) -> bool {
        !self.inherited.lock().is_empty()
    }

    /// Returns the reason that the proxy cannot yet serve every port of the previous process.
    pub fn obstacle(&self, counters: &Counters) -> Option<String> {
        let is_configured = counters.wait_until_applied(1).now_or_never().is_some();
        let status = counters.status();
        if status.config_error.is_some() || status.is_suspended || !is_configured {
            return status.config_error.or_else(|| Some("it has no configuration".to_owned()));
        }
        let registry = counters.registry();
        let inherited = self.inherited.lock();
        let closed = registry.listeners.iter().find(|it| inherited.contains_key(&it.address))?;
        Some(format!("its listener {} is closed", closed.name))
    }
}
