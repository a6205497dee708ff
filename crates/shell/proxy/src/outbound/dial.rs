//! Connection establishment to upstream instances. Instances that were recently unreachable are
//! tried last.

use std::{collections::HashMap, io, sync::Arc, time::Instant};

use mesh::{Endpoint, choose};
use parking_lot::{Mutex, MutexGuard};
use rustls::ClientConfig;
use tokio::{net::TcpStream, time::timeout};
use tokio_rustls::TlsConnector;

use super::Route;
use crate::{
    connection::{ConnectionContext, MeshStream},
    counters::increment,
    log_throttle::ThrottledLog,
    read_ahead::ReadAhead,
    socket::configure_tcp,
};

#[derive(Debug)]
pub(crate) struct Dialer {
    pub(crate) connections: ConnectionContext,
    /// Recently unreachable endpoints, each with the time at which its ejection expires.
    ejected: Mutex<HashMap<Endpoint, Instant>>,
    failures: ThrottledLog,
    rejections: ThrottledLog,
}

impl Dialer {
    pub(crate) fn new(connections: ConnectionContext) -> Self {
        Self {
            connections,
            ejected: Mutex::default(),
            failures: ThrottledLog::default(),
            rejections: ThrottledLog::default(),
        }
    }

    /// Opens an authenticated connection to an instance. Returns `None` if none is reachable.
    pub(crate) async fn dial(&self, route: &Route) -> Option<MeshStream> {
        let upstream = &route.upstream;
        let limit = upstream.spec.connect_timeout;
        let mut tried: Vec<&Endpoint> = Vec::new();
        while tried.len() < self.connections.limits.max_dial_attempts {
            let Some((group_index, endpoint)) = self.pick_endpoint(route, &tried) else { break };
            let (sni, config) =
                (&upstream.endpoint_groups.get(group_index)?.sni, route.tls.get(group_index)?);
            let error = tokio::select! {
                result = timeout(limit, connect(endpoint, sni, config)) => match result {
                    Ok(Ok(stream)) => {
                        self.ejected().remove(endpoint);
                        return Some(stream);
                    }
                    Ok(Err(error)) => pki::describe_handshake_error(&error),
                    Err(_) => format!("timed out after {limit:?}"),
                },
                () = self.connections.force_close.cancelled() => return None,
            };
            increment(&self.connections.counters.failed_dials);
            self.eject(endpoint);
            tried.push(endpoint);
            self.log_failure(route, &format!("{}:{}: {error}", endpoint.address, endpoint.port));
        }
        if tried.is_empty() {
            let reason = upstream.error.map(|error| error.to_string());
            self.log_failure(
                route,
                &reason.unwrap_or_else(|| "no trusted roots to verify its instances".to_owned()),
            );
        }
        None
    }

    fn pick_endpoint<'r>(
        &self,
        route: &'r Route,
        tried: &[&Endpoint],
    ) -> Option<(usize, &'r Endpoint)> {
        let random = rand::random();
        let is_untried = |endpoint: &Endpoint| !tried.contains(&endpoint);
        let ejected = self.ejected();
        if ejected.is_empty() {
            return choose(&route.upstream, random, is_untried);
        }
        let now = Instant::now();
        let is_available =
            |endpoint: &Endpoint| ejected.get(endpoint).is_none_or(|until| *until <= now);
        choose(&route.upstream, random, |endpoint| is_untried(endpoint) && is_available(endpoint))
            .or_else(|| choose(&route.upstream, random, is_untried))
    }

    fn eject(&self, endpoint: &Endpoint) {
        let now = Instant::now();
        let mut ejected = self.ejected();
        ejected.retain(|_, until| *until > now);
        ejected.insert(endpoint.clone(), now + self.connections.limits.ejection_time);
    }

    fn ejected(&self) -> MutexGuard<'_, HashMap<Endpoint, Instant>> {
        self.ejected.lock()
    }

    /// Logs that the upstream closed a connection without sending any data.
    ///
    /// The upstream verifies and authorizes this proxy only after the client side of the TLS
    /// handshake has completed. A denial therefore appears as an early close, and the application
    /// cannot see its cause.
    pub(crate) fn log_early_close(&self, route: &Route, error: &io::Error) {
        self.rejections.warn(format_args!(
            "{} closed the connection without responding ({}): see `consul intention check`",
            route.upstream.spec,
            pki::describe_handshake_error(error)
        ));
    }

    fn log_failure(&self, route: &Route, reason: &str) {
        self.failures.warn(format_args!("cannot reach {}: {reason}", route.upstream.spec));
    }
}

async fn connect(
    endpoint: &Endpoint,
    sni: &str,
    config: &Arc<ClientConfig>,
) -> io::Result<MeshStream> {
    let stream = TcpStream::connect((&*endpoint.address, endpoint.port)).await?;
    configure_tcp(&stream);
    let connector = TlsConnector::from(Arc::clone(config));
    let stream = connector.connect(pki::sni(sni), ReadAhead::new(stream)).await?;
    Ok(stream.into())
}
