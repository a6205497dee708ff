//! Per-client connection limits, with the last request seen on each connection.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

/// Maximum length of each field of a [`Use`], in bytes.
const LONGEST: usize = 100;

/// Connections, counted by client address.
#[derive(Clone, Debug, Default)]
pub struct Connections {
    clients: Arc<Mutex<BTreeMap<IpAddr, Client>>>,
}

/// The connections of one address.
#[derive(Debug, Default)]
struct Client {
    seats: BTreeMap<u64, Arc<Mutex<Use>>>,
    last: u64,
    /// Time at which [`Connections::may_tell`] last returned `true`.
    told: Option<Instant>,
}

/// Permit for one open connection, released on drop.
#[derive(Debug)]
pub struct Seat {
    connections: Connections,
    address: IpAddr,
    number: u64,
    used_for: Arc<Mutex<Use>>,
}

/// The last request on a connection. All fields are empty before the first one.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Use {
    pub method: String,
    /// Request path, without the query string.
    pub path: String,
    /// The `User-Agent` header.
    pub program: String,
}

impl Connections {
    /// Acquires a permit, or returns `None` if `address` already has `limit` connections.
    /// IPv4-mapped IPv6 addresses count as IPv4.
    pub fn take(&self, address: IpAddr, limit: usize) -> Option<Seat> {
        let address = address.to_canonical();
        let mut clients = self.clients.lock();
        if clients.get(&address).map_or(0, |client| client.seats.len()) >= limit {
            return None;
        }
        let client = clients.entry(address).or_default();
        client.last += 1;
        let (number, used_for) = (client.last, Arc::<Mutex<Use>>::default());
        client.seats.insert(number, Arc::clone(&used_for));
        Some(Seat { connections: self.clone(), address, number, used_for })
    }

    /// Returns the last request on each open connection from `address`.
    pub fn uses(&self, address: IpAddr) -> Vec<Use> {
        let clients = self.clients.lock();
        let seats =
            clients.get(&address.to_canonical()).into_iter().flat_map(|it| it.seats.values());
        seats.map(|used| used.lock().clone()).collect()
    }

    /// Returns the last request on every open connection.
    pub fn all_uses(&self) -> Vec<Use> {
        let clients = self.clients.lock();
        let seats = clients.values().flat_map(|client| client.seats.values());
        seats.map(|used| used.lock().clone()).collect()
    }

    /// Returns `true` at most once per `pause` for a connected address, to rate-limit warnings.
    pub fn may_tell(&self, address: IpAddr, now: Instant, pause: Duration) -> bool {
        let mut clients = self.clients.lock();
        let Some(client) = clients.get_mut(&address.to_canonical()) else { return false };
        let may = client.told.is_none_or(|told| now.saturating_duration_since(told) >= pause);
        client.told = if may { Some(now) } else { client.told };
        may
    }
}

impl Seat {
    /// Records the connection's latest request.
    pub fn used_for(&self, method: &str, path: &str, program: &str) {
        let mut used = self.used_for.lock();
        remember(&mut used.method, method);
        remember(&mut used.path, path);
        remember(&mut used.program, program);
    }
}

/// Copies a truncated `from` into `to`, reusing its allocation.
fn remember(to: &mut String, from: &str) {
    to.clear();
    to.push_str(&from[..from.floor_char_boundary(LONGEST)]);
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut clients = self.connections.clients.lock();
        if let Some(client) = clients.get_mut(&self.address) {
            client.seats.remove(&self.number);
            if client.seats.is_empty() {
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
        let seats = (connections.take(a, 2), connections.take(a, 2));
        assert!(seats.0.is_some() && seats.1.is_some());
        assert!(connections.take(a, 2).is_none());
        assert!(connections.take("::ffff:10.0.0.1".parse().unwrap(), 2).is_none());
        assert!(connections.take(b, 2).is_some());
        assert!(connections.take(a, 3).is_some());
        drop(seats.0);
        assert!(connections.take(a, 2).is_some());
    }

    #[test]
    fn removes_address_after_last_connection() {
        let connections = Connections::default();
        let a = [10, 0, 0, 1].into();
        drop(connections.take(a, 1));
        assert!(connections.take(a, 0).is_none());
        assert!(connections.clients.lock().is_empty());
    }

    #[test]
    fn records_last_request_per_connection() {
        let connections = Connections::default();
        let a = [10, 0, 0, 1].into();
        let seats = [connections.take(a, 2).unwrap(), connections.take(a, 2).unwrap()];
        seats[0].used_for("GET", "/v1/kv/a", "first/1");
        seats[0].used_for("PUT", &"\u{e9}".repeat(LONGEST), "");
        let used = Use { method: "PUT".into(), path: "\u{e9}".repeat(50), program: String::new() };
        assert_eq!(connections.uses(a), [used, Use::default()]);
        assert_eq!(connections.uses([10, 0, 0, 2].into()), []);
    }

    #[test]
    fn rate_limits_warnings_per_address() {
        let (connections, now, pause) =
            (Connections::default(), Instant::now(), Duration::from_secs(60));
        let a = [10, 0, 0, 1].into();
        assert!(!connections.may_tell(a, now, pause));
        let _seat = connections.take(a, 1);
        let tell = |seconds| connections.may_tell(a, now + Duration::from_secs(seconds), pause);
        assert_eq!([tell(0), tell(59), tell(60), tell(61)], [true, false, true, false]);
    }
}
