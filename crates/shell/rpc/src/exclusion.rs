//! The agents with which a server has no dealings, although their certificates are valid.
//!
//! A removed host is recognized by the host ID in its certificate, or else by its node ID and name.
//! A removed server has the agent CA's key and can change them. Until that CA is no longer trusted,
//! it therefore authenticates only the servers that the cluster knows, at their recorded addresses.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

use model::{NodeName, Str, join::HostId};
use rustls::pki_types::CertificateDer;

/// The rules by which a server refuses other agents. The default refuses none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exclusions {
    pub hosts: BTreeSet<HostId>,
    /// Names of removed nodes by lowercase node ID, for agents whose certificate has no host ID.
    /// Both must match, because a removed host may have taken the node ID of another agent.
    pub nodes: BTreeMap<Str, Vec<NodeName>>,
    /// Set while a removed server may have the key of a trusted CA.
    pub servers: Option<KnownServers>,
}

/// The servers that may use a CA whose key a removed server has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownServers {
    /// The current agent CA, in PEM format.
    pub ca: String,
    /// `true` if a removed server has the key of the current CA too.
    pub is_ca_exposed: bool,
    /// `true` if no server can have joined without this server's knowledge.
    pub is_leader: bool,
    /// The name of each server, and its address unless it has only used a join token so far.
    pub addresses: Vec<(NodeName, Option<IpAddr>)>,
}

/// The other end of a connection.
#[derive(Debug)]
pub(crate) struct Party {
    address: IpAddr,
    is_caller: bool,
    host: Option<HostId>,
    /// The agent's own statements, which Consul's protocols lack. The ID is in lowercase.
    node_id: String,
    node_name: String,
    is_server: bool,
    /// The certificates of a server.
    pub(crate) chain: Vec<CertificateDer<'static>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Excluded {
    Removed,
    /// It needs a join token or approval.
    UnknownServer,
}

impl Party {
    pub(crate) fn caller(address: SocketAddr) -> Self {
        Self {
            address: address.ip().to_canonical(),
            is_caller: true,
            host: None,
            node_id: String::new(),
            node_name: String::new(),
            is_server: false,
            chain: Vec::new(),
        }
    }

    pub(crate) fn callee(address: SocketAddr) -> Self {
        Self { is_caller: false, ..Self::caller(address) }
    }

    pub(crate) fn set_certificates(&mut self, chain: &[CertificateDer<'static>], is_server: bool) {
        self.host = chain.first().and_then(|leaf| pki::certificate_host(leaf));
        if is_server {
            self.chain = chain.to_vec();
        }
    }

    pub(crate) fn set_node(&mut self, id: &str, name: &str, is_server: bool) {
        self.node_id = id.to_ascii_lowercase();
        self.node_name = name.to_owned();
        self.is_server = is_server;
    }
}

impl Exclusions {
    pub(crate) fn check(&self, party: &Party) -> Result<(), Excluded> {
        let is_removed = match party.host {
            Some(host) => self.hosts.contains(&host),
            None => self
                .nodes
                .get(party.node_id.as_str())
                .is_some_and(|names| names.iter().any(|name| name.matches(&party.node_name))),
        };
        if is_removed {
            return Err(Excluded::Removed);
        }
        match &self.servers {
            Some(servers) if party.is_server && !servers.admit(party) => {
                Err(Excluded::UnknownServer)
            }
            _ => Ok(()),
        }
    }
}

impl KnownServers {
    fn admit(&self, party: &Party) -> bool {
        let named = self.addresses.iter().filter(|(name, _)| name.matches(&party.node_name));
        let mut addresses = named.map(|(_, address)| address.map(|it| it.to_canonical()));
        if !pki::descends_from(&party.chain, &self.ca) {
            return addresses.any(|address| address == Some(party.address));
        }
        if !self.is_ca_exposed {
            return true;
        }
        if party.is_caller {
            // No server has a better certificate yet, so a strict rule could stop the cluster for
            // good: a source address need not be the advertised one, and a follower that lags may
            // not know its leader.
            return !self.is_leader || addresses.next().is_some();
        }
        addresses.any(|address| address.is_none_or(|it| it == party.address))
    }
}

/// A server's statement that this agent's host was removed from the cluster.
#[derive(Clone, Debug)]
pub struct RemovalNotice {
    pub server: SocketAddr,
    pub(crate) chain: Vec<CertificateDer<'static>>,
}

impl RemovalNotice {
    /// Returns `true` if the server's certificate is from the first CA in `ca_pem`, or from a
    /// successor. A certificate of a predecessor could be that of a removed server.
    pub fn is_vouched_for_by(&self, ca_pem: &str) -> bool {
        pki::descends_from(&self.chain, ca_pem)
    }
}
