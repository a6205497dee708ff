//! Per-client connection limits. Also tracks the last request on each connection.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc, time::Duration};

use failures::Failure;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Maximum length of each field of a [`LastRequest`], in bytes.
const MAX_FIELD_BYTES: usize = 100;

/// Tracks open connections by client address.
#[derive(Clone, Debug, Default)]
pub struct Connections {
    clients: Arc<Mutex<BTreeMap<IpAddr, Client>>>,
}

/// Open connections of one client address.
#[derive(Debug, Default)]
struct Client {
    permits: BTreeMap<u64, Arc<Mutex<LastRequest>>>,
    last_id: u64,
    /// Time at which [`Connections::should_warn`] last returned `true`.
    last_warning: Option<Instant>,
    /// Number of its connections at that time.
    warned_count: usize,
}

/// Permit for one open connection, released on drop.
#[derive(Debug)]
pub struct ConnectionPermit {
    connections: Connections,
    address: IpAddr,
    id: u64,
    last_request: Arc<Mutex<LastRequest>>,
}

/// The last request on a connection. All fields are empty until the first request arrives.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LastRequest {
    pub method: String,
    /// Request path, without the query string.
    pub path: String,
    /// The `User-Agent` header.
    pub user_agent: String,
}

impl Connections {
    /// Acquires a permit, or returns `None` if `address` already has `limit` connections.
    /// IPv4-mapped IPv6 addresses count as IPv4.
    pub fn try_acquire(&self, address: IpAddr, limit: usize) -> Option<ConnectionPermit> {
        let address = address.to_canonical();
        let mut clients = self.clients.lock();
        if clients.get(&address).map_or(0, |client| client.permits.len()) >= limit {
            return None;
        }
        let client = clients.entry(address).or_default();
        client.last_id += 1;
        let id = client.last_id;
        let last_request = Arc::<Mutex<LastRequest>>::default();
        client.permits.insert(id, Arc::clone(&last_request));
        Some(ConnectionPermit { connections: self.clone(), address, id, last_request })
    }

    /// Returns the last request on each open connection from `address`.
    pub fn last_requests(&self, address: IpAddr) -> Vec<LastRequest> {
        let clients = self.clients.lock();
        let permits = clients
            .get(&address.to_canonical())
            .into_iter()
            .flat_map(|client| client.permits.values());
        permits.map(|request| request.lock().clone()).collect()
    }

    /// Returns the last request on every open connection.
    pub fn all_last_requests(&self) -> Vec<LastRequest> {
        let clients = self.clients.lock();
        let permits = clients.values().flat_map(|client| client.permits.values());
        permits.map(|request| request.lock().clone()).collect()
    }

    /// Returns `true` at most once per `interval` for a connected address, to rate-limit warnings.
    pub fn should_warn(&self, address: IpAddr, now: Instant, interval: Duration) -> bool {
        let mut clients = self.clients.lock();
        let Some(client) = clients.get_mut(&address.to_canonical()) else { return false };
        let is_due = client
            .last_warning
            .is_none_or(|last_warning| now.saturating_duration_since(last_warning) >= interval);
        if is_due {
            client.last_warning = Some(now);
            client.warned_count = client.permits.len();
        }
        is_due
    }
}

impl ConnectionPermit {
    /// Records the connection's latest request.
    pub fn record_request(&self, method: &str, path: &str, user_agent: &str) {
        let mut request = self.last_request.lock();
        copy_truncated(&mut request.method, method);
        copy_truncated(&mut request.path, path);
        copy_truncated(&mut request.user_agent, user_agent);
    }
}

/// Copies `from` into `to`, truncating it to [`MAX_FIELD_BYTES`] and reusing the allocation of
/// `to`.
fn copy_truncated(to: &mut String, from: &str) {
    to.clear();
    to.push_str(&from[..from.floor_char_boundary(MAX_FIELD_BYTES)]);
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut clients = self.connections.clients.lock();
        if let Some(client) = clients.get_mut(&self.address) {
            client.permits.remove(&self.id);
            // A client that stays near its limit keeps its failure, and causes no new warning.
            if client.permits.len() <= client.warned_count / 2
                && client.last_warning.take().is_some()
            {
                Failure::Connections.clear(self.address);
            }
            if client.permits.is_empty() {
                clients.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_has_its_own_limit() {
        let connections = Connections::default();
        let (a, b): (IpAddr, IpAddr) = ([10, 0, 0, 1].into(), [10, 0, 0, 2].into());
        let permits = (connections.try_acquire(a, 2), connections.try_acquire(a, 2));
        assert!(permits.0.is_some() && permits.1.is_some());
        assert!(connections.try_acquire(a, 2).is_none());
        assert!(connections.try_acquire("::ffff:10.0.0.1".parse().unwrap(), 2).is_none());
        assert!(connections.try_acquire(b, 2).is_some());
        assert!(connections.try_acquire(a, 3).is_some());
        drop(permits.0);
        assert!(connections.try_acquire(a, 2).is_some());
    }

    #[test]
    fn removes_address_after_last_connection() {
        let connections = Connections::default();
        let a = [10, 0, 0, 1].into();
        drop(connections.try_acquire(a, 1));
        assert!(connections.try_acquire(a, 0).is_none());
        assert!(connections.clients.lock().is_empty());
    }

    #[test]
    fn records_last_request_per_connection() {
        let connections = Connections::default();
        let a = [10, 0, 0, 1].into();
        let permits =
            [connections.try_acquire(a, 2).unwrap(), connections.try_acquire(a, 2).unwrap()];
        permits[0].record_request("GET", "/v1/kv/a", "first/1");
        permits[0].record_request("PUT", &"\u{e9}".repeat(MAX_FIELD_BYTES), "");
        let request = LastRequest {
            method: "PUT".into(),
            path: "\u{e9}".repeat(50),
            user_agent: String::new(),
        };
        assert_eq!(connections.last_requests(a), [request, LastRequest::default()]);
        assert_eq!(connections.last_requests([10, 0, 0, 2].into()), []);
    }

    #[test]
    fn rate_limits_warnings_per_address() {
        let connections = Connections::default();
        let now = Instant::now();
        let interval = Duration::from_secs(60);
        let a = [10, 0, 0, 1].into();
        assert!(!connections.should_warn(a, now, interval));
        let _permit = connections.try_acquire(a, 1);
        let should_warn_at =
            |seconds| connections.should_warn(a, now + Duration::from_secs(seconds), interval);
        assert_eq!(
            [should_warn_at(0), should_warn_at(59), should_warn_at(60), should_warn_at(61)],
            [true, false, true, false]
        );
    }
}
