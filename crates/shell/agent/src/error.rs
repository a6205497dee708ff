//! Why an agent does not start. Each is one line: what, where, and how to mend it.

use std::{io, net::IpAddr, path::PathBuf};

/// Number of addresses that an error names; a machine with containers has hundreds.
const MOST: usize = 8;

/// The agent did not start; nothing was left half done.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// An address that this machine does not have.
    #[error("{setting} {ip} is no address of this machine; it has {}", listed(has))]
    NotHere {
        /// The setting that names the address.
        setting: &'static str,
        /// The address.
        ip: IpAddr,
        /// Those that it could be instead.
        has: Vec<IpAddr>,
    },
    /// A port or socket that cannot be bound.
    #[error("failed to listen for {name} on {address}: {cause}; choose another with {setting}")]
    Bind {
        /// The protocol of the listener.
        name: &'static str,
        /// The setting that chooses the port.
        setting: &'static str,
        /// The address that could not be bound.
        address: String,
        /// What the system says.
        cause: io::Error,
    },
    /// A DNS port that cannot be bound; the cause names transport and address.
    #[error(
        "failed to listen for DNS: {cause}; choose another port with ports.dns, or -1 for none"
    )]
    BindDns {
        /// What the system says.
        cause: io::Error,
    },
    /// The DNS listener cannot be started.
    #[error("failed to start DNS: {0}")]
    Dns(io::Error),
    /// A Unix socket for gRPC.
    #[error("gRPC cannot listen on {address}: only IP addresses are supported here")]
    UnixGrpc {
        /// As configured.
        address: String,
    },
    /// `data_dir` names a file.
    #[error("data_dir {path:?} is not a directory")]
    NotDirectory {
        /// As configured.
        path: PathBuf,
    },
    /// Another agent runs on the data directory.
    #[error(
        "data directory \"{}\" is in use by another agent{process}; stop that agent or give this one another data directory",
        path.display()
    )]
    InUse {
        /// As configured.
        path: PathBuf,
        /// The number of its process, in brackets after a space; empty if it is not known.
        process: String,
    },
    /// The same agent was started before.
    #[error("this agent already runs{process}: it has the ports and the data directory \"{}\"", path.display())]
    RunsAlready {
        /// As configured.
        path: PathBuf,
        /// The number of its process, in brackets after a space; empty if it is not known.
        process: String,
    },
    /// The data directory cannot be used.
    #[error(
        "data directory: {}: {cause}; check the disk's free space and the permissions of data_dir",
        path.display()
    )]
    Data {
        /// The file or directory.
        path: PathBuf,
        /// What the system says.
        cause: io::Error,
    },
    /// The file `node-id` is damaged.
    #[error(
        "{path:?} does not contain a UUID; restore it from a backup, set node_id to the old ID, or remove it and deregister the old node after the start"
    )]
    NodeId {
        /// The file.
        path: PathBuf,
    },
    /// A file of gossip keys that cannot be used.
    #[error("keyring {}: {cause}; put back the file as it was, or remove it to begin with encrypt", path.display())]
    Keyring {
        /// The file.
        path: PathBuf,
        /// What is wrong with it; no key is repeated.
        cause: String,
    },
    /// A file of the audit log that cannot be written.
    #[error("audit.sink {name:?}: {}: {cause}", path.display())]
    Audit {
        /// The sink's name.
        name: String,
        /// Its file.
        path: PathBuf,
        /// What the system says.
        cause: io::Error,
    },
    /// The store cannot be opened.
    #[error(transparent)]
    Open(#[from] server::OpenError),
    /// A certificate, key or authority that cannot be used.
    #[error(transparent)]
    TlsFile(#[from] crate::TlsFileError),
    /// The TLS of the listeners cannot be set up.
    #[error("failed to set up TLS: {0}")]
    Tls(String),
    /// A service, a check or an entry of a configuration file that cannot be registered.
    #[error(transparent)]
    Config(#[from] config::ConfigError),
    /// A service or a check that does not go together with what is registered already.
    #[error(transparent)]
    Registration(#[from] crate::local::FileProblem),
    /// Services and checks of an earlier run cannot be read back.
    #[error(transparent)]
    Local(#[from] crate::local::OpenError),
    /// An agent that is no server.
    #[error(
        "client agents are not supported by this version: start with -server or set server = true"
    )]
    ClientMode,
}

fn listed(addresses: &[IpAddr]) -> String {
    if addresses.is_empty() {
        return "none of that family".to_owned();
    }
    let mut texts: Vec<String> = addresses.iter().take(MOST).map(ToString::to_string).collect();
    if addresses.len() > MOST {
        texts.push(format!("{} more", addresses.len() - MOST));
    }
    texts.join(", ")
}
