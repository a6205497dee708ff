//! Removal of Unix socket files at shutdown, so that clients do not connect to stale paths.

use std::{fs, path::PathBuf};

use config::{ListenAddr, Listeners};

/// Guard that removes the agent's Unix socket files on drop.
#[derive(Debug)]
pub(crate) struct SocketFiles(Vec<PathBuf>);

impl SocketFiles {
    /// Takes ownership of the socket files. Call this only after the sockets are bound.
    pub(crate) fn new(listeners: &Listeners) -> Self {
        let path = |address: &ListenAddr| match address {
            ListenAddr::Unix(path) => Some(path.clone()),
            ListenAddr::Tcp(_) => None,
        };
        let all = [&listeners.http, &listeners.https, &listeners.grpc, &listeners.grpc_tls];
        Self(all.into_iter().flatten().filter_map(path).collect())
    }
}

impl Drop for SocketFiles {
    fn drop(&mut self) {
        for path in &self.0 {
            // The file may already have been removed.
            let _ = fs::remove_file(path);
        }
    }
}
