//! The socket under a connection to an endpoint: direct, through an HTTP proxy, or in a tunnel.

use std::io;

use connector::forward::ProxySettings;
use mesh::{
    ApplicationAddress,
    plan::{Discovery, EndpointsQuery, Transport},
};

use crate::{
    cluster::Target,
    reverse::{Hubs, Sites},
    socket::{Socket, connect_through},
};

/// The ways to an endpoint other than a direct connection.
#[derive(Debug)]
pub(crate) struct Routes {
    pub(crate) forward_proxy: ProxySettings,
    pub(crate) sites: Sites,
    pub(crate) hubs: Hubs,
}

impl Routes {
    pub(super) async fn connect(&self, target: &Target) -> io::Result<Socket> {
        let limit = target.config().connect_timeout;
        match (&target.config().transport, &target.address) {
            (Transport::Tunnel(peering_id), _) => {
                let gone = || io::Error::other("the peering no longer has tunnels");
                let site = self.sites.by_id(peering_id).ok_or_else(gone)?;
                site.open_stream().map(Socket::Tunnel)
            }
            (Transport::ForwardProxy, ApplicationAddress::Tcp(to)) => {
                // Only imported services take a tunnel. The peering stream must not depend on one,
                // because it delivers the roots that tunnels need.
                if let Discovery::Query(
                    EndpointsQuery::Connect { scope, .. }
                    | EndpointsQuery::NamedPort { scope, through_gateways: false, .. },
                ) = &target.config().discovery
                    && let Some(hub) = self.hubs.by_name(&scope.peer)
                    && let Some(stream) = hub.open_forward_stream(to, limit).await?
                {
                    return Ok(Socket::Tunnel(stream));
                }
                connect_through(&self.forward_proxy, to, limit).await.map(Socket::Tcp)
            }
            _ => Socket::connect(&target.address).await,
        }
    }
}
