//! The access log's facts about a connection.

use std::net::SocketAddr;

use mesh::access_log::Entry;

use crate::{
    access_log::Record,
    chain::ChainHandle,
    connection::{CloseReason, ConnectionContext},
    dialer::{DialError, Target},
    stream::Stream,
};

/// The ends and the identity of an accepted connection.
#[derive(Debug)]
pub(crate) struct Origin {
    remote: Option<SocketAddr>,
    local: Option<SocketAddr>,
    server_name: String,
    uri: String,
}

impl Origin {
    pub(crate) fn new(stream: &Stream, chain: &ChainHandle, uri: &str) -> Self {
        let (remote, local) = stream.addresses().unzip();
        // A stream in a tunnel has the tunnel's IP address, and no port.
        let remote = remote.or_else(|| chain.client_ip().map(|ip| SocketAddr::new(ip, 0)));
        let server_name = chain.server_name().unwrap_or_default().to_owned();
        Self { remote, local, server_name, uri: uri.to_owned() }
    }

    pub(crate) fn fill(&self, entry: &mut Entry) {
        entry.remote = self.remote;
        entry.local = self.local;
        entry.server_name.clone_from(&self.server_name);
        entry.caller_uri.clone_from(&self.uri);
    }
}

impl ConnectionContext {
    /// Starts the record of a connection that is not served as HTTP.
    pub(crate) fn record(&self, stream: &Stream, chain: &ChainHandle, uri: &str) -> Record {
        self.access_log.begin(|entry| Origin::new(stream, chain, uri).fill(entry))
    }

    /// Logs a connection for which the listener has no usable filter chain.
    pub(crate) fn log_unmatched(&self, from: Option<SocketAddr>, reason: &str) {
        if self.access_log.logs_unmatched() {
            self.access_log.begin(|entry| entry.remote = from).set_outcome("NR", reason);
        }
    }
}

impl Record {
    pub(crate) fn set_outcome(&mut self, flags: &'static str, details: &str) {
        self.edit(|entry| {
            entry.flags = flags;
            details.clone_into(&mut entry.details);
        });
    }

    pub(crate) fn set_denied(&mut self) {
        self.set_outcome("", "rbac_access_denied");
    }

    pub(crate) fn set_target(&mut self, target: &Target) {
        self.edit(|entry| {
            entry.cluster = target.name().to_string();
            entry.endpoint = target.address.to_string();
        });
    }

    pub(crate) fn set_unreachable(&mut self, error: &DialError) {
        self.edit(|entry| {
            entry.flags = match error {
                DialError::Unavailable(_) => "UH",
                DialError::Overflow => "UO",
                DialError::Failed(_) | DialError::ShuttingDown => "UF",
            };
            entry.endpoint = error.to_failure().endpoint.to_string();
            entry.connect_failure = error.to_string();
        });
    }

    pub(crate) fn set_relayed(&mut self, client: &Stream, target: &Target, reason: &CloseReason) {
        self.set_target(target);
        self.edit(|entry| {
            entry.bytes_received = client.received;
            entry.bytes_sent = client.sent;
            entry.details = match reason {
                CloseReason::Clean => String::new(),
                CloseReason::Failed(failure) => failure.error.to_string(),
                CloseReason::Revoked => "no_longer_authorized".to_owned(),
                CloseReason::DrainTimeout => "drain_timeout".to_owned(),
                CloseReason::IdleTimeout => "idle_timeout".to_owned(),
            };
        });
    }
}
