//! Who is asked whether a caller may come in.

use std::future::Future;

use mesh::Decision;

/// The control plane, as far as it decides about callers.
pub trait Authority: Send + Sync + 'static {
    /// Whether the service that this SPIFFE URI names may call now. `None` when nobody could be
    /// asked: then the plan decides. Asked for each connection, after both certificates were
    /// verified; whoever takes longer than [`crate::Limits::authority`] counts as away.
    fn ask(&self, uri: &str) -> impl Future<Output = Option<Decision>> + Send;
}

/// Nobody beside the plan.
#[derive(Clone, Copy, Debug, Default)]
pub struct PlanAlone;

impl Authority for PlanAlone {
    async fn ask(&self, _uri: &str) -> Option<Decision> {
        None
    }
}
