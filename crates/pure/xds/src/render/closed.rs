//! The replacement for a resource whose protective settings cannot be enforced.

use crate::{
    proto::{FilterChain, Listener, Message},
    resource::{Resource, ResourceType},
};

/// Returns a version of the resource through which no call passes.
pub(super) fn closed(kind: ResourceType, base: &Resource) -> Resource {
    if kind != ResourceType::Listener {
        // Render an empty resource that has only its name. A bare string encodes as field 1, which
        // is the name field of a cluster, of endpoints and of routes.
        return Resource::new(base.name.clone(), &base.name.to_string(), Vec::new());
    }
    let listener = Listener {
        filter_chains: vec![FilterChain::default()],
        default_filter_chain: None,
        // A log's format or path may be what Envoy has rejected.
        access_log: Vec::new(),
        ..Listener::decode(base.encoded.clone()).unwrap_or_default()
    };
    Resource::new(base.name.clone(), &listener, Vec::new())
}
