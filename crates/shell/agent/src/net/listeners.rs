//! Binding: every port is bound before anything else is done, so that a port in use leaves nothing
//! half started.

use std::{
    fs, io,
    net::{IpAddr, SocketAddr, UdpSocket},
    os::unix::fs::FileTypeExt,
    path::PathBuf,
};

use config::{AgentConfig, ListenAddr};
use tokio::net::{TcpListener, UnixListener};

use crate::{
    StartError,
    net::{bind, dns::DnsSockets},
    system::interfaces,
};

/// A socket that clients connect to.
#[derive(Debug)]
pub enum Listener {
    /// TCP.
    Tcp(TcpListener),
    /// A Unix socket.
    Unix(UnixListener),
}

/// The bound sockets of the HTTP API.
#[derive(Debug)]
pub struct ApiListeners {
    /// In clear.
    pub http: Vec<Listener>,
    /// Over TLS; the handshake is done by [`crate::Agent::secure`].
    pub https: Vec<Listener>,
}

/// Every bound socket of an agent.
#[derive(Debug)]
pub(crate) struct Listeners {
    /// The HTTP API.
    pub(crate) api: ApiListeners,
    /// The DNS sockets, for UDP and TCP.
    pub(crate) dns: DnsSockets,
    /// gRPC with or without TLS. Peers may dial either port with TLS; the first byte tells which it
    /// is.
    pub(crate) grpc: Vec<TcpListener>,
    /// gRPC over TLS.
    pub(crate) grpc_tls: Vec<TcpListener>,
}

impl Listeners {
    /// Binds what the configuration asks for.
    ///
    /// # Errors
    /// The first address that cannot be bound, with the setting that chooses it.
    pub(crate) fn bind(config: &AgentConfig) -> Result<Self, StartError> {
        for (setting, ip) in addresses(config) {
            require_own(setting, ip)?;
        }
        let mut api = ApiListeners { http: Vec::new(), https: Vec::new() };
        for address in &config.listeners.http {
            api.http.push(bind("HTTP", "ports.http", address)?);
        }
        for address in &config.listeners.https {
            api.https.push(bind("HTTPS", "ports.https", address)?);
        }
        let dns = &config.listeners.dns;
        let dns = DnsSockets::bind(dns).map_err(|cause| StartError::BindDns { cause })?;
        Ok(Self {
            api,
            dns,
            grpc: tcp("gRPC", "ports.grpc", &config.listeners.grpc)?,
            grpc_tls: tcp("gRPC-TLS", "ports.grpc_tls", &config.listeners.grpc_tls)?,
        })
    }
}

/// Every address to which this agent is bound, with the setting that says so.
fn addresses(config: &AgentConfig) -> Vec<(&'static str, IpAddr)> {
    let (cluster, listeners) = (&config.cluster, &config.listeners);
    let mut all = vec![("bind_addr", cluster.bind), ("serf_lan", cluster.serf_lan_bind.ip())];
    all.extend(cluster.serf_wan_bind.map(|address| ("serf_wan", address.ip())));
    for (name, address) in listeners.named() {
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

/// Refuses an address that is not this machine's. The system is asked instead of the list of
/// interfaces, because it may allow addresses that are not there yet.
fn require_own(setting: &'static str, ip: IpAddr) -> Result<(), StartError> {
    match UdpSocket::bind((ip, 0)) {
        Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {
            let has = config::addresses_instead_of(ip, &interfaces::all());
            Err(StartError::NotHere { setting, ip, has })
        }
        _ => Ok(()),
    }
}

fn tcp(
    name: &'static str,
    setting: &'static str,
    addresses: &[ListenAddr],
) -> Result<Vec<TcpListener>, StartError> {
    let mut listeners = Vec::new();
    for address in addresses {
        match bind(name, setting, address)? {
            Listener::Tcp(listener) => listeners.push(listener),
            Listener::Unix(_) => {
                return Err(StartError::UnixGrpc { address: address.to_string() });
            }
        }
    }
    Ok(listeners)
}

fn bind(
    name: &'static str,
    setting: &'static str,
    address: &ListenAddr,
) -> Result<Listener, StartError> {
    let failed = |cause| StartError::Bind { name, setting, address: address.to_string(), cause };
    match address {
        ListenAddr::Tcp(address) => bind_tcp(*address).map(Listener::Tcp).map_err(failed),
        ListenAddr::Unix(path) => bind_unix(path).map(Listener::Unix).map_err(failed),
    }
}

fn bind_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    TcpListener::from_std(bind::listen(address)?)
}

/// Binds a Unix socket. A socket file on which nobody listens is left over from a crash, and is
/// replaced.
fn bind_unix(path: &PathBuf) -> io::Result<UnixListener> {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket());
    if is_socket && std::os::unix::net::UnixStream::connect(path).is_err() {
        fs::remove_file(path)?;
    }
    UnixListener::bind(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_address_is_refused_with_those_that_are_there() {
        // Reserved for examples, so that no machine has it.
        let refusal = require_own("bind_addr", [198, 51, 100, 7].into()).unwrap_err().to_string();
        let rest =
            refusal.strip_prefix("bind_addr 198.51.100.7 is no address of this machine; it has ");
        let named = rest.unwrap().split(", ").next().unwrap();
        assert!(require_own("bind_addr", named.parse().unwrap()).is_ok(), "{refusal}");
        assert!(require_own("bind_addr", [0, 0, 0, 0].into()).is_ok());
        assert!(require_own("bind_addr", [127, 0, 0, 9].into()).is_ok());
    }
}
