//! Binds all ports at the beginning of startup, so that a port conflict leaves nothing partly
//! started.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket},
};

use config::{AgentConfig, BootstrapMode, ListenAddr, UnixSockets};
use failures::Failure;
use socket2::{Protocol, Type};
use tokio::net::{TcpListener, UdpSocket as AsyncUdpSocket, UnixListener};

use crate::{
    StartError,
    gossip::has_former_members,
    net::{bind, dns::DnsSockets, unix_socket},
    system::interfaces,
};

/// A TCP or Unix socket listener.
#[derive(Debug)]
pub enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener),
}

/// The bound sockets of the HTTP API.
#[derive(Debug)]
pub struct ApiListeners {
    /// Plaintext listeners.
    pub http: Vec<Listener>,
    /// TLS listeners; [`crate::Agent::accept_tls`] performs the handshake.
    pub https: Vec<Listener>,
}

/// All sockets bound by an agent.
#[derive(Debug)]
pub(crate) struct Listeners {
    pub(crate) api: ApiListeners,
    /// The DNS sockets, for UDP and TCP.
    pub(crate) dns: DnsSockets,
    /// Listeners for `ports.grpc`. They accept both plaintext and TLS, detected from the first
    /// byte, so that peers can dial either gRPC port with TLS.
    pub(crate) grpc: Vec<Listener>,
    /// Listeners for `ports.grpc_tls`, which accept only TLS.
    pub(crate) grpc_tls: Vec<Listener>,
    pub(crate) cluster: ClusterSockets,
}

/// The sockets for traffic between agents.
#[derive(Debug)]
pub(crate) struct ClusterSockets {
    /// Listener for `ports.server`; `None` on a client agent.
    pub(crate) rpc: Option<TcpListener>,
    pub(crate) gossip_udp: AsyncUdpSocket,
    pub(crate) gossip_tcp: TcpListener,
    /// The sockets for `ports.serf_wan`; `None` unless this is a server that could bind them.
    pub(crate) wan: Option<(AsyncUdpSocket, TcpListener)>,
    /// `true` if the sockets are not at the advertised addresses, so that no agent can reach them.
    pub(crate) is_isolated: bool,
}

impl ClusterSockets {
    /// Binds the configured ports. Earlier releases did not bind them, so several single servers on
    /// one host may share them. Such a server still starts, but cannot become part of a cluster.
    fn bind(config: &AgentConfig) -> Result<Self, StartError> {
        let rpc = config.cluster.rpc_bind;
        let gossip = config.cluster.serf_lan_bind;
        let is_single_server = || {
            config.server
                && config.raft.mode == BootstrapMode::Alone
                && !config.join.is_configured
                && config.agent_ca.is_none()
                && !has_former_members(config)
        };
        match Self::bind_at(config, rpc, gossip) {
            Err(StartError::Bind { setting, address, cause, .. })
                if cause.kind() == io::ErrorKind::AddrInUse && is_single_server() =>
            {
                tracing::warn!(
                    "{address} is in use, so this server runs alone and no agent can join it; \
                     change {setting} to add servers or client agents"
                );
                let unused = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
                Ok(Self { is_isolated: true, ..Self::bind_at(config, unused, unused)? })
            }
            bound => bound.map(|sockets| Self { wan: bind_wan(config), ..sockets }),
        }
    }

    fn bind_at(
        config: &AgentConfig,
        rpc: SocketAddr,
        gossip: SocketAddr,
    ) -> Result<Self, StartError> {
        let failed = |name, setting, address: SocketAddr| {
            move |cause| StartError::Bind { name, setting, address: address.to_string(), cause }
        };
        let bind_rpc = || bind_tcp(rpc).map_err(failed("server RPC", "ports.server", rpc));
        let gossip_failed = failed("LAN gossip", "ports.serf_lan", gossip);
        Ok(Self {
            rpc: config.server.then(bind_rpc).transpose()?,
            gossip_tcp: bind_tcp(gossip).map_err(gossip_failed)?,
            gossip_udp: bind_udp(gossip).map_err(gossip_failed)?,
            wan: None,
            is_isolated: false,
        })
    }
}

