//! Relays the calls of Consul's agents to Consul's servers: from a standby before the cutover, and
//! from a server that has exported its data for a rollback.

use std::{fmt, net::SocketAddr, time::Duration};

use consul_format::GoValue;
use futures_util::future::BoxFuture;
use tokio::{
    sync::{Mutex, Semaphore},
    time::{Instant, sleep, timeout},
};

use super::{
    connection::{CALLS, CallError, Connection},
    consul_servers::{Connections, ConsulServers},
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time for which all waiting callers share one result.
const LEADER_VALIDITY: Duration = Duration::from_secs(1);
/// Maximum number of concurrent calls. Each has its own connection, and Consul accepts 100 from one
/// address.
const MAX_CALLS: usize = 32;
/// Time after which a stale read is left to another server. DNS resolvers wait only a few seconds.
const STALE_READ_TIMEOUT: Duration = Duration::from_secs(1);

pub struct ConsulRelay {
    consul: ConsulServers,
    leader: Mutex<Option<(SocketAddr, Instant)>>,
    stale_source: parking_lot::Mutex<StaleSource>,
    calls: Semaphore,
}

/// The server that answers a standby's stale reads.
#[derive(Default)]
struct StaleSource {
    address: Option<SocketAddr>,
    /// Connections to `address`, which save a TLS handshake for each DNS lookup.
    idle: Vec<Connection>,
}

impl fmt::Debug for ConsulRelay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsulRelay").finish_non_exhaustive()
    }
}

impl ConsulRelay {
    pub(super) fn new(consul: ConsulServers) -> Self {
        Self {
            consul,
            leader: Mutex::default(),
            stale_source: parking_lot::Mutex::default(),
            calls: Semaphore::new(MAX_CALLS),
        }
    }

    pub(super) fn set_stale_source(&self, address: Option<SocketAddr>) {
        let mut source = self.stale_source.lock();
        if source.address != address {
            *source = StaleSource { address, idle: Vec::new() };
        }
    }

    /// Passes a stale read, with its own token, to the Consul server that has the latest state.
    /// Returns `None` for any failure, and at once if Consul's state is unreachable or outdated.
    pub fn read_stale(
        &self,
        method: &'static str,
        request: Vec<u8>,
    ) -> BoxFuture<'_, Option<GoValue>> {
        let read = async move {
            let _permit = self.calls.acquire().await.ok()?;
            let (address, idle) = {
                let mut source = self.stale_source.lock();
                (source.address?, source.idle.pop())
            };
            let mut connection = match idle {
                Some(connection) => connection,
                None => Connection::open(&self.consul.rpc, address, CALLS).await.ok()?,
            };
            let response = connection
                .call(method, GoValue::Encoded(request), |body| Some(GoValue::from(body)))
                .await;
            let mut source = self.stale_source.lock();
            let is_reusable = matches!(response, Ok(_) | Err(CallError::Rejected(_)));
            if is_reusable && source.address == Some(address) {
                source.idle.push(connection);
            }
            response
                .inspect_err(|error| tracing::debug!(method, %error, "failed to relay a read"))
                .ok()
        };
        Box::pin(async move { timeout(STALE_READ_TIMEOUT, Box::pin(read)).await.ok().flatten() })
    }

    /// Waits until Consul has a leader. Only one caller polls at a time.
    pub fn leader(&self) -> BoxFuture<'_, SocketAddr> {
        Box::pin(async move {
            let mut known = self.leader.lock().await;
            if let Some((address, _)) =
                known.filter(|(_, at)| Instant::now() < *at + LEADER_VALIDITY)
            {
                return address;
            }
            let mut connections = Connections::new();
            loop {
                let servers = Box::pin(self.consul.probe(&mut connections)).await;
                if let Some(leader) = servers.iter().find(|server| server.is_leader) {
                    return known.insert((leader.address, Instant::now())).0;
                }
                sleep(POLL_INTERVAL).await;
            }
        })
    }

    /// Passes a request, with its own token, to `leader`. Returns `None` for any failure.
    pub fn relay(
        &self,
        leader: SocketAddr,
        method: &'static str,
        request: Vec<u8>,
    ) -> BoxFuture<'_, Option<GoValue>> {
        Box::pin(async move {
            let _permit = self.calls.acquire().await.ok()?;
            let call = self
                .consul
                .call(leader, method, GoValue::Encoded(request), |body| Some(body.into()));
            call.await
                .inspect_err(|error| tracing::debug!(method, %error, "failed to relay a call"))
                .ok()
        })
    }
}
