//! The discovery chain of a service: where calls to it go by the config entries, and what it
//! speaks. What may be written, what proxies do and what HTTP answers all follow from one
//! compilation.
//!
//! ```text
//! router ──routes──► splitter ──shares──► resolver ──► target, and others to fail over to
//! ```

mod service_id;
mod step;
mod target;

mod graph;
mod overrides;
mod request;

mod reach;

mod compile;
mod resolve;
mod splitters;

pub use graph::{
    Chain, ChainFailover, ChainNode, ChainResolver, ChainRoute, ChainSplit, ChainTarget,
};
pub use overrides::Overrides;
pub(crate) use reach::related;
pub use reach::resolvers;
pub(crate) use request::chain_of;
pub use request::{ChainRequest, NoChain};
pub use service_id::ServiceId;
pub(crate) use step::{routed, split};

pub use crate::config_entry::is_http_like;
use crate::config_entry::{ProxyDefaults, ServiceDefaults};

/// The protocol of a service when no entry names one.
pub const TCP: &str = "tcp";

/// The protocol of a service in lower case. Its own defaults decide, with `tcp` if they name none;
/// a service without own defaults has the protocol of `proxy-defaults`.
pub fn protocol(service: Option<&ServiceDefaults>, global: Option<&ProxyDefaults>) -> String {
    let general = || global.map_or("", ProxyDefaults::protocol);
    let said = service.map_or_else(general, |service| &*service.protocol);
    if said.is_empty() { TCP.to_owned() } else { said.to_ascii_lowercase() }
}

#[cfg(test)]
mod tests;