impl Listeners {
    /// Binds all configured listeners.
    ///
    /// # Errors
    /// Fails on the first address that cannot be bound. The error names the address and its
    /// setting.
    pub(crate) fn bind(config: &AgentConfig) -> Result<Self, StartError> {
        for (setting, ip) in bind_addresses(config) {
            require_local_address(setting, ip)?;
        }
        let bind_all = |name, setting, addresses: &[ListenAddr]| {
            let bind = |address| bind(name, setting, address, &config.unix_sockets);
            addresses.iter().map(bind).collect::<Result<Vec<_>, _>>()
        };
        let api = ApiListeners {
            http: bind_all("HTTP", "ports.http", &config.listeners.http)?,
            https: bind_all("HTTPS", "ports.https", &config.listeners.https)?,
        };
        let dns = &config.listeners.dns;
        let dns = DnsSockets::bind(dns).map_err(|cause| StartError::BindDns { cause })?;
        Ok(Self {
            api,
            dns,
            grpc: bind_all("gRPC", "ports.grpc", &config.listeners.grpc)?,
            grpc_tls: bind_all("gRPC-TLS", "ports.grpc_tls", &config.listeners.grpc_tls)?,
            cluster: ClusterSockets::bind(config)?,
        })
    }
}

/// Binds the WAN gossip port of a server. A failure is not fatal, because earlier releases did not
/// bind the port and the cluster does not need it.
fn bind_wan(config: &AgentConfig) -> Option<(AsyncUdpSocket, TcpListener)> {
    let address = config.cluster.serf_wan_bind.filter(|_| config.server)?;
    let error = match bind_tcp(address).and_then(|tcp| Ok((bind_udp(address)?, tcp))) {
        Ok(sockets) => return Some(sockets),
        Err(error) => error,
    };
    let text = format!(
        "WAN gossip is disabled: cannot bind {address}: {error}; set ports.serf_wan to a free \
         port, or to -1"
    );
    if config.settings.is_explicit("ports.serf_wan") {
        failures::raise!(warn, Failure::Startup, "serf_wan", "{text}")
    } else {
        tracing::info!("{text}")
    }
    None
}

/// Returns every bind address with the name of its setting.
fn bind_addresses(config: &AgentConfig) -> Vec<(&'static str, IpAddr)> {
    let cluster = &config.cluster;
    let listeners = &config.listeners;
    let mut all = vec![("bind_addr", cluster.bind), ("serf_lan", cluster.serf_lan_bind.ip())];
    all.extend(cluster.serf_wan_bind.map(|address| ("serf_wan", address.ip())));
    for (name, address) in listeners.named_addrs() {
        let ListenAddr::Tcp(address) = address else { continue };
        let setting = match name {
            _ if listeners.client_addrs.contains(&address.ip()) => "client_addr",
            "DNS" => "addresses.dns",
            "HTTP" => "addresses.http",
            "HTTPS" => "addresses.https",
            "gRPC" => "addresses.grpc",
            _ => "addresses.grpc_tls",
        };
        all.push((setting, address.ip()));
    }
    all
}

/// Rejects an address that this host cannot bind. The check binds a socket instead of listing the
/// interfaces, because the OS may be configured to allow non-local binds.
fn require_local_address(setting: &'static str, ip: IpAddr) -> Result<(), StartError> {
    match UdpSocket::bind((ip, 0)) {
        Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {
            let has = config::suggest_addresses(ip, &interfaces::list_interfaces());
            Err(StartError::AddressNotLocal { setting, ip, has })
        }
        _ => Ok(()),
    }
}

fn bind(
    name: &'static str,
    setting: &'static str,
    address: &ListenAddr,
    unix: &UnixSockets,
) -> Result<Listener, StartError> {
    let failed = |cause| StartError::Bind { name, setting, address: address.to_string(), cause };
    match address {
        ListenAddr::Tcp(address) => bind_tcp(*address).map(Listener::Tcp).map_err(failed),
        ListenAddr::Unix(path) => {
            unix_socket::listen(path, unix).map(Listener::Unix).map_err(failed)
        }
    }
}

fn bind_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    TcpListener::from_std(bind::listen(address)?)
}

fn bind_udp(address: SocketAddr) -> io::Result<AsyncUdpSocket> {
    let socket =
        bind::bind(address, Type::DGRAM, Protocol::UDP, |socket| socket.set_nonblocking(true))?;
    AsyncUdpSocket::from_std(socket.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_nonlocal_address_and_lists_alternatives() {
        // This address is reserved for documentation, so no host has it.
        let error =
            require_local_address("bind_addr", [198, 51, 100, 7].into()).unwrap_err().to_string();
        let rest = error.strip_prefix(
            "bind_addr 198.51.100.7 is not an address of this machine; available addresses: ",
        );
        let suggested = rest.unwrap().split(", ").next().unwrap();
        assert!(require_local_address("bind_addr", suggested.parse().unwrap()).is_ok(), "{error}");
        assert!(require_local_address("bind_addr", [0, 0, 0, 0].into()).is_ok());
        assert!(require_local_address("bind_addr", [127, 0, 0, 9].into()).is_ok());
    }
}
