//! The removed hosts, and the open connections whose other end has a host's certificate.
//!
//! Each such connection is registered here, whatever its direction and protocol. A removal fails
//! the reads and writes of that host's streams, which ends whatever is using them.

use std::{
    collections::HashMap,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::Context,
};

use futures_util::task::AtomicWaker;
use mesh::plan::{HOST_WAS_REMOVED, RemovedHosts};
use model::{PeerName, join::HostId};
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;

#[derive(Debug, Default)]
pub(crate) struct Removals(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    hosts: Arc<RemovedHosts>,
    remotes: HashMap<u64, Arc<Remote>>,
    last_id: u64,
}

/// The other end of a connection.
#[derive(Debug)]
pub(crate) struct Remote {
    host: HostId,
    /// The clusters whose removals apply to its certificate.
    issuers: Vec<PeerName>,
    is_removed: AtomicBool,
    must_close: AtomicBool,
    waker: AtomicWaker,
}

/// The registration of one connection, which ends when it is dropped.
#[derive(Debug)]
pub(crate) struct Registration {
    removals: Arc<Removals>,
    id: u64,
    pub(crate) remote: Arc<Remote>,
}

impl Removals {
    /// Replaces the lists, and closes the connections of the hosts that must lose them.
    pub(crate) fn set(&self, hosts: Arc<RemovedHosts>) {
        let mut state = self.0.lock();
        let closed = state.remotes.values().filter(|remote| remote.follow(&hosts)).count();
        state.hosts = hosts;
        drop(state);
        if closed > 0 {
            tracing::warn!("closed {closed} connections of hosts that were removed");
        }
    }

    /// Registers a connection by the verified `certificates` of its other end. Returns `None` if
    /// they name no host.
    pub(crate) fn register(
        self: &Arc<Self>,
        certificates: &[CertificateDer<'_>],
        issuers: impl FnOnce() -> Vec<PeerName>,
    ) -> Option<Box<Registration>> {
        let remote = Arc::new(Remote {
            host: pki::certificate_host(certificates.first()?)?,
            issuers: issuers(),
            is_removed: AtomicBool::new(false),
            must_close: AtomicBool::new(false),
            waker: AtomicWaker::new(),
        });
        let mut state = self.0.lock();
        remote.follow(&state.hosts);
        state.last_id += 1;
        let id = state.last_id;
        state.remotes.insert(id, Arc::clone(&remote));
        Some(Box::new(Registration { removals: Arc::clone(self), id, remote }))
    }
}

impl Remote {
    /// Returns `true` if the host may open no connection and send no further request.
    pub(crate) fn is_removed(&self) -> bool {
        self.is_removed.load(SeqCst)
    }

    /// Fails if the connection must close, and otherwise wakes the task when it must.
    pub(crate) fn check_open(&self, cx: &Context<'_>) -> io::Result<()> {
        self.waker.register(cx.waker());
        if self.must_close.load(SeqCst) {
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, HOST_WAS_REMOVED));
        }
        Ok(())
    }

    /// Applies the lists. Returns `true` if that closes the connection.
    fn follow(&self, hosts: &RemovedHosts) -> bool {
        let removal = hosts.find(&self.issuers, self.host);
        self.is_removed.store(removal.is_some(), SeqCst);
        let closes = removal.is_some_and(|it| it.drains) && !self.must_close.swap(true, SeqCst);
        if closes {
            self.waker.wake();
        }
        closes
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let remotes = &mut self.removals.0.lock().remotes;
        remotes.remove(&self.id);
        if remotes.capacity() > 4 * remotes.len() + 64 {
            remotes.shrink_to_fit();
        }
    }
}
