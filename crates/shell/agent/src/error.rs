//! Agent startup errors. Each message gives the cause and the fix in one line.

use std::{io, net::IpAddr, path::PathBuf};

/// Maximum number of addresses listed in an error, because a container host can have hundreds.
const MAX_LISTED_ADDRESSES: usize = 8;

/// Error starting the agent. Nothing is left running.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A configured address is not assigned to this host.
    #[error(
        "{setting} {ip} is not an address of this machine; available addresses: {}",
        format_addresses(has)
    )]
    AddressNotLocal {
        /// The setting that names the address.
        setting: &'static str,
        ip: IpAddr,
        /// This host's addresses, which could be used instead.
        has: Vec<IpAddr>,
    },
    /// A port or socket cannot be bound.
    #[error(
        "failed to listen for {name} on {address}: {cause}{}",
        bind_remedy(setting, address, cause)
    )]
    Bind {
        /// The protocol of the listener.
        name: &'static str,
        setting: &'static str,
        address: String,
        cause: io::Error,
    },
    /// A DNS port cannot be bound. `cause` includes the transport and the address.
    #[error(
        "failed to listen for DNS: {cause}; {}choose another port with ports.dns, or -1 to \
         disable DNS",
        capability_remedy(cause)
    )]
    BindDns { cause: io::Error },
    /// The DNS listener cannot be started.
    #[error("failed to start DNS: {0}")]
    Dns(io::Error),
    /// `data_dir` is not a directory.
    #[error("data_dir {path:?} is not a directory")]
    NotDirectory { path: PathBuf },
    /// Another agent has locked the data directory.
    #[error(
        "data directory \"{}\" is in use by another agent{process}; stop that agent or give this one another data directory",
        path.display()
    )]
    InUse {
        path: PathBuf,
        /// PID of the process that holds the lock, formatted in parentheses with a leading space;
        /// empty if unknown.
        process: String,
    },
    /// Another process is already running with this agent's ports and data directory.
    #[error("this agent is already running{process}: it holds the ports and the data directory \"{}\"", path.display())]
    AlreadyRunning {
        path: PathBuf,
        /// PID of the process that holds the lock, formatted in parentheses with a leading space;
        /// empty if unknown.
        process: String,
    },
    /// The data directory cannot be accessed or written.
    #[error(
        "data directory: {}: {cause}; check the disk's free space and the permissions of data_dir",
        path.display()
    )]
    Data { path: PathBuf, cause: io::Error },
    /// The `node-id` file is corrupt.
    #[error(
        "{path:?} does not contain a UUID; restore it from a backup, set node_id to the old ID, or remove it and deregister the old node after startup"
    )]
    NodeId { path: PathBuf },
    /// The server's data may be too old for its cluster.
    #[error(
        "refusing to rejoin cluster because server has been offline for more than the configured server_rejoin_age_max ({max_age}) - raise the setting, which loses nothing; or, only if the other servers have a leader, move the raft directory out of data_dir"
    )]
    OfflineTooLong { max_age: syntax::duration::GoDuration },
    /// The file that records when the server last ran is corrupt.
    #[error("{path:?} is corrupt: {cause}; remove it if this server was running recently")]
    ServerMetadata { path: PathBuf, cause: String },
    /// A gossip keyring file is invalid.
    #[error("keyring {}: {cause}; copy the file from another agent; or set encrypt to the current key from `consul keyring -list`, and move the file elsewhere", path.display())]
    Keyring {
        path: PathBuf,
        /// Description of the problem. Never contains a key.
        cause: String,
    },
    /// The gossip settings are inconsistent.
    #[error("failed to start LAN gossip: {0}")]
    Gossip(#[from] serf::ConfigError),
    /// An audit log file cannot be opened.
    #[error("audit.sink {name:?}: {}: {cause}", path.display())]
    Audit { name: String, path: PathBuf, cause: io::Error },
    /// The store cannot be opened.
    #[error(transparent)]
    Open(#[from] server::OpenError),
    /// A certificate, key or CA file is invalid.
    #[error(transparent)]
    TlsFile(#[from] crate::TlsFileError),
    /// TLS cannot be configured for the listeners.
    #[error("failed to set up TLS: {0}")]
    Tls(String),
    #[error("auto_config: {0}")]
    AutoConfig(String),
    /// A service, check or config entry in a configuration file is invalid.
    #[error(transparent)]
    Config(#[from] config::ConfigError),
    /// A service or check from a configuration file cannot be registered.
    #[error(transparent)]
    Registration(#[from] local_state::FileRegistrationError),
    /// Persisted services and checks cannot be restored.
    #[error(transparent)]
    Local(#[from] local_state::OpenError),
}

fn bind_remedy(setting: &str, address: &str, cause: &io::Error) -> String {
    if address.parse::<std::net::SocketAddr>().is_ok() {
        return format!("; {}choose another with {setting}", capability_remedy(cause));
    }
    // The address is a Unix socket, whose path is set in `addresses` instead of `ports`. The error
    // for a missing directory already ends with a remedy, so this one is joined to it with "or".
    let separator = if cause.kind() == io::ErrorKind::NotFound { ", or" } else { ";" };
    format!("{separator} choose another with {}", setting.replace("ports.", "addresses."))
}

fn capability_remedy(cause: &io::Error) -> &'static str {
    if cause.kind() != io::ErrorKind::PermissionDenied {
        return "";
    }
    "for a port below 1024, set AmbientCapabilities=CAP_NET_BIND_SERVICE in the systemd unit; otherwise "
}

fn format_addresses(addresses: &[IpAddr]) -> String {
    if addresses.is_empty() {
        return "none in that address family".to_owned();
    }
    let mut texts: Vec<String> =
        addresses.iter().take(MAX_LISTED_ADDRESSES).map(ToString::to_string).collect();
    if addresses.len() > MAX_LISTED_ADDRESSES {
        texts.push(format!("{} more", addresses.len() - MAX_LISTED_ADDRESSES));
    }
    texts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_denied_port_asks_for_the_capability() {
        let asks = |error: StartError| error.to_string().contains("=CAP_NET_BIND_SERVICE");
        let http = |address: &str| StartError::Bind {
            name: "HTTP",
            setting: "ports.http",
            address: address.to_owned(),
            cause: io::ErrorKind::PermissionDenied.into(),
        };
        assert!(asks(StartError::BindDns { cause: io::ErrorKind::PermissionDenied.into() }));
        assert!(!asks(StartError::BindDns { cause: io::ErrorKind::AddrInUse.into() }));
        assert!(asks(http("127.0.0.1:80")) && !asks(http("unix:///run/http.sock")));
    }
}
