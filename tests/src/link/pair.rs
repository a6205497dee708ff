//! Two peered clusters of one host each, whose services call each other through mesh gateways.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use super::application::{self, Connection, Downloads};
use super::forward_proxy::ForwardProxy;
use crate::hosts::{Host, TIMEOUT};
use crate::poll;

const GATEWAY_PORT: u16 = 8443;
const APPLICATION_PORT: u16 = 9001;
const UPSTREAM_PORT: u16 = 9100;

/// The path of the hub's calls to the site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// Ordinary gateways, which dial each other.
    Gateways,
    Tunnel,
    /// A tunnel through a proxy on the site's host, where it buffers ahead of the site's uplink.
    TunnelThrough(ForwardProxy),
}

/// The clusters, which are named after their hosts. Each exports its `app` to the other.
#[derive(Debug)]
pub struct Pair {
    pub hub: Host,
    pub site: Host,
}

impl Pair {
    /// Peers the clusters with a single `establish`, and waits for a call in each direction.
    pub fn start(hub: Host, site: Host, route: Route) -> Self {
        let [hub_gateway, site_gateway] =
            [&hub, &site].map(|host| SocketAddr::from((host.address, GATEWAY_PORT)));
        let init = format!("consul cluster init -datacenter {} -gateway", site.name);
        let init = site.start(&match route {
            Route::Gateways => format!("{init} {site_gateway}"),
            Route::Tunnel => format!("{init} outbound"),
            Route::TunnelThrough(proxy) => {
                format!("HTTPS_PROXY={} {init} outbound", proxy.start(&site, hub_gateway))
            }
        });
        hub.init(&format!("-datacenter {} -gateway {hub_gateway}", hub.name));
        init.wait_ready();
        let token = hub.ok(&format!("consul peering generate-token -name {}", site.name));
        let token = token.trim();
        site.ok(&format!("consul peering establish -name {} -peering-token {token}", hub.name));

        let pair = Self { hub, site };
        for (host, Host { name: peer, .. }) in pair.directions() {
            let address = (Ipv4Addr::LOCALHOST, APPLICATION_PORT);
            application::serve(host.inside(|| TcpListener::bind(address)).unwrap());
            host.ok(&format!("consul services export -name app -consumer-peers {peer}"));
            host.ok(&format!("consul intention create -allow peer:{peer}/app app"));
            host.start(&format!(
                "consul connect run app -port {APPLICATION_PORT} \
                 -upstream peer:{peer}/app:{UPSTREAM_PORT}"
            ));
        }
        for (host, _) in pair.directions() {
            Self::wait_for_call(host);
        }
        pair
    }

    /// Returns each host with its peer, the hub first.
    pub const fn directions(&self) -> [(&Host, &Host); 2] {
        [(&self.hub, &self.site), (&self.site, &self.hub)]
    }

    /// Makes a small call to the peer of `caller` on a new connection, which it returns.
    pub fn call(caller: &Host) -> io::Result<Connection> {
        Connection::open(caller.connect(Ipv4Addr::LOCALHOST, UPSTREAM_PORT)?)
    }

    /// Repeats [`Pair::call`] until it succeeds.
    pub fn wait_for_call(caller: &Host) -> Connection {
        let outcome = poll::until(TIMEOUT, || Self::call(caller));
        outcome.unwrap_or_else(|error| panic!("no call from {} succeeds: {error}", caller.name))
    }

    /// Starts downloads from the peer of `caller`, once all of their connections are open.
    pub fn download(caller: &Host, count: usize) -> Downloads {
        Downloads::start((0..count).map(|_| Self::wait_for_call(caller)).collect())
    }
}
