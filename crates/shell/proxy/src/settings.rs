//! The proxy's dynamic configuration.

use std::sync::Arc;

use mesh::Plan;
use pki::ServiceIdentity;

/// The proxy's configuration (its plan) and its TLS identity. The identity is a separate field, so
/// that the plan never contains the private key.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The computed proxy configuration: listeners, upstreams, intentions and trust bundles.
    pub plan: Arc<Plan>,
    /// The service's certificate and key.
    pub identity: ServiceIdentity,
}
