//! A file descriptor that is held in reserve, so that a proxy that has run out of them can still
//! tell its agent.

use std::fs::File;

use crate::transport::Transport;

#[derive(Debug, Default)]
pub(crate) struct SpareDescriptor(Option<File>);

impl SpareDescriptor {
    /// Frees the descriptor for the connection of a request.
    pub(crate) fn release(&mut self) {
        drop(self.0.take());
    }

    /// Takes a descriptor again after a request, and closes the connection, which would count
    /// against the agent's limit per client address. If none is free, the connection stays open.
    pub(crate) fn reclaim(&mut self, client: &dyn Transport) {
        let opened = File::open("/dev/null");
        if !opened.as_ref().is_err_and(proxy::is_out_of_files) {
            self.0 = opened.ok();
            client.close_idle_connection();
        }
    }
}
