//! Authorization of inbound connections by the control plane.

use std::{fmt::Debug, future::ready};

use futures_util::future::BoxFuture;
use mesh::Decision;
use model::intention::Service;

/// The control plane's authorization interface.
pub trait Authority: Debug + Send + Sync + 'static {
    /// Decides whether the client with the SPIFFE URI `uri` may connect to `destination`.
    ///
    /// The proxy calls this method for each TCP connection after the TLS handshake. If the call
    /// returns `None` or takes longer than [`crate::Limits::authorize_timeout`], the proxy falls
    /// back to the intentions in its plan.
    fn authorize(&self, destination: &Service, uri: &str) -> PendingDecision<'_>;
}

pub type PendingDecision<'a> = BoxFuture<'a, Option<Decision>>;

/// An [`Authority`] that never makes a decision, so that the proxy always uses the intentions in
/// its plan.
#[derive(Clone, Copy, Debug, Default)]
pub struct PlanOnlyAuthority;

impl Authority for PlanOnlyAuthority {
    fn authorize(&self, _: &Service, _: &str) -> PendingDecision<'_> {
        Box::pin(ready(None))
    }
}
