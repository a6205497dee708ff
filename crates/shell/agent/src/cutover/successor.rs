//! The Consul cluster that follows a rollback, as seen by a server that has exported its data.

use std::{net::SocketAddr, time::Duration};

use consul_format::GoValue;
use futures_util::future::BoxFuture;
use tokio::{
    sync::{Mutex, Semaphore},
    time::{Instant, sleep},
};

use super::consul_servers::{Connections, ConsulServers};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time for which all waiting callers share one result.
const LEADER_VALIDITY: Duration = Duration::from_secs(1);
/// Maximum number of concurrent calls. Each has its own connection, and Consul accepts 100 from one
/// address.
const MAX_CALLS: usize = 32;

#[derive(Debug)]
pub struct Successor {
    consul: ConsulServers,
    leader: Mutex<Option<(SocketAddr, Instant)>>,
    calls: Semaphore,
}

impl Successor {
    pub(super) fn new(consul: ConsulServers) -> Self {
        Self { consul, leader: Mutex::default(), calls: Semaphore::new(MAX_CALLS) }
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
