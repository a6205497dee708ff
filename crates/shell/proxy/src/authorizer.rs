//! Authorization of inbound connections by the control plane.

use std::future::Future;

use mesh::Decision;

/// The control plane's authorization interface.
pub trait Authority: Send + Sync + 'static {
    /// Decides whether the service with this SPIFFE URI may connect.
    ///
    /// Called for each connection after the TLS handshake. If it returns `None` or exceeds
    /// [`crate::Limits::authorize_timeout`], the proxy falls back to the intentions in its plan.
    fn authorize(&self, uri: &str) -> impl Future<Output = Option<Decision>> + Send;
}

/// An [`Authority`] that makes no decisions, so that the intentions in the plan always apply.
#[derive(Clone, Copy, Debug, Default)]
pub struct PlanOnly;

impl Authority for PlanOnly {
    async fn authorize(&self, _uri: &str) -> Option<Decision> {
        None
    }
}
