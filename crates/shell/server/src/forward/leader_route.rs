//! A server's route to the leader, which may be the server itself.

use std::net::SocketAddr;

use super::hold::Route;
use crate::replica::Replica;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leader {
    /// This server leads, holds the lease and has applied all earlier entries.
    Local,
    Remote(SocketAddr),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaderRoute<'r>(pub(crate) &'r Replica);

impl Route for LeaderRoute<'_> {
    type Target = Leader;

    fn target(&self) -> Option<Leader> {
        if self.0.consensus().is_ready() {
            return Some(Leader::Local);
        }
        self.0.directory().address_of(&self.0.other_leader()?).map(Leader::Remote)
    }

    fn address(&self, leader: &Leader) -> Option<SocketAddr> {
        match *leader {
            Leader::Local => None,
            Leader::Remote(address) => Some(address),
        }
    }

    fn changed(&self) -> impl Future<Output = ()> + Send {
        self.0.leader_changed()
    }
}
