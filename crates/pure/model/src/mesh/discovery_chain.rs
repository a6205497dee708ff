//! The discovery chain compiler, which derives a service's protocol and traffic targets from config
//! entries.
//!
//! ```text
//! router ──routes──► splitter ──splits──► resolver ──► target, plus failover targets
//! ```
//!
//! Compilation starts at the service's router, if it has one, and follows routes and splits to
//! resolvers. Each resolver's redirects and default subset yield a target. Nested splitters are
//! then flattened and unreachable nodes removed. All services in a chain must have the same
//! protocol, and routers and splitters require an HTTP-like one.
//!
//! The same compilation validates config entry writes, configures proxies and serves the HTTP API.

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
pub(crate) use reach::resolver_services;
pub use reach::resolvers_from;
pub(crate) use request::compile_for_validation;
pub use request::{ChainError, ChainRequest, chain_size};
pub use service_id::ServiceId;
pub(crate) use step::{router_services, splitter_services};

use crate::{
    Protocol,
    config_entry::{ProxyDefaults, ServiceDefaults},
};

/// Returns the lowercased protocol of a service. The protocol comes from the service's
/// `service-defaults` if that entry exists, and from `proxy-defaults` otherwise. If the chosen
/// entry sets no protocol, the result is `tcp`.
pub fn protocol(service: Option<&ServiceDefaults>, global: Option<&ProxyDefaults>) -> Protocol {
    let configured = service.map(|service| service.protocol.clone());
    match configured.or_else(|| global.map(ProxyDefaults::protocol)) {
        None | Some(Protocol::Unset) => Protocol::Tcp,
        Some(protocol) => protocol.folded(),
    }
}

#[cfg(test)]
mod tests;
