//! Finds the current RPC address of a server.
//!
//! The Raft configuration records the address that a server had when it was added, and only a
//! leader can update it. If all servers restart with new addresses, they must find each other
//! before there is a leader, so gossip takes precedence. Gossip is not trusted: the receiver of a
//! Raft message checks that the message is meant for it.

use std::{net::SocketAddr, sync::Arc};

use model::member::{Member, MemberStatus, Members};
use raft::rt::channel::watch;

/// The RPC addresses of servers, by node ID.
#[derive(Clone, Debug)]
pub(crate) struct ServerDirectory {
    members: watch::Receiver<Members>,
}

impl ServerDirectory {
    pub(crate) const fn new(members: watch::Receiver<Members>) -> Self {
        Self { members }
    }

    /// Returns the address that gossip knows for the server, or else its stored address.
    pub(crate) fn address_of(&self, server: &raft::ServerInfo) -> Option<SocketAddr> {
        self.find(&server.node_id, &server.name).or_else(|| server.address.parse().ok())
    }

    fn find(&self, node_id: &str, name: &str) -> Option<SocketAddr> {
        let members = self.members.borrow();
        let address = |member: &Arc<Member>| {
            let is_running = matches!(member.status, MemberStatus::Alive | MemberStatus::Leaving);
            (is_running && member.node_id() == Some(node_id)).then(|| member.server_address())?
        };
        // The scan of all members is needed only for a server that is down or was renamed.
        members.get(name).and_then(address).or_else(|| members.values().find_map(address))
    }
}
