//! The clusters and their hosts.

use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cluster {
    East,
    West,
    /// An outbound-only cluster, whose hub is `East`. It is added after the upgrade.
    Site,
}

impl Cluster {
    pub(crate) const ALL: [Self; 3] = [Self::East, Self::West, Self::Site];

    /// The clusters that are upgraded, and that get the faults.
    pub(crate) const PAIR: [Self; 2] = [Self::East, Self::West];

    /// Returns the peer that this cluster has from its start.
    pub(crate) fn first_peer(self) -> Self {
        if self == Self::East { Self::West } else { Self::East }
    }

    pub(crate) fn peers(self, has_site: bool) -> Vec<Self> {
        let site = (self == Self::East && has_site).then_some(Self::Site);
        [self.first_peer()].into_iter().chain(site).collect()
    }

    /// Returns the host of `cluster init`, which has the management token.
    pub(crate) const fn first_server(self) -> Node {
        Node { cluster: self, is_server: true, number: 1 }
    }

    /// Returns the first client host, which runs the mesh gateway.
    pub(crate) const fn client(self) -> Node {
        Node { cluster: self, is_server: false, number: 1 }
    }

    pub(crate) fn servers(self) -> Vec<Node> {
        self.nodes().into_iter().filter(|node| node.is_server).collect()
    }

    /// Returns the servers, and then the client hosts.
    pub(crate) fn nodes(self) -> Vec<Node> {
        let (servers, clients) = if self == Self::Site { (1, 1) } else { (3, 2) };
        let nodes = |is_server: bool, count: u8| {
            (1..=count).map(move |number| Node { cluster: self, is_server, number })
        };
        nodes(true, servers).chain(nodes(false, clients)).collect()
    }
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::East => "east",
            Self::West => "west",
            Self::Site => "site",
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Node {
    pub(crate) cluster: Cluster,
    pub(crate) is_server: bool,
    number: u8,
}

impl Node {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        Cluster::ALL.into_iter().flat_map(Cluster::nodes)
    }

    /// Returns `true` for the hosts on which no fault kills a process, because a restart would hide
    /// a leak.
    pub(crate) const fn is_long_lived(self) -> bool {
        self.number == 1
    }

    pub(crate) fn has_gateway(self) -> bool {
        self == self.cluster.client()
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = if self.is_server { 's' } else { 'c' };
        write!(f, "{}-{role}{}", self.cluster, self.number)
    }
}
