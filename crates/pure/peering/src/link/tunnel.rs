//! The agreement on tunnels. A site announces itself in `Open`, and exports nothing until the hub
//! has confirmed, because any other peer would show the site's services as healthy and fail to call
//! them.

use model::peering::TunnelRole;
use wire::peerstream::replication_message::{Payload, Request};

use super::Link;

impl Link {
    /// States this cluster's role in the frames that have yet to be sent.
    pub fn announce_tunnel(&mut self, role: Option<TunnelRole>) {
        for frame in &mut self.control {
            match &mut frame.payload {
                Some(Payload::Open(open)) => open.tunnel = role == Some(TunnelRole::Site),
                Some(Payload::Request(Request { abilities: Some(own), .. })) => {
                    own.tunnels = role == Some(TunnelRole::Hub);
                }
                _ => {}
            }
        }
    }

    /// Returns `true` if a cluster in this role must export no services on this stream.
    pub const fn withholds_exports(&self, role: Option<TunnelRole>) -> bool {
        match role {
            Some(TunnelRole::OneWay) => true,
            Some(TunnelRole::Site) => !self.status.peer_accepts_tunnel,
            Some(TunnelRole::Hub) | None => false,
        }
    }
}
