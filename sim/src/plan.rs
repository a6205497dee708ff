//! The topology of a seed, and the random choices that follow from it.

use std::{
    collections::BTreeMap,
    fmt,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    ops::Range,
    time::Duration,
};

use model::{
    Str,
    member::{self, Member, MemberStatus, tag},
};
use raft::rt;

use crate::network::{GRPC_TLS_PORT, RPC_PORT};

pub(crate) const VERSION: &str = "1.22.0";
/// Duration of the client load and the faults, in virtual time.
pub(crate) const LOAD_TIME: Duration = Duration::from_secs(60);

pub(crate) fn below(bound: usize) -> usize {
    (rt::random() % bound as u64) as usize
}

pub(crate) fn one_in(count: usize) -> bool {
    below(count) == 0
}

pub(crate) fn pick<T: Copy>(choices: &[T]) -> T {
    choices[below(choices.len())]
}

pub(crate) fn millis(range: Range<u64>) -> Duration {
    Duration::from_millis(range.start + rt::random() % (range.end - range.start))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// Number of servers in each cluster.
    pub(crate) servers: u8,
    /// Number of client agents in the first cluster.
    pub(crate) clients: u8,
    pub(crate) is_peered: bool,
}

impl Plan {
    /// Derives the topology from the seed's remainder, so that few consecutive seeds cover all.
    pub(crate) const fn of(seed: u64) -> Self {
        match seed % 5 {
            0 => Self { servers: 3, clients: 1, is_peered: true },
            4 => Self { servers: 5, clients: 1, is_peered: false },
            _ => Self { servers: 3, clients: 2, is_peered: false },
        }
    }

    /// Returns the agents of each cluster, servers first.
    pub(crate) fn clusters(self) -> Vec<Vec<AgentId>> {
        let cluster = |cluster, count| {
            let agent = |number| AgentId { cluster, number, is_server: number <= self.servers };
            (1..=count).map(agent).collect()
        };
        let peer = self.is_peered.then(|| cluster(2, self.servers));
        [cluster(1, self.servers + self.clients)].into_iter().chain(peer).collect()
    }
}

/// An agent, which has the address `10.0.cluster.number`. Both numbers start at 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct AgentId {
    pub(crate) cluster: u8,
    pub(crate) number: u8,
    pub(crate) is_server: bool,
}

impl AgentId {
    pub(crate) const fn ip(self) -> IpAddr {
        IpAddr::V4(Ipv4Addr::new(10, 0, self.cluster, self.number))
    }

    pub(crate) fn name(self) -> Str {
        self.to_string().into()
    }

    pub(crate) fn node_id(self) -> Str {
        format!("00000000-0000-4000-8000-{:06}{:06}", self.cluster, self.number).into()
    }

    pub(crate) fn datacenter(self) -> Str {
        format!("dc{}", self.cluster).into()
    }

    pub(crate) fn member(self, plan: Plan) -> Member {
        let mut tags = vec![
            (tag::ROLE, if self.is_server { member::SERVER_ROLE } else { "node" }.to_owned()),
            (tag::IMPLEMENTATION, member::IMPLEMENTATION.to_owned()),
            (tag::DATACENTER, self.datacenter().to_string()),
            (tag::NODE_ID, self.node_id().to_string()),
            (tag::BUILD, format!("{VERSION}:sim")),
        ];
        if self.is_server {
            tags.push((tag::RPC_PORT, RPC_PORT.to_string()));
            tags.push((tag::GRPC_TLS_PORT, GRPC_TLS_PORT.to_string()));
            tags.push((tag::EXPECT, plan.servers.to_string()));
        }
        let tags: BTreeMap<Str, Str> =
            tags.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
        Member {
            name: self.name(),
            address: SocketAddr::new(self.ip(), 8301),
            tags,
            status: MemberStatus::Alive,
            versions: [1, 5, 2, 2, 5, 4],
        }
    }
}

impl fmt::Display for AgentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = if self.is_server { "server" } else { "client" };
        write!(f, "{role}-{}-{}", self.cluster, self.number)
    }
}
