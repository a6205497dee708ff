//! The files of Unix sockets: they are gone when the agent is, so that nobody tries to reach it
//! there.

use std::{fs, path::PathBuf};

use config::{ListenAddr, Listeners};

/// The files of the sockets that this agent listens on. Dropping it removes them.
#[derive(Debug)]
pub(crate) struct SocketFiles(Vec<PathBuf>);

impl SocketFiles {
    /// To be called when the sockets are bound: only then are the files this agent's own.
    pub(crate) fn of(listeners: &Listeners) -> Self {
        let path = |address: &ListenAddr| match address {
            ListenAddr::Unix(path) => Some(path.clone()),
            ListenAddr::Tcp(_) => None,
        };
        Self(listeners.http.iter().chain(&listeners.https).filter_map(path).collect())
    }
}

impl Drop for SocketFiles {
    fn drop(&mut self) {
        for path in &self.0 {
            // Whoever removed it wanted it gone.
            let _ = fs::remove_file(path);
        }
    }
}
