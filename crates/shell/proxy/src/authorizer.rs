//! Authorization of inbound connections by the control plane.

use std::future::Future;

use mesh::Decision;

/// The control plane's authorization interface.
pub trait Authority: Send + Sync + 'static {
    /// Decides whether the client service identified by the SPIFFE URI `uri` may connect.
    ///
    /// The proxy calls this method for each connection after the TLS handshake. If the call returns
    /// `None` or takes longer than [`crate::Limits::authorize_timeout`], the proxy falls back to
    /// the intentions in its [`mesh::Plan`].
    fn authorize(&self, uri: &str) -> impl Future<Output = Option<Decision>> + Send;
}

/// An [`Authority`] that never makes a decision, so that the proxy always uses the intentions in
/// its [`mesh::Plan`].
#[derive(Clone, Copy, Debug, Default)]
pub struct PlanOnlyAuthority;

impl Authority for PlanOnlyAuthority {
    async fn authorize(&self, _uri: &str) -> Option<Decision> {
        None
    }
}
