//! The names, addresses and HTTP APIs of the eight agents.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use product_tests::http::{self, HttpReply};
use serde_json::Value;

/// Shorter than most faults, so that a paused agent also receives requests that start after
/// another server has taken over.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

const HTTP_PORT: u16 = 8500;
const CLIENT_NUMBER: u8 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cluster {
    East = 1,
    West = 2,
}

impl Cluster {
    pub(crate) const ALL: [Self; 2] = [Self::East, Self::West];

    pub(crate) fn peer(self) -> Self {
        if self == Self::East { Self::West } else { Self::East }
    }

    pub(crate) fn servers(self) -> [Node; 3] {
        [1, 2, 3].map(|number| Node { cluster: self, number })
    }

    pub(crate) fn client(self) -> Node {
        Node { cluster: self, number: CLIENT_NUMBER }
    }

    pub(crate) fn nodes(self) -> [Node; 4] {
        [1, 2, 3, CLIENT_NUMBER].map(|number| Node { cluster: self, number })
    }

    /// Returns the leader according to the client agent.
    pub(crate) fn leader(self) -> Result<Node, String> {
        let address = self.client().get("/v1/status/leader")?;
        let is_leader = |server: &Node| address == *format!("{}:8300", server.address());
        let leader = self.servers().into_iter().find(is_leader);
        leader.ok_or_else(|| format!("the leader of {self} is {address}"))
    }
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::East { "east" } else { "west" })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Node {
    pub(crate) cluster: Cluster,
    number: u8,
}

impl Node {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        Cluster::ALL.into_iter().flat_map(Cluster::nodes)
    }

    pub(crate) fn is_server(self) -> bool {
        self.number != CLIENT_NUMBER
    }

    /// Returns `true` for the agents that are never killed, because a restart would hide a leak.
    pub(crate) fn is_long_lived(self) -> bool {
        self.number == 1 || !self.is_server()
    }

    pub(crate) fn address(self) -> Ipv4Addr {
        Ipv4Addr::new(10, self.cluster as u8, self.number, 2)
    }

    /// Returns the router's address on this node's link.
    pub(crate) fn gateway(self) -> Ipv4Addr {
        Ipv4Addr::new(10, self.cluster as u8, self.number, 1)
    }

    pub(crate) fn request(self, method: &str, path: &str, body: &str) -> Result<HttpReply, String> {
        let address = SocketAddr::from((self.address(), HTTP_PORT));
        http::request_at(address, REQUEST_TIMEOUT, None, method, path, body)
            .map_err(|error| format!("{self} {error}"))
    }

    /// Sends a request and returns its JSON body. Any status other than 200 is an error.
    pub(crate) fn send(self, method: &str, path: &str, body: &str) -> Result<Value, String> {
        let reply = self.request(method, path, body)?;
        match reply.status {
            200 => Ok(reply.json()),
            status => Err(format!("{self} {method} {path}: {status} {}", reply.body.trim())),
        }
    }

    pub(crate) fn get(self, path: &str) -> Result<Value, String> {
        self.send("GET", path, "")
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_server() {
            write!(f, "{}-s{}", self.cluster, self.number)
        } else {
            write!(f, "{}-c1", self.cluster)
        }
    }
}
