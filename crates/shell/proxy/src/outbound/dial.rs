//! Connects to an upstream instance, trying recently unreachable ones last.

use std::{collections::HashMap, io, sync::Arc, time::Instant};

use mesh::{Endpoint, choose};
use parking_lot::{Mutex, MutexGuard};
use rustls::ClientConfig;
use tokio::{net::TcpStream, time::timeout};
use tokio_rustls::TlsConnector;

use super::Route;
use crate::{
    connection::{Connections, Encrypted},
    counters::count,
    log_throttle::Remark,
    read_ahead::ReadAhead,
    socket::prepare,
};

#[derive(Debug)]
pub(crate) struct Dialer {
    pub(crate) connections: Connections,
    /// Recently unreachable endpoints, each with the time at which its ejection ends.
    avoided: Mutex<HashMap<Endpoint, Instant>>,
    failures: Remark,
    refusals: Remark,
}

impl Dialer {
    pub(crate) fn new(connections: Connections) -> Self {
        Self {
            connections,
            avoided: Mutex::default(),
            failures: Remark::default(),
            refusals: Remark::default(),
        }
    }

    /// Opens an authenticated connection to an instance. Returns `None` if none is reachable.
    pub(crate) async fn dial(&self, route: &Route) -> Option<Encrypted> {
        let upstream = &route.upstream;
        let limit = upstream.wanted.connect_timeout;
        let mut tried: Vec<&Endpoint> = Vec::new();
        while tried.len() < self.connections.limits.tries {
            let Some((callee, endpoint)) = self.next(route, &tried) else { break };
            let (sni, config) = (&upstream.callees.get(callee)?.sni, route.tls.get(callee)?);
            let error = tokio::select! {
                result = timeout(limit, connect(endpoint, sni, config)) => match result {
                    Ok(Ok(stream)) => {
                        self.avoided().remove(endpoint);
                        return Some(stream);
                    }
                    Ok(Err(error)) => pki::why_refused(&error),
                    Err(_) => format!("timed out after {limit:?}"),
                },
                () = self.connections.end.cancelled() => return None,
            };
            count(&self.connections.counters.failed_dials);
            self.avoid(endpoint);
            tried.push(endpoint);
            self.tell(route, &format!("{}:{}: {error}", endpoint.address, endpoint.port));
        }
        if tried.is_empty() {
            let why = upstream.obstacle.map(|obstacle| obstacle.to_string());
            self.tell(
                route,
                &why.unwrap_or_else(|| "no trusted roots to verify its instances".to_owned()),
            );
        }
        None
    }

    fn next<'r>(&self, route: &'r Route, tried: &[&Endpoint]) -> Option<(usize, &'r Endpoint)> {
        let chance = rand::random();
        let is_new = |endpoint: &Endpoint| !tried.contains(&endpoint);
        let avoided = self.avoided();
        if avoided.is_empty() {
            return choose(&route.upstream, chance, is_new);
        }
        let now = Instant::now();
        let is_good = |one: &Endpoint| avoided.get(one).is_none_or(|until| *until <= now);
        choose(&route.upstream, chance, |one| is_new(one) && is_good(one))
            .or_else(|| choose(&route.upstream, chance, is_new))
    }

    fn avoid(&self, endpoint: &Endpoint) {
        let now = Instant::now();
        let mut avoided = self.avoided();
        avoided.retain(|_, until| *until > now);
        avoided.insert(endpoint.clone(), now + self.connections.limits.avoid);
    }

    fn avoided(&self) -> MutexGuard<'_, HashMap<Endpoint, Instant>> {
        self.avoided.lock()
    }

    /// Logs a connection that the upstream closed without responding. The upstream verifies and
    /// authorizes us only after our side of the handshake completes, so the application cannot see
    /// the cause.
    pub(crate) fn unanswered(&self, route: &Route, error: &io::Error) {
        self.refusals.say(format_args!(
            "{} closed the connection without responding ({}): see `consul intention check`",
            route.upstream.wanted,
            pki::why_refused(error)
        ));
    }

    fn tell(&self, route: &Route, why: &str) {
        self.failures.say(format_args!("cannot reach {}: {why}", route.upstream.wanted));
    }
}

async fn connect(
    endpoint: &Endpoint,
    sni: &str,
    config: &Arc<ClientConfig>,
) -> io::Result<Encrypted> {
    let stream = TcpStream::connect((&*endpoint.address, endpoint.port)).await?;
    prepare(&stream);
    let connector = TlsConnector::from(Arc::clone(config));
    let stream = connector.connect(pki::sni(sni), ReadAhead::new(stream)).await?;
    Ok(stream.into())
}
